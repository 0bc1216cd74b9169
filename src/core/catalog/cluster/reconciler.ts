/** The controller's own decisions: node liveness, leader appointments, membership changes and the start of moves. */
import type { NodeId, PartitionId } from '../../../model/ids.ts';
import {
  type ClusterNode,
  nodesOf,
  type PartitionGroup,
  recoveryQuorum,
  writeQuorum,
} from '../../../model/metadata/cluster.ts';
import { canTakeOver } from './commands.ts';
import { type Draft, isStable, type MovingAssignment, sameNodes } from './draft.ts';
import { NodeHealth, type NodeObservations } from './node-health.ts';
import { defaultReplicas, finalGroup, placeStateLogs, resize, resizePartition, STATE_LOGS } from './placement.ts';

/** A preferred leader returns after it has been in sync for this long. */
const PREFERRED_LEADER_MS = 30_000;
/** The controller does not know the partitions' sizes. Leaders let the large ones among these take turns. */
const MOVES_PER_NODE_MAX = 64;

export interface Observations extends NodeObservations {
  /** The initial nodes have registered and the voters are in place. */
  readonly mayForm: boolean;
  /** Unix ms. Only for display. */
  readonly wallTime?: number;
  /** The node has applied the last committed change of any node's state, so it was running after that change. */
  isConfirmed(node: NodeId): boolean;
  isStopping?(node: ClusterNode): boolean;
  setAsideBy(node: ClusterNode): number | undefined;
  /** The partitions of the topics that name no replication factor. */
  defaultPartitions(): readonly PartitionId[];
}

export class Reconciler {
  /** By group: since when its preferred leader could have taken over. */
  readonly #preferredSince = new Map<number, number>();
  readonly #health = new NodeHealth();

  reconcile(draft: Draft, observed: Observations): void {
    if (draft.info.controller !== observed.controller) draft.info = { ...draft.info, controller: observed.controller };
    const verdictOn = this.#health.assess(draft.base, observed);
    for (const node of draft.base.members) {
      const { alive, impaired } = verdictOn(node.id);
      const setAside = observed.setAsideBy(node);
      const stopping = (!alive && observed.isStopping?.(node)) || undefined;
      const downSince = alive ? undefined : node.alive ? observed.wallTime : node.downSince;
      const holdsReplicas = (): boolean => [...draft.groups.values()].some((group) => nodesOf(group).includes(node.id));
      if (node.state === 'removing' && node.id !== observed.controller && !holdsReplicas())
        draft.nodes.set(node.id, { ...node, state: 'removed', alive: false });
      else if (alive !== node.alive || impaired !== node.impaired || setAside !== node.setAside)
        draft.nodes.set(node.id, { ...node, alive, downSince, stopping, impaired, setAside });
    }
    if (!draft.info.formed) {
      if (!observed.mayForm) return;
      draft.info = { ...draft.info, formed: true };
      if (draft.base.assignments.size === 0) placeStateLogs(draft);
      return;
    }
    const destinations = new Set<number>();
    for (const { move } of draft.moves()) destinations.add(move.group);
    for (const id of draft.base.groups.keys()) {
      const isEmpty = draft.base.partitionsOf(id).size === 0;
      if (isEmpty && !destinations.has(id)) {
        draft.groups.delete(id);
        this.#preferredSince.delete(id);
        continue;
      }
      draft.setInSync(id, (isEmpty ? draft.group(id).replicas : draft.group(id).inSync).filter(draft.isAlive));
      replaceRetiredNodes(draft, draft.group(id));
      if (isEmpty) settleEmptyGroup(draft, draft.group(id));
      startUncleanRecovery(draft, draft.group(id));
      this.#appointLeader(draft, draft.group(id), observed);
      changeMembers(draft, draft.group(id), observed);
    }
    growWithCluster(draft, observed);
    scheduleMoves(draft, observed);
  }

