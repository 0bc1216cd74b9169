/** describeCluster, changeCluster, clusterTree and routes. */
import type { NodeId, PartitionId } from '../../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX } from '../../../model/limits.ts';
import { REPLICAS_MAX } from '../../../model/metadata/cluster.ts';
import type { ReplicaReport } from '../../../model/metadata/replicas.ts';
import { type MoveThrottle, NO_THROTTLE } from '../../../model/metadata/throttles.ts';
import type {
  ActorStatus,
  ClusterChange,
  MoveStatus,
  NodeRoute,
  NodeStatus,
  NodeTree,
  PartitionGroupStatus,
  QuorumReport,
  RoutesReply,
  ShardTree,
} from '../../../requests/cluster.ts';
import { define } from '../call.ts';
import { many, parts } from '../common-shapes.ts';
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
} from '../shape.ts';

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

export const nodeRoutes = many(
  struct<NodeRoute>({
    node,
    host: anyString,
    port: integer(1, 65_535),
    alive: flag,
    rack: optional(anyString),
    stopping: optional(flag),
  }),
);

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

const rate = optional(integer(NO_THROTTLE, Number.MAX_SAFE_INTEGER));
const throttle = { node: optional(integer(1, Number.MAX_SAFE_INTEGER)), send: rate, receive: rate };

const quorum = struct<QuorumReport>({
  controller: node,
  term: count,
  committed: count,
  at: amount,
  nodes: many(struct({ node: count, voter: flag, applied: count })),
  unbalanced: optional(flag),
});

const describeCluster = define(
  'describeCluster',
  30,
  {},
  {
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
  },
);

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

const changeCluster = define('changeCluster', 31, { change, validateOnly: optional(flag) }, { moves });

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

const clusterTree = define('clusterTree', 32, {}, { nodes: many(nodeTree) });

const routes = define(
  'routes',
  33,
  { topics: list(natural(), NAMES_PER_REQUEST_MAX) },
  {
    cluster: anyString,
    version: count,
    nodes: nodeRoutes,
    isolated: flag,
    admin: optional(struct({ port: natural(), tls: flag })),
    topics: many(
      struct<RoutesReply['topics'][number]>({
        topic: natural(),
        leaders: many(nodeOrNone),
        groups: optional(many(count)),
      }),
    ),
    groups: optional(many(struct({ group: count, inSync: nodes }))),
  },
);

export const clusterCalls = { describeCluster, changeCluster, clusterTree, routes };
