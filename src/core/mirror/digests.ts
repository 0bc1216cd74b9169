/** Reduces batches to what a comparison of two logs needs. */

import type { Crc32c } from '../../base/crc.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../model/limits.ts';
import { batchesIn, readBaseOffset, readCrc, readNextOffset, readRecordCount } from '../../records/batch.ts';
import { murmur2 } from '../../records/key-hash.ts';
import { type Decompress, openRecords, type Records } from '../../records/record.ts';

/** A batch, or one record of a compacted topic. */
export interface Digest {
  readonly offset: number;
  readonly next: number;
  readonly count: number;
  readonly checksum: number;
  /** A 53-bit hash of a record's key. Absent if compaction may remove the record without a later one. */
  readonly key?: number;
  readonly isTombstone?: boolean;
}

export interface RecordDigests {
  readonly digests: readonly Digest[];
  /** The offset after the last batch that was examined. */
  readonly next: number;
}

/** A job ends after the batch that reaches this many records. */
const RECORDS_MAX = 20_000;
const encoder = new TextEncoder();

const digestOfBatch = (batch: Uint8Array): Digest => ({
  offset: readBaseOffset(batch),
  next: readNextOffset(batch),
  count: readRecordCount(batch),
  checksum: readCrc(batch),
});

export const batchDigests = (bytes: Uint8Array): Digest[] =>
  [...batchesIn(bytes)].map(digestOfBatch).filter(({ count }) => count > 0);

/** Runs in a pool thread. A batch that cannot be opened is compared as a whole. */
export function digestsOf(bytes: Uint8Array, decompress: Decompress, crc32c: Crc32c): RecordDigests {
  const digests: Digest[] = [];
  let next = 0;
  for (const batch of batchesIn(bytes)) {
    const records = openRecords(batch, decompress, DECOMPRESSED_BYTES_MAX);
    if (!records.ok) digests.push(digestOfBatch(batch));
    else while (records.value.next()) digests.push(digestOfRecord(records.value, crc32c));
    next = readNextOffset(batch);
    if (digests.length >= RECORDS_MAX) break;
  }
  return { digests, next };
}

function digestOfRecord({ offset, timestamp, key, value, headers }: Records, crc32c: Crc32c): Digest {
  const parts = [key, value, ...headers.flatMap((header) => [encoder.encode(header.key), header.value])];
  const summary = `${timestamp} ${parts.map((part) => (part === null ? '' : crc32c(part)))}`;
  return {
    offset,
    next: offset + 1,
    count: 1,
    checksum: crc32c(encoder.encode(summary)),
    ...(key !== null && { key: (murmur2(key) >>> 11) * 2 ** 32 + (crc32c(key) >>> 0) }),
    isTombstone: value === null,
  };
}
