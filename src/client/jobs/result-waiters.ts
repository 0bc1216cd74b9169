/**
 * Waits for jobs to finish. The queue's results and dead letters tell when to look a job up. So does a timer, because a job
 * that is purged leaves no record.
 */

import { JOBS_PER_REQUEST_MAX, ownIdOf, RESULT_PARTITIONS, resultsTopicOf, tokenOf } from '../../model/job.ts';
import { deadLetterTopicOf } from '../../model/named-queue.ts';
import { aborted, CallboardError, toError } from '../errors.ts';
import type { Draft } from '../queue/entries.ts';
import { describeJob, findEarlierJob, findJobs } from '../queue/job-lookup.ts';
import { QueueView } from '../queue/queue-view.ts';
import { ignore, onAbort, pause } from '../wait.ts';
import { follow } from './follow.ts';
import type { JobsHost } from './host.ts';

interface Waiter {
  /** Empty if it waits for the latest job with the id. */
  readonly token: string;
  /** When its job was first not found behind a later one, on the monotonic clock. */
  missedAt?: number;
  resolve(result: unknown): void;
  reject(error: CallboardError): void;
}

/** Also how long the topics are still followed without a waiter. */
const RECHECK_MS = 5_000;
const RETRY_MS = 200;
const STORING_MS_MAX = 20_000;
const TOPICS = 2;

export class ResultWaiters {
  readonly #host: JobsHost;
  readonly #name: string;
  /** The ids that were looked up longest ago come first. */
  readonly #waiters = new Map<string, Set<Waiter>>();
  readonly #due = new Set<string>();
  /** The topics whose first attempt to follow has ended. */
  readonly #started = new Set<string>();
  #following: AbortController | null = null;
  #isChecking = false;

  constructor(host: JobsHost, name: string) {
    this.#host = host;
    this.#name = name;
  }

