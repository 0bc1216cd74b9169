/**
 * Refuses placements that a node's memory cannot hold. Every replica counts, even an unused one, because a catch-up
 * opens all partitions of a group. A replica cannot decline to open, so a shard with too many would crash at each start.
 */
import { type Fault, fault } from '../../../model/faults.ts';
import { FIRST_USER_PARTITION, type NodeId } from '../../../model/ids.ts';
import type { ClusterNode } from '../../../model/metadata/cluster.ts';
import { Draft } from './draft.ts';

/** Each node's replicas on each of its shards, once all moves have finished. */
function replicasByShard(draft: Draft): Map<NodeId, number[]> {
  const { base } = draft;
  const counts = new Map([...draft.nodes].map(([id, { shardTokens }]) => [id, shardTokens.map(() => 0)]));
  const holders = new Map(
    [...draft.groups].map(([id, { replicas }]) => [id, replicas.map((node) => counts.get(node) ?? [])]),
  );
  const add = (partition: number, group: number | undefined, count: number): void => {
    for (const shards of holders.get(group ?? -1) ?? [])
      shards[partition % shards.length] = (shards[partition % shards.length] as number) + count;
  };
  for (const { partition, group } of base.assignments.values()) add(partition, group, 1);
  for (const partition of new Set([...base.moving, ...draft.assigned])) {
    const assignment = draft.assignment(partition);
    add(partition, base.assignments.get(partition)?.group, -1);
    add(partition, assignment?.move?.group ?? assignment?.group, 1);
  }
  for (const partition of draft.removedPartitions) {
    const assignment = draft.assignment(partition);
    add(partition, assignment?.move?.group ?? assignment?.group, -1);
  }
  return counts;
}

/** How many partitions the fullest shard would allow, if they were placed like the present ones. */
export function partitionsThatFit(draft: Draft, partitions: number, replicasMax: number): number {
  // Counting takes a pass over all partitions, and is needless while even a shard that had them all would be half empty.
  if (partitions + FIRST_USER_PARTITION <= replicasMax / 2) return Number.POSITIVE_INFINITY;
  const fullest = Math.max(1, ...[...replicasByShard(draft).values()].flat());
  return Math.floor((partitions * replicasMax) / fullest);
}

/** A shard that is over its limit already, as after its `memory` was lowered, only must not get more. */
export function checkCapacity(draft: Draft, replicasMaxOf: (node: ClusterNode) => number | undefined): Fault | null {
  const partitions = draft.base.assignments.size + [...draft.assigned].length;
  let after: Map<NodeId, number[]> | undefined;
  let before: typeof after;
  for (const node of draft.nodes.values()) {
    const max = replicasMaxOf(node) ?? Number.POSITIVE_INFINITY;
    if (partitions <= max) continue;
    after ??= replicasByShard(draft);
    const counts = after.get(node.id) ?? [];
    if (counts.every((count) => count <= max)) continue;
    before ??= replicasByShard(new Draft(draft.base));
    const previous = before.get(node.id) ?? [];
    const count = counts.find((count, shard) => count > Math.max(max, previous[shard] ?? 0));
    if (count !== undefined)
      return fault(
        'INVALID_REQUEST',
        `a shard of node ${node.id} would have ${count} replicas, but has memory for ${max}; ` +
          'raise the memory setting, add nodes or delete topics',
      );
  }
  return null;
}
