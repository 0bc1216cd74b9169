/**
 * Spreads leaders and followers over the shards of all nodes. A partition's id decides its shard on each node, so only
 * the nodes can be chosen. Each step gives one partition the best place given all others, and strictly improves the
 * whole. So the steps come to an end, and a balanced cluster stays as it is.
 *
 * The leader is the node whose shard leads the fewest partitions of the topic, and among equals, of all topics. The
 * followers are the nodes whose shards have the fewest replicas, and that would take over the fewest partitions if this
 * leader failed.
 */
import type { NodeId, PartitionId } from '../../../model/ids.ts';
import type { ClusterNode } from '../../../model/metadata/cluster.ts';
import { sameOrder } from './draft.ts';
import { type Steps, visitInSteps } from './steps.ts';

/** A node may lead this many more of a topic than its share, if that evens out the cluster's shards. */
const TOPIC_SLACK = 1;
/** Above this number on a shard, a leader does not move only to even out the totals of the nodes. */
const FEW_LEADERS = 16;
/** What copying a replica costs, as a part of the replicas of a shard. Smaller differences are not evened out. */
const REPLICAS_TOLERANCE = 0.02;
/** A partition that must move first takes the layout that copies least, because the loads are not final yet. */
const FIRST_COPY_COST = 2 ** 30;

/** The replicas of a partition, with the leader first. */
export type Layout = readonly NodeId[];
/** The layouts that a partition may get, by leader. */
export type Choices = ReadonlyMap<NodeId, readonly Layout[]>;

/** One partition while it is being placed. */
export interface Seat {
  readonly partition: PartitionId;
  /** Empty for a new partition. */
  readonly stored: Layout;
  /** Empty for a partition that must stay. */
  readonly choices: Choices;
  layout: Layout;
}

export const eachTopic = (
  topics: readonly (readonly Seat[])[],
  visit: (seats: readonly Seat[]) => unknown,
): Steps<boolean> => visitInSteps(topics, (seats) => seats.length, visit);

const eachSeat = (seats: readonly Seat[], visit: (seat: Seat) => unknown): Steps<boolean> =>
  visitInSteps(seats, () => 1, visit);

/** Counts partitions on the shards of one node. */
class Tally {
  readonly #byShard: number[];
  #total = 0;

  constructor(shards: number) {
    this.#byShard = new Array<number>(shards).fill(0);
  }

  get total(): number {
    return this.#total;
  }

  /** Lowest for the node that should get the next partition, if nodes get them in proportion to their shards. */
  get share(): number {
    return (this.#total + 0.5) / this.#byShard.length;
  }

  /** The count of the partition's shard. */
  at(partition: number): number {
    return this.#byShard[partition % this.#byShard.length] as number;
  }

  add(partition: number, count: number): void {
    this.#byShard[partition % this.#byShard.length] = this.at(partition) + count;
    this.#total += count;
  }
}

class NodeLoad {
  readonly id: NodeId;
  readonly shards: number;
  /** The leaders of the topic that is being placed. */
  readonly topic: Tally;
  readonly leaders: Tally;
  readonly replicas: Tally;
  readonly #inherited: Tally[] = [];

  constructor(id: NodeId, shards: number) {
    this.id = id;
    this.shards = shards;
    this.topic = new Tally(shards);
    this.leaders = new Tally(shards);
    this.replicas = new Tally(shards);
  }

  /** The partitions that this node would lead if that one failed. */
  inheritedFrom(leader: NodeId): Tally {
    this.#inherited[leader] ??= new Tally(this.shards);
    return this.#inherited[leader];
  }
}

export class Balance {
  /** By node id, which starts at 1. */
  readonly #nodes: (NodeLoad | undefined)[] = [];
  readonly #active: NodeLoad[] = [];
  readonly #chosen = new WeakMap<Layout, Layout>();
  readonly #candidates = new WeakMap<Choices, readonly NodeLoad[]>();
  /** By partition id within the period: the fewest leaders of any shard that it could get. */
  readonly #fewest = new Map<number, number>();
  /** The shards of the active nodes. */
  #shards = 0;
  /** Partitions whose ids differ by a multiple of this have the same shard on every node. */
  #period = 1;
  #topicSize = 0;

