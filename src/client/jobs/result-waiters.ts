/**
 * Waits for jobs to finish. The queue tells when a job ends whose record is known, and sends its result along. Any other job
 * is looked up first, and so is one that has ended before its waiter came.
 */

import type { Offset, PartitionIndex } from '../../model/ids.ts';
import { JOBS_PER_REQUEST_MAX, tokenOf } from '../../model/queues/job.ts';
import type { HeldMessage } from '../../model/queues/queue.ts';
import type { JobPlace } from '../../requests/calls/queue-messages.ts';
import { aborted, CallboardError, toError } from '../errors.ts';
import { type Draft, heldEntry } from '../queue/entries.ts';
import { describeJob, FINAL_STATES, findEarlierJob, findJobs } from '../queue/job-lookup.ts';
import { QueueView } from '../queue/queue-view.ts';
import { ignore, onAbort } from '../wait.ts';
import type { JobsHost } from './host.ts';
import { JobWatch } from './watch.ts';

export interface AwaitedJob {
  readonly id: string;
  /** Empty for the latest job with the id. */
  readonly token: string;
  readonly place?: JobPlace | undefined;
  /** How long a job that does not exist may take to arrive. */
  readonly arrivalMs?: number;
}

interface Waiter extends AwaitedJob {
  /** On the monotonic clock. */
  readonly sinceMs: number;
  /** When its job was first not found behind a later one. */
  missedAtMs?: number;
  lookups: number;
  /** Ends its present wait for the queue or for a timer. */
  leave: () => void;
  resolve(result: unknown): void;
  reject(error: CallboardError): void;
}

const LOOKUP_DELAY_MS = 20;
const LOOKUP_DELAY_MS_MAX = 1_000;
const STORING_MS_MAX = 20_000;
/** How long the connection for the polls stays open without a waiter. */
const IDLE_MS = 10_000;

export class ResultWaiters {
  readonly #host: JobsHost;
  readonly #name: string;
  readonly #waiters = new Set<Waiter>();
  readonly #due = new Set<Waiter>();
  /** The polls have a connection of their own, because one takes only so many requests at a time. */
  #link: { readonly watch: JobWatch; end(): void } | null = null;
  #leaveHost: (() => void) | null = null;
  #isLookingUp = false;

  constructor(host: JobsHost, name: string) {
    this.#host = host;
    this.#name = name;
  }

