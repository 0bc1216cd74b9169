/** Runs the handlers of jobs in a queue worker, and aborts the jobs that are cancelled. */

import { JOB, type JobOutcome, ownIdOf, RESULT_PARTITIONS, resultsTopicOf } from '../../model/job.ts';
import { QUEUE_BATCH_MAX } from '../../model/named-queue.ts';
import { CallboardError } from '../errors.ts';
import { abortMessage } from '../handlers.ts';
import { parsedHeader } from '../queue/entries.ts';
import type { QueueMessage } from '../queue/queue-message.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { Attempt } from './attempt.ts';
import { follow } from './follow.ts';
import type { JobsHost } from './host.ts';
import type { RunningJob } from './types.ts';

export type AnyHandler = (job: RunningJob) => unknown;

/** The time at which a job was queued tells it from the others with its id. */
const keyOf = (id: string | undefined, queuedAt: number | undefined): string => `${queuedAt}/${id}`;

export function handlerOf(handlers: unknown): AnyHandler {
  if (typeof handlers === 'function') return handlers as AnyHandler;
  const named = new Map(Object.entries(Object(handlers)));
  if (named.size === 0 || [...named.values()].some((handler) => typeof handler !== 'function'))
    throw new CallboardError(
      'INVALID_OPTION',
      'work() takes an object with a function for each name of job, or one function',
    );
  // The attempt fails like any other, because a worker of another version may know the name.
  return (job) => {
    const handler = named.get(job.name) as AnyHandler | undefined;
    if (handler === undefined) throw new Error(`the worker has no handler for jobs named ${job.name}`);
    return handler.call(handlers, job);
  };
}

export class JobRunner {
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #handler: AnyHandler;
  readonly #running = new Map<string, QueueMessage>();
  /** The latest cancellations of other jobs, which this worker may have leased and not started yet. */
  readonly #cancelled = new Set<string>();

  constructor(host: JobsHost, name: string, handler: AnyHandler) {
    this.#host = host;
    this.#name = name;
    this.#handler = handler;
  }

  /** Resolves once that has started or failed. Without it, a job learns of its cancellation when its lease is renewed. */
  watchCancellations(signal: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      void follow(this.#host, {
        topic: resultsTopicOf(this.#name),
        partitions: [RESULT_PARTITIONS.cancelled],
        signal,
        onStart: () => resolve(),
        onMessage: (record) => this.#cancel(record),
      }).then(resolve);
    });
  }

  readonly handle = async (message: QueueMessage): Promise<void> => {
    const attempt = new Attempt(message, this.#host.connection.options.world);
    const key = keyOf(attempt.id, message.timestamp);
    if (this.#cancelled.delete(key)) return void message.release();
    this.#running.set(key, message);
    try {
      await attempt.run(this.#handler);
    } catch (error) {
      if (message.signal.reason?.code !== 'JOB_CANCELLED') throw error;
      if (!message.settled) void message.release();
    } finally {
      if (this.#running.get(key) === message) this.#running.delete(key);
    }
  };

  #cancel(record: ReceivedMessage): void {
    const id = ownIdOf(record.headers);
    const { queuedAt, attempts } = parsedHeader<JobOutcome>(record, JOB.outcome);
    const message = this.#running.get(keyOf(id, queuedAt));
    if (message !== undefined) abortMessage(message, new CallboardError('JOB_CANCELLED', `job ${id} was cancelled`));
    else if (attempts && this.#cancelled.add(keyOf(id, queuedAt)).size > QUEUE_BATCH_MAX)
      this.#cancelled.delete(this.#cancelled.values().next().value as string);
  }
}
