/** Says what a promotion, a deletion or a reverse does to messages. */

import { someOf } from '../../../src/base/text.ts';
import type { MirrorPromotion } from '../../../src/model/mirror/reports.ts';
import type { MirrorOptions } from '../../../src/model/mirror/spec.ts';
import { dropping, type Impact, NO_IMPACT, noting } from '../../../src/model/operations/impact.ts';
import { countText, messagesText } from '../../../src/model/operations/impact-text.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import type { MirrorSync } from './sync.ts';
import type { TopicPlan } from './topics.ts';

const sum = (numbers: readonly number[]): number => numbers.reduce((total, one) => total + one, 0);
export const namesOf = (topics: readonly Topic[]): string => someOf(topics.map(({ name }) => name));

const REPEATS = 'Consumers repeat what they have finished at the source since their progress was last copied.';

/** @param waits for the dry run of a planned promotion, which would first copy what it lacks now. */
export function promotionImpact(
  mirror: string,
  { topics, diverged }: Pick<MirrorPromotion, 'topics' | 'diverged'>,
  { force = false }: MirrorOptions['promote'],
  waits = false,
): Impact {
  if (topics.length === 0) return NO_IMPACT;
  const missing = sum(topics.map((topic) => topic.missing));
  const skipped = sum(topics.flatMap(({ partitions }) => partitions.map((part) => part.skipped?.offsets ?? 0)));
  const dropped = waits ? skipped : missing;
  const notes = [
    ...(missing > dropped ? [`It first waits for ${messagesText(missing - dropped)} to be copied.`] : []),
    ...(diverged ? ['More may be dropped than is counted, because the source has gone back in time.'] : []),
    ...(force ? ['Whatever the source has taken since it was last seen is dropped too.', REPEATS] : []),
  ];
  const isCounted = dropped > 0 || !diverged;
  return isCounted ? dropping({ kind: 'mirror', name: mirror }, dropped, ...notes) : noting(...notes);
}

/** The offsets that each partition has. Undefined for a partition that does not respond. */
export function* rangesOf(
  host: MirrorHost,
  { partitions }: Topic,
): Task<({ begin: number; end: number } | undefined)[]> {
  const described = yield* host.map(partitions, (log) =>
    attempt(host.partition<'described'>(log, { type: 'describe' })),
  );
  return described.map((one) => (one instanceof MirrorError ? undefined : one));
}

const uncounted = (count: number): string[] =>
  count > 0 ? [`The counts leave out ${countText(count, 'partition')} whose offsets are unknown.`] : [];

export function* deletionImpact(host: MirrorHost, sync: MirrorSync, options: MirrorOptions['delete']): Task<Impact> {
  const { mirror } = sync;
  const copying = sync.copying.filter((topic) => !topic.mirror?.replaces);
  if (copying.length === 0) return NO_IMPACT;
  if (options.topics === 'delete') {
    const ranges = (yield* host.map(copying, (topic) => rangesOf(host, topic))).flat();
    return {
      deleted: sum(ranges.map((range) => (range ? range.end - range.begin : 0))),
      effects: [],
      notes: [
        `The source keeps its messages of ${namesOf(copying)}.`,
        ...uncounted(ranges.filter((range) => range === undefined).length),
      ],
    };
  }
  const lags = copying.flatMap(({ partitions }) => partitions.map((log) => sync.lags.of(log)));
  const dropped = sum(lags.map(({ end, sourceEnd }) => Math.max(0, (sourceEnd ?? 0) - (end ?? 0))));
  const note = options.discard ? 'The copied queues, sessions and delayed messages are destroyed.' : REPEATS;
  const unknown = lags.filter(({ sourceEnd }) => sourceEnd === null);
  return dropping({ kind: 'mirror', name: mirror.name }, dropped, note, ...uncounted(unknown.length));
}

/** @param losses describes the messages that `discard` destroys. */
export function* reversalImpact(
  host: MirrorHost,
  reversals: TopicPlan['reversals'],
  losses: readonly string[],
  inherited: readonly string[],
): Task<Impact> {
  // The reverse itself compares the records. Here, the offsets at which the promoted side stopped copying must do.
  const tails = yield* host.map(reversals, function* ({ topic, copiedTo }) {
    const ranges = yield* rangesOf(host, topic);
    return ranges.map((range, index) => {
      const copied = copiedTo?.[index];
      return range && copied !== undefined ? Math.max(0, range.end - Math.max(range.begin, copied)) : undefined;
    });
  });
  const setAside = sum(tails.flat().map((length) => length ?? 0));
  const topics = reversals.map(({ topic }) => topic);
  const notes = [
    ...(topics.length > 0 ? [`Replaces ${namesOf(topics)} with read-only copies from the promoted side.`] : []),
    ...inherited,
    ...(setAside > 0
      ? [
          `Up to ${messagesText(setAside)} that the promoted side never got move to set-aside topics, out of their consumers' reach.`,
        ]
      : []),
    ...(losses.length > 0 ? [`Destroys what the promoted side never got: ${someOf(losses)}.`] : []),
    ...uncounted(tails.flat().filter((length) => length === undefined).length),
  ];
  return noting(...notes);
}
