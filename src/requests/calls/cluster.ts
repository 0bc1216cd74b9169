/** The calls that describe and change the cluster. A node id of -1 means that there is no such node. */
import type { Fault } from '../../model/faults.ts';
import type { NodeId, PartitionId } from '../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../model/limits.ts';
import { type ClusterNode, type PartitionMove, REPLICAS_MAX, type StorageClass } from '../../model/metadata/cluster.ts';
import type { OperatorCommand } from '../../model/metadata/cluster-commands.ts';
import type { ReplicaReport } from '../../model/metadata/replicas.ts';
import { type MoveThrottle, NO_THROTTLE } from '../../model/metadata/throttles.ts';
import { call, destructiveCall, type RequestsOf, type Subject } from '../call.ts';
import { loginOnly, onCluster } from '../needs.ts';
import { many, parts, topicId } from '../shapes/common.ts';
import {
  amount,
  anyString,
  faultShape,
  flag,
  integer,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  struct,
  structOf,
  type TypeOf,
} from '../shapes/shape.ts';

const count = natural();
const node = natural<NodeId>();
const nodes = many(node);
const nodeOrNone = integer(-1, Number.MAX_SAFE_INTEGER);
const partition = natural<PartitionId>();

export const replicaReport = struct<ReplicaReport>({
  group: count,
  leader: nodeOrNone,
  epoch: natural(),
  replicas: nodes,
  inSync: nodes,
  adding: nodes,
  removing: nodes,
  moving: flag,
});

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

const nodeStatus = struct<NodeStatus>({
  node,
  name: anyString,
  rack: anyString,
  version: anyString,
  state: oneOf('active', 'draining', 'removing', 'removed'),
  alive: flag,
  reachable: flag,
  downSince: optional(amount),
  impaired: optional(anyString),
  setAside: optional(count),
  roundTripMs: optional(amount),
  shards: count,
  leaders: count,
  replicas: count,
});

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

const groupStatus = struct<PartitionGroupStatus>({
  group: count,
  storage: oneOf('fsync', 'interval', 'memory'),
  leader: nodeOrNone,
  epoch: count,
  replicas: nodes,
  members: nodes,
  inSync: nodes,
  rebuilding: nodes,
  partitions: count,
  health: oneOf('healthy', 'under-replicated', 'unavailable'),
});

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

const moves = many(
  struct<MoveStatus>({
    topic: anyString,
    partition: count,
    from: nodes,
    to: nodes,
    phase: oneOf('planned', 'queued', 'copying', 'joint'),
    copied: amount,
  }),
);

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

const quorum = struct<QuorumReport>({
  controller: node,
  term: count,
  committed: count,
  at: amount,
  nodes: many(struct({ node: count, voter: flag, applied: count })),
  unbalanced: optional(flag),
});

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

const rate = optional(integer(NO_THROTTLE, Number.MAX_SAFE_INTEGER));
const throttle = { node: optional(integer(1, Number.MAX_SAFE_INTEGER)), send: rate, receive: rate };

const clusterStatus = struct<ClusterStatus>({
  cluster: anyString,
  node,
  outage: optional(anyString),
  nodes: many(nodeStatus),
  groups: many(groupStatus),
  moves,
  throttles: optional(many(struct<Omit<MoveThrottle, 'folders'>>(throttle))),
  quorum: optional(quorum),
  staleMs: optional(count),
  emptyNodes: optional(nodes),
});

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

type Change<Kind> = Extract<ClusterChange, { readonly kind: Kind }>;
const changes: { readonly [Kind in ClusterChange['kind']]: Shape<Change<Kind>> } = {
  move: struct({ kind: oneOf('move'), moves: parts(struct({ partition, replicas: list(node, REPLICAS_MAX) })) }),
  transfer: struct({ kind: oneOf('transfer'), partition, to: node }),
  preferLeaders: struct({ kind: oneOf('preferLeaders'), partitions: parts(partition) }),
  drain: struct<Change<'drain'>>({ kind: oneOf('drain'), node, cancel: optional(flag) }),
  removeNode: struct<Change<'removeNode'>>({ kind: oneOf('removeNode'), node, replaceWith: optional(node) }),
  rebalance: struct({ kind: oneOf('rebalance'), dryRun: flag }),
  recover: struct({ kind: oneOf('recover'), group: count }),
  throttle: struct<Omit<Change<'throttle'>, 'folders'>>({ kind: oneOf('throttle'), ...throttle }),
};
const changeKind = oneOf(...(Object.keys(changes) as ClusterChange['kind'][]));
const change: Shape<ClusterChange> = {
  read(value, context) {
    const kind = changeKind.read((value as { kind?: unknown } | null)?.kind, context);
    return kind === undefined ? context.inside('kind') : changes[kind].read(value, context);
  },
};

