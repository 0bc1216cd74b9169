/** Handles the requests that describe and change the cluster. Descriptions work without a controller. */

import type { Address, Message } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import type { Answer, Unnumbered } from '../../runtime/ask.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import type { NodeId, PartitionId, TopicId } from '../../src/model/ids.ts';
import {
  type ClusterNode,
  type ClusterState,
  nodesOf,
  type PartitionGroup,
  writeQuorum,
} from '../../src/model/metadata/cluster.ts';
import type { OperatorCommand } from '../../src/model/metadata/cluster-commands.ts';
import { type Impairment, isUsable } from '../../src/model/metadata/health.ts';
import { hasLeft, isAlive, liveNode } from '../../src/model/metadata/replicas.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import {
  listThrottles,
  type MoveThrottle,
  THROTTLES_NAMESPACE,
  throttleWrites,
} from '../../src/model/metadata/throttles.ts';
import type {
  ActorStatus,
  ClusterChange,
  ClusterStatus,
  MoveStatus,
  NodeRoute,
  NodeStatus,
  NodeTree,
  PartitionGroupStatus,
  ShardTree,
} from '../../src/requests/calls/cluster.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { type DescribeStaleness, membershipAddress, type Staleness } from '../cluster/contract.ts';
import { ask, type Task } from '../messaging/task.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import { type PluginGatewayRequest, type PluginResult, pluginGatewayAddress } from '../plugins/contract.ts';
import { type ShardStatusRequest, type ShardTreeReport, shardStatusAddress } from '../shard-status.ts';
import {
  allTopics,
  askPartition,
  catalogStep,
  handlerOf,
  pause,
  type RequestContext,
  type Serving,
  together,
  topicWithId,
} from './request-context.ts';

type Described = Extract<PartitionResponse, { readonly type: 'described' }>;
type ControllerChange = Exclude<ClusterChange, { readonly kind: 'throttle' }>;
interface Move {
  readonly partition: PartitionId;
  readonly to: readonly NodeId[];
  readonly phase: MoveStatus['phase'];
}

/** Operators ask for the status when nodes are failing, so it does not wait long for them. */
const STATUS_WAIT_MS = 2_000;
const RETRY_MS = 200;
const ATTEMPTS_MAX = 5;

const askStatus = <To extends Message, Reply extends Answer>(
  { actor, monotonic }: RequestContext,
  to: Address<To>,
  message: Unnumbered<To>,
) => ask<To, Reply>(actor, to, message, monotonic() + STATUS_WAIT_MS);

/** The controller's view of its quorum, or else what this node knows about the outage. */
function* controlOf(context: RequestContext): Task<Pick<ClusterStatus, 'quorum' | 'staleMs' | 'emptyNodes'>> {
  const reply = yield* catalogStep<'quorum'>(context, { type: 'describeQuorum' }, context.monotonic() + STATUS_WAIT_MS);
  if (reply.ok) return { quorum: { ...reply.value.quorum, at: context.now() } };
  if (!context.metadata.clustered) return {};
  const membership = membershipAddress(context.node);
  const own = yield* askStatus<DescribeStaleness, Staleness>(context, membership, { type: 'describeStaleness' });
  return own.type === 'refused' ? {} : { staleMs: own.staleMs, emptyNodes: own.emptyNodes };
}

export const describeCluster = handlerOf(function* (context) {
  const control = yield* controlOf(context);
  const { cluster, documents, outage } = context.metadata;
  const throttles = listThrottles(documents);
  // A node may never learn of its own removal, but the controller knows.
  const isMember = ({ id }: ClusterNode): boolean => control.quorum?.nodes.some(({ node }) => node === id) ?? true;
  const status = {
    cluster: context.facts.cluster,
    node: context.node,
    ...(outage && { outage }),
    nodes: cluster.members.filter(isMember).map((node) => nodeStatus(context, node)),
    groups: [...cluster.groups.values()].map((group) => groupStatus(context, group, control.emptyNodes ?? [])),
    ...(throttles.length > 0 && { throttles }),
    ...control,
  };
  const running = [...cluster.moving].flatMap((partition) => {
    const move = cluster.assignments.get(partition)?.move;
    return move ? [{ partition, to: cluster.groups.get(move.group)?.replicas ?? [], phase: move.phase }] : [];
  });
  const moves = yield* describeMoves(context, running);
  return moves.ok ? ok({ call: 'describeCluster', ...status, moves: moves.value }) : moves;
});

const impairmentOf = ({ node: self, cluster, impairment }: ShardMetadata, node: NodeId): Impairment | undefined =>
  (node === self ? impairment : undefined) ?? cluster.nodes.get(node)?.impaired;

