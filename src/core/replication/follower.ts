/** A follower or learner during one epoch: answers the leader and acknowledges what it has stored. */
import { assert } from '../../base/assert.ts';
import type { Epoch, NodeId } from '../../model/ids.ts';
import {
  type Acknowledgement,
  positionOf,
  type ReplicaMessage,
  type ReplicaNetwork,
  type ReplicaStore,
  type Replicate,
} from './protocol.ts';
import { Receiver } from './receiver.ts';
import { cursorOf, nextTransfer } from './transfer.ts';

export class Follower {
  readonly #store: ReplicaStore;
  readonly #network: ReplicaNetwork;
  readonly #epoch: Epoch;
  readonly #leader: NodeId;
  readonly #receiver: Receiver;
  #round = 0;
  #acknowledged: Acknowledgement | null = null;

  constructor(store: ReplicaStore, network: ReplicaNetwork, epoch: Epoch, leader: NodeId) {
    this.#store = store;
    this.#network = network;
    this.#epoch = epoch;
    this.#leader = leader;
    this.#receiver = new Receiver(store);
    store.copyFrom(leader, epoch);
  }

  /** Takes note of a message that may have to wait. Its high watermark can free the memory that the wait is for. */
  observe(message: Replicate): void {
    this.#round = Math.max(this.#round, message.round);
    this.#receiver.observe(message);
  }

  /** Returns false if the message must be offered again. */
  receive(from: NodeId, message: ReplicaMessage): boolean {
    const store = this.#store;
    const { epoch } = message;
    assert(epoch === this.#epoch, 'R1: a follower receives only messages of its epoch');
    if (message.type === 'fence') {
      this.#acknowledged = null;
      this.#network.respond(from, { type: 'fenced', epoch, position: positionOf(store.log) });
    } else if (message.type === 'fetch') {
      nextTransfer({ store, epoch, round: 0 }, cursorOf(message.position, store.log, epoch), (transfer) => {
        if (transfer !== null) this.#network.respond(from, transfer);
      });
    } else if (message.type === 'replicate' || message.type === 'reset') {
      if (message.type === 'replicate') this.observe(message);
      const outcome = this.#receiver.accept(message);
      if (outcome === 'mismatch') this.#network.respond(from, { type: 'mismatch', epoch });
      return outcome !== 'blocked';
    }
    return true;
  }

  advance(): void {
    const { matched } = this.#receiver;
    if (matched < 0) return;
    this.#receiver.advance();
    const { log, storedLogStart: logStartOffset } = this.#store;
    const stored = Math.min(matched, log.stored);
    const durable = Math.min(matched, log.durable);
    const round = this.#round;
    const last = this.#acknowledged;
    if (
      last?.stored === stored &&
      last.durable === durable &&
      last.logStartOffset === logStartOffset &&
      last.round === round
    )
      return;
    const message = { type: 'replicated', epoch: this.#epoch, stored, durable, logStartOffset, round } as const;
    this.#acknowledged = message;
    this.#network.respond(this.#leader, message);
  }
}
