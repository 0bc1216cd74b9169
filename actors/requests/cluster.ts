/** Handles the requests that describe and change the cluster. Descriptions work without a controller. */

import { onNode } from '../../runtime/address.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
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
  ClusterRequest,
  ClusterStatus,
  MoveStatus,
  NodeRoute,
  NodeStatus,
  NodeTree,
  PartitionGroupStatus,
  ShardTree,
} from '../../src/requests/calls/cluster.ts';
import type { ReplyOf } from '../../src/requests/request.ts';
import { type DescribeStaleness, membershipAddress, type Staleness } from '../cluster/contract.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import { gather } from '../messaging/gather.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import { type PluginGatewayRequest, type PluginResult, pluginGatewayAddress } from '../plugins/contract.ts';
import { type ShardStatusRequest, type ShardTreeReport, shardStatusAddress } from '../shard-status.ts';
import {
  askCatalogOrRefuse,
  type Done,
  NO_HOLDS,
  RESPONSE_MS_MAX,
  type RequestContext,
  refuse,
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

export function clusterCall(context: RequestContext, request: ClusterRequest, done: Done): void {
  if (request.call === 'describeCluster') describeCluster(context, done);
  else if (request.call === 'clusterTree') clusterTree(context, done);
  else if (request.call === 'routes') routes(context, request.topics, done);
  else if (request.change.kind !== 'throttle') changeCluster(context, request.change, request.validateOnly, done);
  else if (request.validateOnly) refuse(done, fault('INVALID_REQUEST', 'validateOnly cannot be used with a throttle'));
  else throttleMoves(context, request.change, done);
}

function describeCluster(context: RequestContext, done: Done): void {
  askCatalog<'quorum'>(context.actor, { type: 'describeQuorum' }, context.monotonic() + STATUS_WAIT_MS, (reply) => {
    if (reply.ok) describe(context, { quorum: { ...reply.value.quorum, at: context.now() } }, done);
    else if (context.metadata.clustered) describeWithoutController(context, done);
    else describe(context, {}, done);
  });
}

function describeWithoutController(context: RequestContext, done: Done): void {
  context.actor.ask<DescribeStaleness, Staleness>(
    membershipAddress(context.node),
    { type: 'describeStaleness' },
    (own) =>
      describe(context, own.type === 'refused' ? {} : { staleMs: own.staleMs, emptyNodes: own.emptyNodes }, done),
    context.monotonic() + STATUS_WAIT_MS,
  );
}

function describe(
  context: RequestContext,
  control: Pick<ClusterStatus, 'quorum' | 'staleMs' | 'emptyNodes'>,
  done: Done,
): void {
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
  describeMoves(context, running, done, (moves) => done({ call: 'describeCluster', ...status, moves }, NO_HOLDS));
}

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
function describeMoves(
  context: RequestContext,
  moves: readonly Move[],
  done: Done,
  then: (moves: readonly MoveStatus[]) => void,
): void {
  const settle = gather<MoveStatus>(moves.length, then);
  if (moves.length === 0) return;
  context.topics.list((topics) => {
    if (!topics.ok) {
      refuse(done, topics.fault);
      return;
    }
    const names = new Map(
      topics.value.flatMap(({ name, partitions }) =>
        partitions.map((id, partition) => [id, { topic: name, partition }] as const),
      ),
    );
    moves.forEach(({ partition, to, phase }, index) => {
      const from = context.metadata.cluster.groupOf(partition)?.replicas ?? [];
      const status = { ...(names.get(partition) ?? { topic: '', partition }), from, to, phase, copied: 0 };
      if (phase === 'planned' || phase === 'queued') settle(index, status);
      else
        context.actor.ask<PartitionRequest, Described>(
          context.topics.addressOf(partition),
          { type: 'describe' },
          (log) => settle(index, log.type === 'described' ? { ...status, copied: copiedFraction(log, to) } : status),
          context.monotonic() + STATUS_WAIT_MS,
        );
    });
  });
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
function changeCluster(
  context: RequestContext,
  change: ControllerChange,
  validateOnly: boolean | undefined,
  done: Done,
  attempt = 1,
): void {
  const deadline = context.monotonic() + RESPONSE_MS_MAX;
  const message = { type: 'cluster', command: commandOf(change), ...(validateOnly && { validateOnly }) } as const;
  askCatalog<'clusterChanged'>(context.actor, message, deadline, (response) => {
    if (response.ok) {
      const plan = response.value.moves.map(
        ({ partition, replicas }): Move => ({ partition, to: replicas ?? [], phase: 'planned' }),
      );
      describeMoves(context, plan, done, (moves) => done({ call: 'changeCluster', moves }, NO_HOLDS));
    } else if (attempt > 1 && change.kind === 'removeNode' && hasLeft(context.metadata.cluster, change.node))
      done({ call: 'changeCluster', moves: [] }, NO_HOLDS);
    else if (response.fault.code === 'UNAVAILABLE' && change.kind !== 'recover' && attempt < ATTEMPTS_MAX)
      context.actor.alarm(context.monotonic() + RETRY_MS, () =>
        changeCluster(context, change, validateOnly, done, attempt + 1),
      );
    else refuse(done, response.fault);
  });
}

function throttleMoves(context: RequestContext, change: MoveThrottle, done: Done): void {
  const writes = throttleWrites(change);
  const invalid = writes.some(({ json }) => json !== null) ? checkThrottle(context, change) : null;
  if (invalid !== null) refuse(done, invalid);
  else
    askCatalogOrRefuse(context, { type: 'writeDocuments', namespace: THROTTLES_NAMESPACE, writes }, done, () =>
      done({ call: 'changeCluster', moves: [] }, NO_HOLDS),
    );
}

function checkThrottle({ node: self, metadata: { cluster } }: RequestContext, { node }: MoveThrottle): Fault | null {
  const ids: number[] = cluster.members.map(({ id }) => id);
  if (node !== undefined && node !== self && !ids.includes(node))
    return fault('INVALID_REQUEST', `node ${node} is not in the cluster; its nodes are ${ids.join(', ') || self}`);
  return null;
}

function clusterTree(context: RequestContext, done: Done): void {
  const members = context.metadata.cluster.members.map(({ id, name, shardTokens }) => ({
    node: id,
    name,
    count: shardTokens.length,
  }));
  if (members.length === 0) members.push({ node: context.node, name: '', count: context.shards });
  const settleNode = gather<NodeTree>(members.length, (nodes) => done({ call: 'clusterTree', nodes }, NO_HOLDS));
  members.forEach(({ node, name, count }, index) => {
    const settle = gather<ShardTree>(count, (shards) =>
      addPlugins(context, node, shards, (all) => settleNode(index, { node, name, shards: all })),
    );
    for (let shard = 0; shard < count; shard++)
      context.actor.ask<ShardStatusRequest, ShardTreeReport>(
        onNode(context.node, shardStatusAddress(node, shard)),
        { type: 'describeTree' },
        (response) =>
          settle(
            shard,
            response.type === 'tree' ? response.tree : { shard, actors: [], kinds: [], fault: response.fault },
          ),
        context.monotonic() + STATUS_WAIT_MS,
      );
  });
}

/** Plugins are processes of the node. They appear below the gateway, which is on shard 0. */
function addPlugins(
  context: RequestContext,
  node: NodeId,
  shards: readonly ShardTree[],
  then: (shards: readonly ShardTree[]) => void,
): void {
  const [first, ...rest] = shards;
  if (context.plugins === undefined || first === undefined || first.fault !== undefined) then(shards);
  else
    context.actor.ask<PluginGatewayRequest, PluginResult<ActorStatus[]>>(
      onNode(context.node, pluginGatewayAddress(node)),
      { type: 'describePlugins' },
      (response) => {
        const plugins = response.type === 'pluginResult' && response.result.ok ? response.result.value : [];
        const kinds = plugins.length > 0 ? [...first.kinds, { kind: 'plugin', count: plugins.length }] : first.kinds;
        then([{ ...first, actors: [...first.actors, ...plugins], kinds }, ...rest]);
      },
      context.monotonic() + STATUS_WAIT_MS,
    );
}

export const nodeRoutesOf = ({ members }: ClusterState): NodeRoute[] =>
  members.flatMap(({ id, alive, stopping, rack, endpoints: { native } }) =>
    native ? [{ node: id, ...native, alive, ...(stopping && { stopping }), ...(rack !== '' && { rack }) }] : [],
  );

function routes(context: RequestContext, topics: readonly TopicId[], done: Done): void {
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
  const distinct = [...new Set(topics)];
  const inSyncOf = new Map<number, readonly number[]>();
  const settle = gather<ReplyOf<'routes'>['topics']>(distinct.length, (found) =>
    done(
      {
        call: 'routes',
        cluster: context.facts.cluster,
        version,
        nodes,
        isolated,
        topics: found.flat(),
        ...(inSyncOf.size > 0 && { groups: [...inSyncOf].map(([group, inSync]) => ({ group, inSync })) }),
        ...(context.facts.admin && { admin: context.facts.admin }),
      },
      NO_HOLDS,
    ),
  );
  const leaderOf = (partition: PartitionId): number => metadata.leaderOf(partition) ?? -1;
  const groupOf = (partition: PartitionId): number => {
    const group = metadata.cluster.groupOf(partition);
    if (group !== undefined) inSyncOf.set(group.id, group.inSync);
    return group?.id ?? 0;
  };
  const routesOf = (partitions: readonly PartitionId[]) => ({
    leaders: partitions.map(leaderOf),
    ...(metadata.clustered && { groups: partitions.map(groupOf) }),
  });
  distinct.forEach((topic, index) => {
    context.topics.lookUp(topic, (found) =>
      settle(index, found.ok ? [{ topic, ...routesOf(found.value.partitions) }] : []),
    );
  });
}