function nodeStatus({ metadata, isReachable, roundTripMs }: RequestContext, node: ClusterNode): NodeStatus {
  const { id, name, rack, version, state, alive, downSince, setAside, shardTokens } = node;
  const { cluster } = metadata;
  const impaired = impairmentOf(metadata, id);
  const ms = roundTripMs(id);
  const partitionsWhere = (matches: (group: PartitionGroup) => boolean): number =>
    [...cluster.groups.values()].filter(matches).reduce((sum, group) => sum + cluster.partitionsOf(group.id).size, 0);
  return {
    node: id,
    name,
    rack,
    version,
    state,
    alive,
    ...(!alive && downSince !== undefined && { downSince }),
    ...(impaired && { impaired }),
    ...(setAside && { setAside }),
    reachable: isReachable(id),
    ...(ms !== undefined && { roundTripMs: Math.round(10 * ms) / 10 }),
    shards: shardTokens.length,
    leaders: partitionsWhere(({ leader }) => leader === id),
    replicas: partitionsWhere((group) => nodesOf(group).includes(id)),
  };
}

function groupStatus(
  { node: self, metadata, isReachable }: RequestContext,
  group: PartitionGroup,
  emptyNodes: readonly number[],
): PartitionGroupStatus {
  const { id, storage, leader, epoch, replicas, members, inSync, rebuilding } = group;
  const { cluster, outage } = metadata;
  const canStore = (node: NodeId): boolean => {
    const impaired = impairmentOf(metadata, node);
    if (emptyNodes.includes(node) || (node === self && outage !== null)) return false;
    return isUsable(impaired) || impaired === 'link-broken';
  };
  const isUp = (node: NodeId | null): boolean =>
    isAlive(cluster, node) && isReachable(node) && canStore(node) && !rebuilding.includes(node);
  const isAvailable = isUp(leader) && members.filter(isUp).length >= writeQuorum(members.length);
  const isComplete = replicas.every((node) => isUp(node) && inSync.includes(node) && members.includes(node));
  return {
    group: id,
    storage,
    leader: liveNode(cluster, leader),
    epoch,
    replicas,
    members,
    inSync,
    rebuilding,
    partitions: cluster.partitionsOf(id).size,
    health: !isAvailable ? 'unavailable' : isComplete ? 'healthy' : 'under-replicated',
  };
}

/** Adds topic names, and asks the leaders of running moves for their progress. */
function* describeMoves(context: RequestContext, moves: readonly Move[]): Task<Result<MoveStatus[]>> {
  if (moves.length === 0) return ok([]);
  const topics = yield* allTopics(context);
  if (!topics.ok) return topics;
  const names = new Map(
    topics.value.flatMap(({ name, partitions }) =>
      partitions.map((id, partition) => [id, { topic: name, partition }] as const),
    ),
  );
  function* describe({ partition, to, phase }: Move): Task<MoveStatus> {
    const from = context.metadata.cluster.groupOf(partition)?.replicas ?? [];
    const status = { ...(names.get(partition) ?? { topic: '', partition }), from, to, phase, copied: 0 };
    if (phase === 'planned' || phase === 'queued') return status;
    const log = yield* askPartition<'described'>(context, partition, { type: 'describe' }, STATUS_WAIT_MS);
    return log.ok ? { ...status, copied: copiedFraction(log.value, to) } : status;
  }
  return ok(yield* together(moves.map(describe)));
}

function copiedFraction({ begin, appended, replicas = [] }: Described, to: readonly NodeId[]): number {
  const stored = Math.min(...to.map((node) => replicas.find((replica) => replica.node === node)?.stored ?? -1));
  return stored >= appended ? 1 : Math.max(0, (stored - begin) / (appended - begin));
}

function commandOf(change: ControllerChange): OperatorCommand {
  if (change.kind !== 'move') return change;
  return {
    kind: 'move',
    moves: change.moves.map((move) => (move.replicas.length > 0 ? move : { ...move, replicas: null })),
  };
}

/**
 * Repeats a command whose controller was lost. That is harmless except for `recover`, and it is common: a controller
 * that is drained or removed steps down as soon as it has committed the command.
 */
export const changeCluster = handlerOf(function* (context, { call, change, validateOnly }: RequestOf<'changeCluster'>) {
  if (change.kind === 'throttle') return yield* throttleMoves(context, change, validateOnly);
  const command = { type: 'cluster', command: commandOf(change), ...(validateOnly && { validateOnly }) } as const;
  for (let attempt = 1; ; attempt++) {
    const response = yield* catalogStep<'clusterChanged'>(context, { ...command });
    if (response.ok) {
      const plan = response.value.moves.map(
        ({ partition, replicas }): Move => ({ partition, to: replicas ?? [], phase: 'planned' }),
      );
      const moves = yield* describeMoves(context, plan);
      return moves.ok ? ok({ call, moves: moves.value }) : moves;
    }
    if (attempt > 1 && change.kind === 'removeNode' && hasLeft(context.metadata.cluster, change.node))
      return ok({ call, moves: [] });
    if (response.fault.code !== 'UNAVAILABLE' || change.kind === 'recover' || attempt === ATTEMPTS_MAX) return response;
    yield* pause(context, RETRY_MS);
  }
});

