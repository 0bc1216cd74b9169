/** Turns the commands of nodes and operators into changes of the cluster state. */
import { unreachable } from '../../../base/assert.ts';
import { type Fault, fault } from '../../../model/faults.ts';
import { PREVIOUS_LEVEL, tooOldToJoin } from '../../../model/features.ts';
import { FIRST_USER_PARTITION, type NodeId } from '../../../model/ids.ts';
import { nodesOf, type PartitionGroup, wentBack, writeQuorum } from '../../../model/metadata/cluster.ts';
import type { ClusterCommand, RequestedMove } from '../../../model/metadata/cluster-commands.ts';
import type { Draft } from './draft.ts';
import { checkReplicas, finalGroup } from './placement.ts';

type Command<Kind> = ClusterCommand & { readonly kind: Kind };

/** After a fault the draft must be discarded. A rebalance arrives here as the moves of its plan. */
export function applyCommand(
  draft: Draft,
  command: Exclude<ClusterCommand, { readonly kind: 'rebalance' }>,
): Fault | null {
  switch (command.kind) {
    case 'register':
      return register(draft, command);
    case 'newEpoch': {
      const assignment = draft.assignment(command.partition);
      if (assignment && draft.base.placementOf(command.partition)?.epoch === command.epoch)
        draft.assignWithNewEpoch(assignment);
      return null;
    }
    case 'elect': {
      const group = draft.groups.get(command.group);
      const leader = group?.members.find((node) => node !== group.leader && canTakeOver(draft, group, node));
      if (group?.epoch === command.epoch && leader !== undefined) draft.changeGroup(group.id, { leader });
      return null;
    }
    case 'dataLost':
      if (draft.groups.has(command.group)) markRebuilding(draft, draft.group(command.group), command.node);
      return null;
    case 'groupProgress':
      groupProgress(draft, command);
      return null;
    case 'moveProgress':
      moveProgress(draft, command);
      return null;
    case 'move':
      return move(draft, command.moves);
    case 'transfer':
      return transfer(draft, command);
    case 'preferLeaders':
      preferLeaders(draft, command);
      return null;
    case 'drain':
    case 'removeNode':
      return retire(draft, command);
    case 'recover':
      return recover(draft, command.group);
    default:
      return unreachable(command);
  }
}

/** Whether a voluntary change of leader may choose this node. */
export function canTakeOver(draft: Draft, group: PartitionGroup, node: NodeId): boolean {
  return draft.isFit(node) && group.members.includes(node) && group.inSync.includes(node);
}

function register(draft: Draft, { node, hostCrashed, starts = [] }: Command<'register'>): Fault | null {
  const before = draft.nodes.get(node.id);
  const isNewDirectory = before?.directory !== node.directory;
  if (before?.state === 'removed' && !isNewDirectory)
    return fault('INVALID_REQUEST', `node ${node.id} was removed; it can join again with an empty data folder`);
  if (before !== undefined && before.state !== 'removed' && before.name !== node.name && isNewDirectory)
    return fault(
      'INVALID_REQUEST',
      `node id ${node.id} belongs to ${before.name}; start this node with another --node`,
    );
  if (node.featureLevel < PREVIOUS_LEVEL) return fault('UNSUPPORTED_VERSION', tooOldToJoin(node.id));
  if (!isNewDirectory && before?.shardTokens.join() === node.shardTokens.join()) return null;
  // The entry is the evidence from which the node learns that it must take a new identity. It also rejects the delayed
  // registration of an earlier start.
  if (!isNewDirectory && wentBack(starts, before?.start))
    return fault('UNAVAILABLE', `the data folder of node ${node.id} is older than its last registration`);
  const joins = before === undefined || before.state === 'removed';
  if (joins && draft.info.formed) draft.info = { ...draft.info, rebalanceDue: true };
  draft.nodes.set(node.id, {
    ...node,
    incarnation: draft.version,
    state: joins ? 'active' : before.state,
    alive: before?.alive ?? false,
    ...(before?.downSince !== undefined && { downSince: before.downSince }),
    setAside: before?.setAside,
  });
  if (before === undefined) return null;
  for (const group of draft.groups.values()) {
    const hasLostData = isNewDirectory || group.storage === 'memory' || (group.storage === 'interval' && hostCrashed);
    if (hasLostData) markRebuilding(draft, group, node.id);
    else if (group.leader === node.id) draft.changeGroup(group.id, {}, true);
  }
  return null;
}

function markRebuilding(draft: Draft, group: PartitionGroup, node: NodeId): void {
  if (!nodesOf(group).includes(node)) return;
  const inSync = group.inSync.filter((other) => other !== node);
  draft.changeGroup(group.id, { rebuilding: [...new Set([...group.rebuilding, node])], inSync }, true);
}

function groupProgress(draft: Draft, { group: id, version, inSync, caughtUp }: Command<'groupProgress'>): void {
  const group = draft.groups.get(id);
  if (group?.version !== version) return;
  const isCaughtUp = (node: NodeId): boolean => caughtUp.includes(node);
  const { target, members } = group;
  const rebuilding = group.rebuilding.filter((node) => !isCaughtUp(node));
  draft.setInSync(
    id,
    nodesOf(group).filter((node) => inSync.includes(node) && draft.isAlive(node) && !rebuilding.includes(node)),
  );
  if (rebuilding.length < group.rebuilding.length) draft.changeGroup(id, { rebuilding });
  if (group.unclean && members.every(isCaughtUp)) draft.changeGroup(id, { unclean: false });
  if (target !== null && target.filter(isCaughtUp).length >= writeQuorum(target.length))
    draft.changeGroup(id, { members: target, target: null });
}

