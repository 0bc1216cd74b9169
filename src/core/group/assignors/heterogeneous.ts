/**
 * The sticky assignor for members with different subscriptions. Partitions with the same subscribers are
 * interchangeable and form a pool. Balancing adjusts only how many partitions each member gets from each pool, in bulk;
 * the actual partitions are chosen in one pass at the end.
 */
import { appendTo } from '../../../base/collections.ts';
import type { TopicId } from '../../../model/ids.ts';
import { type PartitionKey, partitionKey, topicOf } from '../partition-sets.ts';
import { type Assignment, type Candidate, subscribersOf, type TopicShape } from './candidates.ts';

interface Pool {
  readonly subscribers: readonly Member[];
  readonly unassigned: Set<PartitionKey>;
}

interface Member {
  /** Previous partitions that the member may keep, in order of preference. */
  readonly previous: Map<Pool, PartitionKey[]>;
  /** How many partitions it gets from each pool. Earlier entries are given away first. */
  readonly quotas: Map<Pool, number>;
  load: number;
}

/** How a search reached a member: `from` can pass it partitions of `pool`. */
interface Edge {
  readonly from: Member;
  readonly pool: Pool;
}

/** @returns the assignment, and the number of searches that balancing took, as a measure of its cost. */
export function assignHeterogeneous(
  candidates: readonly Candidate[],
  topics: readonly TopicShape[],
): { readonly assignment: Assignment; readonly searches: number } {
  const members = candidates.map((): Member => ({ previous: new Map(), quotas: new Map(), load: 0 }));
  const poolOf = poolsByTopic(candidates, members, topics);
  for (const [index, member] of members.entries()) keepPrevious(member, candidates[index] as Candidate, poolOf);
  // Pools with few subscribers go first, so that the more flexible ones can even out the result.
  const pools = [...new Set(poolOf.values())].sort((a, b) => a.subscribers.length - b.subscribers.length);
  for (const pool of pools) fillLightest(pool);
  // Previous partitions enter the quotas last and in reverse, so that the most preferred are the last to move.
  for (const { previous, quotas } of members)
    for (const [pool, keys] of [...previous].reverse()) quotas.set(pool, (quotas.get(pool) ?? 0) + keys.length);
  const searches = balance(members);
  return { assignment: choosePartitions(members, pools), searches };
}

function poolsByTopic(
  candidates: readonly Candidate[],
  members: readonly Member[],
  topics: readonly TopicShape[],
): Map<TopicId, Pool> {
  const bySubscribers = new Map<string, Pool>();
  const byTopic = new Map<TopicId, Pool>();
  for (const { topic, partitions } of topics) {
    const indexes = subscribersOf(topic, candidates);
    const key = indexes.join();
    const pool: Pool = bySubscribers.get(key) ?? {
      subscribers: indexes.map((index) => members[index] as Member),
      unassigned: new Set(),
    };
    bySubscribers.set(key, pool);
    byTopic.set(topic, pool);
    for (let partition = 0; partition < partitions; partition++) pool.unassigned.add(partitionKey(topic, partition));
  }
  return byTopic;
}

function keepPrevious(member: Member, { before, topics }: Candidate, poolOf: ReadonlyMap<TopicId, Pool>): void {
  for (const key of before) {
    const pool = poolOf.get(topicOf(key));
    if (pool === undefined || !topics.has(topicOf(key)) || !pool.unassigned.delete(key)) continue;
    appendTo(member.previous, pool, key);
    member.load++;
  }
}

function adjustQuota(member: Member, pool: Pool, change: number): void {
  const quota = (member.quotas.get(pool) ?? 0) + change;
  if (quota === 0) member.quotas.delete(pool);
  else member.quotas.set(pool, quota);
  member.load += change;
}

/** Uses a pool's unassigned partitions to raise its least loaded subscribers to a common level. */
function fillLightest(pool: Pool): void {
  let total = pool.unassigned.size;
  if (total === 0) return;
  const receivers: Member[] = [];
  for (const member of [...pool.subscribers].sort((a, b) => a.load - b.load)) {
    if (member.load * receivers.length >= total) break;
    receivers.push(member);
    total += member.load;
  }
  for (const [index, member] of receivers.entries()) {
    const level = Math.ceil(total / (receivers.length - index));
    adjustQuota(member, pool, level - member.load);
    total -= level;
  }
}

/**
 * Repeatedly shifts load from the heaviest member to the lightest one that it can reach. Every shift lowers the sum of
 * the squared loads, so this terminates. Returns the number of searches.
 */
function balance(members: readonly Member[]): number {
  const active = new Set(members);
  let searches = 0;
  for (; active.size > 1; searches++) {
    const heaviest = [...active].reduce((a, b) => (b.load > a.load ? b : a));
    const edges = search(heaviest, active);
    const reached = [...edges.keys()];
    const lightest = reached.reduce((a, b) => (b.load < a.load ? b : a));
    if (heaviest.load - lightest.load < 2) {
      // These members cannot shed load, and no remaining member is heavy enough to give them more.
      for (const member of reached) active.delete(member);
      continue;
    }
    // Stop at the mean, because overshooting would revoke partitions needlessly.
    const mean = reached.reduce((sum, { load }) => sum + load, 0) / reached.length;
    shift(edges, lightest, Math.max(1, Math.floor(Math.min(heaviest.load - mean, mean - lightest.load))));
  }
  return searches;
}

/** Breadth-first search for the members that `start` can pass load to, directly or through others. */
function search(start: Member, active: ReadonlySet<Member>): Map<Member, Edge | null> {
  const edges = new Map<Member, Edge | null>([[start, null]]);
  const visited = new Set<Pool>();
  for (const from of edges.keys()) {
    for (const pool of from.quotas.keys()) {
      if (visited.has(pool)) continue;
      visited.add(pool);
      const edge = { from, pool };
      for (const to of pool.subscribers) if (!edges.has(to) && active.has(to)) edges.set(to, edge);
      if (edges.size === active.size) return edges;
    }
  }
  return edges;
}

/** Moves up to `limit` partitions along each edge of the path that ends at `target`. */
function shift(edges: ReadonlyMap<Member, Edge | null>, target: Member, limit: number): void {
  const path: Edge[] = [];
  for (let edge = edges.get(target); edge; edge = edges.get(edge.from)) path.push(edge);
  const count = path.reduce((least, { from, pool }) => Math.min(least, from.quotas.get(pool) ?? 0), limit);
  let to = target;
  for (const { from, pool } of path) {
    adjustQuota(from, pool, -count);
    adjustQuota(to, pool, count);
    to = from;
  }
}

/** Fills each quota with the member's previous partitions first, then with unassigned ones. */
function choosePartitions(members: readonly Member[], pools: readonly Pool[]): Assignment {
  for (const { previous, quotas } of members)
    for (const [pool, keys] of previous) for (const key of keys.splice(quotas.get(pool) ?? 0)) pool.unassigned.add(key);
  const unassigned = new Map(pools.map((pool) => [pool, pool.unassigned.values()]));
  return members.map(({ previous, quotas }) => {
    const assigned = new Set<PartitionKey>();
    for (const pool of new Set([...previous.keys(), ...quotas.keys()])) {
      const kept = previous.get(pool) ?? [];
      for (let index = 0; index < (quotas.get(pool) ?? 0); index++)
        assigned.add(kept[index] ?? (unassigned.get(pool)?.next().value as PartitionKey));
    }
    return assigned;
  });
}