  constructor(nodes: Iterable<ClusterNode>) {
    for (const { id, shardTokens, state } of nodes) {
      const shards = shardTokens.length;
      const load = new NodeLoad(id, shards);
      this.#nodes[id] = load;
      if (this.#period % shards !== 0) this.#period *= shards;
      if (state !== 'active') continue;
      this.#active.push(load);
      this.#shards += shards;
    }
  }

  /** Counts partitions that have their place. */
  add(partition: number, layout: Layout, count = 1): void {
    for (let rank = 0; rank < layout.length; rank++) this.addTo(rank, partition, layout, count);
  }

  /** Counts them for only one of their nodes, which has this position in the layout. */
  addTo(rank: number, partition: number, layout: Layout, count: number): void {
    const load = this.#nodes[layout[rank] ?? 0];
    load?.replicas.add(partition, count);
    if (rank === 0 && this.#fewest.size > 0) this.#fewest.clear();
    if (rank === 0) load?.leaders.add(partition, count);
    if (rank === 1) load?.inheritedFrom(layout[0] as NodeId).add(partition, count);
  }

  /** Sets the `layout` of the partitions of some topics. Their present layouts must have been added. */
  *arrange(topics: readonly (readonly Seat[])[]): Steps {
    const all: Seat[] = [];
    for (const seats of topics) for (const seat of seats) if (seat.choices.size > 0) all.push(seat);
    yield* eachTopic(topics, (seats) => this.#moveLeaders(seats, (seat) => this.#firstLeader(seat, all.length)));
    while (yield* eachTopic(topics, (seats) => this.#moveLeaders(seats, this.#betterLeaders())));
    yield* eachSeat(all, (seat) => this.#choiceOf(seat) === undefined && this.#moveFollowers(seat, FIRST_COPY_COST));
    const replicas = this.#nodes.reduce((sum, node) => sum + (node?.replicas.total ?? 0), 0);
    while (yield* eachSeat(all, this.#betterFollowers((REPLICAS_TOLERANCE * replicas) / this.#shards)));
  }

  /** Whether a shard leads clearly more of the topic, or of all partitions, than one that could take over. */
  isUneven(seats: readonly Seat[]): boolean {
    const isClearlyMore = (more: number, fewer: number): boolean => more - fewer > Math.max(1, more / 5);
    const betterLeader = this.#betterLeaders();
    const shouldMove = (seat: Seat): boolean => {
      const { partition, layout } = seat;
      const from = this.#nodes[layout[0] ?? 0];
      const to = betterLeader(seat);
      if (from === undefined || to === undefined) return false;
      return (
        isClearlyMore(from.topic.at(partition), to.topic.at(partition)) ||
        isClearlyMore(from.leaders.at(partition), to.leaders.at(partition)) ||
        (to.leaders.total === 0 && from.leaders.total > 1)
      );
    };
    return this.#inTopic(seats, () => seats.some(shouldMove));
  }

  // ---- leaders

  #inTopic<T>(seats: readonly Seat[], run: () => T): T {
    const count = (by: number): void => {
      for (const { partition, layout } of seats) this.#nodes[layout[0] ?? 0]?.topic.add(partition, by);
    };
    this.#topicSize = seats.length;
    count(1);
    const result = run();
    count(-1);
    return result;
  }

  /** A partition with a new leader has no followers until they are chosen. Returns whether a leader has changed. */
  #moveLeaders(seats: readonly Seat[], choose: (seat: Seat) => NodeLoad | undefined): boolean {
    const move = (seat: Seat): boolean => {
      const best = choose(seat);
      if (best === undefined || best.id === seat.layout[0]) return false;
      this.#nodes[seat.layout[0] ?? 0]?.topic.add(seat.partition, -1);
      best.topic.add(seat.partition, 1);
      this.add(seat.partition, seat.layout, -1);
      seat.layout = [best.id];
      this.add(seat.partition, seat.layout);
      return true;
    };
    return this.#inTopic(seats, () => seats.filter(move).length > 0);
  }

  /**
   * At first, only shards with more than their share give partitions away, and only to nodes with less than their share of
   * the topic. Otherwise the first topics would give too much, and later ones would have to make up for it.
   */
  #firstLeader(seat: Seat, partitions: number): NodeLoad | undefined {
    const { partition, layout, choices } = seat;
    const load = this.#nodes[layout[0] ?? 0];
    if (load === undefined || !choices.has(load.id)) return this.#bestLeader(seat);
    const hasSurplus =
      load.topic.at(partition) > Math.ceil(this.#topicSize / this.#shards) ||
      load.leaders.at(partition) > Math.ceil(partitions / this.#shards);
    const best = hasSurplus ? this.#bestLeader(seat) : undefined;
    return best && this.#excessOf(best, 0) === 0 ? best : undefined;
  }

  /**
   * For one round through one topic. Comparing all nodes for each partition would stall the controller of a large cluster,
   * so this skips those that evidently cannot improve, and those that are just like one that has stayed.
   */
  #betterLeaders(): (seat: Seat) => NodeLoad | undefined {
    let stayed: Set<number> | undefined;
    return (seat) => {
      const { partition, layout } = seat;
      const load = this.#nodes[layout[0] ?? 0];
      if (load === undefined) return undefined;
      const count = load.leaders.at(partition);
      const isOnly = load.topic.at(partition) === 1 && this.#excessOf(load, TOPIC_SLACK + 1) === 0;
      if (isOnly && seat.stored.length > 0 && count > FEW_LEADERS && count - this.#fewestAt(partition) <= 1)
        return undefined;
      const kind = load.id * this.#period + (partition % this.#period);
      const best = stayed?.has(kind) ? load : this.#bestLeader(seat);
      if (best !== load) return best;
      stayed = (stayed ?? new Set()).add(kind);
      return undefined;
    };
  }

  #fewestAt(partition: PartitionId): number {
    const key = partition % this.#period;
    if (!this.#fewest.has(key))
      this.#fewest.set(key, Math.min(...this.#active.map(({ leaders }) => leaders.at(partition))));
    return this.#fewest.get(key) as number;
  }

  /** The present leader wins a tie, and then a node that has a copy. */
  #bestLeader({ partition, layout, stored, choices }: Seat): NodeLoad | undefined {
    if (!this.#candidates.has(choices))
      this.#candidates.set(
        choices,
        Array.from(choices.keys(), (node) => this.#nodes[node] as NodeLoad),
      );
    const present = this.#nodes[layout[0] ?? 0];
    present?.topic.add(partition, -1);
    present?.leaders.add(partition, -1);
    let best = present && choices.has(present.id) ? present : undefined;
    for (const node of this.#candidates.get(choices) ?? []) {
      const order = best === undefined ? -1 : this.#compareLeaders(node, best, partition);
      if (order < 0 || (order === 0 && best !== present && stored.includes(node.id))) best = node;
    }
    present?.topic.add(partition, 1);
    present?.leaders.add(partition, 1);
    return best;
  }

  /** Negative if the first node is the better leader. The excess keeps a new node from leading all of the next topic. */
  #compareLeaders(a: NodeLoad, b: NodeLoad, partition: PartitionId): number {
    return (
      a.topic.at(partition) - b.topic.at(partition) ||
      this.#excessOf(a, TOPIC_SLACK) - this.#excessOf(b, TOPIC_SLACK) ||
      a.leaders.at(partition) - b.leaders.at(partition) ||
      a.topic.share - b.topic.share ||
      a.leaders.share - b.leaders.share
    );
  }

  /** By how much one more leader would exceed the node's share of the topic. */
  #excessOf({ topic, shards }: NodeLoad, slack: number): number {
    return Math.max(0, topic.total + 1 - slack - Math.ceil((this.#topicSize * shards) / this.#shards));
  }

  // ---- followers

  /**
   * For one round through all partitions. Once a partition has stayed, the round skips those that are just like it. The
   * function returns whether the layout has changed.
   */
  #betterFollowers(copyCost: number): (seat: Seat) => boolean {
    const stayed = new Map<Layout, Layout[]>();
    return (seat) => {
      const { stored, layout } = seat;
      const shards = seat.partition % this.#period;
      const alike = stayed.get(layout) ?? [];
      if (alike[shards] === stored) return false;
      if (this.#moveFollowers(seat, copyCost)) return true;
      alike[shards] = stored;
      stayed.set(layout, alike);
      return false;
    };
  }

  /** Evens out the replicas, and the leaders that each shard would take over. Returns whether the layout has changed. */
  #moveFollowers(seat: Seat, copyCost: number): boolean {
    const { partition, stored, choices } = seat;
    const leader = seat.layout[0] as NodeId;
    const kept = this.#choiceOf(seat);
    let best = { layout: seat.layout, cost: Number.POSITIVE_INFINITY };
    this.add(partition, seat.layout, -1);
    for (const layout of choices.get(leader) ?? []) {
      let cost = this.#nodes[layout[1] ?? 0]?.inheritedFrom(leader).at(partition) ?? 0;
      for (const node of layout) {
        const { replicas } = this.#nodes[node] as NodeLoad;
        cost += replicas.at(partition) + replicas.share + (stored.includes(node) ? 0 : copyCost);
      }
      // Any change must gain more than a copy costs, or the last rounds would move for next to nothing.
      if (layout === kept) cost -= copyCost;
      if (cost < best.cost) best = { layout, cost };
    }
    if (best.layout !== kept) seat.layout = best.layout;
    this.add(partition, seat.layout);
    return best.layout !== kept;
  }

  /** Finds the present layout among the choices. Many partitions share the same list. */
  #choiceOf({ layout, choices }: Seat): Layout | undefined {
    const choice = this.#chosen.get(layout) ?? choices.get(layout[0] as NodeId)?.find((one) => sameOrder(one, layout));
    if (choice !== undefined) this.#chosen.set(layout, choice);
    return choice;
  }
}
