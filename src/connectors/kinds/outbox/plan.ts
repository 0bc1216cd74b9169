/** Decides what becomes of each row of one round: records, a dead letter, or nothing yet. */
import { isUtf8 } from 'node:buffer';
import { isJson } from '../../../base/json.ts';
import { CallboardError } from '../../../client/errors.ts';
import type { ReceivedMessage } from '../../../client/received-message.ts';
import { matchesTopic } from '../../../model/components/plugins.ts';
import type { Fault } from '../../../model/faults.ts';
import { MIB } from '../../../model/limits.ts';
import { contentBytes } from '../../../model/message.ts';
import { type Draft, draftOf, type Output } from '../../../plugins/worker/publisher.ts';
import type { SourceContext } from '../../kind.ts';
import { noticeOf } from '../../notice.ts';
import { isDelayed, messageOf } from './rows.ts';
import type { Row } from './tables.ts';
import { checkWritable, DELAYED, type Planned, type Targets } from './targets.ts';

/** Bounds the memory of a map that yields much more than it reads. */
const OUTPUT_BYTES_MAX = 8 * MIB;
/** The name cannot be that of a job queue. */
const QUEUE_REFUSALS = ['INVALID_SETTING', 'INVALID_NAME'];

interface Entry {
  readonly row: Row;
  readonly message: ReceivedMessage;
}

export class Plan {
  readonly outputs: Planned[] = [];
  readonly removed: Row[] = [];
  readonly setAside = new Map<Row, string>();
  /** The topics that cannot be written now, and why. */
  readonly unavailable = new Map<string, unknown>();
  /** `written` has only the rows that need no record. */
  readonly counts = { written: 0, filtered: 0, dead_letters: 0 };
  readonly #context: SourceContext;
  readonly #targets: Targets;
  readonly #topics: readonly string[];
  readonly #spread: number;
  readonly #refused: (Entry & { readonly reason: string })[] = [];
  #bytes = 0;

  /** @param spread chooses the partition of the rows without a key. */
  constructor(context: SourceContext, targets: Targets, topics: readonly string[], spread: number) {
    this.#context = context;
    this.#targets = targets;
    this.#topics = topics;
    this.#spread = spread;
  }