/** A membership change in either group queues the move again, so an unchanged move version implies unchanged groups. */
function moveProgress(draft: Draft, { partition, epoch, moveVersion }: Command<'moveProgress'>): void {
  const assignment = draft.assignment(partition);
  if (assignment?.move?.version !== moveVersion || draft.base.placementOf(partition)?.epoch !== epoch) return;
  const { group, phase } = assignment.move;
  if (phase === 'copying') draft.assign({ ...assignment, move: { group, phase: 'joint', version: draft.version } });
  else if (phase === 'joint') draft.assignWithNewEpoch({ ...assignment, group, move: undefined });
}

function move(draft: Draft, moves: readonly RequestedMove[]): Fault | null {
  // A rebalance has thousands of moves to the same few lists of replicas.
  const groups = new Map<string, PartitionGroup>();
  for (const { partition, replicas } of moves) {
    const assignment = draft.assignment(partition);
    if (assignment === undefined) return fault('UNKNOWN_PARTITION', `partition ${partition} does not exist`);
    // A cancellation keeps a pending change of durability.
    const current = draft.group(assignment.group);
    const { id, storage } = finalGroup(draft, assignment);
    const stays = replicas === null && storage === current.storage;
    const key = `${storage} ${replicas ?? current.replicas}`;
    const invalid = replicas === null || groups.has(key) ? null : checkReplicas(draft, replicas);
    if (invalid !== null) return invalid;
    const destination = stays ? current : (groups.get(key) ?? draft.groupFor(replicas ?? current.replicas, storage));
    if (replicas !== null) groups.set(key, destination);
    if (destination.id !== id) draft.queueMove(assignment, destination.id);
  }
  return null;
}

function transfer(draft: Draft, { partition, to }: Command<'transfer'>): Fault | null {
  const group = draft.base.groupOf(partition);
  if (group === undefined) return fault('UNKNOWN_PARTITION', `partition ${partition} does not exist`);
  if (!canTakeOver(draft, group, to))
    return fault(
      'INVALID_ASSIGNMENT',
      `node ${to} is not an active, in-sync replica; in sync are ${group.inSync.join(', ')}`,
    );
  const replicas = [to, ...group.replicas.filter((node) => node !== to)];
  preferLeader(draft, draft.groupFor(replicas, group.storage));
  return move(draft, [{ partition, replicas }]);
}

function preferLeaders(draft: Draft, { partitions }: Command<'preferLeaders'>): void {
  const named = partitions && new Set(partitions.map((partition) => draft.assignment(partition)?.group));
  for (const group of draft.groups.values()) if (named?.has(group.id) ?? true) preferLeader(draft, group);
}

function preferLeader(draft: Draft, group: PartitionGroup): void {
  const [leader] = group.replicas;
  if (leader !== undefined && leader !== group.leader && canTakeOver(draft, group, leader))
    draft.changeGroup(group.id, { leader });
}

function retire(draft: Draft, command: Command<'drain' | 'removeNode'>): Fault | null {
  const node = draft.nodes.get(command.node);
  if (node === undefined || node.state === 'removed')
    return fault(
      'INVALID_REQUEST',
      `node ${command.node} is not in the cluster; its nodes are ${draft.base.members.map(({ id }) => id).join(', ')}`,
    );
  if (command.kind === 'drain') {
    draft.nodes.set(node.id, { ...node, state: command.cancel ? 'active' : 'draining' });
    return null;
  }
  draft.nodes.set(node.id, { ...node, state: 'removing' });
  const remaining = draft.activeNodes.map(({ id }) => id);
  let needed = 1;
  const removed = new Set(draft.removedPartitions);
  for (const assignment of draft.base.assignments.values())
    if (assignment.partition >= FIRST_USER_PARTITION && !removed.has(assignment.partition))
      needed = Math.max(needed, finalGroup(draft, assignment).replicas.length);
  if (remaining.length < needed)
    return fault(
      'INVALID_REPLICATION_FACTOR',
      `${remaining.length} active nodes would remain for topics with ${needed} replicas`,
    );
  const { replaceWith } = command;
  if (replaceWith === undefined) return null;
  if (!remaining.includes(replaceWith))
    return fault(
      'INVALID_ASSIGNMENT',
      `the replacement is node ${replaceWith}; expected one of ${remaining.join(', ')}`,
    );
  for (const { id, replicas } of draft.groups.values())
    if (replicas.includes(node.id) && !replicas.includes(replaceWith))
      draft.changeGroup(id, { replicas: replicas.with(replicas.indexOf(node.id), replaceWith) });
  return null;
}

function recover(draft: Draft, id: number): Fault | null {
  const group = draft.groups.get(id);
  if (group === undefined) return fault('INVALID_REQUEST', `partition group ${id} does not exist`);
  const live = group.members.filter(draft.isAlive);
  const intact = live.filter((node) => !group.rebuilding.includes(node));
  if (intact.length >= (group.unclean ? group.members.length : writeQuorum(group.members.length)))
    return fault('INVALID_REQUEST', `partition group ${id} has a quorum and needs no recovery`);
  // A learner that was once a member may have the best remaining log.
  const members = nodesOf(group).filter(draft.isAlive);
  if (members.length === 0)
    return fault(
      'INVALID_REQUEST',
      `no replica of partition group ${id} is alive; start or remove node ${group.members.join(', ')} first`,
    );
  draft.changeGroup(id, { members, target: null, rebuilding: [], unclean: true }, true);
  return null;
}
