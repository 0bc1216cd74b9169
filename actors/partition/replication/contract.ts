/** The messages and the state that a shard's partitions share with its replicators and its replica manager. */

import type { Address } from '../../../runtime/actor.ts';
import { SharedUsage } from '../../../src/core/log/budgets.ts';
import type { LogOrigin } from '../../../src/core/log/format/checkpoint.ts';
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { CopyPacer } from '../../../src/core/replication/copy-pacer.ts';
import type { Range, ReplicaMessage } from '../../../src/core/replication/protocol.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { Epoch, NodeId, Offset, PartitionId } from '../../../src/model/ids.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { NodeCommand } from '../../../src/model/metadata/cluster-commands.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { StorageInit } from '../../journal/contract.ts';
import { partitionAddress } from '../contract.ts';
import { PendingMarks } from './marks.ts';

/** Asks any replica for committed batches → `repairData`, whose range is empty if it has no intact copy. */
export type RepairMessage =
  | { readonly type: 'repair'; readonly start: Offset; readonly end: Offset; readonly batchEpoch: Epoch }
  | ({ readonly type: 'repairData' } & Range);

/** `peer` names the sender of a message that came in a batch, and so through an actor of this node. */
export type PeerMessage = (ReplicaMessage | RepairMessage) & { readonly peer?: NodeId };

export type ReplicaNotice =
  /** Opens the partition, and makes it look at the metadata. */
  | { readonly type: 'placementChanged' }
  /** → `caughtUp`, once `node` has stored the log as it is now. Repeating a request does not move its goal. */
  | { readonly type: 'catchUp'; readonly request: number; readonly node: NodeId }
  /** From a replicator: the peer is reachable and there is room to send. */
  | { readonly type: 'peerWritable'; readonly node: NodeId }
  /** From a replicator: messages to or from the peer's replica may have been lost. */
  | { readonly type: 'peerLost'; readonly node: NodeId };

/** A peer message goes to the sending partition's replica on the peer. `awaitPeer` → `peerWritable`. */
export type ReplicatorRequest = PeerMessage | { readonly type: 'awaitPeer' };

export type ManagerRequest =
  | { readonly type: 'caughtUp'; readonly request: number }
  | { readonly type: 'command'; readonly command: NodeCommand }
  /** The sending partition stops to complete a reset or a repair, and must be started again. */
  | { readonly type: 'reopen' }
  /** The sending partition keeps crashing or cannot write to its disk. */
  | { readonly type: 'elect' }
  /** There are new marks to write. */
  | { readonly type: 'marked' };

export const replicaAddress = (node: NodeId, partition: PartitionId): Address<PeerMessage | ReplicaNotice> =>
  partitionAddress(node, partition) as Address;

export const partitionOf = ({ name }: Address): PartitionId =>
  Number.parseInt(name.slice(name.indexOf('/') + 1), 10) as PartitionId;

export const replicatorAddress = (node: NodeId, shard: number, peer: NodeId): Address<ReplicatorRequest> => ({
  node,
  name: `replicator/${shard}.${peer}`,
  incarnation: 0,
});

export const replicaManagerAddress = (node: NodeId, shard: number): Address<ManagerRequest> => ({
  node,
  name: `replica-manager/${shard}`,
  incarnation: 0,
});

/** Outlives the shard's actors. A new shard registers again, which renews its epochs and marks its memory logs as lost. */
export class ShardReplicas {
  readonly open = new Set<PartitionId>();
  /** R6: the last epoch in which each partition led. */
  readonly ledEpochs = new Map<PartitionId, number>();
  /** How the next incarnation of a partition in memory starts. */
  readonly memoryOrigins = new Map<PartitionId, LogOrigin | 'lost'>();
  /** The node and epoch that each partition's last reset came from. */
  readonly resetSources = new Map<PartitionId, string>();
  /** The followers that are too far behind to be in sync. */
  readonly lagging = new Map<PartitionId, readonly NodeId[]>();
  /** Bytes that wait in each peer's replicator. */
  readonly queuedBytes = new Map<NodeId, number>();
  readonly marks = new PendingMarks();
  readonly uncommittedBytes = new SharedUsage();
  /** Bytes received from leaders and not yet appended. */
  readonly inboxBytes = new SharedUsage();
  readonly space: FreeSpace;
  readonly pacer: CopyPacer;
  readonly #metadata: ShardMetadata;
  /** How many partitions were remembered after the last search for deleted ones. */
  #remembered = 0;

  constructor(metadata: ShardMetadata) {
    this.space = FreeSpace.of(metadata);
    this.pacer = new CopyPacer(metadata);
    this.#metadata = metadata;
  }

  forget(partition: PartitionId): void {
    for (const known of [this.ledEpochs, this.memoryOrigins, this.resetSources]) known.delete(partition);
  }

  /** A replica that has stopped does not hear of its topic's deletion. This searches whenever their number has doubled. */
  forgetDeleted(): void {
    const { cluster, topicOfPartition } = this.#metadata;
    if (this.ledEpochs.size <= 2 * this.#remembered) return;
    for (const partition of this.ledEpochs.keys())
      if (partition >= FIRST_USER_PARTITION && !cluster.assignments.has(partition) && !topicOfPartition(partition))
        this.forget(partition);
    this.#remembered = this.ledEpochs.size;
  }

  /** The number of shards to which a peer's batches are addressed. 0 while the peer is unknown, so each message travels alone. */
  batchingShardsOf(peer: NodeId): number {
    return this.#metadata.cluster.nodes.get(peer)?.shardTokens.length ?? 0;
  }

  get diskFull(): Fault | null {
    return this.space.refusal;
  }

  static readonly #byShard = new WeakMap<ShardMetadata, ShardReplicas>();

  static of({ metadata }: StorageInit): ShardReplicas {
    const replicas = ShardReplicas.#byShard.get(metadata) ?? new ShardReplicas(metadata);
    ShardReplicas.#byShard.set(metadata, replicas);
    return replicas;
  }
}

/** Limits the log memory that a slow peer can pin. Beyond it, partitions wait and later read from disk. */
export const QUEUED_BYTES_MAX = 2 * MIB;
