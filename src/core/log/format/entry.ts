/**
 * The 64-byte index entry that ties a batch to its location. A batch's own checksum covers neither offset nor
 * partition, so it cannot detect a misdirected write or stale data in a recycled file. Entries go to the journal first
 * and to the segment index later.
 *
 * ```
 * 0  checkpoint number u16, partition u48 | 8 base offset i64 | 16 segment's base offset i64 | 24 max timestamp i64
 * 32 durable offset of the partition when the entry was made i64 | 40 position in the segment u32
 * 44 bits 24-27 of the batch length u4, flags u4 | 45 bits 0-23 of the batch length u24
 * 48 last offset delta u32 | 52 leader epoch u32 | 56 the batch's CRC-32C u32
 * 60 seeded CRC-32C u32 of bytes 0 to 59
 * ```
 * A segment index uses {@link INDEX_SEED}. The journal derives the seed from the file sequence and write group number,
 * so leftovers in a recycled file fail the check.
 */

import { readInt32, readInt64, readUint32, writeInt16, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import { type Crc32c, shortCrc32c } from '../../../base/crc.ts';
import type { Epoch, Offset, PartitionId } from '../../../model/ids.ts';
import {
  BATCH_MAGIC,
  hasValidCrc,
  readBaseOffset,
  readBatchBytes,
  readCrc,
  readEpoch,
  readLastOffsetDelta,
  readMagic,
} from '../../../records/batch.ts';

export const ENTRY_BYTES = 64;
const CHECKED_BYTES = 60;
export const INDEX_SEED = 0;

/** The batch was written directly to its segment; the journal has only the entry. */
export const DIRECT_FLAG = 1;
/** The batch was corrupt when replayed from the journal. Its bytes are preserved but never served. */
export const DAMAGED_FLAG = 2;
/** Written by compaction: an offset gap before this batch is intentional. */
export const COMPACTED_FLAG = 4;

export interface Entry {
  readonly partition: PartitionId;
  readonly base: Offset;
  /** Offset after the batch's last record. */
  readonly next: Offset;
  /** Base offset of the segment that the batch belongs to. */
  readonly segment: Offset;
  /** Byte position in the segment. */
  readonly position: number;
  /** Size of the batch in bytes. */
  readonly length: number;
  readonly epoch: Epoch;
  /** In ms since the Unix epoch; -1 if the records have no timestamp. */
  readonly maxTimestamp: number;
  readonly crc: number;
  /** The partition's durable offset when the entry was created. */
  readonly durable: Offset;
  readonly flags: number;
  /** Number of the replica's checkpoint when the entry was created, if it had one; see checkpoint.ts. */
  checkpoint?: number;
}

/** Writes `entry` at `at`, with a checksum seeded by `seed`. */
export function writeEntry(into: Uint8Array, at: number, entry: Entry, seed: number): void {
  writeInt64(into, at, entry.partition);
  if (entry.checkpoint !== undefined) writeInt16(into, at, entry.checkpoint);
  writeInt64(into, at + 8, entry.base);
  writeInt64(into, at + 16, entry.segment);
  writeInt64(into, at + 24, entry.maxTimestamp);
  writeInt64(into, at + 32, entry.durable);
  writeInt32(into, at + 40, entry.position);
  writeInt32(into, at + 44, ((entry.length >>> 24) << 28) | (entry.flags << 24) | (entry.length & 0xff_ffff));
  writeInt32(into, at + 48, entry.next - entry.base - 1);
  writeInt32(into, at + 52, entry.epoch);
  writeInt32(into, at + 56, entry.crc);
  writeInt32(into, at + CHECKED_BYTES, shortCrc32c(into, at, at + CHECKED_BYTES, seed));
}

const ZEROS = new Uint8Array(CHECKED_BYTES);

/** Changes the checksums of a table of entries from {@link INDEX_SEED} to `seed`. A CRC is linear, so all change alike. */
export function reseedEntries(bytes: Uint8Array, from: number, count: number, seed: number): void {
  const change = shortCrc32c(ZEROS, 0, CHECKED_BYTES, seed) ^ shortCrc32c(ZEROS, 0, CHECKED_BYTES, INDEX_SEED);
  for (let at = from + CHECKED_BYTES; at < from + count * ENTRY_BYTES; at += ENTRY_BYTES)
    writeInt32(bytes, at, readInt32(bytes, at) ^ change);
}

/** Verifies the checksum of the entry at `at`. */
export function isEntryValid(bytes: Uint8Array, at: number, seed: number, crc32c: Crc32c): boolean {
  return crc32c(bytes.subarray(at, at + CHECKED_BYTES), seed) === readUint32(bytes, at + CHECKED_BYTES);
}

export const readEntryPartition = (bytes: Uint8Array, at: number): PartitionId =>
  ((readInt32(bytes, at) & 0xffff) * 2 ** 32 + readUint32(bytes, at + 4)) as PartitionId;
export const readEntryBase = (bytes: Uint8Array, at: number): Offset => readInt64(bytes, at + 8) as Offset;
export const readEntryNext = (bytes: Uint8Array, at: number): Offset =>
  (readInt64(bytes, at + 8) + readUint32(bytes, at + 48) + 1) as Offset;
export const readEntryMaxTimestamp = (bytes: Uint8Array, at: number): number => readInt64(bytes, at + 24);
export const readEntryDurable = (bytes: Uint8Array, at: number): Offset => readInt64(bytes, at + 32) as Offset;
export const readEntryPosition = (bytes: Uint8Array, at: number): number => readUint32(bytes, at + 40);
export const readEntryLength = (bytes: Uint8Array, at: number): number =>
  (((bytes[at + 44] ?? 0) >>> 4) << 24) | (readInt32(bytes, at + 44) & 0xff_ffff);
export const readEntryEpoch = (bytes: Uint8Array, at: number): Epoch => readUint32(bytes, at + 52) as Epoch;
export const readEntryFlags = (bytes: Uint8Array, at: number): number => (bytes[at + 44] ?? 0) & 0x0f;

/** Decodes an entry whose checksum was already verified. */
export function readEntry(bytes: Uint8Array, at: number): Entry {
  const entry: Entry = {
    partition: readEntryPartition(bytes, at),
    base: readEntryBase(bytes, at),
    next: readEntryNext(bytes, at),
    segment: readInt64(bytes, at + 16) as Offset,
    maxTimestamp: readEntryMaxTimestamp(bytes, at),
    durable: readEntryDurable(bytes, at),
    position: readEntryPosition(bytes, at),
    length: readEntryLength(bytes, at),
    flags: readEntryFlags(bytes, at),
    epoch: readEntryEpoch(bytes, at),
    crc: readUint32(bytes, at + 56),
  };
  const checkpoint = readInt32(bytes, at) >>> 16;
  if (checkpoint !== 0) entry.checkpoint = checkpoint;
  return entry;
}

/** Compares the batch at `at` with its entry. Returns the name of the first mismatch, or null if it is intact. */
export function mismatch(entry: Entry, bytes: Uint8Array, at: number, crc32c: Crc32c): string | null {
  if (bytes.length - at < entry.length) return 'bytes are missing';
  if (readBatchBytes(bytes, at) !== entry.length) return 'length';
  if (readMagic(bytes, at) !== BATCH_MAGIC) return 'magic';
  if (readBaseOffset(bytes, at) !== entry.base) return 'base offset';
  if (readEpoch(bytes, at) !== entry.epoch) return 'leader epoch';
  if (readLastOffsetDelta(bytes, at) !== entry.next - entry.base - 1) return 'last offset delta';
  if (readCrc(bytes, at) !== entry.crc) return 'checksum field';
  return hasValidCrc(bytes, at, crc32c) ? null : 'checksum';
}
