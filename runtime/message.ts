/** What actors send to each other, and where. Actors import these types from actor.ts. */

import type { NodeId } from '../src/model/ids.ts';

/** A member of a discriminated union, declared as `Inbox` at the top of its actor's file. */
export interface Message {
  readonly type: string;
  /** Raw payload, sent after the msgpack-encoded fields. It lies inside `arenaRef`, or else the receiver owns it. */
  readonly bytes?: Uint8Array | undefined;
  /** The shared memory that holds `bytes`. Ownership passes to the receiver, which must release it exactly once. */
  readonly arenaRef?: ArenaRef | undefined;
}

declare const inbox: unique symbol;
/** Identifies an actor. A restart keeps the name and changes the incarnation. Incarnation 0 matches any incarnation. */
export interface Address<In extends Message = Message> {
  readonly node: NodeId;
  readonly name: string;
  readonly incarnation: number;
  readonly [inbox]?: (message: In) => void;
}

/** A counted reference to a slot of shared memory. The slot is reused after its last reference is released. */
export interface ArenaRef {
  /** Has exactly the requested length. Aligned to {@link BLOCK_BYTES} if it is at least one block long. */
  readonly bytes: Uint8Array;
  /** Returns another reference to the same memory, which must be released separately. */
  retain(): ArenaRef;
  /** @throws AssertionError when released twice. */
  release(): void;
  /** Small arena references share a slot. Each of them then also holds the others' bytes, so one message can carry them all. */
  sharesSlot?(other: ArenaRef): boolean;
}

export type Sent = 'sent' | 'full';

/** Tells a watcher that an actor stopped, crashed or lost its shard. `address` names the incarnation that ended. */
export interface Down extends Message {
  readonly type: 'down';
  readonly address: Address;
  readonly reason: 'stopped' | 'moved' | 'crashed' | 'shard died' | 'unreachable' | 'unknown';
}
