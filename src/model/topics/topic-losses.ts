/** Says which stored messages a change of a topic's settings destroys. */

import { showBytes, showTime } from '../units.ts';
import { isCompacted, mayExpire, type TopicSettings, waitsForFewer } from './topic.ts';

/** Reads a limit, which is negative or absent if there is none, and describes the messages that exceed it. */
export type Limit<Settings> = readonly [read: (settings: Settings) => unknown, describe: (limit: number) => string];

export function lowered<Settings>(limits: readonly Limit<Settings>[], before: Settings, after: Settings): string[] {
  return limits.flatMap(([read, describe]) => {
    const limitOf = (settings: Settings): number => {
      const value = read(settings);
      return typeof value === 'number' && value >= 0 ? value : Number.POSITIVE_INFINITY;
    };
    return limitOf(after) < limitOf(before) ? describe(limitOf(after)) : [];
  });
}

export const olderThan = (ms: number): string => `messages older than ${showTime(ms)}`;
export const beyondBytes = (bytes: number): string => `messages beyond ${showBytes(bytes).replace(/\d$/, '$& B')}`;

const TOPIC_LIMITS: readonly Limit<TopicSettings>[] = [
  [(one) => mayExpire(one) && one.retentionMs, olderThan],
  [(one) => mayExpire(one) && one.retentionBytes, (bytes) => `${beyondBytes(bytes)} in a partition`],
  [
    (one) => one.keepUnconsumed && one.unconsumedOverflow === 'drop-oldest' && one.unconsumedBytesMax,
    (bytes) => `unconsumed ${beyondBytes(bytes)} in a partition`,
  ],
  [(one) => isCompacted(one) && one.compactionLagMsMin, () => 'all but the latest message of each key'],
  [(one) => one.eraseWithinMs, (ms) => `the messages that a queue has finished within ${showTime(ms)}`],
];
const ARCHIVE_LIMITS: readonly Limit<TopicSettings>[] = [
  [(one) => one.archiveRetentionMs, (ms) => `archived ${olderThan(ms)}`],
  [(one) => one.archiveRetentionBytes, (bytes) => `archived ${beyondBytes(bytes)} in a partition`],
];

/** The limits also apply to an archive that was switched off, or whose setting was reset. */
export const archiveLosses = (before: TopicSettings, after: TopicSettings): string[] =>
  lowered(ARCHIVE_LIMITS, before, after);

export function topicLosses(before: TopicSettings, after: TopicSettings): string[] {
  const losses = [...lowered(TOPIC_LIMITS, before, after), ...archiveLosses(before, after)];
  if (!mayExpire(after) || Math.max(after.retentionMs, after.retentionBytes) < 0) return losses;
  if (waitsForFewer(after, before)) losses.push('unconsumed messages beyond the retention');
  if (before.archive && !after.archive) losses.push('messages beyond the retention, which are no longer archived');
  return losses;
}
