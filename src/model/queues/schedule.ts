/** Handles and limits of scheduled messages, shared by the broker and the client. */
import type { PartitionIndex, TopicId } from '../ids.ts';
import { MIB } from '../limits.ts';

/** Orders the scheduled messages of one partition. */
export interface DueKey {
  /** Milliseconds since the Unix epoch. */
  readonly deliverAt: number;
  /** Counts from 0 in each partition, and is never reused. */
  readonly id: number;
}

export interface ScheduleHandle extends DueKey {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** The due time of a message that waits until it is rescheduled or cancelled, such as a RocketMQ half message. */
export const HELD = 2 ** 48 - 1;
/** Messages per request, listing or move. Bounds the work of one actor turn. */
export const SCHEDULED_PER_REQUEST_MAX = 1_000;
/** Size of the batch in one request of a native client. */
export const SCHEDULED_BATCH_BYTES_MAX = 8 * MIB;

/** Messages per request that have deduplication ids. */
export const DEDUPLICATED_PER_REQUEST_MAX = 256;
export const DEDUPLICATION_ID_CHARS_MAX = 256;

export const formatHandle = ({ topic, partition, deliverAt, id }: ScheduleHandle): string =>
  `${topic}-${partition}-${deliverAt}-${id}`;

/** Returns null unless `text` is in the form that {@link formatHandle} produces. */
export function parseHandle(text: string): ScheduleHandle | null {
  if (!/^\d{1,15}(-\d{1,15}){3}$/.test(text)) return null;
  const [topic, partition, deliverAt, id] = text.split('-').map(Number);
  return { topic, partition, deliverAt, id } as ScheduleHandle;
}

/** A waiting record with this header is appended with that timestamp instead of the current time, and without the header. */
export const TIMESTAMP_HEADER = 'callboard.timestamp';
