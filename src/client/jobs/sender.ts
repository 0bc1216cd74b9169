/**
 * Adds jobs. Each is a record of the queue's topic. If its id is the caller's, the queue must say whether that id was
 * free, which usually comes with the producer's response.
 */

import type { Offset, PartitionIndex } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { JOB, JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import type { JobPlace } from '../../requests/calls/queue-messages.ts';
import { aborted, type CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { type OutgoingMessage, recordHeaders, type Sent } from '../message.ts';
import { SharedSender } from '../producer/shared-sender.ts';
import { contentOf } from '../queue/content.ts';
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
  readonly bytes: number;
  resolve(addition: Addition): void;
  reject(error: CallboardError): void;
}

const REQUEST_BYTES = 512 * KIB;
const HOME = 0 as PartitionIndex;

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

  /** A job whose signal has aborted is not sent. */
  async send(given: OutgoingMessage, options: AddOptions): Promise<Addition> {
    const { hasOwnId, delayMs, signal } = options;
    const message = hasOwnId || delayMs > 0 ? withOptions(given, options) : given;
    // A job without an id needs no round, but must not overtake the jobs that are waiting for one.
    if (hasOwnId || this.#waiting.size > 0)
      return new Promise((resolve, reject) => {
        const bytes = contentBytes(contentOf(message, this.#host.connection.reporter));
        this.#waiting.push({ ...options, message, bytes, resolve, reject });
        if (!this.#isSending) void this.#drain();
      });
    const sent = await this.#store(message, this.isOrdered, signal);
    return { holder: null, place: this.#placeOf(sent) };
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
      for (let bytes = 0; this.#waiting.size > 0 && jobs.length < JOBS_PER_REQUEST_MAX && bytes < REQUEST_BYTES; ) {
        const job = this.#waiting.shift() as Waiting;
        if (job.signal?.aborted) job.reject(aborted(job.signal));
        else jobs.push(job);
        bytes += job.bytes;
      }
      if (jobs.length > 0) await this.#produce(jobs);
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
