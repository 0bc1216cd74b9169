/** Brokers, leaders and replicas as Kafka clients see them. A standalone node appears as a cluster of one. */

import type { NodeId, PartitionId } from '../../model/ids.ts';
import { REPLICAS_DEFAULT, REPLICAS_MAX } from '../../model/metadata/cluster.ts';
import { nodesAtAddress } from '../../model/metadata/endpoints.ts';
import { isAlive, NO_NODE, type ReplicaReport, replicasOf } from '../../model/metadata/replicas.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { checkLeaderEpoch, LEADER_EPOCH } from './broker-constants.ts';
import { type ErrorCode, errors } from './faults.ts';
import type { Broker } from './service.ts';

export interface BrokerAddress {
  readonly nodeId: number;
  readonly host: string;
  readonly port: number;
  readonly rack: string | null;
  readonly isFenced: boolean;
}

/** Every node with the listener that this client uses. The responding node is fenced only while it is out of service. */
export function allBrokers({ node, host, port, topology }: Broker): BrokerAddress[] {
  if (topology === undefined) return [{ nodeId: node, host, port, rack: null, isFenced: false }];
  return topology.metadata.cluster.members.flatMap(({ id, endpoints, rack, alive }) => {
    const endpoint = endpoints[topology.listener];
    const isFenced = id === node ? topology.metadata.outage !== null : !alive;
    return endpoint ? [{ nodeId: id, ...endpoint, rack: rack || null, isFenced }] : [];
  });
}

/**
 * The id under which clients know this node. Nodes that share an address all use the lowest of their ids. librdkafka
 * closes its connection to a broker that a response omits, so with different ids it would reconnect for ever.
 */
const shownId = ({ node, topology }: Broker): number =>
  topology?.relays ? Math.min(...nodesAtAddress(topology.metadata.cluster, node as NodeId, topology.listener)) : node;

function visibleBrokers(broker: Broker): BrokerAddress[] {
  const all = allBrokers(broker);
  if (!broker.topology?.relays) return all;
  const id = shownId(broker);
  const isFenced = broker.topology.metadata.outage !== null;
  return all.filter(({ nodeId }) => nodeId === id).map((shown) => ({ ...shown, isFenced }));
}

export const liveBrokers = (broker: Broker): BrokerAddress[] =>
  visibleBrokers(broker).filter(({ isFenced }) => !isFenced);

/** Whether a request that names this broker is served here. Behind one address, it may have reached any node. */
export const answersFor = ({ node, topology }: Broker, named: number): boolean =>
  named === node || (topology?.relays === true && topology.metadata.cluster.members.some(({ id }) => id === named));

/** The broker to which clients send the requests for a leader. */
export const brokerFor = (broker: Broker, leader: number): number =>
  broker.topology?.relays && leader !== NO_NODE ? shownId(broker) : leader;

/**
 * The brokers of a Metadata response. A failed one stays briefly, because librdkafka forgets a partition's new leader
 * for a second if the response that names it also removes the old one.
 */
export const listedBrokers = (broker: Broker): BrokerAddress[] =>
  visibleBrokers(broker).filter(
    ({ nodeId, isFenced }) => !isFenced || broker.topology?.metadata.wasJustLost(nodeId as NodeId),
  );

/** Any node forwards admin requests, so this one stands in for a controller that clients cannot use. */
export function controllerOf(broker: Broker): number {
  const controller = broker.topology?.metadata.cluster.info.controller;
  return liveBrokers(broker).find(({ nodeId }) => nodeId === controller)?.nodeId ?? shownId(broker);
}

export const defaultReplicas = (broker: Broker): number => Math.min(REPLICAS_DEFAULT, allBrokers(broker).length);

export function placementOf({ node, memoryEpoch, topology }: Broker, topic: Topic, index: number): ReplicaReport {
  const placed = topology && replicasOf(topology.metadata.cluster, topic.partitions[index] as PartitionId);
  if (placed !== undefined) return placed;
  // In a cluster, only a topic that is being deleted has no placement.
  const replicas = topology === undefined ? [node as NodeId] : [];
  const epoch = topic.settings.engine === 'memory' ? memoryEpoch : LEADER_EPOCH;
  return {
    group: 0,
    leader: replicas[0] ?? NO_NODE,
    epoch,
    replicas,
    inSync: replicas,
    adding: [],
    removing: [],
    moving: false,
  };
}

