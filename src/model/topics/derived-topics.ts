/** What retry topics and dead-letter topics, and the copies in them, take over from their source. */

import { DEAD_LETTER, headerText } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { ROUTE_HEADER, UNVERIFIED_ORIGIN } from '../components/plugins.ts';
import { BATCH_BYTES_DEFAULT, BATCH_BYTES_MAX, KIB } from '../limits.ts';
import { REPORT_BYTES_MAX, RESULT_PARTITIONS } from '../queues/job.ts';
import { retryTopicOf } from '../queues/named-queue.ts';
import { SCHEDULED_BATCH_BYTES_MAX } from '../queues/schedule.ts';
import { mayExpire, TOPIC_DEFAULTS, type TopicSettings } from './topic.ts';

const FOREVER = { retentionMs: -1, retentionBytes: -1 } as const;

/** A short retention is not inherited, because a copy waits for longer than its original did. */
function longRetention(source: TopicSettings): Partial<TopicSettings> {
  const { retentionMs, retentionBytes } = mayExpire(source) ? source : FOREVER;
  return retentionMs < 0 || retentionMs > TOPIC_DEFAULTS.retentionMs ? { retentionMs, retentionBytes } : {};
}

export const retryRetention = (source: TopicSettings | undefined): Partial<TopicSettings> => ({
  ...(source && longRetention(source)),
  ...(source?.keepUnconsumed && { keepUnconsumed: true }),
  ...(source?.keyIndex && { keyIndex: true }),
});

/** A source that keeps records for all its consumers keeps dead letters also after they are resolved. */
export const deadLetterRetention = (source: TopicSettings | undefined): Partial<TopicSettings> =>
  source?.keepUnconsumed ? FOREVER : retryRetention(source);

/** Room for the history headers. */
const HISTORY_BYTES = 8 * KIB;
const RESULTS_RETENTION = { retentionMs: TOPIC_DEFAULTS.retentionMs, retentionBytes: -1, segmentMs: 24 * 3_600_000 };

/** How a queue creates the topic for its dead letters or results. It accepts any message of the source. */
export function outcomeTopicOf(
  source: TopicSettings | undefined,
  content: 'dead letters' | 'failed jobs' | 'results',
): { readonly partitions: number; readonly settings: Partial<TopicSettings> } {
  const jobs = content !== 'dead letters';
  const sourceMax = Math.max(source?.batchBytesMax ?? 0, BATCH_BYTES_DEFAULT);
  const batchBytesMax = Math.min(BATCH_BYTES_MAX, sourceMax + HISTORY_BYTES + (jobs ? REPORT_BYTES_MAX : 0));
  const retention = content === 'results' ? RESULTS_RETENTION : deadLetterRetention(source);
  return {
    partitions: content === 'results' ? Object.keys(RESULT_PARTITIONS).length : 1,
    settings: { batchBytesMax, cleanup: 'delete', ...retention, ...(jobs && { keyIndex: true }) },
  };
}

/**
 * For the retry topic that a redrive creates from the dead-letter topic. That may keep its records for ever only because
 * nothing consumes them. A queue does consume its retry topic, so there `keepUnconsumed` is enough. The retry topic
 * also needs room for the largest dead letter.
 */
export const redriveRetention = (deadLetters: TopicSettings | undefined, isQueue: boolean): Partial<TopicSettings> => {
  const { batchBytesMax = 0 } = deadLetters ?? {};
  const settings = {
    ...retryRetention(deadLetters),
    ...(batchBytesMax > SCHEDULED_BATCH_BYTES_MAX && { batchBytesMax }),
  };
  if (!isQueue || settings.retentionMs !== FOREVER.retentionMs) return settings;
  return { ...settings, retentionMs: TOPIC_DEFAULTS.retentionMs, keepUnconsumed: true };
};

interface Placed {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly headers: readonly RecordHeader[];
}

/**
 * The headers that say where the queue or group `name` first read a message. The message's own count only if it was
 * retried or redriven: a forwarded message carries the history of an earlier step.
 */
export function originHeaders(name: string, message: Placed): (readonly [string, string])[] {
  const { topic, headers } = message;
  const isBack = topic === retryTopicOf(name) || topic === headerText(headers, DEAD_LETTER.topic);
  return (['topic', 'partition', 'offset'] as const).map((field) => [
    DEAD_LETTER[field],
    (isBack && headerText(headers, DEAD_LETTER[field])) || String(message[field]),
  ]);
}

/** Marks a dead letter that does not have its whole message, and says why. */
export const OMITTED_HEADER = 'callboard.omitted';

const HISTORY: ReadonlySet<string> = new Set(Object.values(DEAD_LETTER));
/** Goes before the headers that a message has from an earlier time as a dead letter, such as one of a queue. */
const EARLIER = 'dlq.earlier.';

export const withoutHistory = <Header extends RecordHeader>(headers: readonly Header[]): Header[] =>
  headers.filter(({ key }) => !HISTORY.has(key) && key !== ROUTE_HEADER && key !== UNVERIFIED_ORIGIN);

/** Renames the headers that those of a dead letter would replace. */
export const keepHistory = (headers: readonly RecordHeader[]): RecordHeader[] =>
  headers.map(({ key, value }) => ({ key: HISTORY.has(key) || key.startsWith(EARLIER) ? EARLIER + key : key, value }));

/** The headers that a message had before it became a dead letter. */
export const ownHeadersOf = <Header extends RecordHeader>(headers: readonly Header[]): Header[] =>
  withoutHistory(headers).map((one) =>
    one.key.startsWith(EARLIER) ? { ...one, key: one.key.slice(EARLIER.length) } : one,
  );