  wait(job: AwaitedJob, timeoutMs: number | undefined, signal: AbortSignal | undefined): Promise<unknown> {
    const { clock } = this.#host.connection.options.world;
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(aborted(signal));
      const end = (): void => {
        cancelTimeout?.();
        leaveSignal();
        waiter.leave();
        this.#due.delete(waiter);
        this.#waiters.delete(waiter);
        if (this.#waiters.size > 0) return;
        this.#leaveHost?.();
        this.#leaveHost = null;
      };
      const waiter: Waiter = {
        ...job,
        sinceMs: clock.monotonicMs(),
        lookups: 0,
        leave: ignore,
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
          new CallboardError('TIMED_OUT', `job ${job.id} did not finish within ${timeoutMs} ms`, {
            hint: 'The job goes on; wait for it again.',
          }),
        );
      const cancelTimeout = timeoutMs === undefined ? undefined : clock.after(timeoutMs, timedOut);
      const leaveSignal = onAbort(signal, () => waiter.reject(aborted(signal as AbortSignal)));
      this.#waiters.add(waiter);
      if (job.place === undefined) this.#lookUpLater(waiter);
      else this.#watch(waiter, job.place);
      this.#leaveHost ??= onAbort(this.#host.closed, () => this.close());
    });
  }

  close(): void {
    const closed = new CallboardError('CLOSED', 'closed while waiting for the result of a job');
    for (const waiter of [...this.#waiters]) waiter.reject(closed);
    this.#link?.end();
  }

  #watch(waiter: Waiter, place: JobPlace): void {
    waiter.leave = this.#open().add(place, (ending) => this.#ended(waiter, ending));
  }

  #open(): JobWatch {
    if (this.#link !== null) return this.#link.watch;
    const connection = this.#host.newConnection();
    const watch = new JobWatch(connection, this.#name, true);
    let cancelCheck = ignore;
    const check = (wasIdle: boolean): void => {
      const isIdle = this.#waiters.size === 0;
      if (isIdle && wasIdle) end();
      else cancelCheck = connection.options.world.clock.after(IDLE_MS, () => check(isIdle));
    };
    const end = (): void => {
      this.#link = null;
      cancelCheck();
      leave();
      watch.close();
      connection.close();
    };
    const leave = onAbort(this.#host.closed, () => this.close());
    this.#link = { watch, end };
    check(false);
    return watch;
  }

  /** The stored record of a failure has its reason, and a later job may have replaced a cancelled one. */
  #ended(waiter: Waiter, ending: HeldMessage | null): void {
    const draft = ending && heldEntry(waiter.id, this.#name, ending);
    const isVague =
      draft?.state === 'failed' ? draft.errors.length === 0 : draft?.state === 'cancelled' && !waiter.token;
    if (draft === null || isVague) this.#lookUpLater(waiter);
    else this.#settle(waiter, draft);
  }

  #lookUpLater(waiter: Waiter): void {
    const { clock } = this.#host.connection.options.world;
    const lookUp = (): void => {
      this.#due.add(waiter);
      if (!this.#isLookingUp) void this.#lookUpAll();
    };
    if (!this.#waiters.has(waiter)) return;
    if (waiter.lookups++ === 0) lookUp();
    else waiter.leave = clock.after(Math.min(LOOKUP_DELAY_MS_MAX, LOOKUP_DELAY_MS * 1.5 ** waiter.lookups), lookUp);
  }

  async #lookUpAll(): Promise<void> {
    this.#isLookingUp = true;
    await new Promise<void>((resolve) => this.#host.connection.options.world.clock.soon(resolve));
    while (this.#due.size > 0) {
      const waiters: Waiter[] = [];
      for (const waiter of this.#due) if (waiters.push(waiter) === JOBS_PER_REQUEST_MAX) break;
      for (const waiter of waiters) this.#due.delete(waiter);
      const open = new Set(waiters);
      await this.#lookUp(open).catch((thrown) => {
        const error = toError(thrown);
        for (const waiter of open)
          if (error.retryable) this.#lookUpLater(waiter);
          else waiter.reject(error);
      });
    }
    this.#isLookingUp = false;
  }

  /** Removes each waiter from the set once it has dealt with it. */
  async #lookUp(waiters: Set<Waiter>): Promise<void> {
    const { connection, topics } = this.#host;
    const { clock } = connection.options.world;
    const startedMs = clock.monotonicMs();
    const view = await QueueView.open(connection, topics, this.#name, {});
    const found = await findJobs(view, [...new Set([...waiters].map(({ id }) => id))], { isAwaited: true });
    for (const waiter of waiters) {
      const latest = found.get(waiter.id);
      const isEarlier = waiter.token !== '' && waiter.token !== (latest && tokenOf(latest.message));
      const draft = isEarlier ? await findEarlierJob(view, waiter.id, waiter.token) : latest;
      waiters.delete(waiter);
      if (!this.#waiters.has(waiter)) continue;
      if (draft === undefined && latest !== undefined) {
        // Its result may be on its way, or the later job may be waiting behind it.
        if (latest.state === 'waiting' || waiter.missedAtMs === undefined) waiter.missedAtMs = startedMs;
        if (startedMs - waiter.missedAtMs <= STORING_MS_MAX) this.#lookUpLater(waiter);
        else this.#settle(waiter, undefined);
      } else if (draft === undefined && startedMs - waiter.sinceMs < (waiter.arrivalMs ?? 0)) this.#lookUpLater(waiter);
      else if (draft === undefined || FINAL_STATES.includes(draft.state)) this.#settle(waiter, draft);
      else {
        const { topic, partition, offset } = draft.message;
        const id = offset >= 0 ? topics.known(topic)?.id : undefined;
        if (id === undefined) this.#lookUpLater(waiter);
        else this.#watch(waiter, { topic: id, partition: partition as PartitionIndex, offset: offset as Offset });
      }
    }
  }

  #settle(waiter: Waiter, draft: Draft | undefined): void {
    if (draft?.state === 'completed') waiter.resolve(describeJob(draft).job?.result);
    else waiter.reject(failureOf(this.#name, waiter.id, draft));
  }
}

function failureOf(queue: string, id: string, draft: Draft | undefined): CallboardError {
  if (draft === undefined) return new CallboardError('UNKNOWN_JOB', `queue ${queue} has no job ${id}`);
  if (draft.state === 'cancelled') return new CallboardError('JOB_CANCELLED', `job ${id} was cancelled or replaced`);
  const last = describeJob(draft).errors.at(-1);
  const cause = last && Object.assign(new Error(last.message), { stack: last.stack ?? last.message });
  return new CallboardError('JOB_FAILED', `job ${id} failed: ${last?.message ?? draft.reason ?? 'it is parked'}`, {
    cause,
  });
}