  #appointLeader(draft: Draft, group: PartitionGroup, observed: Observations): void {
    const { id, members, rebuilding, inSync, leader } = group;
    // A lagging leader would have to fetch its backlog first, so in-sync members come first.
    const candidatesOf = (set: readonly NodeId[]): NodeId[] =>
      nodesOf(group)
        .filter((node) => set.includes(node) && !rebuilding.includes(node) && reachesQuorum(draft, observed, node, set))
        .sort((a, b) => Number(inSync.includes(b)) - Number(inSync.includes(a)));
    const candidates = candidatesOf(members);
    if (candidates[0] === undefined) {
      if (members.length % 2 === 1 || group.unclean) return;
      // Shrinking to the end of a broken link that is about to give way would keep that node in service.
      if (this.#health.isUndecided && members.every(draft.isAlive)) return;
      // R8: every commit is still on a write quorum of an even set without one member. The leader is dropped last.
      const worth = (node: NodeId): number => (draft.nodes.get(node)?.impaired ? 0 : node === leader ? 2 : 1);
      for (const removed of members.toSorted((a, b) => worth(a) - worth(b))) {
        const rest = members.filter((node) => node !== removed);
        const [next] = candidatesOf(rest);
        if (next === undefined || rest.some((node) => rebuilding.includes(node))) continue;
        // Otherwise the group could shrink to a node that died, and perhaps lost its disk, just before the other.
        if (draft.nodes.get(removed) !== draft.base.nodes.get(removed) || !observed.isConfirmed(next)) continue;
        draft.changeGroup(id, {
          members: rest,
          target: null,
          leader: next,
          inSync: inSync.filter((node) => node !== removed),
        });
        return;
      }
      return;
    }
    const best = candidates.find((node) => canTakeOver(draft, group, node));
    const isPreferredWaiting = best !== leader && best === group.replicas[0];
    const since = isPreferredWaiting ? (this.#preferredSince.get(id) ?? observed.now) : observed.now;
    if (isPreferredWaiting) this.#preferredSince.set(id, since);
    else this.#preferredSince.delete(id);
    if (leader === null || !candidates.includes(leader)) draft.changeGroup(id, { leader: best ?? candidates[0] });
    else if (best !== undefined && (!draft.isFit(leader) || observed.now - since >= PREFERRED_LEADER_MS))
      draft.changeGroup(id, { leader: best });
  }
}

function reachesQuorum(draft: Draft, observed: Observations, from: NodeId | null, set: readonly NodeId[]): boolean {
  if (from === null || !draft.isAlive(from)) return false;
  return (
    set.filter((to) => to === from || (draft.isAlive(to) && observed.reaches(from, to))).length >=
    writeQuorum(set.length)
  );
}

/** A drained node keeps its replica if no other node can take it. */
export function replaceRetiredNodes(draft: Draft, { id, replicas }: PartitionGroup): void {
  for (const [index, node] of replicas.entries()) {
    const state = draft.nodes.get(node)?.state;
    if (state === 'active') continue;
    const others = replicas.toSpliced(index, 1);
    const replacement = resize(draft, others, replicas.length, id)[others.length];
    if (replacement !== undefined && draft.nodes.get(replacement)?.state === 'active')
      draft.changeGroup(id, { replicas: replicas.with(index, replacement) });
    else if (state === 'removing' && others.length > 0) draft.changeGroup(id, { replicas: others });
    else continue;
    return;
  }
}

/** A group without partitions has nothing to copy or repair. */
function settleEmptyGroup(draft: Draft, group: PartitionGroup): void {
  if (isStable(group) && (sameNodes(group.members, group.replicas) || !group.replicas.every(draft.isAlive))) return;
  draft.changeGroup(group.id, { members: group.replicas, target: null, rebuilding: [], unclean: false });
}

/** Without a recovery quorum of intact members R9 would wait forever. `fsync` groups wait for `cluster recover`. */
function startUncleanRecovery(draft: Draft, { id, members, rebuilding, storage, unclean }: PartitionGroup): void {
  const intact = members.filter((node) => !rebuilding.includes(node)).length;
  if (intact >= (unclean ? members.length : recoveryQuorum(members.length))) return;
  if ((storage !== 'fsync' || unclean) && members.every(draft.isAlive))
    draft.changeGroup(id, { target: null, rebuilding: [], unclean: true }, true);
}

/** R7. A change starts once the new replicas have caught up as learners, and is cancelled if it blocks commits. */
function changeMembers(draft: Draft, group: PartitionGroup, observed: Observations): void {
  const { id, replicas, members, target, inSync } = group;
  if (target === null && sameNodes(members, replicas)) return;
  const isPossible = !group.unclean && reachesQuorum(draft, observed, group.leader, replicas);
  if (target !== null) {
    if (!isPossible || !sameNodes(target, replicas)) draft.changeGroup(id, { target: null }, true);
  } else if (isPossible && replicas.every((node) => members.includes(node) || inSync.includes(node))) {
    draft.changeGroup(id, { target: replicas });
  }
}

/** Topics grow only together with the state logs, so a later move to fewer replicas is respected. */
function growWithCluster(draft: Draft, observed: Observations): void {
  const count = defaultReplicas(draft);
  const grow = (partition: PartitionId): boolean => {
    const assignment = draft.assignment(partition);
    if (assignment === undefined) return false;
    const { replicas, storage } = finalGroup(draft, assignment);
    if (replicas.length >= count) return false;
    draft.queueMove(assignment, draft.groupFor(resizePartition(draft, replicas, count, partition), storage).id);
    return true;
  };
  if (STATE_LOGS.filter(grow).length > 0) for (const partition of observed.defaultPartitions()) grow(partition);
}

function scheduleMoves(draft: Draft, observed: Observations): void {
  const running = new Map<NodeId, number>();
  const mayRun = ({ group, move }: MovingAssignment): boolean => {
    const [source, destination] = [draft.group(group), draft.group(move.group)];
    return (
      sameNodes(destination.members, destination.replicas) &&
      isStable(source) &&
      isStable(destination) &&
      reachesQuorum(draft, observed, source.leader, destination.members)
    );
  };
  const count = ({ move }: MovingAssignment): void => {
    for (const node of draft.group(move.group).members) running.set(node, (running.get(node) ?? 0) + 1);
  };
  for (const assignment of draft.moves(draft.base.running)) {
    if (assignment.move.phase === 'queued') continue;
    if (mayRun(assignment)) count(assignment);
    else draft.queueMove(assignment, assignment.move.group);
  }
  const full = new Set<number>();
  for (const assignment of draft.moves()) {
    const { move } = assignment;
    if (move.phase !== 'queued' || full.has(move.group)) continue;
    if (draft.group(move.group).members.some((node) => (running.get(node) ?? 0) >= MOVES_PER_NODE_MAX))
      full.add(move.group);
    else if (mayRun(assignment)) {
      count(assignment);
      draft.assign({ ...assignment, move: { ...move, phase: 'copying', version: draft.version } });
    }
  }
}
