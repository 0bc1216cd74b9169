/** Inserts messages and jobs into a PostgreSQL outbox, on the caller's connection and so in the caller's transaction. */

import { OUTBOX_TABLE, OUTBOX_TABLE_HELP, outboxTablesOf } from '../model/components/outbox.ts';
import { JOB, jobQueueNameProblem } from '../model/queues/job.ts';
import { checkName } from '../model/topics/topic.ts';
import { invalidOption } from './errors.ts';
import { JOB_OPTION_NAMES, JOB_RULES, jobMessage } from './jobs/record.ts';
import type { JobData, JobName, JobOptions, JobTypes, NewJob, UntypedJobs } from './jobs/types.ts';
import { checkMessage, type OutgoingMessage, type Payload, recordHeaders } from './message.ts';
import { advice, checkOptions, rulesOf } from './option-check.ts';
import { duration } from './options.ts';
import { checkId } from './queue/queue-messages.ts';
import { Reporter } from './reporter.ts';

/** A `Client` or `PoolClient` of the `pg` package fits. A `Pool` does too, but runs each statement in a transaction of its own. */
export interface OutboxConnection {
  query(text: string, values: unknown[]): PromiseLike<unknown>;
}

/** The options of {@link outbox}. */
export interface OutboxOptions {
  /** As in SQL, with or without a schema; default `callboard_outbox`. */
  readonly table?: string | undefined;
}

/** A message for an outbox. Its key chooses the partition, and its timestamp is by default the time of its delivery. */
export type OutboxMessage = Omit<OutgoingMessage, 'partition' | 'deduplication'>;

/** Each call is one INSERT. An invalid argument is refused with INVALID_OPTION before it can abort the transaction. */
export interface Outbox {
  send(message: OutboxMessage): Promise<void>;
  sendBatch(messages: readonly OutboxMessage[]): Promise<void>;
  /** Takes the same type argument as `client.jobs()`. */
  jobs<Types extends JobTypes<Types> = UntypedJobs>(queue: string): OutboxJobs<Types>;
}

/** Adds jobs through an outbox. Give a job an `id` to find it later. Its delay counts from the call. */
export interface OutboxJobs<Types extends JobTypes<Types> = UntypedJobs> {
  add<Name extends JobName<Types>>(name: Name, data: JobData<Types[Name]>, options?: JobOptions): Promise<void>;
  addBulk(jobs: readonly NewJob<Types>[]): Promise<void>;
}

const OPTIONS = rulesOf<OutboxOptions>({ table: 1 }, { strict: true });
const MESSAGE = rulesOf<OutboxMessage>(
  { topic: 1, key: 1, value: 1, headers: 1, timestamp: 1 },
  { strict: true, advised: advice('delay delayMs', 'only a job can be delayed; use jobs(queue).add()') },
);
const ADD_OPTIONS = rulesOf<JobOptions>(JOB_OPTION_NAMES, JOB_RULES);
const BULK_MEMBERS = rulesOf<NewJob<UntypedJobs>>({ ...JOB_OPTION_NAMES, name: 1, data: 1 }, JOB_RULES);

const insertInto = (table: string): string => `\
INSERT INTO ${table} (topic, key, value, key_bytes, value_bytes, headers, message_time, job, job_id, run_at, priority, attempts, backoff)
SELECT topic, key, value, decode(key_bytes, 'base64'), decode(value_bytes, 'base64'), headers::json,
  to_timestamp(ms / 1000) + ms % 1000 * interval '1 ms', job, id, clock_timestamp() + delay * interval '1 ms', priority, attempts, backoff
FROM json_to_recordset($1::text::json) AS r (topic text, key text, value text, key_bytes text, value_bytes text, headers text,
  ms bigint, job text, id text, delay float8, priority int, attempts int, backoff text)`;

