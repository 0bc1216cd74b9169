/**
 * Requests that a partition cannot serve yet, in the order in which they came, with the memory that their batches take of
 * what all partitions of a shard may hold so. Serves none, and bounds none.
 */
import type { Address } from '../../runtime/actor.ts';
import type { PartitionRequest } from './contract.ts';
import type { PendingAppendBudget } from './starving-room.ts';

export interface Held<R extends PartitionRequest = PartitionRequest> {
  readonly message: R;
  readonly from: Address;
}

export class HeldRequests<R extends PartitionRequest = PartitionRequest> {
  readonly #room: PendingAppendBudget;
  #held: Held<R>[] = [];
  /** Of batches in leased memory. */
  #bytes = 0;

  constructor(room: PendingAppendBudget) {
    this.#room = room;
  }

  get length(): number {
    return this.#held.length;
  }

  add(held: Held<R>): void {
    const { message } = held;
    this.#held.push(held);
    if (message.type !== 'append' || message.lease === undefined) return;
    this.#bytes += message.bytes.length;
    this.#room.note(this, this.#bytes);
  }

  /** All of them; none is held any more. */
  take(): readonly Held<R>[] {
    const held = this.#held;
    this.#held = [];
    this.#bytes = 0;
    this.#room.note(this, 0);
    return held;
  }
}