  wait(id: string, token: string, timeoutMs: number | undefined, signal: AbortSignal | undefined): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(aborted(signal));
      const end = (): void => {
        cancelTimeout?.();
        leave();
        const others = this.#waiters.get(id);
        if (others?.delete(waiter) && others.size === 0) this.#waiters.delete(id);
      };
      const waiter: Waiter = {
        token,
        resolve(result) {
          end();
          resolve(result);
        },
        reject(error) {
          end();
          reject(error);
        },
      };
      const timedOut = (): void =>
        waiter.reject(
          new CallboardError('TIMED_OUT', `job ${id} did not finish within ${timeoutMs} ms`, {
            hint: 'The job goes on; wait for it again.',
          }),
        );
      const cancelTimeout =
        timeoutMs === undefined ? undefined : this.#host.connection.options.world.clock.after(timeoutMs, timedOut);
      const leave = onAbort(signal, () => waiter.reject(aborted(signal as AbortSignal)));
      this.#waiters.set(id, (this.#waiters.get(id) ?? new Set<Waiter>()).add(waiter));
      this.#following ??= this.#follow();
      this.#check([id]);
    });
  }

  close(): void {
    this.#rejectAll(
      [...this.#waiters.keys()],
      new CallboardError('CLOSED', 'closed while waiting for the result of a job'),
    );
    this.#following?.abort();
    this.#following = null;
    this.#started.clear();
    this.#due.clear();
  }

  #follow(): AbortController {
    const controller = new AbortController();
    const { signal } = controller;
    const sources = [
      { topic: resultsTopicOf(this.#name), partitions: [RESULT_PARTITIONS.completed, RESULT_PARTITIONS.cancelled] },
      { topic: deadLetterTopicOf(this.#name) },
    ];
    for (const source of sources)
      void follow(this.#host, {
        ...source,
        signal,
        onStart: (failure) => {
          const isFirst = !this.#started.has(source.topic);
          this.#started.add(source.topic);
          if (failure === null || isFirst) this.#check(this.#waiters.keys());
        },
        onMessage: ({ headers }) => this.#check([ownIdOf(headers) ?? '']),
      });
    const leave = onAbort(this.#host.closed, () => this.close());
    void this.#recheck(signal).catch(ignore).finally(leave);
    return controller;
  }

  async #recheck(signal: AbortSignal): Promise<void> {
    for (;;) {
      await pause(this.#host.connection.options.world.clock, RECHECK_MS, signal);
      if (this.#waiters.size === 0) return this.close();
      this.#check(firstOf(this.#waiters.keys()));
    }
  }

  #check(ids: Iterable<string>): void {
    for (const id of ids) if (this.#waiters.has(id)) this.#due.add(id);
    if (!this.#isChecking && this.#started.size === TOPICS && this.#due.size > 0) void this.#lookUp();
  }

  async #lookUp(): Promise<void> {
    const { connection, topics } = this.#host;
    const { clock } = connection.options.world;
    this.#isChecking = true;
    await new Promise<void>((resolve) => clock.soon(resolve));
    while (this.#due.size > 0 && this.#following !== null) {
      const { signal } = this.#following;
      const ids = firstOf(this.#due);
      for (const id of ids) this.#due.delete(id);
      // A waiter that comes later may be waiting for a later job with the same id.
      const asking = new Map(ids.map((id) => [id, [...(this.#waiters.get(id) ?? [])]]));
      try {
        const view = await QueueView.open(connection, topics, this.#name, { signal });
        const found = await findJobs(view, ids);
        for (const [id, waiters] of asking) {
          const latest = found.get(id);
          const isEarlier = ({ token }: Waiter): boolean =>
            token !== '' && token !== (latest && tokenOf(latest.message));
          this.#settle(
            id,
            latest,
            waiters.filter((waiter) => !isEarlier(waiter)),
          );
          for (const waiter of waiters.filter(isEarlier)) {
            const own = await findEarlierJob(view, id, waiter.token);
            // While a later job is in the queue, a lookup does not wait for the results that are on their way.
            waiter.missedAt ??= clock.monotonicMs();
            if (own !== undefined || latest === undefined || clock.monotonicMs() - waiter.missedAt > STORING_MS_MAX)
              this.#settle(id, own, [waiter]);
          }
        }
      } catch (thrown) {
        const error = toError(thrown);
        if (signal.aborted) continue;
        if (!error.retryable) this.#rejectAll(ids, error);
        else await pause(clock, RETRY_MS, signal).then(() => this.#check(ids), ignore);
      }
    }
    this.#isChecking = false;
  }

  #settle(id: string, draft: Draft | undefined, waiters: readonly Waiter[]): void {
    const all = this.#waiters.get(id);
    if (all !== undefined && this.#waiters.delete(id)) this.#waiters.set(id, all);
    const result = draft?.state === 'completed' ? describeJob(draft).job?.result : undefined;
    const error = draft?.state === 'completed' ? undefined : failureOf(this.#name, id, draft);
    for (const waiter of waiters)
      if (error === undefined) waiter.resolve(result);
      else if (error !== null) waiter.reject(error);
  }

  #rejectAll(ids: readonly string[], error: CallboardError): void {
    for (const id of ids) for (const waiter of [...(this.#waiters.get(id) ?? [])]) waiter.reject(error);
  }
}

function firstOf(ids: Iterable<string>): string[] {
  const first: string[] = [];
  for (const id of ids) if (first.push(id) === JOBS_PER_REQUEST_MAX) break;
  return first;
}

/** Null while the job is unfinished. */
function failureOf(queue: string, id: string, draft: Draft | undefined): CallboardError | null {
  if (draft === undefined) return new CallboardError('UNKNOWN_JOB', `queue ${queue} has no job ${id}`);
  if (draft.state === 'cancelled') return new CallboardError('JOB_CANCELLED', `job ${id} was cancelled`);
  if (draft.state !== 'failed') return null;
  const last = describeJob(draft).errors.at(-1);
  const cause = last && Object.assign(new Error(last.message), { stack: last.stack ?? last.message });
  return new CallboardError('JOB_FAILED', `job ${id} failed: ${last?.message ?? draft.reason ?? 'it is parked'}`, {
    cause,
  });
}
