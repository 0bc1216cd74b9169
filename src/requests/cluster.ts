/** Internal request API for describing and changing the cluster. A node id of -1 means that there is no such node. */

import type { Fault } from '../model/faults.ts';
import type { NodeId, PartitionId, TopicId } from '../model/ids.ts';
import type { ClusterNode, PartitionMove, StorageClass } from '../model/metadata/cluster.ts';
import type { OperatorCommand } from '../model/metadata/cluster-commands.ts';
import type { MoveThrottle } from '../model/metadata/throttles.ts';
import type { ValidateOnly } from './validate-only.ts';

// ---- status

export interface NodeStatus extends Pick<ClusterNode, 'name' | 'rack' | 'version' | 'state' | 'alive'> {
  readonly node: number;
  /** As seen by the responding node. `alive` is the controller's opinion, which is stale without a quorum. */
  readonly reachable: boolean;
  /** When the controller found that the node was no longer `alive`, in Unix ms. Absent if that is unknown. */
  readonly downSince?: number;
  /** Why a running node cannot do its job. It is then not `alive` if the others can replace it. */
  readonly impaired?: string;
  /** The number of files in which the node keeps committed records that the cluster has lost. */
  readonly setAside?: number;
  /** From the responding node: the shortest of the last few seconds. Absent for that node, and if it is unknown. */
  readonly roundTripMs?: number;
  readonly shards: number;
  /** Numbers of partitions, including state logs. */
  readonly leaders: number;
  readonly replicas: number;
}

export interface PartitionGroupStatus {
  readonly group: number;
  readonly storage: StorageClass;
  readonly leader: number;
  readonly epoch: number;
  /** The wanted replicas. They differ from `members` until a membership change has completed. */
  readonly replicas: readonly number[];
  readonly members: readonly number[];
  readonly inSync: readonly number[];
  readonly rebuilding: readonly number[];
  readonly partitions: number;
  readonly health: 'healthy' | 'under-replicated' | 'unavailable';
}

export interface MoveStatus {
  /** Empty for a state log, whose id is then in `partition`. */
  readonly topic: string;
  readonly partition: number;
  readonly from: readonly number[];
  readonly to: readonly number[];
  readonly phase: PartitionMove['phase'] | 'planned';
  /** The fraction of the log's offsets that the slowest destination has stored. */
  readonly copied: number;
}

export interface QuorumReport {
  readonly controller: number;
  readonly term: number;
  /** Index of the last committed entry of the metadata log. */
  readonly committed: number;
  readonly at: number;
  readonly nodes: readonly { readonly node: number; readonly voter: boolean; readonly applied: number }[];
  /** Set if a rebalance would spread the leaders more evenly over the nodes and their shards. */
  readonly unbalanced?: boolean;
}

export interface ClusterStatus {
  readonly cluster: string;
  /** The responding node. */
  readonly node: number;
  /** Why the responding node is out of service. The rest of its answer may then be out of date. */
  readonly outage?: string;
  /** Empty on a standalone node. */
  readonly nodes: readonly NodeStatus[];
  readonly groups: readonly PartitionGroupStatus[];
  readonly moves: readonly MoveStatus[];
  /** Absent if moves are not throttled. */
  readonly throttles?: readonly MoveThrottle[];
  /** Absent if no controller responded. */
  readonly quorum?: QuorumReport;
  /** Without `quorum`: for how long the responding node has had no controller. The state is at least this old. */
  readonly staleMs?: number;
  /** Without `quorum`: the running nodes that have no data. Those that are in `nodes` have lost it. */
  readonly emptyNodes?: readonly number[];
}

// ---- changes

export type ClusterChange =
  | Exclude<OperatorCommand, { readonly kind: 'move' | 'preferLeaders' }>
  /** An empty list of replicas cancels the partition's move. */
  | {
      readonly kind: 'move';
      readonly moves: readonly { readonly partition: PartitionId; readonly replicas: readonly NodeId[] }[];
    }
  | { readonly kind: 'preferLeaders'; readonly partitions: readonly PartitionId[] }
  | ({ readonly kind: 'throttle' } & MoveThrottle);

// ---- supervision trees

export interface ActorStatus {
  readonly name: string;
  /** Empty for an actor that its shard supervises. */
  readonly parent: string;
  readonly state: string;
  /** What follows a crash. */
  readonly directive: string;
  readonly mailbox: number;
  /** Crashes within the supervision window. */
  readonly crashes: number;
}

export interface ShardTree {
  readonly shard: number;
  /** At most 100 actors of each kind, the most troubled first. */
  readonly actors: readonly ActorStatus[];
  readonly kinds: readonly { readonly kind: string; readonly count: number }[];
  /** The share of the last 10 to 20 s in which its thread has worked. */
  readonly loadPercent?: number;
  /** Set if the shard did not respond. */
  readonly fault?: Fault;
}

export interface NodeTree {
  readonly node: number;
  readonly name: string;
  readonly shards: readonly ShardTree[];
}

// ---- routes

/** A node's native listener. */
export interface NodeRoute {
  readonly node: number;
  readonly host: string;
  readonly port: number;
  readonly alive: boolean;
  /** It is not alive because of a clean stop, and responds to the requests that it has begun. */
  readonly stopping?: boolean;
  readonly rack?: string;
}

/** In the handshake: the node accepts `rack` in a fetch. */
export const RACK_READS = 'rackReads';

export interface TopicRoutes {
  readonly topic: TopicId;
  /** By partition. */
  readonly leaders: readonly number[];
  /** The partition group of each partition. Absent on a standalone node. */
  readonly groups?: readonly number[];
}

export interface RoutesReply {
  readonly call: 'routes';
  readonly cluster: string;
  readonly version: number;
  readonly nodes: readonly NodeRoute[];
  /** The node cannot reach the controller or has been removed, so its routes may be stale. */
  readonly isolated: boolean;
  /** This node's admin port. Absent if the API is off. */
  readonly admin?: { readonly port: number; readonly tls: boolean };
  /** Unknown topics are omitted. */
  readonly topics: readonly TopicRoutes[];
  /** The groups that `topics` name. */
  readonly groups?: readonly { readonly group: number; readonly inSync: readonly number[] }[];
}

export type ClusterRequest =
  | { readonly call: 'describeCluster' }
  | ({ readonly call: 'changeCluster'; readonly change: ClusterChange } & ValidateOnly)
  | { readonly call: 'clusterTree' }
  | { readonly call: 'routes'; readonly topics: readonly TopicId[] };

export type ClusterReply =
  | ({ readonly call: 'describeCluster' } & ClusterStatus)
  /** `moves` is the plan of a rebalance. */
  | { readonly call: 'changeCluster'; readonly moves: readonly MoveStatus[] }
  | { readonly call: 'clusterTree'; readonly nodes: readonly NodeTree[] }
  | RoutesReply;
