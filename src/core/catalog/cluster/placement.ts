/** Chooses the replicas of new partitions, and plans moves for altered topics and for rebalancing. */
import { type Fault, fault } from '../../../model/faults.ts';
import {
  type Epoch,
  FIRST_SCHEDULER_PARTITION,
  FIRST_TRANSACTION_PARTITION,
  FIRST_USER_PARTITION,
  type NodeId,
  type PartitionId,
  SCHEDULER_PARTITIONS,
} from '../../../model/ids.ts';
import {
  type ClusterNode,
  type PartitionAssignment,
  type PartitionGroup,
  REPLICAS_DEFAULT,
  REPLICAS_MAX,
  type StorageClass,
  storageClassOf,
} from '../../../model/metadata/cluster.ts';
import type { RequestedMove } from '../../../model/metadata/cluster-commands.ts';
import { FIRST_QUEUE_PARTITION, RELOCATION_LOG } from '../../../model/queues/queue.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { Balance, type Choices, eachTopic, type Layout, type Seat } from './balance.ts';
import { type Draft, sameOrder } from './draft.ts';
import { atOnce, type Steps, visitInSteps } from './steps.ts';

/** More layouts spread a failed node's load further, but let more combinations of failures lose data. */
const LAYOUTS_PER_LEADER_MAX = 6;

/** Every internal partition except the catalog's own log, which Raft replicates. */
export const STATE_LOGS = Array.from({ length: FIRST_USER_PARTITION - 1 }, (_, index) => (index + 1) as PartitionId);

/** The logs of each kind of coordinator are spread like the partitions of one topic. */
const STATE_LOG_KINDS = [
  1,
  FIRST_TRANSACTION_PARTITION,
  FIRST_QUEUE_PARTITION,
  FIRST_SCHEDULER_PARTITION,
  FIRST_SCHEDULER_PARTITION + SCHEDULER_PARTITIONS,
  RELOCATION_LOG,
].map((first, index, all) =>
  STATE_LOGS.filter((log) => log >= first && log < (all[index + 1] ?? FIRST_USER_PARTITION)),
);

const NO_CHOICES: Choices = new Map();

/**
 * The replica lists that automatic placement uses, with the nodes taking turns as the leader. Each spans as many racks
 * as possible, for which a list may have to appear more than once.
 */
function layouts(nodes: readonly ClusterNode[], replicas: number): NodeId[][] {
  const ring = alternateRacks(nodes);
  const shifts = Math.min(Math.max(1, nodes.length - 1), LAYOUTS_PER_LEADER_MAX);
  return Array.from({ length: shifts }, (_, shift) =>
    ring.map((leader, index) => extend([leader], rotate(rotate(ring, index).slice(1), shift), replicas)),
  ).flat();
}

/** Followers are a leader's next neighbours in other racks. In id order, each rack's first node would get nearly all. */
function alternateRacks(nodes: readonly ClusterNode[]): ClusterNode[] {
  const ranks = new Map<ClusterNode, number>();
  for (const name of new Set(nodes.map(({ rack }) => rack))) {
    const rack = nodes.filter((node) => node.rack === name);
    for (const [index, node] of rack.entries()) ranks.set(node, index / rack.length);
  }
  return nodes.toSorted((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0));
}

const rotate = <T>(list: readonly T[], by: number): T[] => [...list.slice(by), ...list.slice(0, by)];

/** Adds candidates in order until there are `count` nodes, taking those of the least used racks first. */
function extend(start: readonly ClusterNode[], candidates: readonly ClusterNode[], count: number): NodeId[] {
  const chosen = [...start];
  const rest = candidates.filter((node) => !start.includes(node));
  while (chosen.length < count && rest.length > 0) {
    const uses = rest.map(({ rack }) => chosen.filter((node) => node.rack === rack).length);
    chosen.push(...rest.splice(uses.indexOf(Math.min(...uses)), 1));
  }
  return chosen.map((node) => node.id);
}

/** Keeps as many of the current replicas as possible. `spread` varies which nodes are added. */
export function resize(draft: Draft, current: readonly NodeId[], count: number, spread: number): NodeId[] {
  const kept = current.slice(0, count).flatMap((id) => draft.nodes.get(id) ?? []);
  const candidates = alternateRacks(eligibleNodes(draft, count));
  return extend(kept, rotate(candidates, spread % Math.max(1, candidates.length)), count);
}

/** The partitions of each shard take turns among the added nodes, whatever the numbers of nodes and shards. */
export function resizePartition(
  draft: Draft,
  current: readonly NodeId[],
  count: number,
  partition: PartitionId,
): NodeId[] {
  const shards = draft.nodes.get(current[0] as NodeId)?.shardTokens.length ?? 1;
  return resize(draft, current, count, Math.floor(partition / shards) + (partition % shards));
}

