/** Quorum arithmetic over a partition's placement. */
import type { NodeId } from '../../model/ids.ts';
import { type PartitionPlacement, recoveryQuorum, writeQuorum } from '../../model/metadata/cluster.ts';
import type { ReplicaNetwork } from './protocol.ts';

type Measure = (node: NodeId) => number;

/** R9: a replica that may have lost data counts in no quorum. */
export const isIntact = ({ group }: PartitionPlacement, node: NodeId): boolean => !group.rebuilding.includes(node);

/** The highest value that `count` of the nodes have reached, or -1. */
export function reachedBy(nodes: readonly NodeId[], count: number, measure: Measure): number {
  let best = -1;
  for (const node of nodes) {
    const value = measure(node);
    if (value <= best) continue;
    let reached = 0;
    for (const other of nodes) if (measure(other) >= value) reached++;
    if (reached >= count) best = value;
  }
  return best;
}

/** The highest value that a write quorum has reached: of the members, and during a change also of the target (R7). */
export function reachedByQuorum(placement: PartitionPlacement, measure: Measure): number {
  const { group, target } = placement;
  const counted: Measure = (node) => (isIntact(placement, node) ? measure(node) : -1);
  const ofMembers = reachedBy(group.members, writeQuorum(group.members.length), counted);
  if (target === null) return ofMembers;
  return Math.min(ofMembers, reachedBy(target, writeQuorum(target.length), counted));
}

/** Whether a write quorum is reachable and has disk space. */
export function hasSpaceOnQuorum(placement: PartitionPlacement, network: ReplicaNetwork): boolean {
  const hasSpace = (node: NodeId): boolean => network.isReachable(node) && !network.isFull?.(node);
  return reachedByQuorum(placement, (node) => (hasSpace(node) ? 0 : -1)) === 0;
}

/** R2. A recovery quorum overlaps every write quorum. */
export function hasRecoveryQuorum(placement: PartitionPlacement, responded: (node: NodeId) => boolean): boolean {
  const { members, unclean } = placement.group;
  const needed = unclean ? members.length : recoveryQuorum(members.length);
  return members.filter((node) => isIntact(placement, node) && responded(node)).length >= needed;
}

/** A learner receives the log, but is in no quorum yet (R7). */
export const isLearner = ({ group, target }: PartitionPlacement, node: NodeId): boolean =>
  !group.members.includes(node) && !target?.includes(node);
