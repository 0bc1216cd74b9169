/** Validates a single message against its topic and chooses its partition. */

import { type Fault, fault, TOPIC_GONE } from '../../model/faults.ts';
import type { PartitionId, PartitionIndex } from '../../model/ids.ts';
import type { NewMessage } from '../../model/message.ts';
import { isOrdered } from '../../model/topics/ordered-topics.ts';
import { isCompacted, type Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../records/batch.ts';
import { recordBytesMax } from '../../records/batch-builder.ts';
import { partitionOfKey } from '../../records/key-hash.ts';
import { needsSequencer, topicSequenceBytesMax } from './order.ts';

export interface Admitted {
  readonly log: PartitionId;
  readonly partition: PartitionIndex;
  readonly timestamp: number;
  /** Upper bound on the encoded record. */
  readonly size: number;
}

/** In an ordered topic, a delayed message goes to partition 0 because the scheduler takes no topic sequence numbers. */
function partitionOf(
  { partition, key, deliverAt }: NewMessage,
  { partitions, settings }: Topic,
  spread: number,
): number {
  if (isOrdered(settings)) return deliverAt === undefined ? (partition ?? 0) : 0;
  const count = partitions.length;
  return partition ?? (key === null || count === 1 ? spread % count : partitionOfKey(key, count));
}

/** @param spread chooses the partition of a message that has no key. */
export function admit(message: NewMessage, topic: Topic | undefined, now: number, spread: number): Admitted | Fault {
  if (topic === undefined) return TOPIC_GONE;
  const { key, value, headers, timestamp = now } = message;
  const { name, partitions, settings } = topic;
  const count = partitions.length;
  const partition = partitionOf(message, topic, spread) as PartitionIndex;
  const log = partitions[partition];
  if (log === undefined)
    return fault('UNKNOWN_PARTITION', `topic ${name} has partitions 0 to ${count - 1}, not ${partition}`);
  const size =
    recordBytesMax(key, value, headers) + (needsSequencer(topic, partition) ? topicSequenceBytesMax(count) : 0);
  if (BATCH_HEADER_BYTES + size > settings.batchBytesMax)
    return fault(
      'BATCH_TOO_LARGE',
      `the message needs ${BATCH_HEADER_BYTES + size} bytes; batchBytesMax of ${name} is ${settings.batchBytesMax}`,
    );
  if (key === null && isCompacted(settings))
    return fault('INVALID_RECORD', `the message has no key, and topic ${name} is compacted`);
  const distanceMax = timestamp < now ? settings.timestampBeforeMsMax : settings.timestampAfterMsMax;
  const isTooFar = settings.timestamps === 'create' && distanceMax >= 0 && Math.abs(timestamp - now) > distanceMax;
  if (!Number.isSafeInteger(timestamp) || timestamp < 0 || isTooFar)
    return fault('INVALID_TIMESTAMP', `timestamp ${timestamp} is outside the range that topic ${name} accepts`);
  return { log, partition, timestamp, size };
}

/** How many of the leading messages fit a batch of `bytesMax`; at least one. */
export function countFitting(messages: readonly { readonly size: number }[], bytesMax: number): number {
  let bytes = BATCH_HEADER_BYTES;
  let count = 0;
  for (const { size } of messages) {
    bytes += size;
    if (bytes > bytesMax) break;
    count++;
  }
  return Math.max(1, count);
}
