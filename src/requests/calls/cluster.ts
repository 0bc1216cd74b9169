import type { NodeId, PartitionId } from '../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../model/limits.ts';
import { REPLICAS_MAX } from '../../model/metadata/cluster.ts';
import type { OperatorCommand } from '../../model/metadata/cluster-commands.ts';
import type { ReplicaReport } from '../../model/metadata/replicas.ts';
import { type MoveThrottle, NO_THROTTLE } from '../../model/metadata/throttles.ts';
import { call, destructiveCall, type Subject } from '../call.ts';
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
const numbers = many(count);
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

const nodeStatus = structOf({
  node: count,
  name: anyString,
  rack: anyString,
  version: anyString,
  state: oneOf('active', 'draining', 'removing', 'removed'),
  alive: flag,
  /** As seen by the responding node. `alive` is the controller's opinion, which is stale without a quorum. */
  reachable: flag,
  /** When the controller found that the node was no longer `alive`, in Unix ms. Absent if that is unknown. */
  downSince: optional(amount),
  /** Why a running node cannot do its job. It is then not `alive` if the others can replace it. */
  impaired: optional(anyString),
  /** The number of files in which the node keeps committed records that the cluster has lost. */
  setAside: optional(count),
  /** From the responding node: the shortest of the last few seconds. Absent for that node, and if it is unknown. */
  roundTripMs: optional(amount),
  shards: count,
  /** Numbers of partitions, including state logs. */
  leaders: count,
  replicas: count,
});
export interface NodeStatus extends TypeOf<typeof nodeStatus> {}

const groupStatus = structOf({
  group: count,
  storage: oneOf('fsync', 'interval', 'memory'),
  leader: nodeOrNone,
  epoch: count,
  /** The wanted replicas. They differ from `members` until a membership change has completed. */
  replicas: numbers,
  members: numbers,
  inSync: numbers,
  rebuilding: numbers,
  partitions: count,
  health: oneOf('healthy', 'under-replicated', 'unavailable'),
});
export interface PartitionGroupStatus extends TypeOf<typeof groupStatus> {}

const moveStatus = structOf({
  /** Empty for a state log, whose id is then in `partition`. */
  topic: anyString,
  partition: count,
  from: numbers,
  to: numbers,
  phase: oneOf('planned', 'queued', 'copying', 'joint'),
  /** The fraction of the log's offsets that the slowest destination has stored. */
  copied: amount,
});
export interface MoveStatus extends TypeOf<typeof moveStatus> {}

const moves = many<MoveStatus>(moveStatus);

const quorum = structOf({
  controller: count,
  term: count,
  /** Index of the last committed entry of the metadata log. */
  committed: count,
  at: amount,
  nodes: many(structOf({ node: count, voter: flag, applied: count })),
  /** Set if a rebalance would spread the leaders more evenly over the nodes and their shards. */
  unbalanced: optional(flag),
});
export interface QuorumReport extends TypeOf<typeof quorum> {}

const rate = optional(integer(NO_THROTTLE, Number.MAX_SAFE_INTEGER));
const throttle = { node: optional(integer(1, Number.MAX_SAFE_INTEGER)), send: rate, receive: rate };

const clusterStatus = structOf({
  cluster: anyString,
  /** The responding node. */
  node: count,
  /** Why the responding node is out of service. The rest of its answer may then be out of date. */
  outage: optional(anyString),
  /** Empty on a standalone node. */
  nodes: many<NodeStatus>(nodeStatus),
  groups: many<PartitionGroupStatus>(groupStatus),
  moves,
  /** Absent if moves are not throttled. */
  throttles: optional(many(struct<Omit<MoveThrottle, 'folders'>>(throttle))),
  /** Absent if no controller responded. */
  quorum: optional<QuorumReport>(quorum),
  /** Without `quorum`: for how long the responding node has had no controller. The state is at least this old. */
  staleMs: optional(count),
  /** Without `quorum`: the running nodes that have no data. Those that are in `nodes` have lost it. */
  emptyNodes: optional(numbers),
});
export interface ClusterStatus extends TypeOf<typeof clusterStatus> {}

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

const actor = structOf({
  name: anyString,
  /** Empty for an actor that its shard supervises. */
  parent: anyString,
  state: anyString,
  /** What follows a crash. */
  directive: anyString,
  mailbox: count,
  /** Crashes within the supervision window. */
  crashes: count,
});
export interface ActorStatus extends TypeOf<typeof actor> {}

const shardTree = structOf({
  shard: count,
  /** At most 100 actors of each kind, the most troubled first. */
  actors: many<ActorStatus>(actor),
  kinds: many(structOf({ kind: anyString, count })),
  /** Set if the shard did not respond. */
  fault: optional(faultShape),
  /** The share of the last 10 to 20 s in which its thread has worked. */
  loadPercent: optional(count),
});
export interface ShardTree extends TypeOf<typeof shardTree> {}

const nodeTree = structOf({ node: count, name: anyString, shards: many<ShardTree>(shardTree) });
export interface NodeTree extends TypeOf<typeof nodeTree> {}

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
    reply: { nodes: many<NodeTree>(nodeTree) },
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
