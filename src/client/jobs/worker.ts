/** Runs the handlers of jobs in a queue worker, aborts the jobs that are cancelled, and tells what becomes of each attempt. */

import { appendTo } from '../../base/collections.ts';
import { headerDuration, isJobId, JOB, JOB_ATTEMPTS_MAX, JOB_NAMES_PER_WORKER_MAX } from '../../model/queues/job.ts';
import { headerNumber } from '../../records/properties.ts';
import { type CallboardError, invalidOption } from '../errors.ts';
import { abortMessage, abortReasonOf } from '../handlers.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { WorkerHooks } from '../queue/queue-consumer.ts';
import { announce, isAnnounced, isNew, placeOf, type QueueMessage } from '../queue/queue-message.ts';
import { Attempt, cancellationOf, factsOf, wasRetryRefused, whyLost } from './attempt.ts';
import { RUN_MS_MAX } from './record.ts';
import type { RunningJob, WorkerListeners } from './types.ts';
import { isUnrecoverable } from './unrecoverable.ts';
import { JobWatch } from './watch.ts';

export type AnyHandler = (job: RunningJob) => unknown;

/** A job that ends sooner needs no poll for its cancellation. */
const WATCH_DELAY_MS = 50;

/** A worker with one function for all jobs has no names. */
export function handlerOf(handlers: unknown): { handler: AnyHandler; names: string[] | undefined } {
  if (typeof handlers === 'function') return { handler: handlers as AnyHandler, names: undefined };
  const named = new Map(Object.entries(Object(handlers)));
  if (named.size === 0 || [...named.values()].some((handler) => typeof handler !== 'function'))
    throw invalidOption('work() takes an object with a function for each name of job, or one function');
  const handler: AnyHandler = (job) => {
    const own = named.get(job.name) as AnyHandler | undefined;
    if (own === undefined) throw new Error(`the worker has no handler for jobs named ${job.name}`);
    return own.call(handlers, job);
  };
  return { handler, names: named.size > JOB_NAMES_PER_WORKER_MAX ? undefined : [...named.keys()].filter(isJobId) };
}

export class JobRunner implements WorkerHooks {
  readonly names: string[] | undefined;
  readonly declare: WorkerHooks['declare'];
  readonly whyLost = whyLost;
  batchesStarts = false;
  readonly #name: string;
  readonly #handler: AnyHandler;
  readonly #listeners: WorkerListeners;
  readonly #main: ReconnectingConnection;
  #watch: JobWatch | undefined;
  #unwatched: QueueMessage[] = [];
  /** Ends the watch for the cancellation of each job. */
  readonly #watched = new Map<QueueMessage, () => void>();
  #cancelDelay: (() => void) | null = null;
  /** The jobs that have begun in this turn after its first, by their `stallsMax`. Null between such turns. */
  #begun: Map<number, QueueMessage[]> | null = null;

  constructor(
    connection: ReconnectingConnection,
    name: string,
    handlers: unknown,
    listeners: WorkerListeners,
    declare: WorkerHooks['declare'],
  ) {
    ({ handler: this.#handler, names: this.names } = handlerOf(handlers));
    this.declare = declare;
    this.#name = name;
    this.#listeners = listeners;
    this.#main = connection;
  }

  readonly handle = async (message: QueueMessage): Promise<void> => {
    const isCancelled = (): boolean => abortReasonOf(message)?.code === 'JOB_CANCELLED';
    if (isCancelled()) return void message.release();
    try {
      await new Attempt(message, this.#main, this.#listeners).run(this.#handler);
    } catch (error) {
      if (!isCancelled()) throw error;
      if (!message.settled) void message.release();
    }
  };

  timeoutOf(message: QueueMessage): number | undefined {
    return Math.min(RUN_MS_MAX, headerDuration(message, JOB.runMs) ?? 0) || undefined;
  }

  /**
   * Batched starts are reported at the end of their turn, so a handler that kills the process gets an attempt that does not
   * count. That can happen only once, and never to a job that must not run again.
   */
  begin(message: QueueMessage, stallsMaxOfRun: number, isFollowed: boolean): void {
    if (isAnnounced(message)) return;
    const stallsMax = Math.min(JOB_ATTEMPTS_MAX, headerNumber(message.headers, JOB.stalls) ?? stallsMaxOfRun);
    if (this.#begun === null || !isNew(message) || factsOf(message).isLastAttempt) announce([message], stallsMax);
    else appendTo(this.#begun, stallsMax, message);
    if (this.#begun !== null || !isFollowed || !this.batchesStarts) return;
    this.#begun = new Map();
    this.#main.options.world.clock.soon(() => this.#announceBegun());
  }

  /** A settlement counts its attempt by itself. */
  #announceBegun(): void {
    for (const [stallsMax, messages] of this.#begun ?? []) {
      const running = messages.filter(({ settled }) => !settled);
      announce(running, stallsMax);
    }
    this.#begun = null;
  }

  explain(error: CallboardError, message: QueueMessage): void {
    const { id, name, attempt, isLastAttempt } = factsOf(message);
    const isFinal = isLastAttempt || isUnrecoverable(error.cause) || wasRetryRefused(message);
    Object.assign(error, { job: { id, name, attempt, isFinal } });
  }

  /** Without the watch, a job would learn of its cancellation only at the next renewal. */
  received(messages: readonly QueueMessage[], connection: ReconnectingConnection): void {
    this.#watch ??= new JobWatch(connection, this.#name, false);
    for (const message of messages) this.#unwatched.push(message);
    this.#cancelDelay ??= connection.options.world.clock.after(WATCH_DELAY_MS, () => this.#watchUnsettled());
  }

  #watchUnsettled(): void {
    this.#cancelDelay = null;
    for (const [message, leave] of this.#watched) if (message.settled && this.#watched.delete(message)) leave();
    for (const message of this.#unwatched.splice(0)) {
      if (message.settled) continue;
      const leave = (this.#watch as JobWatch).add(placeOf(message), (ending) => {
        this.#watched.delete(message);
        if (ending?.state === 'cancelled') abortMessage(message, cancellationOf(message));
      });
      this.#watched.set(message, leave);
    }
  }

  close(): void {
    this.#cancelDelay?.();
    this.#cancelDelay = () => {};
    this.#watch?.close();
  }
}
