/** The messages of a shard's produce stage. `→` names the reply. */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import type { Acks, ProduceReply, ProduceRequest, TopicKey } from '../../src/requests/calls/produce.ts';
import type { RefusedReply } from '../../src/requests/request.ts';
import type { ProduceSource } from './source.ts';

/** From an actor on the same shard → `produced`, once every batch is committed or has failed. */
export interface Produce {
  readonly type: 'produce';
  readonly request: number;
  readonly ask: ProduceRequest<TopicKey>;
  /** The batches of one source reach a partition in the order of their requests. */
  readonly source: ProduceSource;
  /** Undefined if no rights are to be checked. */
  readonly principal: Principal | undefined;
  /** Holds all batches. Undefined for a small request on the heap. */
  readonly arenaRef: ArenaRef | undefined;
}

export interface Produced {
  readonly type: 'produced';
  readonly request: number;
  readonly produce: Produce;
  /** Null if the client expects no response. */
  readonly reply: ProduceReply | RefusedReply | null;
}

/** A validated batch, which is `length` bytes at position `at` of the message's `bytes`. */
export type RelayRow = readonly [
  request: number,
  log: PartitionId,
  at: number,
  length: number,
  acks: Acks,
  timeoutMs: number,
  follows: boolean,
  transaction: NonNullable<ProduceRequest['transaction']> | null,
];

/** From another shard's stage: batches for this shard's partitions → one row each in `relayed`, in any order. */
export interface Relay {
  readonly type: 'relay';
  readonly rows: readonly RelayRow[];
  readonly bytes: Uint8Array;
  readonly arenaRef: ArenaRef | undefined;
}

export type RelayedRow =
  | readonly [request: number, baseOffset: Offset, begin: Offset]
  | readonly [request: number, fault: Fault];

export interface Relayed {
  readonly type: 'relayed';
  readonly rows: readonly RelayedRow[];
}

export const produceAddress = (node: Address['node'], shard: number): Address<Produce | Relay> => ({
  node,
  name: `produce/${shard}`,
  incarnation: 0,
});
