/** Divides the topics of a promotion among the saved cuts, so that no adopted state rests on a record that is missing. */
import { groupBy } from '../../../src/base/collections.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { SavedCut, Stage } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import type { MirrorHost } from '../host.ts';
import { withDependents } from './cuts.ts';
import { movesUnit, type Survey } from './survey.ts';

export interface Selection {
  readonly topics: readonly Topic[];
  /** The source is alive, so the topics that are not selected will catch up. */
  readonly isPlanned: boolean;
}

function dependenciesIn({ metadata }: MirrorHost, { units }: Survey, gone: readonly TopicId[]) {
  const idsOf = (names: readonly string[]): TopicId[] => names.flatMap((name) => metadata.topic(name)?.id ?? []);
  return [...units.values()].map((unit) => {
    const [deadLetters] = idsOf(unit.deadLetterTopic ? [unit.deadLetterTopic] : []);
    // A message that is on its way there takes its value from the queue's topic.
    const isMoving = deadLetters !== undefined && units.has(movesUnit(deadLetters));
    const topics = [...unit.topics, ...idsOf(unit.outcomes), ...(isMoving ? [deadLetters] : [])];
    return {
      topics: topics.filter((topic) => !gone.includes(topic)),
      deadLetters,
      hasWorkers: unit.kind !== 'schedule' && unit.kind !== 'moves',
    };
  });
}

/**
 * Queues and sessions wait for every topic, because their workers may have written to any. Delayed messages wait only for
 * what they rest on themselves. The oldest stage comes first. The last one has the latest cut, even if no topic is left for it.
 * @param cuts the latest first.
 */
export function* stagesOf(
  host: MirrorHost,
  cuts: readonly SavedCut[],
  { topics, isPlanned }: Selection,
  survey: (cut: SavedCut) => Task<Survey>,
): Task<(Stage & { readonly topics: readonly TopicId[] })[]> {
  const selected = new Set(topics.map(({ id }) => id));
  const stages: (Stage & { readonly topics: readonly TopicId[] })[] = [];
  const scheduleCuts = new Map<TopicId, SavedCut>();
  let left = [...selected];
  for (const cut of cuts) {
    const { behind = [], gone = [] } = cut;
    const isLast = cut === cuts.at(-1);
    const lagging = behind.filter((topic) => !isLast && !gone.includes(topic) && (!isPlanned || selected.has(topic)));
    const units = lagging.length > 0 ? dependenciesIn(host, yield* survey(cut), gone) : [];
    const heldBy = (topics: readonly TopicId[]) => new Set([...withDependents(topics, units), ...(isLast ? [] : gone)]);
    const unready = heldBy(lagging);
    const held = heldBy([...lagging, ...units.flatMap((unit) => (unit.hasWorkers ? unit.topics : []))]);
    for (const topic of left) if (!unready.has(topic) && !scheduleCuts.has(topic)) scheduleCuts.set(topic, cut);
    const taken = groupBy(
      left.filter((topic) => !held.has(topic)),
      (topic) => scheduleCuts.get(topic) ?? cut,
    );
    for (const [scheduleCut, topics] of taken) stages.unshift({ cut, scheduleCut, topics });
    if (stages.length === 0) stages.push({ cut, scheduleCut: cut, topics: [] });
    left = left.filter((topic) => held.has(topic));
    if (left.length === 0) break;
  }
  return stages;
}
