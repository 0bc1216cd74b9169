/** Collects the controller's changes into one cluster record, and enforces the rules on epochs and versions. */
import { assert } from '../../../base/assert.ts';
import type { Epoch, NodeId, PartitionId } from '../../../model/ids.ts';
import {
  type ClusterInfo,
  type ClusterNode,
  type ClusterRecord,
  type ClusterState,
  losslessSince,
  nodesOf,
  type PartitionAssignment,
  type PartitionGroup,
  type PartitionMove,
  type StorageClass,
} from '../../../model/metadata/cluster.ts';

export const sameNodes = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.length === b.length && a.every((node) => b.includes(node));

export const sameOrder = (a: readonly NodeId[], b: readonly NodeId[]): boolean =>
  a.length === b.length && a.every((node, index) => b[index] === node);

/** No membership change or repair is in progress. Moves run only between stable groups (R7). */
export const isStable = (group: PartitionGroup): boolean =>
  group.target === null && group.rebuilding.length === 0 && !group.unclean;

export type MovingAssignment = PartitionAssignment & { readonly move: PartitionMove };

export class Draft {
  /** The committed state, without this draft's changes. */
  readonly base: ClusterState;
  readonly version: number;
  info: ClusterInfo;
  readonly nodes: Map<NodeId, ClusterNode>;
  readonly groups: Map<number, PartitionGroup>;
  readonly removedPartitions: PartitionId[] = [];
  readonly #assignments = new Map<PartitionId, PartitionAssignment>();

  constructor(base: ClusterState) {
    this.base = base;
    this.version = base.info.version + 1;
    this.info = base.info;
    this.nodes = new Map(base.nodes);
    this.groups = new Map(base.groups);
  }

  /** The nodes that may receive replicas, by id. */
  get activeNodes(): ClusterNode[] {
    return [...this.nodes.values()].filter(({ state }) => state === 'active').sort((a, b) => a.id - b.id);
  }

  readonly isAlive = (node: NodeId): boolean => this.nodes.get(node)?.alive ?? false;

  /** Whether the node is a good place for a leader. */
  readonly isFit = (id: NodeId): boolean => {
    const node = this.nodes.get(id);
    return node?.alive === true && node.state === 'active' && !node.impaired;
  };

  group(id: number): PartitionGroup {
    const group = this.groups.get(id);
    assert(group !== undefined, `partition group ${id} exists`);
    return group;
  }

  assignment(partition: PartitionId): PartitionAssignment | undefined {
    return this.#assignments.get(partition) ?? this.base.assignments.get(partition);
  }

  /** The partitions whose assignment this draft adds or changes. */
  get assigned(): Iterable<PartitionId> {
    return this.#assignments.keys();
  }

  *moves(among: Iterable<PartitionId> = this.base.moving): Generator<MovingAssignment> {
    for (const partition of among) {
      const assignment = this.assignment(partition);
      if (assignment?.move !== undefined) yield assignment as MovingAssignment;
    }
  }

  takeEpoch(): Epoch {
    const epoch = this.info.nextEpoch as Epoch;
    this.info = { ...this.info, nextEpoch: epoch + 1 };
    return epoch;
  }

  /** Finds or creates the group with exactly these replicas. */
  groupFor(replicas: readonly NodeId[], storage: StorageClass): PartitionGroup {
    for (const group of this.groups.values())
      if (group.storage === storage && sameOrder(group.replicas, replicas)) return group;
    const id = this.info.nextGroup;
    this.info = { ...this.info, nextGroup: id + 1 };
    const inSync = replicas.filter(this.isAlive);
    this.groups.set(id, {
      id,
      version: this.version,
      epoch: this.takeEpoch(),
      storage,
      leader: inSync.find((node) => !this.nodes.get(node)?.impaired) ?? inSync[0] ?? replicas[0] ?? null,
      replicas,
      members: replicas,
      target: null,
      rebuilding: [],
      inSync,
      unclean: false,
    });
    return this.group(id);
  }

