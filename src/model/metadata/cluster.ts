/**
 * The cluster's nodes and the placement of its partitions. These types are stored in the metadata log, so their keys
 * are part of the data format. R1 to R10 are the rules in docs/contributing/replication.md.
 */

import { FEATURE_LEVEL, PREVIOUS_LEVEL } from '../features.ts';
import type { Epoch, NodeId, PartitionId } from '../ids.ts';
import type { TopicSettings } from '../topics/topic.ts';
import type { Impairment } from './health.ts';

export const REPLICAS_MAX = 5;
/** Replication factor of the state logs, and of topics that name none, if the cluster has that many nodes. */
export const REPLICAS_DEFAULT = 3;

/** What a node reports about itself whenever it or one of its shards has started. */
export interface NodeRegistration {
  readonly id: NodeId;
  /** `cluster.advertised` */
  readonly name: string;
  /** Identifies the data folder. A node that has lost part of its metadata log takes a new value. */
  readonly directory: string;
  /** A number that rises with each start of the process. Absent in old registrations. */
  readonly start?: number | undefined;
  /** A random value for each running shard, by which the shard recognizes its own registration (R1). */
  readonly shardTokens: readonly string[];
  /** The replicas that fit in the heap of one shard. Absent in old registrations. */
  readonly shardReplicasMax?: number | undefined;
  readonly rack: string;
  readonly version: string;
  readonly featureLevel: number;
  /** Where clients reach the node, by protocol name. */
  readonly endpoints: Readonly<Record<string, { readonly host: string; readonly port: number }>>;
}

export interface ClusterNode extends NodeRegistration {
  /** Metadata version of the registration. */
  readonly incarnation: number;
  readonly state: 'active' | 'draining' | 'removing' | 'removed';
  /** The controller's opinion. False also for a node that is shutting down, or impaired and therefore fenced. */
  readonly alive: boolean;
  /** When the controller found that it was no longer alive, in Unix ms. Meaningless while it is alive. */
  readonly downSince?: number | undefined;
  /** It ceased to be alive by shutting down, and may still be completing its requests. */
  readonly stopping?: boolean | undefined;
  readonly impaired?: Impairment | undefined;
  /** The number of files in the node's `set-aside` folder. */
  readonly setAside?: number | undefined;
}

/**
 * Whether the cluster has seen a start of the node that its data folder does not remember, as after a restore.
 * @param starts the folder's latest starts, oldest first.
 */
export const wentBack = (starts: readonly number[], registered: number | undefined): boolean =>
  registered !== undefined && registered > (starts[0] ?? registered) && !starts.includes(registered);

/** What "stored" means for a replica. */
export type StorageClass = 'fsync' | 'interval' | 'memory';

export const storageClassOf = ({ engine, durability }: TopicSettings): StorageClass =>
  engine === 'memory' ? 'memory' : durability;

/** Partitions that share their replicas, leader and storage class. */
export interface PartitionGroup {
  readonly id: number;
  /** Metadata version of the last change to the group, other than `inSync`, or to a `minEpoch` in it. */
  readonly version: number;
  readonly epoch: Epoch;
  readonly storage: StorageClass;
  /** Stays on a failed node while no other member can take over. Null if no member is intact. */
  readonly leader: NodeId | null;
  /**
   * The wanted replicas, in order of leader preference. Those in neither `members` nor `target` are learners: they
   * copy the logs first, so that a membership change does not stall writes.
   */
  readonly replicas: readonly NodeId[];
  /** Quorums are computed over these, alive or not. */
  readonly members: readonly NodeId[];
  /** During a membership change, commits also need a write quorum of these (R7). */
  readonly target: readonly NodeId[] | null;
  /** Replicas that may have lost acknowledged data and count in no quorum (R9). */
  readonly rebuilding: readonly NodeId[];
  /** Reported by the leader, including learners that have caught up. Never used for safety. */
  readonly inSync: readonly NodeId[];
  /** Data may have been lost, so recovery needs a response from every member. */
  readonly unclean: boolean;
  /** See {@link losslessSince}. In a record of release 0.2.0 it may be stale, which `version` reveals. */
  readonly lossless?: { readonly since: number; readonly version: number };
}

