/**
 * A FIFO queue of requests that a partition cannot serve yet, and the shard-wide memory budget for their batches.
 * Callers enforce the limits.
 */
import type { Address } from '../../runtime/actor.ts';
import type { PartitionRequest } from './contract.ts';
import type { PendingAppendBudget } from './starving-room.ts';

export interface Held<R extends PartitionRequest = PartitionRequest> {
  readonly message: R;
  readonly from: Address;
}

export class HeldRequests<R extends PartitionRequest = PartitionRequest> {
  readonly #budget: PendingAppendBudget;
  #held: Held<R>[] = [];
  /** Total size of the queued batches that pin arena memory. */
  #bytes = 0;

  constructor(budget: PendingAppendBudget) {
    this.#budget = budget;
  }

  get length(): number {
    return this.#held.length;
  }

  add(held: Held<R>): void {
    const { message } = held;
    this.#held.push(held);
    if (message.type !== 'append' || message.lease === undefined) return;
    this.#bytes += message.bytes.length;
    this.#budget.note(this, this.#bytes);
  }

  /** Removes and returns all queued requests. */
  take(): readonly Held<R>[] {
    const held = this.#held;
    this.#held = [];
    this.#bytes = 0;
    this.#budget.note(this, 0);
    return held;
  }
}