/** Live, active nodes if there are enough. Otherwise nodes that are down, and then drained ones, are used too. */
function eligibleNodes(draft: Draft, count: number): ClusterNode[] {
  const active = draft.activeNodes;
  const live = active.filter(({ alive }) => alive);
  if (active.length >= count) return live.length >= count ? live : active;
  return [...active, ...[...draft.nodes.values()].filter(({ state }) => state === 'draining')];
}

export const defaultReplicas = (draft: Draft): number =>
  Math.min(REPLICAS_DEFAULT, eligibleNodes(draft, REPLICAS_DEFAULT).length);

/**
 * A new partition starts above all earlier epochs, not at its group's. It may have the name and index of a deleted one, and
 * librdkafka ignores metadata with a lower epoch even if the topic id has changed.
 */
const firstEpoch = (draft: Draft): Epoch => draft.takeEpoch();

/** Returns a function that gives the choices for a number of replicas. */
function choicesIn(draft: Draft): (replicas: number) => Choices {
  const known = new Map<number, Choices>();
  return (replicas) => {
    if (!known.has(replicas)) {
      const all = layouts(eligibleNodes(draft, replicas), replicas);
      const ledBy = (leader: NodeId): Layout[] => all.filter(([first]) => first === leader);
      known.set(
        replicas,
        new Map([...new Set(all.map(([first]) => first as NodeId))].map((node) => [node, ledBy(node)])),
      );
    }
    return known.get(replicas) as Choices;
  };
}

/** Counts the partitions of all topics. State logs would make a shard without topic data look busy. */
function balanceOfTopics(draft: Draft): Balance {
  const balance = new Balance(draft.nodes.values());
  for (const { id, replicas } of draft.base.groups.values())
    for (const [rank, node] of replicas.entries()) {
      const counts = draft.base.countsByShard(id, draft.nodes.get(node)?.shardTokens.length ?? 1);
      for (const [shard, count] of counts.entries()) balance.addTo(rank, shard, replicas, count);
    }
  for (const log of STATE_LOGS) {
    const assignment = draft.base.assignments.get(log);
    if (assignment !== undefined) balance.add(log, finalGroup(draft, assignment).replicas, -1);
  }
  return balance;
}

/** A restore places many topics in one draft. */
const placers = new WeakMap<Draft, { readonly balance: Balance; readonly choicesOf: (replicas: number) => Choices }>();

const newSeat = (partition: PartitionId, choices: Choices): Seat => ({ partition, choices, stored: [], layout: [] });

function assignSeats(draft: Draft, seats: readonly Seat[], storage: StorageClass): void {
  const groups = new Map<Layout, number>();
  for (const { layout } of seats) if (!groups.has(layout)) groups.set(layout, draft.groupFor(layout, storage).id);
  const minEpoch = firstEpoch(draft);
  for (const { partition, layout } of seats) draft.assign({ partition, group: groups.get(layout) as number, minEpoch });
}

/**
 * Chooses the replicas of a topic's new partitions.
 * @param existing the topic's other partitions.
 */
export function place(
  draft: Draft,
  partitions: readonly PartitionId[],
  replicas: number,
  storage: StorageClass,
  existing: readonly PartitionAssignment[] = [],
): void {
  const placer = placers.get(draft) ?? { balance: balanceOfTopics(draft), choicesOf: choicesIn(draft) };
  placers.set(draft, placer);
  const seats = partitions.map((partition) => newSeat(partition, placer.choicesOf(replicas)));
  const fixed = existing.map((old) => ({
    ...newSeat(old.partition, NO_CHOICES),
    layout: finalGroup(draft, old).replicas,
  }));
  atOnce(placer.balance.arrange([[...fixed, ...seats]]));
  assignSeats(draft, seats, storage);
}

export function placeStateLogs(draft: Draft): void {
  const choices = choicesIn(draft)(defaultReplicas(draft));
  const kinds = STATE_LOG_KINDS.map((logs) => logs.map((log) => newSeat(log, choices)));
  atOnce(new Balance(draft.nodes.values()).arrange(kinds));
  assignSeats(draft, kinds.flat(), 'fsync');
}

export function checkReplicas(draft: Draft, replicas: readonly NodeId[]): Fault | null {
  const known = eligibleNodes(draft, Number.POSITIVE_INFINITY).map(({ id }) => id);
  const isValid = replicas.every((node, index) => known.includes(node) && replicas.indexOf(node) === index);
  if (isValid && replicas.length >= 1 && replicas.length <= REPLICAS_MAX) return null;
  const given = replicas.slice(0, 10).join(', ');
  return fault(
    'INVALID_ASSIGNMENT',
    `replicas is [${given}]; expected 1 to ${REPLICAS_MAX} different nodes out of ${known.join(', ')}`,
  );
}

/** The group that the partition is in once its move, if any, has finished. */
export const finalGroup = (draft: Draft, { group, move }: PartitionAssignment): PartitionGroup =>
  draft.group(move?.group ?? group);

