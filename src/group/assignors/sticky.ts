/**
 * The sticky assignor keeps existing assignments as far as balance allows. An assignment is balanced if no chain of
 * moves can shift load from a member to one with at least two fewer partitions. With identical subscriptions, loads
 * differ by at most one and the number of moves is minimal.
 */
import type { TopicId } from '../../model/ids.ts';
import { type PartitionKey, topicOf } from '../partition-sets.ts';
import { type Assignment, type Candidate, placesOf, subscribersOf, type TopicShape } from './candidates.ts';

export function assignSticky(candidates: readonly Candidate[], topics: readonly TopicShape[]): Assignment {
  const wanted = topics.filter(({ topic }) => candidates.some((candidate) => candidate.topics.has(topic)));
  const free = new Set(placesOf(wanted));
  const uniform = candidates.every((candidate) => wanted.every(({ topic }) => candidate.topics.has(topic)));
  return uniform ? byQuota(candidates, free) : byLoad(candidates, wanted, free);
}

/** Identical subscriptions: each member gets the average, rounded down or up. Modifies `free`. */
function byQuota(candidates: readonly Candidate[], free: Set<PartitionKey>): Assignment {
  if (candidates.length === 0) return [];
  const least = Math.floor(free.size / candidates.length);
  let extras = free.size % candidates.length;
  const assignment: Set<PartitionKey>[] = [];
  for (const { before } of candidates) {
    const had = [...before].filter((key) => free.has(key));
    // Members that already have an extra partition get the larger quotas first.
    const quota = had.length > least && extras > 0 ? least + 1 : least;
    if (quota > least) extras--;
    assignment.push(new Set(had.slice(0, quota)));
  }
  for (const kept of assignment) for (const key of kept) free.delete(key);
  const rest = free.values();
  for (const kept of assignment) {
    let quota = least;
    if (kept.size <= least && extras > 0) {
      quota = least + 1;
      extras--;
    }
    while (kept.size < quota) {
      const next = rest.next();
      if (next.done === true) break;
      kept.add(next.value);
    }
  }
  return assignment;
}

/** Wishes differ: the rest goes to whoever has least of those who want it; then chains of moves even out the loads. */
function byLoad(candidates: readonly Candidate[], topics: readonly TopicShape[], free: Set<PartitionKey>): Assignment {
  const assignment = candidates.map(({ before, topics: wanted }) => {
    const kept = [...before].filter((key) => wanted.has(topicOf(key)) && free.has(key));
    for (const key of kept) free.delete(key);
    return kept;
  });
  const subscribers = new Map(topics.map(({ topic }) => [topic, subscribersOf(topic, candidates)]));
  for (const key of free) leastLoaded(assignment, subscribers.get(topicOf(key)) ?? [])?.push(key);
  while (evenOut(assignment, subscribers)) {
    // Every chain makes the sum of the squares of the loads smaller, so this ends.
  }
  return assignment.map((load) => new Set(load));
}

/** What each gets: first what it is to keep rather than the rest. */
type Loads = readonly PartitionKey[][];

function leastLoaded(assignment: Loads, among: readonly number[]): PartitionKey[] | undefined {
  let best: PartitionKey[] | undefined;
  for (const index of among) {
    const load = assignment[index];
    if (load !== undefined && (best === undefined || load.length < best.length)) best = load;
  }
  return best;
}

type Subscribers = ReadonlyMap<TopicId, readonly number[]>;
/** `key` goes from one member to another. */
interface Move {
  readonly key: PartitionKey;
  readonly from: number;
}

/** Carries out one chain of moves that takes a partition from a heavy member to one with two less. False: there is none. */
function evenOut(assignment: Loads, subscribers: Subscribers): boolean {
  const heaviestFirst = [...assignment.keys()].sort((a, b) => loadOf(assignment, b) - loadOf(assignment, a));
  const lightest = loadOf(assignment, heaviestFirst.at(-1) ?? 0);
  return heaviestFirst.some((start) => {
    if (loadOf(assignment, start) < lightest + 2) return false;
    const moves = new Map<number, Move>();
    const light = search(start, assignment, subscribers, moves);
    for (let at = light; at !== start && at >= 0; ) {
      const move = moves.get(at);
      if (move === undefined) break;
      const giver = assignment[move.from];
      giver?.splice(giver.lastIndexOf(move.key), 1);
      assignment[at]?.push(move.key);
      at = move.from;
    }
    return light >= 0;
  });
}

/** Breadth first over members: from one to all who want a topic it has. -1 when nobody is light enough. */
function search(start: number, assignment: Loads, subscribers: Subscribers, moves: Map<number, Move>): number {
  const enough = loadOf(assignment, start) - 2;
  const seenTopics = new Set<TopicId>();
  const line = [start];
  for (const from of line) {
    const load = assignment[from] ?? [];
    // The last first: what came last is what nobody has to give up for it.
    for (let last = load.length - 1; last >= 0; last--) {
      const key = load[last] as PartitionKey;
      const topic = topicOf(key);
      if (seenTopics.has(topic)) continue;
      seenTopics.add(topic);
      for (const to of subscribers.get(topic) ?? []) {
        if (to === start || moves.has(to)) continue;
        moves.set(to, { key, from });
        if (loadOf(assignment, to) <= enough) return to;
        line.push(to);
      }
    }
  }
  return -1;
}

function loadOf(assignment: Loads, index: number): number {
  return assignment[index]?.length ?? 0;
}
