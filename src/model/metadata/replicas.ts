/** A partition's placement as clients and operators see it. */

import type { Epoch, NodeId, PartitionId } from '../ids.ts';
import type { ClusterState } from './cluster.ts';
import { nodesOf } from './cluster.ts';

export const NO_NODE = -1;

export interface ReplicaReport {
  readonly group: number;
  /** -1 unless the leader is alive. */
  readonly leader: number;
  readonly epoch: Epoch;
  /** The preferred leader comes first. As in Kafka, this includes `adding` and `removing` during a move. */
  readonly replicas: readonly NodeId[];
  readonly inSync: readonly NodeId[];
  readonly adding: readonly NodeId[];
  readonly removing: readonly NodeId[];
  readonly moving: boolean;
}

export const isAlive = (cluster: ClusterState, node: NodeId | null | undefined): node is NodeId =>
  cluster.nodes.get(node as NodeId)?.alive === true;

/** Always true on a standalone node. */
export function isStoredOn(cluster: ClusterState, partition: PartitionId, node: NodeId): boolean {
  const group = cluster.groupOf(partition);
  return group === undefined || nodesOf(group).includes(node);
}

export const liveNode = (cluster: ClusterState, node: NodeId | null | undefined): number =>
  isAlive(cluster, node) ? node : NO_NODE;

/** A controller of an earlier release stops sending the log at the removal, so having no replicas left also counts. */
export function hasLeft(cluster: ClusterState, node: NodeId): boolean {
  const state = cluster.nodes.get(node)?.state;
  if (state !== 'removing') return state === 'removed';
  return ![...cluster.groups.values()].some((group) => nodesOf(group).includes(node));
}

/** Undefined for an unknown partition, and on a standalone node. */
export function replicasOf(cluster: ClusterState, partition: PartitionId): ReplicaReport | undefined {
  const placement = cluster.placementOf(partition);
  if (placement === undefined) return undefined;
  const { group, move, epoch } = placement;
  const wanted = cluster.groups.get(move?.group ?? group.id)?.replicas ?? [];
  const removing = [...new Set([...group.replicas, ...group.members])].filter((node) => !wanted.includes(node));
  return {
    group: group.id,
    leader: liveNode(cluster, group.leader),
    epoch,
    replicas: [...wanted, ...removing],
    inSync: group.inSync,
    adding: wanted.filter((node) => !group.replicas.includes(node)),
    removing,
    moving: move !== undefined,
  };
}
