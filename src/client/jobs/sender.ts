/**
 * Adds jobs. Each is a record of the queue's topic. If its id is the caller's, the queue must say whether that id was
 * free, which usually comes with the producer's response.
 * While a node runs 0.3.0, such jobs go to the queue's coordinator instead, and delayed ones to a scheduler.
 */

import { notSupported } from '../../model/features.ts';
import type { Offset, PartitionIndex } from '../../model/ids.ts';
import { JOB, JOBS_PER_REQUEST_MAX } from '../../model/job.ts';
import { KIB } from '../../model/limits.ts';
import { contentBytes, type MessageContent } from '../../model/message.ts';
import { showTime } from '../../model/units.ts';
import type { JobPlace } from '../../requests/queues.ts';
import { aborted, CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { type OutgoingMessage, recordHeaders, type Sent } from '../message.ts';
import { SharedSender } from '../producer/shared-sender.ts';
import { contentOf } from '../queue/content.ts';
import { ownedJobsOf } from '../queue/owned-jobs.ts';
import type { JobsHost } from './host.ts';

export interface AddOptions {
  readonly hasOwnId: boolean;
  readonly replace: boolean;
  readonly delayMs: number;
  readonly signal: AbortSignal | undefined;
}

export interface Addition {
  /** Null, or the token of the job that has the id. */
  readonly holder: string | null;
  /** Where the job's record is, if the queue can tell when it ends. */
  readonly place?: JobPlace | undefined;
}

interface Waiting extends AddOptions {
  readonly message: OutgoingMessage;
  readonly content: MessageContent;
  readonly isOwned: boolean;
  resolve(addition: Addition): void;
  reject(error: CallboardError): void;
}

const REQUEST_BYTES = 512 * KIB;
const HOME = 0 as PartitionIndex;
/** One job can cause these, and the broker then refuses its whole request. */
const RESENT_ALONE: readonly CallboardError['code'][] = [
  'DELAY_TOO_LONG',
  'BATCH_TOO_LARGE',
  'FRAME_TOO_LARGE',
  'INVALID_RECORD',
  'REJECTED_RECORD',
];

export class JobSender {
  /** False once the queue is known to promise no order. */
  isOrdered = true;
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #waiting = new Fifo<Waiting>();
  #isSending = false;
  #sender: SharedSender | undefined;

  constructor(host: JobsHost, name: string) {
    this.#host = host;
    this.#name = name;
  }

  /** Resolves with whether the queue owns its jobs. @throws CallboardError if it cannot take jobs with these options. */
  async check(delayMs: number, replace: boolean): Promise<boolean> {
    const { connection } = this.#host;
    let owned = await ownedJobsOf(connection, this.#name);
    if (delayMs > (owned?.delayMsMax ?? Infinity)) owned = await ownedJobsOf(connection, this.#name, true);
    if (owned === undefined && replace) throw CallboardError.from(notSupported('ownedJobs'));
    if (owned === undefined || delayMs <= owned.delayMsMax) return owned !== undefined;
    throw new CallboardError(
      'DELAY_TOO_LONG',
      `the delay is ${showTime(delayMs)}; the limit is ${showTime(owned.delayMsMax)}`,
    );
  }

  /** A job whose signal has aborted is not sent. */
  async send(given: OutgoingMessage, options: AddOptions, isOwned: boolean): Promise<Addition> {
    const host = this.#host;
    const { hasOwnId, delayMs, signal } = options;
    const message = isOwned && (hasOwnId || delayMs > 0) ? withOptions(given, options) : given;
    // A job without an id needs no round, but must not overtake the jobs that are waiting for one.
    if (hasOwnId || (isOwned && this.#waiting.size > 0))
      return new Promise((resolve, reject) => {
        const content = contentOf(message, host.connection.reporter);
        this.#waiting.push({ ...options, message, content, isOwned, resolve, reject });
        if (!this.#isSending) void this.#drain();
      });
    if (delayMs > 0 && !isOwned) {
      await host.scheduler().send({ ...message, partition: HOME }, { delayMs });
      return { holder: null };
    }
    const sent = await this.#store(message, this.isOrdered, signal);
    return { holder: null, place: isOwned ? this.#placeOf(sent) : undefined };
  }

  #store(message: OutgoingMessage, keepsOrder: boolean, signal?: AbortSignal): Promise<Sent> {
    this.#sender ??= new SharedSender(this.#host.producer());
    return this.#sender.send(message, signal && { signal }, keepsOrder ? this.#name : undefined);
  }

  #placeOf({ topic, partition, offset }: Sent): JobPlace | undefined {
    const id = topic === this.#name && offset >= 0 ? this.#host.topics.known(topic)?.id : undefined;
    return id === undefined
      ? undefined
      : { topic: id, partition: partition as PartitionIndex, offset: offset as Offset };
  }

  /** One round at a time keeps the order, and lets the next one grow meanwhile. */
  async #drain(): Promise<void> {
    this.#isSending = true;
    await new Promise<void>((resolve) => this.#host.connection.options.world.clock.soon(resolve));
    while (this.#waiting.size > 0) {
      const jobs: Waiting[] = [];
      const { isOwned } = this.#waiting.peek() as Waiting;
      for (let bytes = 0; jobs.length < JOBS_PER_REQUEST_MAX && bytes < REQUEST_BYTES; ) {
        if (this.#waiting.peek()?.isOwned !== isOwned) break;
        const job = this.#waiting.shift() as Waiting;
        if (job.signal?.aborted) job.reject(aborted(job.signal));
        else jobs.push(job);
        bytes += contentBytes(job.content);
      }
      if (jobs.length > 0) await (isOwned ? this.#produce(jobs) : this.#request(jobs));
    }
    this.#isSending = false;
  }

  async #produce(jobs: readonly Waiting[]): Promise<void> {
    const { connection, holders } = this.#host;
    const confirmed = new Map<number, string | null>();
    const stored: (readonly [Waiting, JobPlace])[] = [];
    const send = async (job: Waiting): Promise<void> => {
      try {
        const place = this.#placeOf(await this.#store(job.message, this.isOrdered || job.replace));
        const holder = place === undefined || !job.hasOwnId ? null : confirmed.get(place.offset);
        if (holder === undefined) stored.push([job, place as JobPlace]);
        else job.resolve(holder === null ? { holder, place } : { holder });
      } catch (error) {
        this.#fail([job], toError(error));
      }
    };
    holders.set(this.#name, confirmed);
    await Promise.all(jobs.map(send));
    holders.delete(this.#name);
    const topic = stored[0]?.[1].topic;
    if (topic === undefined) return;
    const offsets = stored.map(([, { offset }]) => offset);
    try {
      const request = { call: 'confirmJobs', queue: { name: this.#name }, topic, partition: HOME, offsets } as const;
      const { added, tokens } = await connection.call(request);
      for (const [index, [job, place]] of stored.entries())
        job.resolve(added[index] ? { holder: null, place } : { holder: tokens?.[index] ?? '' });
    } catch (error) {
      this.#fail(
        stored.map(([job]) => job),
        toError(error),
      );
    }
  }

  async #request(jobs: readonly Waiting[]): Promise<void> {
    const { connection, topics } = this.#host;
    try {
      const { added, tokens } = await connection.call({
        call: 'addJobs',
        queue: { name: this.#name },
        topic: (await topics.resolve(this.#name)).id,
        messages: jobs.map(({ content }) => content),
        delaysMs: jobs.map(({ delayMs }) => delayMs),
      });
      for (const [index, job] of jobs.entries()) job.resolve({ holder: added[index] ? null : (tokens?.[index] ?? '') });
    } catch (thrown) {
      const error = toError(thrown);
      if (jobs.length === 1 || !RESENT_ALONE.includes(error.code)) return this.#fail(jobs, error);
      await this.#request(jobs.slice(0, jobs.length >> 1));
      await this.#request(jobs.slice(jobs.length >> 1));
    }
  }

  /** After a timeout, the rest would wait as long for the same answer. */
  #fail(jobs: readonly Waiting[], error: CallboardError): void {
    const rest = error.code === 'TIMED_OUT' || error.code === 'DISCONNECTED' ? this.#waiting.size : 0;
    for (const job of [...jobs, ...Array.from({ length: rest }, () => this.#waiting.shift() as Waiting)])
      job.reject(error);
  }
}

/** The jobs with ids of their own share a partition, which orders them. */
function withOptions(message: OutgoingMessage, { hasOwnId, replace, delayMs }: AddOptions): OutgoingMessage {
  const headers = [
    ...recordHeaders(message.headers),
    ...(delayMs > 0 ? [{ key: JOB.delay, value: String(Math.ceil(delayMs)) }] : []),
    ...(hasOwnId ? [{ key: JOB.ifExists, value: replace ? 'replace' : 'keep' }] : []),
  ];
  return { ...message, headers, ...(hasOwnId && { partition: HOME }) };
}