/** No record that was committed in this epoch or a later one has been lost. Infinite if that is unknown. */
export const losslessSince = ({ lossless, version }: PartitionGroup): number =>
  lossless?.version === version ? lossless.since : Number.POSITIVE_INFINITY;

export interface PartitionMove {
  readonly group: number;
  /** The destination's members are learners while `copying`, and the R7 target while `joint`. */
  readonly phase: 'queued' | 'copying' | 'joint';
  /** Metadata version at which this phase began. */
  readonly version: number;
}

export interface PartitionAssignment {
  readonly partition: PartitionId;
  readonly group: number;
  readonly minEpoch: Epoch;
  readonly move?: PartitionMove | undefined;
}

export interface ClusterInfo {
  readonly id: string;
  /** Rises with every cluster record. */
  readonly version: number;
  readonly controller: NodeId | null;
  /** The initial nodes have joined, and clients may be served. */
  readonly formed: boolean;
  readonly nextEpoch: number;
  readonly nextGroup: number;
  /** A node has joined since the last rebalance. */
  readonly rebalanceDue?: boolean;
}

/** One atomic change. It lists the new value of everything that changed. */
export interface ClusterRecord {
  readonly type: 'cluster';
  readonly info: ClusterInfo;
  readonly nodes: readonly ClusterNode[];
  readonly groups: readonly PartitionGroup[];
  readonly assignments: readonly PartitionAssignment[];
  readonly removedGroups: readonly number[];
  readonly removedPartitions: readonly PartitionId[];
}

/** Everything that the replication rules need to know about one partition. */
export interface PartitionPlacement {
  readonly group: PartitionGroup;
  readonly move: PartitionMove | undefined;
  readonly epoch: Epoch;
  /** The group's target, or the destination's members in the joint phase of a move. */
  readonly target: readonly NodeId[] | null;
  /** Members, target and learners: every node that keeps a copy. */
  readonly assigned: readonly NodeId[];
}

export const writeQuorum = (members: number): number => Math.floor(members / 2) + 1;
export const recoveryQuorum = (members: number): number => members - writeQuorum(members) + 1;

export const nodesOf = ({ replicas, members, target }: PartitionGroup): NodeId[] => [
  ...new Set([...replicas, ...members, ...(target ?? [])]),
];

const SNAPSHOT_ASSIGNMENTS = 1_000;
const NO_PARTITIONS: ReadonlySet<PartitionId> = new Set();

/** The result of applying cluster records. Values are replaced, never mutated, so identity reveals a change. */
export class ClusterState {
  info: ClusterInfo = { id: '', version: 0, controller: null, formed: false, nextEpoch: 0, nextGroup: 1 };
  readonly nodes = new Map<NodeId, ClusterNode>();
  readonly groups = new Map<number, PartitionGroup>();
  readonly assignments = new Map<PartitionId, PartitionAssignment>();
  /** Partitions whose assignment has a move. */
  readonly moving = new Set<PartitionId>();
  /** Those of them whose move is no longer queued. */
  readonly running = new Set<PartitionId>();
  readonly #partitionsByGroup = new Map<number, Set<PartitionId>>();
  /** By number of shards and by group. Only the controller asks for them. */
  readonly #counts = new Map<number, Map<number, number[]>>();

  /** The nodes that have not been removed, by id. */
  get members(): ClusterNode[] {
    return [...this.nodes.values()].filter(({ state }) => state !== 'removed').sort((a, b) => a.id - b.id);
  }

  /** The highest feature level that every node supports. An outdated member can return only after an upgrade. */
  get featureLevel(): number {
    return Math.max(PREVIOUS_LEVEL, Math.min(FEATURE_LEVEL, ...this.members.map((node) => node.featureLevel)));
  }

  /** The members that last ran a release before the previous one. */
  get outdatedMembers(): NodeId[] {
    return this.members.filter(({ featureLevel }) => featureLevel < PREVIOUS_LEVEL).map(({ id }) => id);
  }

  partitionsOf(group: number): ReadonlySet<PartitionId> {
    return this.#partitionsByGroup.get(group) ?? NO_PARTITIONS;
  }

