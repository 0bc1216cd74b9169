/** The configuration of the cluster's control actors, and the messages between them. */
import type { Address } from '../../runtime/actor.ts';
import type { RaftMessage, ServerId } from '../../src/core/raft/messages.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { ClusterNode, NodeRegistration } from '../../src/model/metadata/cluster.ts';
import type { Impairment } from '../../src/model/metadata/health.ts';
import type { HeapRoom } from '../../src/model/metadata/heap-size.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';

/** Plain data that the main thread passes to every shard. */
export interface ClusterConfig {
  readonly registration: Omit<NodeRegistration, 'shardTokens'>;
  /** `cluster.join`. The first of these nodes creates the cluster. */
  readonly seeds: readonly string[];
  /** The data folder was used by a standalone node, whose topics become the cluster's. */
  readonly migrated: boolean;
  /** The host went down while the node was running, so data that was not fsynced may be lost. */
  readonly hostCrashed: boolean;
  /** The latest starts of a node in this data folder, ending with this one. */
  readonly starts: readonly number[];
  readonly heartbeatMs: number;
  readonly failureTimeoutMs: number;
}

export interface ClusterInit {
  readonly cluster: ClusterConfig;
  readonly metadata: ShardMetadata;
}

/** Each node sends this to every catalog, so that a new controller has the reports at once. */
export interface NodeReport {
  readonly type: 'report';
  /** 0 until the running process has registered. */
  readonly incarnation: number;
  readonly reachable: readonly NodeId[];
  readonly stopping: boolean;
  readonly impaired?: Impairment | undefined;
  /** The number of files in `set-aside/`, once they have been counted. */
  readonly setAside?: number | undefined;
  readonly room?: HeapRoom | undefined;
}

/** Between the `membership` actors of two nodes: what the sender's metadata says about the receiver. */
export interface Standing extends Pick<ClusterNode, 'alive' | 'impaired'> {
  readonly type: 'standing';
  /** The version of that metadata, or 0 if the sender has none. */
  readonly version: number;
  /** How long the sender's own durable writes take. Absent until it has measured one. */
  readonly writeMs?: number;
  /** The sender's own test write is overdue. */
  readonly isWaiting?: boolean;
}

/** What a node knows about its own copy of the metadata when no controller responds. */
export interface Staleness {
  readonly type: 'staleness';
  readonly request: number;
  /** The time since the node last had a controller, or since it started. */
  readonly staleMs: number;
  /** The running nodes that have no metadata, including this one. */
  readonly emptyNodes: readonly NodeId[];
}

export interface DescribeStaleness {
  readonly type: 'describeStaleness';
  readonly request: number;
}

/**
 * How long a starting node listens before it concludes that no cluster is looking for it. The members of a cluster dial
 * a missing one four times a second, and need two attempts to be heard.
 */
export const LISTEN_MS = 1_000;

/** What the Raft actor shares with the other actors of shard 0. It outlives their restarts. */
export class RaftStatus {
  /** The `directory` under which the node votes and registers. Null until its files have been checked. */
  directory: string | null = null;
  hasController: () => boolean = () => false;

  static readonly #byShard = new WeakMap<ShardMetadata, RaftStatus>();

  static of({ metadata }: Pick<ClusterInit, 'metadata'>): RaftStatus {
    const status = RaftStatus.#byShard.get(metadata) ?? new RaftStatus();
    RaftStatus.#byShard.set(metadata, status);
    return status;
  }
}

export type RaftRequest =
  /** `start`: the receiver's last registered start, as far as the sender knows. */
  | { readonly type: 'raft'; readonly message: RaftMessage; readonly start?: number | undefined }
  /** The catalog has found that the metadata log is older than other files. */
  | { readonly type: 'wentBack'; readonly evidence: string }
  | { readonly type: 'bootstrap'; readonly data: Uint8Array }
  /** Dropped unless this server still leads in `term`. */
  | { readonly type: 'propose'; readonly term: number; readonly data: Uint8Array }
  | { readonly type: 'configure'; readonly servers: readonly ServerId[]; readonly voters: readonly ServerId[] }
  | { readonly type: 'compact'; readonly index: number; readonly data: Uint8Array }
  | { readonly type: 'transferLeadership' };

/** From the Raft actor to its catalog. Everything in it is committed and durable on this node. */
export interface RaftUpdate {
  readonly type: 'committed';
  /** Replaces the state before `entries` are applied. */
  readonly snapshot: Uint8Array | null;
  readonly entries: readonly Uint8Array[];
  /** 0 while the node belongs to no cluster. */
  readonly index: number;
  readonly term: number;
  /** Null until the leader has committed an entry of its own term. */
  readonly leader: NodeId | null;
  readonly voters: readonly ServerId[];
}

export const membershipAddress = (node: NodeId): Address<Standing | DescribeStaleness> => ({
  node,
  name: 'membership',
  incarnation: 0,
});

export const raftAddress = (node: NodeId): Address<RaftRequest> => ({ node, name: 'raft', incarnation: 0 });