  /** It may leave the last rows of any topic for the next round. */
  async add(rows: readonly Row[]): Promise<void> {
    const { settings, direct } = this.#context;
    const now = this.#context.now();
    const byTopic = new Map<string, Entry[]>();
    for (const row of rows)
      try {
        const entry = { row, message: messageOf(row, now, settings['scheduler.delayMsMax']) };
        if (byTopic.get(entry.message.topic)?.push(entry) === undefined) byTopic.set(entry.message.topic, [entry]);
      } catch (error) {
        this.setAside.set(row, direct.describe(error));
      }
    for (const [topic, entries] of byTopic)
      if (!matchesTopic(this.#topics, topic))
        for (const entry of entries) this.#refuse(entry, `topic ${topic} is not among the connector's topics`);
      else if (this.#bytes < OUTPUT_BYTES_MAX)
        await this.#addTopic(topic, entries).catch((error) => this.unavailable.set(topic, error));
    await this.#addDeadLetters();
  }

  /** A redrive could neither create a job's queue nor delay the job, so its row stays. */
  #refuse(entry: Entry, cause: string): void {
    const reason = this.#context.direct.describe(cause);
    if (entry.row.job === null) this.#refused.push({ ...entry, reason });
    else this.setAside.set(entry.row, reason);
  }

  /** Changes nothing if it throws. */
  async #addTopic(topic: string, all: readonly Entry[]): Promise<void> {
    const { apply, publisher } = this.#context.direct;
    const { count, records, refused, filtered } = await apply(all.map(({ message }) => message));
    const entries = all.slice(0, count);
    const outputs = new Map(records.map(({ message }) => [message, [] as Output[]]));
    const jobs = entries.filter(({ row, message }) => row.job !== null && outputs.has(message));
    await this.#checkJobs(topic, jobs, refused);
    const jobMessages = new Set(jobs.map(({ message }) => message));
    for (const record of records) {
      const value = jobMessages.has(record.message) ? record.value : null;
      if (value !== null && !(isUtf8(value) && isJson(value.toString().replace(/^\uFEFF/, ''))))
        refused.set(record.message, "a job's value must be JSON in UTF-8");
    }
    const passed = records.filter(({ message }) => !refused.has(message));
    const delayed = new Set(jobs.filter(({ row }) => isDelayed(row)).map(({ message }) => message));
    const drafts = passed.map(({ message, value }): Draft => {
      const { key, headers, timestamp } = message;
      return { topic, key, value, headers, timestamp, isScheduled: delayed.has(message) };
    });
    const results = await publisher.prepareEach(drafts, this.#spread);
    for (const [index, { message }] of passed.entries()) {
      const result = results[index] as Output | Fault;
      if ('code' in result) refused.set(message, result.message);
      else {
        checkWritable(result.target);
        outputs.get(message)?.push(result);
      }
    }
    const [jobIds, dropped] = [new Set<string>(), new Set(filtered)];
    for (const entry of entries) {
      const reason = refused.get(entry.message);
      const own = outputs.get(entry.message) ?? [];
      if (reason !== undefined) this.#refuse(entry, reason);
      else if (entry.row.job !== null && own.length > 1) this.#refuse(entry, 'map must yield one value for a job');
      else this.#accept(entry.row, own, dropped.has(entry.message), jobIds);
    }
  }

  /** The output of a dropped row is the deletion of its key. */
  #accept(row: Row, outputs: readonly Output[], isDropped: boolean, jobIds: Set<string>): void {
    this.removed.push(row);
    if (isDropped) this.counts.filtered++;
    // The batches of a round may arrive in any order, and the first job with an id must win.
    if (!isDropped && row.job_id !== null && jobIds.size === jobIds.add(row.job_id).size) this.counts.written++;
    else
      for (const [index, output] of outputs.entries()) {
        const due = isDelayed(row) && { partition: DELAYED, timestamp: output.timestamp + (row.delay as number) };
        this.outputs.push({ ...output, ...due, counts: index === 0 && !isDropped });
        this.#bytes += contentBytes(output);
      }
  }

  async #checkJobs(queue: string, jobs: readonly Entry[], refused: Map<ReceivedMessage, string>): Promise<void> {
    if (jobs.length === 0) return;
    try {
      const { priorityMax = 0 } = (await this.#targets.jobQueue(queue)).settings;
      for (const { row, message } of jobs)
        if ((row.priority ?? 0) > priorityMax)
          refused.set(message, `priority is ${row.priority}, but priorityMax of queue ${queue} is ${priorityMax}`);
    } catch (error) {
      if (!(error instanceof CallboardError && QUEUE_REFUSALS.includes(error.code))) throw error;
      for (const { message } of jobs) refused.set(message, error.message);
    }
  }

  /** A row that the dead-letter topic refuses stays too. Each row that stays gets a dead letter that points to it. */
  async #addDeadLetters(): Promise<void> {
    const letters = await this.#prepareLetters(this.#refused.map(({ message, reason }) => [message, reason]));
    for (const [index, { row, reason }] of this.#refused.entries())
      if (letters[index] === null) this.setAside.set(row, reason);
      else {
        this.removed.push(row);
        this.counts.dead_letters++;
      }
    const timestamp = this.#context.now();
    const notices = await this.#prepareLetters(
      [...this.setAside].map(([{ id }, reason]) => [
        noticeOf(
          { topic: '', key: Buffer.from(id), timestamp },
          `row ${id} stays in the outbox until its error is cleared`,
        ),
        reason,
      ]),
    );
    this.counts.dead_letters += this.setAside.size;
    for (const letter of [...letters, ...notices]) if (letter !== null) this.outputs.push({ ...letter, counts: false });
  }

  async #prepareLetters(errors: readonly (readonly [ReceivedMessage, string])[]): Promise<(Output | null)[]> {
    if (errors.length === 0) return [];
    const { direct, now } = this.#context;
    const drafts = (await direct.lettersOf(errors)).map((letter) => draftOf(letter, now()));
    return (await direct.publisher.prepareEach(drafts, 0)).map((result) => ('code' in result ? null : result));
  }
}