/** A partition entry of Metadata and DescribeTopicPartitions. */
export function describePartition(broker: Broker, topic: Topic, partitionIndex: number) {
  const { leader: appointed, epoch, replicas, inSync } = placementOf(broker, topic, partitionIndex);
  // Clients ask as soon as the leader's connection closes, before the controller has replaced it. librdkafka asks again
  // quickly if there is no leader, but only after a second if it is given the dead one.
  const metadata = broker.topology?.metadata;
  const isGone = appointed === broker.node ? metadata?.outage : metadata?.wasJustLost(appointed as NodeId);
  const leader = isGone ? NO_NODE : appointed;
  const cluster = metadata?.cluster;
  return {
    errorCode: leader === NO_NODE ? errors.LEADER_NOT_AVAILABLE : errors.NONE,
    partitionIndex,
    leaderId: brokerFor(broker, leader),
    leaderEpoch: epoch,
    replicaNodes: replicas,
    isrNodes: inSync,
    offlineReplicas: cluster === undefined ? [] : replicas.filter((node) => !isAlive(cluster, node)),
  };
}

/** Returns why these replicas cannot hold a partition, or null if they can. */
export function checkAssignment({ node, topology }: Broker, replicas: readonly number[]): string | null {
  const known: number[] = topology?.metadata.cluster.members.flatMap(({ id, state }) =>
    state === 'removing' ? [] : [id],
  ) ?? [node];
  const fits = replicas.length >= 1 && replicas.length <= REPLICAS_MAX;
  if (fits && replicas.every((id, index) => known.includes(id) && replicas.indexOf(id) === index)) return null;
  const expected =
    known.length === 1
      ? `[${known[0]}], the only broker`
      : `1 to ${REPLICAS_MAX} different brokers out of ${known.join(', ')}`;
  return `replicas must be ${expected}, got [${replicas.slice(0, 10).join(', ')}]`;
}

/** As in Kafka, all partitions of a manual assignment need the same number of replicas. */
export function checkAssignments(
  broker: Broker,
  assignments: readonly (readonly number[])[],
  count: number,
): string | null {
  for (const replicas of assignments) {
    const error = checkAssignment(broker, replicas);
    if (error !== null) return error;
    if (replicas.length !== count) return `every partition must have ${count} replicas, got ${replicas.length}`;
  }
  return null;
}

/**
 * Decides where a consumer reads (KIP-392): here (null), nowhere until it refreshes its metadata, or from an in-sync
 * replica in its rack. Followers serve only clients that name a rack, so that the others always find the leader.
 * @param rack null for a tool that compares the replicas, and so reads whichever it asks.
 */
export function routeFetch(
  { metadata, relays }: NonNullable<Broker['topology']>,
  partition: PartitionId | undefined,
  clientEpoch: number,
  rack: string | null,
): ErrorCode | { readonly replica: NodeId } | null {
  const { cluster, node } = metadata;
  const placement = partition === undefined ? undefined : cluster.placementOf(partition);
  if (partition === undefined || placement === undefined) return errors.UNKNOWN_TOPIC_OR_PARTITION;
  const error = checkLeaderEpoch(clientEpoch, placement.epoch);
  if (error !== null || relays) return error;
  const { leader, inSync } = placement.group;
  if (rack === null) return placement.assigned.includes(node) ? null : errors.NOT_LEADER_OR_FOLLOWER;
  if (leader !== node) return rack !== '' && inSync.includes(node) ? null : errors.NOT_LEADER_OR_FOLLOWER;
  if (rack === '' || cluster.nodes.get(node)?.rack === rack) return null;
  const near = inSync.filter((id) => cluster.nodes.get(id)?.rack === rack);
  const replica = near[partition % near.length];
  return replica === undefined ? null : { replica };
}
