/**
 * Decides which cuts a mirror keeps, and from which of them a promotion takes the state of each topic.
 *
 * - The copied state may say that a message has moved to another topic, while that topic's copy does not have the
 *   record yet. For each topic that is behind, the mirror keeps the latest cut that the topic has reached, and the next
 *   one. It keeps at most eight cuts.
 * - One topic that lags would then hold back the state of all others. A promotion therefore runs in stages, one for
 *   each cut that it needs, oldest first (`stages.ts`). While a topic is behind, all queues and sessions go to an
 *   earlier stage, because their workers may have written to it. Such a stage still takes the delayed messages from the
 *   latest cut that their topic has reached.
 * - An earlier cut keeps the hidden topic from being trimmed, so after five minutes, later cuts go to a new hidden
 *   topic. A hidden topic is deleted once no cut needs it.
 * - After a rewind, the saved state describes records that the source no longer has. The new state goes to a new hidden
 *   topic. Until it is complete, a promotion uses the old one, without its references beyond the ends at the rewind.
 */
import { appendTo } from '../../../src/base/collections.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { SavedCut } from '../../../src/model/mirror/state.ts';

/** Each may come to need a copy of the whole state on disk. */
export const CUTS_MAX = 8;

/**
 * The latest cut that the topic has reached. If there is none, the oldest, whose state is the least ahead of the copy.
 * @param cuts the latest first, here and below.
 */
export const cutOf = (cuts: readonly SavedCut[], topic: TopicId): SavedCut | undefined =>
  cuts.find(({ behind }) => !behind?.includes(topic)) ?? cuts.at(-1);

/** Beyond the limit, some topics fall back to an older cut, which repeats more work but skips none. */
export function neededCuts(cuts: readonly SavedCut[], copying: ReadonlySet<TopicId>): SavedCut[] {
  const [latest] = cuts;
  if (latest === undefined) return [];
  /** A cut with a lower rank is given up later. */
  const ranks = new Map<SavedCut, number>();
  const need = (cut: SavedCut | undefined, rank: number): void => {
    if (cut !== undefined) ranks.set(cut, Math.min(rank, ranks.get(cut) ?? rank));
  };
  const gone = new Set(latest.gone);
  const behind = cuts.map((cut) => new Set(cut.behind));
  for (const topic of (latest.behind ?? []).filter((one) => copying.has(one))) {
    const reached = behind.findIndex((topics) => !topics.has(topic));
    if (gone.has(topic)) need(cuts[reached], 2);
    else if (reached < 0) need(cuts.at(-1), 1);
    else {
      need(cuts[reached], 1);
      need(cuts[reached - 1], 3);
    }
  }
  need(
    cuts.findLast((cut) => ranks.has(cut)),
    0,
  );
  need(latest, 0);
  const needed = cuts.filter((cut) => ranks.has(cut));
  const kept = needed.toSorted((one, other) => (ranks.get(one) ?? 0) - (ranks.get(other) ?? 0)).slice(0, CUTS_MAX);
  return needed.filter((cut) => kept.includes(cut));
}

/** What a unit of the state rests on. */
export interface Dependencies {
  /** The topics that it needs from one cut. */
  readonly topics: readonly TopicId[];
  /** The topic into which it has moved messages. */
  readonly deadLetters: TopicId | undefined;
}

/** Adds the topics whose state rests on one of the `lagging` ones, directly or through another unit. */
export function withDependents(lagging: Iterable<TopicId>, units: readonly Dependencies[]): Set<TopicId> {
  const held = new Set(lagging);
  const users = new Map<TopicId, Dependencies[]>();
  for (const unit of units)
    for (const topic of unit.deadLetters === undefined ? unit.topics : [...unit.topics, unit.deadLetters])
      appendTo(users, topic, unit);
  // The iteration also visits what it adds.
  for (const topic of held) for (const unit of users.get(topic) ?? []) for (const other of unit.topics) held.add(other);
  return held;
}
