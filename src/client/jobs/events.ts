/** Turns the records that a queue writes about its jobs into events, for a client in any process. */
import type { Offset } from '../../model/ids.ts';
import type { PublishedMessage } from '../../model/message.ts';
import { JOB, parseAddress, RESULT_PARTITIONS, type ReportEvent, resultsTopicOf } from '../../model/queues/job.ts';
import { deadLetterTopicOf } from '../../model/queues/named-queue.ts';
import { headerText, PROPERTY } from '../../records/properties.ts';
import { CallboardError, toError } from '../errors.ts';
import { finishedEntry, jobIdOf, parsedHeader } from '../queue/entries.ts';
import { type AttemptReport, describeJob } from '../queue/job-lookup.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { follow } from './follow.ts';
import type { JobsHost } from './host.ts';
import { jobInfo } from './record.ts';
import type { JobEvent, JobEventName, JobEvents } from './types.ts';

type Source = 'completed' | 'failed' | 'reports';
type Listener = (event: never) => void;

const SOURCES: Readonly<Record<JobEventName, readonly Source[]>> = {
  completed: ['completed'],
  failed: ['failed', 'reports'],
  stalled: ['reports'],
  progress: ['reports'],
};
const EVENTS: Readonly<Partial<Record<ReportEvent, JobEventName>>> = {
  progress: 'progress',
  retrying: 'failed',
  failed: 'failed',
  stalled: 'stalled',
};
/** The jobs whose records are remembered, because their reports do not have their data. */
const KNOWN_MAX = 100;

export const isJobEventName = (name: unknown): name is JobEventName => Object.hasOwn(SOURCES, name as string);

export class EventFeed {
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #onError: (error: CallboardError) => void;
  readonly #subscriptions = new Set<{ readonly event: JobEventName; readonly listener: Listener }>();
  readonly #following = new Map<Source, { readonly stop: AbortController; readonly started: Promise<void> }>();
  readonly #known = new Map<string, Omit<JobEvent, 'attempt'> | null>();

  constructor(host: JobsHost, name: string, onError: (error: CallboardError) => void) {
    this.#host = host;
    this.#name = name;
    this.#onError = onError;
  }

  /** Resolves once every later event reaches the listener. */
  async subscribe(event: JobEventName, listener: Listener): Promise<() => void> {
    const subscription = { event, listener };
    const leave = (): void => {
      this.#subscriptions.delete(subscription);
      const needed = new Set([...this.#subscriptions].flatMap((other) => SOURCES[other.event]));
      for (const [source, { stop }] of this.#following)
        if (!needed.has(source) && this.#following.delete(source)) stop.abort();
    };
    this.#subscriptions.add(subscription);
    await Promise.all(SOURCES[event].map((source) => this.#follow(source))).catch((error) => {
      leave();
      throw error;
    });
    return leave;
  }

  close(): void {
    for (const { stop } of this.#following.values()) stop.abort();
    this.#following.clear();
    this.#subscriptions.clear();
  }

  #follow(source: Source): Promise<void> {
    const known = this.#following.get(source);
    if (known !== undefined) return known.started;
    const stop = new AbortController();
    const place =
      source === 'failed'
        ? { topic: deadLetterTopicOf(this.#name) }
        : { topic: resultsTopicOf(this.#name), partitions: [RESULT_PARTITIONS[source]] };
    let hasStarted = false;
    const started = new Promise<void>((resolve, reject) => {
      const onStart = (failure: CallboardError | null): void => {
        if (failure !== null && hasStarted) this.#onError(failure);
        else if (failure !== null) reject(failure);
        hasStarted = true;
        resolve();
      };
      const onMessage = (record: ReceivedMessage) =>
        source === 'reports'
          ? this.#reported(record).catch((error) => this.#onError(toError(error)))
          : this.#finished(record, source);
      void follow(this.#host, { ...place, signal: stop.signal, onStart, onMessage, onTimeout: this.#onError }).then(
        () => reject(new CallboardError('CLOSED', 'closed while subscribing to the events of jobs')),
      );
    });
    this.#following.set(source, { stop, started });
    return started;
  }

  #finished(record: ReceivedMessage, state: 'completed' | 'failed'): undefined {
    const copy = record as unknown as PublishedMessage;
    const { id, name, data, key, attempts, result, errors, reason } = infoOf(record.topic, copy, state);
    const { message = reason ?? 'it has failed', stack } = errors.at(-1) ?? {};
    const job = { id, name, data, key, attempt: attempts };
    if (state === 'completed') this.#emit(state, { ...job, result });
    else this.#emit(state, { ...job, error: { message, ...(stack !== undefined && { stack }) }, isFinal: true });
    return undefined;
  }

  async #reported(record: ReceivedMessage): Promise<void> {
    const kind = record.header(JOB.event) as ReportEvent;
    const event = Object.hasOwn(EVENTS, kind) ? EVENTS[kind] : undefined;
    const report = parsedHeader<AttemptReport & { attempt: number }>(record, JOB.report);
    if (![...this.#subscriptions].some((one) => one.event === event) || (event === 'progress' && !report.hasProgressed))
      return;
    const known = await this.#jobAt(record.header(JOB.source) ?? '');
    if (known === null) return;
    const attempt = Number(report.attempt ?? headerText(record.headers, PROPERTY.messageId)?.split('/').at(-1));
    const job = { ...known, attempt };
    if (event === 'progress') this.#emit(event, { ...job, progress: report.progress });
    else if (event === 'stalled') this.#emit(event, job);
    else
      this.#emit('failed', { ...job, error: report.error ?? { message: 'it has failed' }, isFinal: kind === 'failed' });
  }

  /** Null if its record has been erased. */
  async #jobAt(source: string): Promise<Omit<JobEvent, 'attempt'> | null> {
    const address = parseAddress(source);
    const known = this.#known.get(source);
    if (address === null || known !== undefined) return known ?? null;
    const { connection, topics } = this.#host;
    const topicPartition = { topic: (await topics.resolve(address.topic)).id, partition: address.partition };
    const offset = address.offset as Offset;
    const [record] = (await connection.call({ call: 'findMessages', ...topicPartition, offset, countMax: 1 })).messages;
    const info = record?.offset === offset ? infoOf(address.topic, record, 'waiting') : null;
    const job = info && { id: info.id, name: info.name, data: info.data, key: info.key };
    if (this.#known.set(source, job).size > KNOWN_MAX) this.#known.delete(this.#known.keys().next().value as string);
    return job;
  }

  #emit<Name extends JobEventName>(name: Name, event: JobEvents[Name]): void {
    for (const { event: wanted, listener } of [...this.#subscriptions]) if (wanted === name) listener(event as never);
  }
}

const infoOf = (topic: string, record: PublishedMessage, state: 'completed' | 'failed' | 'waiting') =>
  jobInfo(describeJob(finishedEntry(jobIdOf(topic, record), topic, record, state)));
