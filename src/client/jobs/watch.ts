/** Has a queue tell when jobs end. One poll covers them all, and each job is named once unless the queue forgets the watcher. */
import { JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import type { HeldMessage } from '../../model/queues/queue.ts';
import type { JobPlace } from '../../requests/calls/queue-messages.ts';
import { type CallboardError, toError } from '../errors.ts';
import { pauseMs } from '../network/backoff.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { ignore } from '../wait.ts';

/** Null if the queue cannot tell how the job has ended, or whether it has. */
export type EndListener = (ending: HeldMessage | null) => void;

const POLL_MS = 25_000;
const RESPONSE_MS = 30_000;
/** A queue forgets a watcher that has not polled for three times as long. */
const IDLE_MS_MAX = 10_000;
/** The queue keeps the jobs for which nothing waits any more, until the client begins another watcher. */
const ABANDONED_MAX = 10_000;

const keyOf = ({ topic, partition, offset }: JobPlace): string => `${topic}:${partition}:${offset}`;

export class JobWatch {
  readonly #connection: ReconnectingConnection;
  readonly #name: string;
  readonly #reports: boolean;
  readonly #jobs = new Map<string, { readonly place: JobPlace; readonly listeners: Set<EndListener> }>();
  #unsent: JobPlace[] = [];
  #watcher: { readonly id: string; polls: number; answeredAtMs: number; abandoned: number } | null = null;
  /** That of the cluster to which the places refer. */
  #generation = 0;
  #failures = 0;
  #cancelSend: (() => void) | null = null;

  /** @param reports whether the endings have the results and errors. */
  constructor(connection: ReconnectingConnection, name: string, reports: boolean) {
    this.#connection = connection;
    this.#name = name;
    this.#reports = reports;
  }

  /** Calls the listener once. Returns a function that removes it. */
  add(place: JobPlace, listener: EndListener): () => void {
    const key = keyOf(place);
    const job = this.#jobs.get(key) ?? { place, listeners: new Set<EndListener>() };
    if (this.#jobs.size === 0) this.#generation = this.#connection.cluster.generation;
    if (job.listeners.size === 0) this.#unsent.push(place);
    this.#jobs.set(key, job);
    job.listeners.add(listener);
    this.#sendSoon();
    return () => {
      if (!job.listeners.delete(listener) || job.listeners.size > 0 || this.#jobs.get(key) !== job) return;
      this.#jobs.delete(key);
      if (this.#watcher !== null && ++this.#watcher.abandoned > ABANDONED_MAX) this.#restart(0);
    };
  }

  /** The caller closes the connection. */
  close(): void {
    this.#cancelSend?.();
    this.#cancelSend = ignore;
    this.#watcher = null;
    this.#jobs.clear();
  }

  #sendSoon(): void {
    if (this.#cancelSend !== null) return;
    this.#cancelSend = ignore;
    this.#connection.options.world.clock.soon(() => this.#send());
  }

  #send(): void {
    const { clock, random } = this.#connection.options.world;
    this.#cancelSend = null;
    const known = this.#watcher;
    const isNew = known === null || (known.polls === 0 && clock.monotonicMs() - known.answeredAtMs > IDLE_MS_MAX);
    const unsent = isNew ? [...this.#jobs.values()].map(({ place }) => place) : this.#unsent;
    this.#unsent = [];
    if (this.#jobs.size === 0 || (unsent.length === 0 && known?.polls !== 0)) return;
    const watcher = isNew ? { id: random.uuid(), polls: 0, answeredAtMs: 0, abandoned: 0 } : known;
    this.#watcher = watcher;
    for (let from = 0; from === 0 || from < unsent.length; from += JOBS_PER_REQUEST_MAX) {
      const request = {
        call: 'awaitJobs',
        queue: { name: this.#name },
        watcher: watcher.id,
        isNew: isNew && from === 0,
        jobs: unsent.slice(from, from + JOBS_PER_REQUEST_MAX),
        reports: this.#reports,
        waitMs: POLL_MS,
      } as const;
      watcher.polls++;
      this.#connection.call(request, { stallMs: POLL_MS + RESPONSE_MS }, this.#generation).then(
        ({ messages, gone }) => {
          watcher.polls--;
          watcher.answeredAtMs = clock.monotonicMs();
          this.#failures = 0;
          for (const message of messages) this.#end(message, message);
          for (const place of gone) this.#end(place, null);
          if (watcher.polls === 0 && this.#jobs.size > 0) this.#sendSoon();
        },
        (error) => this.#watcher === watcher && this.#failed(toError(error)),
      );
    }
  }

  #end(place: JobPlace, ending: HeldMessage | null): void {
    const job = this.#jobs.get(keyOf(place));
    this.#jobs.delete(keyOf(place));
    for (const listener of job?.listeners ?? []) listener(ending);
  }

  #failed({ code, retryable }: CallboardError): void {
    const mayPass = code === 'UNKNOWN_MEMBER' || (retryable && code !== 'QUEUE_FULL' && code !== 'CLUSTER_REPLACED');
    this.#watcher = null;
    if (mayPass) this.#restart(pauseMs(this.#failures++, this.#connection.options.world.random, { mostMs: 1_000 }));
    else for (const { place } of [...this.#jobs.values()]) this.#end(place, null);
  }

  #restart(delayMs: number): void {
    this.#watcher = null;
    this.#cancelSend?.();
    this.#cancelSend = this.#connection.options.world.clock.after(delayMs, () => this.#send());
  }
}