  /** How many of the group's partitions each shard of a node has, once all moves have finished. May be empty. */
  countsByShard(group: number, shards: number): readonly number[] {
    if (!this.#counts.has(shards)) {
      this.#counts.set(shards, new Map());
      for (const assignment of this.assignments.values()) this.#count(assignment, 1, [shards]);
    }
    return this.#counts.get(shards)?.get(group) ?? [];
  }

  groupOf(partition: PartitionId): PartitionGroup | undefined {
    return this.groups.get(this.assignments.get(partition)?.group ?? 0);
  }

  /** The partition's leader epoch. */
  epochOf(partition: PartitionId): Epoch | undefined {
    const assignment = this.assignments.get(partition);
    const group = this.groupOf(partition);
    return assignment && group && epochIn(group, assignment);
  }

  placementOf(partition: PartitionId): PartitionPlacement | undefined {
    const assignment = this.assignments.get(partition);
    const group = this.groupOf(partition);
    if (assignment === undefined || group === undefined) return undefined;
    const { move } = assignment;
    const incoming = move && move.phase !== 'queued' ? (this.groups.get(move.group)?.members ?? []) : [];
    return {
      group,
      move,
      epoch: epochIn(group, assignment),
      target: move?.phase === 'joint' ? incoming : group.target,
      assigned: [...new Set([...nodesOf(group), ...incoming])],
    };
  }

  apply(record: ClusterRecord): void {
    this.info = record.info;
    for (const node of record.nodes) this.nodes.set(node.id, node);
    for (const group of record.groups) this.groups.set(group.id, group);
    for (const assignment of record.assignments) this.#assign(assignment);
    for (const partition of record.removedPartitions) this.#unassign(partition);
    for (const group of record.removedGroups) {
      this.groups.delete(group);
      this.#partitionsByGroup.delete(group);
      for (const counts of this.#counts.values()) counts.delete(group);
    }
  }

  *snapshot(): Generator<ClusterRecord> {
    if (this.info.version === 0) return;
    const empty = {
      type: 'cluster',
      info: this.info,
      nodes: [],
      groups: [],
      removedGroups: [],
      removedPartitions: [],
    } as const;
    yield { ...empty, nodes: [...this.nodes.values()], groups: [...this.groups.values()], assignments: [] };
    const assignments = [...this.assignments.values()];
    for (let at = 0; at < assignments.length; at += SNAPSHOT_ASSIGNMENTS)
      yield { ...empty, assignments: assignments.slice(at, at + SNAPSHOT_ASSIGNMENTS) };
  }

  #assign(assignment: PartitionAssignment): void {
    const { partition, group, move } = assignment;
    const before = this.assignments.get(partition)?.group;
    this.#count(this.assignments.get(partition), -1);
    this.#count(assignment, 1);
    this.assignments.set(partition, assignment);
    if (before !== group) {
      this.#partitionsByGroup.get(before ?? 0)?.delete(partition);
      this.#partitionsByGroup.set(group, (this.#partitionsByGroup.get(group) ?? new Set<PartitionId>()).add(partition));
    }
    if (move === undefined) this.moving.delete(partition);
    else this.moving.add(partition);
    if (move === undefined || move.phase === 'queued') this.running.delete(partition);
    else this.running.add(partition);
  }

  #unassign(partition: PartitionId): void {
    this.#partitionsByGroup.get(this.assignments.get(partition)?.group ?? 0)?.delete(partition);
    this.#count(this.assignments.get(partition), -1);
    this.assignments.delete(partition);
    this.moving.delete(partition);
    this.running.delete(partition);
  }

  #count(assignment: PartitionAssignment | undefined, by: number, sizes: Iterable<number> = this.#counts.keys()): void {
    if (assignment === undefined) return;
    const group = assignment.move?.group ?? assignment.group;
    for (const shards of sizes) {
      const counts = this.#counts.get(shards)?.get(group) ?? new Array<number>(shards).fill(0);
      counts[assignment.partition % shards] = (counts[assignment.partition % shards] as number) + by;
      this.#counts.get(shards)?.set(group, counts);
    }
  }
}

const epochIn = ({ epoch }: PartitionGroup, { minEpoch }: PartitionAssignment): Epoch =>
  Math.max(epoch, minEpoch) as Epoch;