  /** Replaces a leader that is no longer an intact member. A new leader or a removed replica raises the epoch (R7). */
  changeGroup(id: number, change: Partial<PartitionGroup>, forceNewEpoch = false): void {
    const before = this.group(id);
    const after = { ...before, ...change, version: this.version };
    const assigned = nodesOf(after);
    const voting = [...after.members, ...(after.target ?? [])];
    after.rebuilding = after.rebuilding.filter((node) => voting.includes(node));
    after.inSync = after.inSync.filter((node) => assigned.includes(node) && !after.rebuilding.includes(node));
    const intact = after.members.filter((node) => !after.rebuilding.includes(node));
    if (after.leader === null || !intact.includes(after.leader))
      after.leader = intact.find((node) => after.inSync.includes(node)) ?? intact[0] ?? null;
    const removesReplica =
      [...before.members, ...(before.target ?? [])].some((node) => !voting.includes(node)) ||
      nodesOf(before).some((node) => !assigned.includes(node));
    if (forceNewEpoch || removesReplica || after.leader !== before.leader) after.epoch = this.takeEpoch();
    this.groups.set(id, after);
    if (isStable(after) && sameNodes(before.members, after.members)) return;
    for (const assignment of this.moves(this.base.running))
      if (assignment.group === id || assignment.move.group === id) this.queueMove(assignment, assignment.move.group);
  }

  setInSync(id: number, inSync: readonly NodeId[]): void {
    const group = this.group(id);
    if (!sameNodes(group.inSync, inSync)) this.groups.set(id, { ...group, inSync });
  }

  assign(assignment: PartitionAssignment): void {
    this.#assignments.set(assignment.partition, assignment);
  }

  assignWithNewEpoch(assignment: PartitionAssignment, minEpoch = this.takeEpoch()): void {
    this.assign({ ...assignment, minEpoch });
    this.groups.set(assignment.group, { ...this.group(assignment.group), version: this.version });
  }

  /** Replaces the partition's move; its own group as the destination cancels it. Stopping a move removes replicas. */
  queueMove(assignment: PartitionAssignment, destination: number): void {
    const queued = { group: destination, phase: 'queued', version: this.version } as const;
    const next = { ...assignment, move: destination === assignment.group ? undefined : queued };
    if (assignment.move !== undefined && assignment.move.phase !== 'queued') this.assignWithNewEpoch(next);
    else if (assignment.move?.group !== next.move?.group) this.assign(next);
  }

  /** Returns no record if nothing changed. */
  finish(): ClusterRecord[] {
    this.#noteLosses();
    const { base, removedPartitions } = this;
    const changes = {
      nodes: [...this.nodes.values()].filter((node) => base.nodes.get(node.id) !== node),
      groups: [...this.groups.values()].filter((group) => base.groups.get(group.id) !== group),
      assignments: [...this.#assignments.values()],
      removedGroups: [...base.groups.keys()].filter((id) => !this.groups.has(id)),
      removedPartitions,
    };
    if (this.info === base.info && Object.values(changes).every((list) => list.length === 0)) return [];
    return [{ type: 'cluster', info: { ...this.info, version: this.version }, ...changes }];
  }

  /** Updates `lossless` in the changed groups. A partition that moves takes the losses of its former group along. */
  #noteLosses(): void {
    const { base, version } = this;
    const inherited = new Map<number, number>();
    for (const { partition, group } of this.#assignments.values()) {
      const former = base.groupOf(partition);
      if (former !== undefined) inherited.set(group, Math.max(inherited.get(group) ?? 0, losslessSince(former)));
    }
    for (const group of this.groups.values()) {
      if (group.version !== version) continue;
      const before = base.groups.get(group.id);
      // The first groups may hold the topics of a standalone node, whose restart has emptied those in memory.
      const own = group.unclean || !base.info.formed ? group.epoch : before ? losslessSince(before) : 0;
      const since = Math.min(Math.max(own, inherited.get(group.id) ?? 0), this.info.nextEpoch - 1);
      this.groups.set(group.id, { ...group, lossless: { since, version } });
    }
  }
}
