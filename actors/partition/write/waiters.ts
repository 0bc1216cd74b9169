/** Tracks appends that await acknowledgement, and replies when their batches are committed or truncated. */

import type { Address, Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { PartitionResponse } from '../contract.ts';
import type { Holds } from './holds.ts';

export interface Waiter {
  readonly from: Address;
  readonly request: number;
  readonly base: Offset;
  readonly next: Offset;
  /** Set for transaction markers. The coordinator never resends an acknowledged marker, so it must be durable first. */
  readonly durably: boolean;
  /** Set for acks=leader, which does not wait for other replicas. */
  readonly locally?: boolean;
}

/** What the appends of a leader in a cluster depend on. */
export interface AppendQuorum {
  /** End of the batches that are committed and stored on `minInsyncReplicas` replicas. */
  readonly acknowledgedTo: number;
  /** End of those that a write quorum has also fsynced. */
  readonly durableTo: number;
  /** New batches must wait. */
  readonly isPaused: boolean;
  /** A deposed leader's producer state is out of date, so the rejection waits until the epoch is confirmed. */
  refuseOnceConfirmed(request: number, from: Address, reason: Fault): void;
}

/** Completed waiters are removed in bulk: above this count, or when no others remain. */
const ANSWERED_MAX = 1_024;

export class Waiters {
  quorum: AppendQuorum | null = null;
  holds: Holds | null = null;
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  /** Sorted by offset; the first `#answered` entries are complete. */
  #inOrder: Waiter[] = [];
  #answered = 0;
  /** Retries of batches that are not committed yet, and markers that are not durable yet. */
  #outOfOrder: Waiter[] = [];

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
  }

  /** True if no ordinary append is waiting. Ignores retries and markers. */
  get idle(): boolean {
    return this.#inOrder.length === this.#answered;
  }

  get isEmpty(): boolean {
    return this.idle && this.#outOfOrder.length === 0;
  }

  /** Registers a newly appended batch. */
  placed(waiter: Waiter): void {
    (waiter.durably || (waiter.locally && this.quorum !== null) ? this.#outOfOrder : this.#inOrder).push(waiter);
  }

  /** Registers a duplicate of a batch that is already in the log. */
  repeated(waiter: Waiter): void {
    if (this.#isComplete(waiter)) this.#acknowledge(waiter);
    else this.#outOfOrder.push(waiter);
  }

  /** Acknowledges the appends that are now committed. */
  committed(): void {
    const committed = Math.min(
      this.quorum?.acknowledgedTo ?? this.#log.highWatermark,
      this.#log.remote?.acknowledgedTo ?? Number.POSITIVE_INFINITY,
      this.holds?.acknowledgedTo ?? Number.POSITIVE_INFINITY,
    );
    let waiter = this.#inOrder[this.#answered];
    while (waiter !== undefined && waiter.next <= committed) {
      this.#acknowledge(waiter);
      this.#answered++;
      waiter = this.#inOrder[this.#answered];
    }
    if (this.#answered > 0 && (this.idle || this.#answered > ANSWERED_MAX)) {
      this.#inOrder = this.#inOrder.slice(this.#answered);
      this.#answered = 0;
    }
    if (this.#outOfOrder.length === 0) return;
    for (const waiter of this.#outOfOrder) if (this.#isComplete(waiter)) this.#acknowledge(waiter);
    this.#outOfOrder = this.#outOfOrder.filter((waiter) => !this.#isComplete(waiter));
  }

  /** Rejects the appends whose batches were truncated. */
  truncated(reason: Fault): void {
    this.refuseUnless((waiter) => waiter.next <= this.#log.logEndOffset, reason);
  }

  refuseUnless(mayWait: (waiter: Waiter) => boolean, reason: Fault): void {
    const isKept = (waiter: Waiter): boolean => {
      if (mayWait(waiter)) return true;
      this.#refuse(waiter, reason);
      return false;
    };
    this.#inOrder = this.#inOrder.slice(this.#answered).filter(isKept);
    this.#answered = 0;
    this.#outOfOrder = this.#outOfOrder.filter(isKept);
  }

  refuseAll(reason: Fault): void {
    for (const waiter of this.#inOrder.slice(this.#answered)) this.#refuse(waiter, reason);
    for (const waiter of this.#outOfOrder) this.#refuse(waiter, reason);
    this.#inOrder = [];
    this.#answered = 0;
    this.#outOfOrder = [];
  }

  #isComplete({ next, durably, locally }: Waiter): boolean {
    if (next > (this.#log.remote?.acknowledgedTo ?? next)) return false;
    if (locally) return next <= this.#log.stored;
    if (this.quorum !== null) return next <= (durably ? this.quorum.durableTo : this.quorum.acknowledgedTo);
    return next <= (durably ? this.#log.durable : this.#log.highWatermark);
  }

  #acknowledge({ from, request, base }: Waiter): void {
    const response: PartitionResponse = {
      type: 'appended',
      request,
      baseOffset: base,
      begin: this.#log.firstOffset,
    };
    this.#context.reply(from, response);
  }

  #refuse({ from, request }: Waiter, reason: Fault): void {
    this.#context.reply(from, { type: 'refused', request, fault: reason } satisfies PartitionResponse);
  }
}