/** Each name takes a pass over all topics. */
const NAMED_PARTITIONS_MAX = 10;

function subjectOf(change: ClusterChange, nameOf: (partition: PartitionId) => string): Subject {
  const named = (ids: readonly PartitionId[]): Subject => ['partition', ids.slice(0, NAMED_PARTITIONS_MAX).map(nameOf)];
  if (change.kind === 'move') return named(change.moves.map(({ partition }) => partition));
  if (change.kind === 'transfer') return named([change.partition]);
  if (change.kind === 'preferLeaders') return named(change.partitions);
  if (change.kind === 'recover') return ['partitionGroup', change.group];
  return ['node', change.kind === 'rebalance' ? [] : (change.node ?? [])];
}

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

const actor = struct<ActorStatus>({
  name: anyString,
  parent: anyString,
  state: anyString,
  directive: anyString,
  mailbox: count,
  crashes: count,
});
const shardTree = struct<ShardTree>({
  shard: count,
  actors: many(actor),
  kinds: many(struct({ kind: anyString, count })),
  fault: optional(faultShape),
  loadPercent: optional(count),
});
const nodeTree = struct<NodeTree>({ node, name: anyString, shards: many(shardTree) });

// ---- routes

/** A node's native listener. */
const nodeRoute = structOf({
  node: count,
  host: anyString,
  port: integer(1, 65_535),
  alive: flag,
  rack: optional(anyString),
  /** It is not alive because of a clean stop, and responds to the requests that it has begun. */
  stopping: optional(flag),
});
export type NodeRoute = TypeOf<typeof nodeRoute>;
export const nodeRoutes = many(nodeRoute);

/** In the handshake: the node accepts `rack` in a fetch. */
export const RACK_READS = 'rackReads';

const topicRoutes = structOf({
  topic: topicId,
  /** By partition. */
  leaders: many(nodeOrNone),
  /** The partition group of each partition. Absent on a standalone node. */
  groups: optional(many(count)),
});

export const clusterCalls = {
  describeCluster: call({
    kind: 30,
    effect: 'read',
    needs: onCluster('describe'),
    large: true,
    request: {},
    reply: clusterStatus,
  }),
  /** The reply has the plan of a rebalance. */
  changeCluster: destructiveCall({
    kind: 31,
    effect: ({ change }) => (change.kind === 'recover' || change.kind === 'removeNode' ? 'destroy' : 'change'),
    // The controller decides, and a node that cannot reach one has a better reason to give.
    needsMetadata: false,
    needs: (r) => onCluster(r.change.kind === 'throttle' ? 'alterConfigs' : 'alter')(),
    audit: ({ change }) => !(change.kind === 'rebalance' && change.dryRun),
    audited: ({ change }, { partitionName }) => ({
      subject: subjectOf(change, partitionName),
      action: change.kind === 'drain' && change.cancel ? 'cancel drain' : change.kind,
    }),
    large: true,
    request: { change },
    reply: { moves },
  }),
  clusterTree: call({
    kind: 32,
    effect: 'read',
    needs: onCluster('describe'),
    large: true,
    request: {},
    reply: { nodes: many(nodeTree) },
  }),
  routes: call({
    kind: 33,
    effect: 'read',
    needs: loginOnly,
    large: true,
    request: { topics: list(topicId, NAMES_PER_REQUEST_MAX) },
    reply: {
      cluster: anyString,
      version: count,
      nodes: nodeRoutes,
      /** The node cannot reach the controller or has been removed, so its routes may be stale. */
      isolated: flag,
      /** This node's admin port. Absent if the API is off. */
      admin: optional(structOf({ port: natural(), tls: flag })),
      /** Unknown topics are omitted. */
      topics: many(topicRoutes),
      /** The groups that `topics` name. */
      groups: optional(many(structOf({ group: count, inSync: many(count) }))),
    },
  }),
};

export type ClusterRequest = RequestsOf<typeof clusterCalls>;
