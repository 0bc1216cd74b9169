/**
 * A FIFO queue of requests that a partition cannot serve yet, and the shard-wide memory budget for their batches.
 * Callers enforce the limits.
 */
import type { Address } from '../../runtime/actor.ts';
import { SharedUsage } from '../../src/core/log/budgets.ts';
import type { PartitionRequest } from './contract.ts';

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
    if (message.type !== 'append' || message.arenaRef === undefined) return;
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

const ARENA_SHARE = 1 / 8;

/**
 * Limits the memory held by a shard's pending appends to 1/8 of its arena. A pending batch pins its request buffer.
 * Without a limit, these buffers could fill the arena and leave the log no memory to append them.
 */
export class PendingAppendBudget extends SharedUsage {
  readonly #bytesMax: number;

  constructor(arenaBytes: number) {
    super();
    this.#bytesMax = arenaBytes * ARENA_SHARE;
  }

  get isFull(): boolean {
    return this.total >= this.#bytesMax;
  }
}