function* throttleMoves(context: RequestContext, change: MoveThrottle, validateOnly = false): Serving {
  if (validateOnly) return failed('INVALID_REQUEST', 'validateOnly cannot be used with a throttle');
  const writes = throttleWrites(change);
  const invalid = writes.some(({ json }) => json !== null) ? checkThrottle(context, change) : null;
  if (invalid !== null) return { ok: false, fault: invalid };
  const written = yield* catalogStep(context, { type: 'writeDocuments', namespace: THROTTLES_NAMESPACE, writes });
  return written.ok ? ok({ call: 'changeCluster', moves: [] }) : written;
}

function checkThrottle({ node: self, metadata: { cluster } }: RequestContext, { node }: MoveThrottle): Fault | null {
  const ids: number[] = cluster.members.map(({ id }) => id);
  if (node !== undefined && node !== self && !ids.includes(node))
    return fault('INVALID_REQUEST', `node ${node} is not in the cluster; its nodes are ${ids.join(', ') || self}`);
  return null;
}

export const clusterTree = handlerOf(function* (context) {
  const { members } = context.metadata.cluster;
  const trees = members.map(({ id, name, shardTokens }) => nodeTree(context, id, name, shardTokens.length));
  const nodes = yield* together(trees.length > 0 ? trees : [nodeTree(context, context.node, '', context.shards)]);
  return ok({ call: 'clusterTree', nodes });
});

function* nodeTree(context: RequestContext, node: NodeId, name: string, length: number): Task<NodeTree> {
  const shards = yield* together(Array.from({ length }, (_, shard) => shardTree(context, node, shard)));
  const [first, ...rest] = shards;
  if (context.plugins === undefined || first === undefined || first.fault !== undefined) return { node, name, shards };
  // Plugins are processes of the node. They appear below the gateway, which is on shard 0.
  const gateway = onNode(context.node, pluginGatewayAddress(node));
  const request = { type: 'describePlugins' } as const;
  const response = yield* askStatus<PluginGatewayRequest, PluginResult<ActorStatus[]>>(context, gateway, request);
  const plugins = response.type === 'pluginResult' && response.result.ok ? response.result.value : [];
  const kinds = plugins.length > 0 ? [...first.kinds, { kind: 'plugin', count: plugins.length }] : first.kinds;
  return { node, name, shards: [{ ...first, actors: [...first.actors, ...plugins], kinds }, ...rest] };
}

function* shardTree(context: RequestContext, node: NodeId, shard: number): Task<ShardTree> {
  const status = onNode(context.node, shardStatusAddress(node, shard));
  const response = yield* askStatus<ShardStatusRequest, ShardTreeReport>(context, status, { type: 'describeTree' });
  return response.type === 'tree' ? response.tree : { shard, actors: [], kinds: [], fault: response.fault };
}

export const nodeRoutesOf = ({ members }: ClusterState): NodeRoute[] =>
  members.flatMap(({ id, alive, stopping, rack, endpoints: { native } }) =>
    native ? [{ node: id, ...native, alive, ...(stopping && { stopping }), ...(rack !== '' && { rack }) }] : [],
  );

export const routes = handlerOf(function* (context, { call, topics }: RequestOf<'routes'>) {
  const { metadata } = context;
  const { version, controller } = metadata.cluster.info;
  const nodes = nodeRoutesOf(metadata.cluster);
  // A controller that is cut off still appears as the controller in its own metadata.
  const reached = nodes.filter(({ node }) => context.isReachable(node as NodeId)).length;
  const isolated =
    metadata.clustered &&
    (controller === null ||
      metadata.outage !== null ||
      hasLeft(metadata.cluster, context.node) ||
      !context.isReachable(controller) ||
      2 * reached < nodes.filter(({ alive }) => alive).length);
  const inSyncOf = new Map<number, readonly number[]>();
  const leaderOf = (partition: PartitionId): number => metadata.leaderOf(partition) ?? -1;
  const groupOf = (partition: PartitionId): number => {
    const group = metadata.cluster.groupOf(partition);
    if (group !== undefined) inSyncOf.set(group.id, group.inSync);
    return group?.id ?? 0;
  };
  function* routeOf(topic: TopicId): Task<ReplyOf<'routes'>['topics']> {
    const found = yield* topicWithId(context, topic);
    if (!found.ok) return [];
    const { partitions } = found.value;
    const leaders = partitions.map(leaderOf);
    return [{ topic, leaders, ...(metadata.clustered && { groups: partitions.map(groupOf) }) }];
  }
  const found = yield* together([...new Set(topics)].map(routeOf));
  const { cluster, admin } = context.facts;
  const groups = inSyncOf.size > 0 && { groups: [...inSyncOf].map(([group, inSync]) => ({ group, inSync })) };
  return ok({ call, cluster, version, nodes, isolated, topics: found.flat(), ...groups, ...(admin && { admin }) });
});
