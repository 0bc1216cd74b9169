/**
 * Merges waiting batches of a partition. Only five can be in flight, so their size limits the throughput of a long link.
 * They are merged just before they are sent, when the link's speed is known.
 */
import { decompress } from '../../compression/compression.ts';
import { MIB } from '../../model/limits.ts';
import { BatchBuilder, type BatchOptions } from '../../records/batch-builder.ts';
import { openRecords } from '../../records/record.ts';
import { crc32c } from '../checksum.ts';
import { CallboardError } from '../errors.ts';
import type { Batch } from './partition-queue.ts';

/** A merged batch fails at the deadline of its last part, which the others exceed by at most this. */
const DEADLINES_APART_MS_MAX = 100;
/** A merged batch must be quick to store, because a topic's interceptors have a deadline for each batch. */
const STORE_MS_MAX = 1_000;

/** Returns a batch that has replaced `first` and its successors in their queue, or `first` if none fits. */
export function mergeFrom(first: Batch, linkBytes: number, options: BatchOptions): Batch {
  const { queue } = first;
  // Kafka's consumers fetch 1 MiB of a partition by default.
  const storedBytesMax = Math.min(MIB, queue.batchBytesMax);
  const bytesMax = Math.min(linkBytes, storedBytesMax, queue.bytesPerMs * STORE_MS_MAX);
  const parts: Batch[] = [];
  // The last batch is left out, because only the response to a successor can show that a rejected batch is not stored.
  for (let at = queue.batches.indexOf(first), bytes = 0; at < queue.batches.length - 1; at++) {
    const batch = queue.batches[at] as Batch;
    bytes += batch.plainBytes;
    if (batch.attempts > 0 || bytes > bytesMax || batch.deadlineMs - first.deadlineMs > DEADLINES_APART_MS_MAX) break;
    if (batch.round !== first.round) break;
    parts.push(batch);
  }
  // The records' offset and time deltas grow, so the last part may not fit after all.
  for (; parts.length > 1; parts.length = Math.floor(0.9 * parts.length)) {
    const builder = rebuild(parts);
    const { count, bytes: plainBytes } = builder;
    const bytes = builder.finish(crc32c, options);
    const last = parts.at(-1) as Batch;
    if (bytes.length <= storedBytesMax) return queue.replace(parts, { ...last, bytes, plainBytes, count, parts });
  }
  return first;
}

function rebuild(parts: readonly Batch[]): BatchBuilder {
  const builder = new BatchBuilder(parts.reduce((sum, { plainBytes }) => sum + plainBytes, 0));
  for (const { bytes } of parts) {
    const opened = openRecords(bytes, decompress, MIB);
    if (!opened.ok) throw CallboardError.from(opened.fault);
    const records = opened.value;
    while (records.next()) builder.add(records.timestamp, records.key, records.value, records.headers);
  }
  return builder;
}