/**
 * Places a topic's new partitions, and moves its existing ones if the replication factor or durability changed.
 * @param explicit the replicas of each new partition, if the client chose them.
 */
export function placeTopic(
  draft: Draft,
  before: Topic | undefined,
  topic: Topic,
  explicit?: readonly (readonly NodeId[])[],
): Fault | null {
  const storage = storageClassOf(topic.settings);
  const existing = (before?.partitions ?? []).flatMap((partition) => draft.assignment(partition) ?? []);
  const isResized = topic.settings.replicas !== before?.settings.replicas;
  const inherited = existing[0] && !isResized ? finalGroup(draft, existing[0]).replicas.length : undefined;
  const count = inherited ?? (topic.settings.replicas || defaultReplicas(draft));
  const available = eligibleNodes(draft, count).length;
  if (count > available)
    return fault('INVALID_REPLICATION_FACTOR', `replicas is ${count}, but the cluster has ${available} nodes`);
  for (const assignment of existing) {
    const current = finalGroup(draft, assignment);
    const replicas = isResized
      ? resizePartition(draft, current.replicas, count, assignment.partition)
      : current.replicas;
    if (storage !== current.storage || replicas.length !== current.replicas.length)
      draft.queueMove(assignment, draft.groupFor(replicas, storage).id);
  }
  // A topic that returns from undo is new to the clients that have known another one by its name meanwhile.
  if (before?.kept !== undefined && topic.kept === undefined) {
    const minEpoch = firstEpoch(draft);
    for (const { partition } of existing)
      draft.assignWithNewEpoch(draft.assignment(partition) as PartitionAssignment, minEpoch);
  }
  const added = topic.partitions.slice(existing.length);
  if (explicit === undefined) {
    if (added.length > 0) place(draft, added, count, storage, existing);
    return null;
  }
  const minEpoch = firstEpoch(draft);
  for (const [index, partition] of added.entries()) {
    const replicas = explicit[index] ?? [];
    const invalid = checkReplicas(draft, replicas);
    if (invalid !== null) return invalid;
    draft.assign({ partition, group: draft.groupFor(replicas, storage).id, minEpoch });
  }
  return null;
}

/** The partitions of each topic. */
type Topics = Iterable<{ readonly partitions: readonly PartitionId[] }>;

const GOLDEN_RATIO = (1 + Math.sqrt(5)) / 2;

/**
 * The first topics of a plan are the first to move, and topics that were created together often belong together. So every
 * part of this order is spread evenly over the order of creation, without a period that could match that of the shards.
 */
const scattered = <T>(items: readonly T[]): T[] =>
  items
    .map((item, index) => ({ item, rank: (index * GOLDEN_RATIO) % 1 }))
    .sort((a, b) => a.rank - b.rank)
    .map(({ item }) => item);

/** The present placement of the state logs and of the topics, which are balanced separately. */
function* presentSeats(draft: Draft, topics: Topics): Steps<(readonly [Balance, Seat[][]])[]> {
  const choicesOf = choicesIn(draft);
  const seatsOf = (partitions: readonly PartitionId[]): Seat[] =>
    partitions.flatMap((partition) => {
      const assignment = draft.base.assignments.get(partition);
      if (assignment === undefined) return [];
      const { replicas } = finalGroup(draft, assignment);
      return { partition, choices: choicesOf(replicas.length), stored: replicas, layout: replicas };
    });
  const [stateLogs, kinds] = [new Balance(draft.nodes.values()), STATE_LOG_KINDS.map(seatsOf)];
  for (const { partition, layout } of kinds.flat()) stateLogs.add(partition, layout);
  const seats: Seat[][] = [];
  yield* visitInSteps(
    topics,
    ({ partitions }) => partitions.length,
    ({ partitions }) => seats.push(seatsOf(partitions)),
  );
  return [
    [stateLogs, kinds],
    [balanceOfTopics(draft), scattered(seats)],
  ];
}

/** Evens out the leaders and replicas over the shards of all nodes, copying little. */
export function* planRebalance(draft: Draft, topics: Topics): Steps<RequestedMove[]> {
  const moves: RequestedMove[] = [];
  for (const [balance, all] of yield* presentSeats(draft, topics)) {
    yield* balance.arrange(all);
    yield* eachTopic(all, (seats) => {
      for (const { partition, stored, layout } of seats)
        if (!sameOrder(stored, layout)) moves.push({ partition, replicas: layout });
    });
  }
  return moves.sort((a, b) => a.partition - b.partition);
}

/** False while moves are running or a node is down, because a plan would take every replica from that node. */
export function* wouldRebalanceHelp(draft: Draft, topics: Topics): Steps<boolean> {
  if (draft.base.moving.size > 0 || draft.activeNodes.some(({ alive }) => !alive)) return false;
  for (const [balance, all] of yield* presentSeats(draft, topics))
    if (yield* eachTopic(all, (seats) => balance.isUneven(seats))) return true;
  return false;
}
