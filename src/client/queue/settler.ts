/** Sends the settlements of one event-loop turn together, merging adjacent messages into ranges. */

import { REPORTS_BYTES_MAX } from '../../model/queues/job.ts';
import { type Delivery, QUEUE_DEFAULTS, type QueueRef, type Settlement } from '../../model/queues/queue.ts';
import { CallboardError, toError } from '../errors.ts';
import type { ResponseHandler } from '../network/connection.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { Clock } from '../ports.ts';
import type { Reporter } from '../reporter.ts';
import { ignore } from '../wait.ts';
import type { LeaseKeeper } from './lease-keeper.ts';

export type Decision = Pick<Settlement, 'action' | 'delayMs' | 'reason' | 'report' | 'stallsMax'>;

interface Range {
  readonly first: number;
  last: number;
  readonly leaseId: number;
  readonly decision: Decision;
  readonly settled: Promise<void>;
}

interface Batch {
  readonly ranges: Range[];
  reportBytes: number;
  /** Resolves with each range's error. */
  readonly errors: Promise<(CallboardError | null)[]>;
}

/** Keeps a request with the longest error texts below the size limit for fields. */
const RANGES_MAX = 256;
const UNHEEDED: ResponseHandler = { done: ignore, lost: ignore };

const overtaken = new WeakSet<Decision>();
const replaced = new WeakSet<Decision>();
const unreported = new WeakSet<Decision>();

/** Whether a job was cancelled before this decision about it arrived. Ask once the decision is committed. */
export const wasOvertaken = (decision: Decision): boolean => overtaken.has(decision);
/** The same for a nack of a job that was replaced, and so is not retried. */
export const wasReplaced = (decision: Decision): boolean => replaced.has(decision);
/** The same for a decision that has taken effect without its report. */
export const wasReportRefused = (decision: Decision): boolean => unreported.has(decision);

export class Settler {
  readonly reporter: Reporter;
  readonly clock: Clock;
  deliveriesMax = QUEUE_DEFAULTS.deliveriesMax;
  /** Whether the outcomes of handlers outlast an outage. Their leases do, because no worker could renew them. */
  persists: () => boolean = () => false;
  /** A settler serves the leases of one cluster. */
  readonly #generation: number;
  readonly #connection: ReconnectingConnection;
  readonly #keeper: LeaseKeeper;
  readonly #onError: (error: CallboardError) => void;
  readonly #open = new Map<QueueRef, Batch>();
  readonly #unfinished = new Set<Promise<unknown>>();

  constructor(connection: ReconnectingConnection, keeper: LeaseKeeper, onError: (error: CallboardError) => void) {
    this.reporter = connection.reporter;
    this.clock = connection.options.world.clock;
    this.#generation = connection.cluster.generation;
    this.#connection = connection;
    this.#keeper = keeper;
    this.#onError = onError;
  }

  /**
   * Resolves once the decision is committed. The promise may be ignored, since failures also go to `onError`. A range
   * succeeds or fails as a whole, and only messages with the same `decision` object are merged.
   */
  settle(
    queue: QueueRef,
    { position, leaseId }: Pick<Delivery, 'position' | 'leaseId'>,
    decision: Decision,
  ): Promise<void> {
    const open = this.#open.get(queue);
    const previous = open?.ranges.at(-1);
    if (previous?.decision === decision && previous.leaseId === leaseId && previous.last + 1 === position) {
      previous.last = position;
      return previous.settled;
    }
    const reportBytes = decision.report?.length ?? 0;
    const fits =
      open !== undefined && open.ranges.length < RANGES_MAX && open.reportBytes + reportBytes <= REPORTS_BYTES_MAX;
    const batch = fits ? open : this.#openBatch(queue);
    const { ranges, errors } = batch;
    batch.reportBytes += reportBytes;
    const index = ranges.length;
    const settled = errors.then((all) => (all[index] ? Promise.reject(all[index]) : undefined));
    settled.catch(this.#onError).catch(ignore);
    ranges.push({ first: position, last: position, leaseId, decision, settled });
    return settled;
  }

  /** Writes to the socket at once, so that the node gets it even if the next statement ends the process. */
  announce(queue: QueueRef, settlements: readonly Settlement[]): void {
    if (this.#connection.cluster.generation === this.#generation)
      this.#connection.submit({ call: 'settle', queue, settlements, silent: true }, UNHEEDED);
  }

  async flush(): Promise<void> {
    await Promise.all(this.#unfinished);
  }

  #openBatch(queue: QueueRef): Batch {
    const ranges: Range[] = [];
    const errors: Batch['errors'] = this.#send(queue, ranges).finally(() => this.#unfinished.delete(errors));
    this.#unfinished.add(errors);
    const batch = { ranges, errors, reportBytes: 0 };
    this.#open.set(queue, batch);
    return batch;
  }

  async #send(queue: QueueRef, ranges: readonly Range[]): Promise<(CallboardError | null)[]> {
    await new Promise<void>((resolve) => this.clock.soon(resolve));
    this.#open.delete(queue);
    const settlements = ranges.map(({ first, last, leaseId, decision }) => ({ first, last, leaseId, ...decision }));
    for (;;) {
      const stopKeeping = this.#keeper.keep(queue, settlements);
      try {
        const { outcomes } = await this.#connection.call({ call: 'settle', queue, settlements }, {}, this.#generation);
        for (const [index, { decision }] of ranges.entries()) {
          const { leaseId, isReplaced, reportFault } = Object(outcomes[index]);
          if (leaseId === 0) overtaken.add(decision);
          else if (isReplaced) replaced.add(decision);
          if (reportFault === undefined) continue;
          unreported.add(decision);
          this.#onError(CallboardError.from(reportFault));
        }
        return outcomes.map((outcome) => ('fault' in outcome ? CallboardError.from(outcome.fault) : null));
      } catch (thrown) {
        const error = toError(thrown);
        const isOutage = error.code === 'DISCONNECTED' || error.code === 'TIMED_OUT';
        if (!isOutage || !this.persists() || settlements.every(({ action }) => action === 'extend'))
          return ranges.map(() => error);
        this.#onError(error);
      } finally {
        stopKeeping();
      }
    }
  }
}