/** PostgreSQL's text has no NUL and no unpaired surrogates. */
function columnOf(name: string, payload: Payload): object {
  if (payload === null || payload === undefined) return {};
  if (typeof payload === 'string' && !/[\0\p{Cs}]/u.test(payload)) return { [name]: payload };
  return { [`${name}_bytes`]: Buffer.from(payload).toString('base64') };
}

/** Written by hand, because an object would reorder and merge the names. */
function headersJson(headers: OutboxMessage['headers']): string | undefined {
  const members = recordHeaders(headers).map(({ key, value }) => {
    const bytes = value && Buffer.from(value);
    const isText = bytes === null || Buffer.from(bytes.toString()).equals(bytes);
    return `${JSON.stringify(key)}:${JSON.stringify(isText ? (bytes?.toString() ?? null) : { base64: bytes.toString('base64') })}`;
  });
  return members.length === 0 ? undefined : `{${members}}`;
}

function messageRow(message: OutboxMessage): object {
  const problem = checkMessage(message);
  if (problem !== null) throw problem;
  const { topic, key, value, headers, timestamp } = message;
  const name = checkName('topic', topic);
  if (!name.ok) throw invalidOption(name.fault.message);
  return { topic, ...columnOf('key', key), ...columnOf('value', value), headers: headersJson(headers), ms: timestamp };
}

function jobRow(queue: string, job: NewJob<UntypedJobs>): object {
  const { name, data, id, delayMs, priority, attempts } = job;
  const { headers, ...message } = jobMessage(queue, name, data, job);
  const unstorable = (['replace', 'runMsMax', 'stallsMax'] as const).find((option) => job[option]);
  if (unstorable)
    throw invalidOption(
      `an outbox has no column for ${unstorable}; add the job with client.jobs(), or set it in work()`,
    );
  const problem = jobQueueNameProblem(queue);
  if (problem !== undefined) throw invalidOption(`in job queue ${queue}, ${problem}`);
  if (id !== undefined) checkId(id);
  const delay = delayMs === undefined ? undefined : duration('delayMs', delayMs);
  return { ...messageRow(message), job: name, id, delay, priority, attempts, backoff: headers[JOB.backoff] };
}

/**
 * Sends messages and adds jobs if, and only if, the transaction on `connection` commits. It needs no connection to the
 * broker, whose `outbox` connector reads the table.
 * @example
 * await db.query('BEGIN');
 * await db.query('INSERT INTO orders VALUES (17)');
 * await outbox(db).jobs('mails').add('confirm', { order: 17 });
 * await db.query('COMMIT');
 */
export function outbox(connection: OutboxConnection, options: OutboxOptions = {}): Outbox {
  const reporter = new Reporter();
  checkOptions(reporter, 'outbox()', options, OPTIONS);
  if (typeof connection?.query !== 'function')
    throw invalidOption('outbox() takes a connection with query(text, values)');
  const tables = outboxTablesOf(options?.table ?? OUTBOX_TABLE);
  if (tables === undefined) throw invalidOption(`table must be ${OUTBOX_TABLE_HELP}`);
  const insert = async <Item>(items: readonly Item[], rowOf: (item: Item) => object): Promise<void> => {
    if (!Array.isArray(items)) throw invalidOption('sendBatch() and addBulk() take an array');
    if (items.length > 0) await connection.query(insertInto(tables.rows), [JSON.stringify(items.map(rowOf))]);
  };
  const sendBatch: Outbox['sendBatch'] = (messages) =>
    insert(messages, (message) => {
      checkOptions(reporter, 'a message of an outbox', message, MESSAGE);
      return messageRow(message);
    });
  return {
    sendBatch,
    send: (message) => sendBatch([message]),
    jobs: (queue) => ({
      add: (name, data, given) =>
        insert([given], () => {
          checkOptions(reporter, 'add()', given, ADD_OPTIONS);
          return jobRow(queue, { ...given, name, data });
        }),
      addBulk: (jobs) =>
        insert(jobs, (job) => {
          checkOptions(reporter, 'a job of addBulk()', job, BULK_MEMBERS);
          return jobRow(queue, { ...job });
        }),
    }),
  };
}
