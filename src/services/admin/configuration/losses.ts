/** Says which stored messages a change of settings destroys. */
import type { Arguments } from '../../../model/amqp/management.ts';
import type { QueueSettings } from '../../../model/queue.ts';
import { isCompacted, mayExpire, type TopicSettings } from '../../../model/topic.ts';
import { showBytes, showTime } from '../../../model/units.ts';
import { nullIfRefused } from '../broker.ts';
import type { Cluster, Loss } from './plan.ts';

/** Reads a limit, which is negative or absent if there is none, and describes the messages that exceed it. */
type Limit<Settings> = readonly [read: (settings: Settings) => unknown, describe: (limit: number) => string];

function lowered<Settings>(limits: readonly Limit<Settings>[], before: Settings, after: Settings): string[] {
  return limits.flatMap(([read, describe]) => {
    const limitOf = (settings: Settings): number => {
      const value = read(settings);
      return typeof value === 'number' && value >= 0 ? value : Number.POSITIVE_INFINITY;
    };
    return limitOf(after) < limitOf(before) ? describe(limitOf(after)) : [];
  });
}

const olderThan = (ms: number): string => `messages older than ${showTime(ms)}`;
const beyondBytes = (bytes: number): string => `messages beyond ${showBytes(bytes)}`;
const beyondCount = (count: number): string => `messages beyond the newest ${count}`;

const TOPIC_LIMITS: readonly Limit<TopicSettings>[] = [
  [(one) => mayExpire(one) && one.retentionMs, olderThan],
  [(one) => mayExpire(one) && one.retentionBytes, (bytes) => `${beyondBytes(bytes)} in a partition`],
  [
    (one) => one.keepUnconsumed && one.unconsumedOverflow === 'drop-oldest' && one.unconsumedBytesMax,
    (bytes) => `unconsumed ${beyondBytes(bytes)} in a partition`,
  ],
  [(one) => isCompacted(one) && one.compactionLagMsMin, () => 'all but the latest message of each key'],
  [(one) => one.eraseWithinMs, (ms) => `finished messages within ${showTime(ms)}`],
];
const ARCHIVE_LIMITS: readonly Limit<TopicSettings>[] = [
  [(one) => one.archiveRetentionMs, (ms) => `archived ${olderThan(ms)}`],
  [(one) => one.archiveRetentionBytes, (bytes) => `archived ${beyondBytes(bytes)} in a partition`],
];

export function topicLosses(before: TopicSettings, after: TopicSettings): string[] {
  const losses = lowered([...TOPIC_LIMITS, ...(before.archive === undefined ? [] : ARCHIVE_LIMITS)], before, after);
  if (!mayExpire(after) || Math.max(after.retentionMs, after.retentionBytes) < 0) return losses;
  if (before.keepUnconsumed && !after.keepUnconsumed) losses.push('unconsumed messages beyond the retention');
  if (before.archive && !after.archive) losses.push('messages beyond the retention, which are no longer archived');
  return losses;
}

const drops = ({ overflow }: QueueSettings): boolean => overflow.startsWith('drop');
const QUEUE_LIMITS: readonly Limit<QueueSettings>[] = [
  [(one) => !(one.deadLetterExpired && one.deadLetterTopic) && one.messageTtlMs, olderThan],
  [(one) => drops(one) && one.lengthMax, beyondCount],
  [(one) => drops(one) && one.lengthBytesMax, beyondBytes],
  [(one) => one.keepCompletedMax, (count) => `completed jobs beyond the newest ${count}`],
  [(one) => one.keepCompletedMs, (ms) => `completed jobs older than ${showTime(ms)}`],
  [(one) => one.keepFailedMax, (count) => `failed jobs beyond the newest ${count}`],
  [(one) => one.keepFailedMs, (ms) => `failed jobs older than ${showTime(ms)}`],
];

export const queueLosses = (before: QueueSettings, after: QueueSettings): string[] => [
  ...lowered(QUEUE_LIMITS, before, after),
  ...(after.filter !== '' && after.filter !== before.filter ? ['messages that do not match the filter'] : []),
];

const dropsHead = ({ overflow = 'drop-head' }: Arguments): boolean => overflow === 'drop-head';
const POLICY_LIMITS: readonly Limit<Arguments>[] = [
  [(one) => one['message-ttl'], olderThan],
  [(one) => dropsHead(one) && one['max-length'], beyondCount],
  [(one) => dropsHead(one) && one['max-length-bytes'], beyondBytes],
  [(one) => one.expires, (ms) => `all messages after ${showTime(ms)} without use`],
];

export const policyLosses = (before: Arguments, after: Arguments): string[] =>
  lowered(POLICY_LIMITS, before, after).map((loss) => `${loss} in the queues that it matches`);

/**
 * @param stored the number of messages now, if it is known.
 * @param asked the losses that the file's own values would cause.
 */
export function lossOf(losses: readonly string[], stored: number | null, asked = losses): Loss {
  if (losses.length === 0) return {};
  const destroys = losses.join(', and ') + (stored === null ? '' : ` (it holds up to ${stored})`);
  return { destroys, ...(stored !== 0 && losses.some((loss) => !asked.includes(loss)) && { byOmission: true }) };
}

/** Counts offsets, so gaps and open transactions count too. Null if a partition is unavailable. */
export async function storedIn({ session }: Cluster, topic: string): Promise<number | null> {
  const admin = await session.admin();
  const described = await admin.describeTopic(topic).catch(nullIfRefused);
  if (described === null || described.partitions.some((partition) => 'fault' in partition)) return null;
  return described.partitions.reduce((sum, one) => sum + ('end' in one ? one.appended - one.begin : 0), 0);
}
