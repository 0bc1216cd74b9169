/**
 * Refuses placements that a node's memory cannot hold. Every replica counts, even an unused one, because a catch-up
 * opens all partitions of a group. A replica cannot decline to open, so a shard with too many would crash at each start.
 */
import { type Fault, fault } from '../../model/faults.ts';
import type { ClusterNode } from '../../model/metadata/cluster.ts';
import { Draft } from './draft.ts';

/** The node's replicas on each of its shards, once all moves have finished. */
function replicasByShard(draft: Draft, node: ClusterNode): number[] {
  const { base } = draft;
  const shards = node.shardTokens.length;
  const counts = new Array<number>(shards).fill(0);
  const add = (partition: number, count: number): void => {
    counts[partition % shards] = (counts[partition % shards] as number) + count;
  };
  const holds = (group = -1): boolean => draft.groups.get(group)?.replicas.includes(node.id) ?? false;
  for (const group of draft.groups.keys())
    if (holds(group)) for (const partition of base.partitionsOf(group)) add(partition, 1);
  for (const partition of new Set([...base.moving, ...draft.assigned])) {
    const assignment = draft.assignment(partition);
    const willHold = holds(assignment?.move?.group ?? assignment?.group);
    add(partition, Number(willHold) - Number(holds(base.assignments.get(partition)?.group)));
  }
  return counts;
}

/** A shard that is over its limit already, as after its `memory` was lowered, only must not get more. */
export function checkCapacity(draft: Draft): Fault | null {
  const partitions = draft.base.assignments.size + [...draft.assigned].length;
  for (const node of draft.nodes.values()) {
    const { shardReplicasMax: max = Number.POSITIVE_INFINITY } = node;
    const after = partitions > max ? replicasByShard(draft, node) : [];
    if (after.every((count) => count <= max)) continue;
    const before = replicasByShard(new Draft(draft.base), node);
    const count = after.find((count, shard) => count > Math.max(max, before[shard] as number));
    if (count !== undefined)
      return fault(
        'INVALID_REQUEST',
        `a shard of node ${node.id} would have ${count} replicas, but has memory for ${max}; ` +
          'raise the memory setting, add nodes or delete topics',
      );
  }
  return null;
}
