/** Takes the records on which an interceptor has failed out of their batch. */
import { decompress } from '../../compression/compression.ts';
import { decodeFailed } from '../../model/components/failed-records.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../model/limits.ts';
import { BatchBuilder, type BatchOptions } from '../../records/batch-builder.ts';
import { openRecords } from '../../records/record.ts';
import { crc32c } from '../checksum.ts';
import type { Batch } from './partition-queue.ts';

/** Returns the receipts of the removed records, or null if that would be all or none of them. */
export function trim(batch: Batch, failedRecords: string, options: BatchOptions): Batch['receipts'] | null {
  const hasFailed = decodeFailed(failedRecords);
  const removed = batch.receipts.filter((_, index) => hasFailed(index));
  const opened = openRecords(batch.bytes, decompress, DECOMPRESSED_BYTES_MAX);
  if (!opened.ok || removed.length === 0 || removed.length === batch.count) return null;
  const builder = new BatchBuilder(batch.plainBytes);
  for (let index = 0, records = opened.value; records.next(); index++) {
    if (hasFailed(index)) continue;
    batch.receipts[index]?.placed(builder.count, records.timestamp);
    builder.add(records.timestamp, records.key, records.value, records.headers);
  }
  batch.receipts = batch.receipts.filter((_, index) => !hasFailed(index));
  batch.count = builder.count;
  batch.plainBytes = builder.bytes;
  batch.bytes = builder.finish(crc32c, options);
  batch.queue.trimmed(batch, removed.length);
  return removed;
}
