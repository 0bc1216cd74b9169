/**
 * Turns fetched batches into those that a mirror stores. Committed records keep their offsets and bytes, but lose their
 * producer, whose id may belong to another producer here. Aborted batches and markers become empty batches, so a copy
 * never has an open or aborted transaction.
 */

import { writeInt16, writeInt32 } from '../../base/bytes.ts';
import type { Crc32c } from '../../base/crc.ts';
import { id } from '../../model/ids.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchEnd,
  batchesIn,
  DELETE_HORIZON_FLAG,
  hasValidCrc,
  isCompressed,
  NO_PRODUCER,
  readAttributes,
  readBaseOffset,
  readCrc,
  readEpoch,
  readLastOffsetDelta,
  readMagic,
  readMaxTimestamp,
  readNextOffset,
  readProducerId,
  readRecordCount,
  stampBatch,
  TRANSACTIONAL_FLAG,
} from '../../records/batch.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import { RANGE_OFFSETS_MAX } from '../../records/batch-range.ts';
import { isControl, isTransactional } from '../../records/control.ts';
import { Records } from '../../records/record.ts';

export interface CopyLimits {
  /** The offset that was fetched. */
  readonly from: number;
  readonly batchBytesMax: number;
}

export interface Copyable {
  /** A prefix of the fetched bytes, which are changed in place. */
  readonly bytes: Uint8Array;
  /** The offset after the last batch; `from` if there is none. */
  readonly next: number;
  /** Why the batch after these cannot be copied. Fetching a corrupt one again may help. */
  readonly obstacle: { readonly isCorrupt: boolean; readonly message: string } | null;
}

const MAGIC_AT = 16;

/** @param aborted producer id and first offset of each aborted transaction. */
export function toCopyable(
  bytes: Uint8Array,
  aborted: readonly (readonly [number, number])[],
  limits: CopyLimits,
  crc32c: Crc32c,
): Copyable {
  const waiting = [...aborted].sort(([, one], [, other]) => other - one);
  const aborting = new Set<number>();
  let [at, kept, next] = [0, 0, limits.from];
  let obstacle: Copyable['obstacle'] = null;
  while (at + MAGIC_AT < bytes.length) {
    const end = batchEnd(bytes, at);
    obstacle = obstacleAt(bytes, at, end, next, limits, crc32c);
    if (obstacle !== null || end < 0) break;
    next = readNextOffset(bytes, at);
    while ((waiting.at(-1)?.[1] ?? next) < next) aborting.add(waiting.pop()?.[0] as number);
    const producer = readProducerId(bytes, at);
    if (isControl(bytes, at)) aborting.delete(producer);
    const isDropped =
      isControl(bytes, at) ||
      readRecordCount(bytes, at) === 0 ||
      (isTransactional(bytes, at) && aborting.has(producer));
    const length = isDropped ? BATCH_HEADER_BYTES : end - at;
    if (length > limits.batchBytesMax) {
      next = readBaseOffset(bytes, at);
      const message = `the batch at offset ${next} has ${length} bytes, and this node takes ${limits.batchBytesMax}; raise limits.frameBytes or memory`;
      obstacle = { isCorrupt: false, message };
      break;
    }
    if (kept < at) bytes.copyWithin(kept, at, at + length);
    if (isDropped || producer !== NO_PRODUCER) anonymize(bytes.subarray(kept, kept + length), isDropped, crc32c);
    kept += length;
    at = end;
  }
  return { bytes: bytes.subarray(0, kept), next: kept > 0 ? next : limits.from, obstacle };
}

function obstacleAt(
  bytes: Uint8Array,
  at: number,
  end: number,
  next: number,
  { from }: CopyLimits,
  crc32c: Crc32c,
): Copyable['obstacle'] {
  const magic = readMagic(bytes, at);
  if (magic !== BATCH_MAGIC)
    return {
      isCorrupt: magic > BATCH_MAGIC,
      message: `offset ${next} has message format ${magic}; only format 2, from Kafka 0.11 on, can be copied`,
    };
  if (end < 0) return null;
  const base = readBaseOffset(bytes, at);
  const isSound =
    hasValidCrc(bytes, at, crc32c) &&
    readLastOffsetDelta(bytes, at) >= 0 &&
    readRecordCount(bytes, at) >= 0 &&
    base >= (at === 0 ? 0 : next) &&
    readNextOffset(bytes, at) > next;
  if (!isSound) return { isCorrupt: true, message: `the batch after offset ${next} is corrupt` };
  if (base - from <= RANGE_OFFSETS_MAX && Number.isSafeInteger(readMaxTimestamp(bytes, at))) return null;
  return { isCorrupt: false, message: `the batch at offset ${base} has an offset or timestamp that is out of range` };
}

function anonymize(batch: Uint8Array, isEmptied: boolean, crc32c: Crc32c): void {
  writeInt16(batch, 21, isEmptied ? 0 : readAttributes(batch) & ~TRANSACTIONAL_FLAG);
  // The producer fields, and the timestamps of an empty batch, are -1.
  batch.fill(0xff, isEmptied ? 27 : 43, 57);
  if (isEmptied) {
    writeInt32(batch, 8, BATCH_HEADER_BYTES - 12);
    writeInt32(batch, 57, 0);
  }
  writeInt32(batch, 17, crc32c(batch.subarray(BATCH_CHECKED_FROM)));
}

/** Splits uncompressed batches around the records at the offsets. The other records keep their offsets. */
export function withoutRecords(bytes: Uint8Array, offsets: ReadonlySet<number>, crc32c: Crc32c): Uint8Array {
  const kept: Uint8Array[] = [];
  for (const batch of batchesIn(bytes)) {
    const runs: { readonly base: number; readonly builder: BatchBuilder }[] = [];
    let isSplit = false;
    for (
      const record = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
      !isCompressed(batch) && record.next();
    ) {
      isSplit ||= offsets.has(record.offset);
      if (offsets.has(record.offset)) continue;
      const last = runs.at(-1);
      if (!last || last.base + last.builder.count < record.offset)
        runs.push({ base: record.offset, builder: new BatchBuilder(0) });
      runs.at(-1)?.builder.add(record.timestamp, record.key, record.value, record.headers);
    }
    if (!isSplit) kept.push(batch);
    for (const { base, builder } of isSplit ? runs : []) {
      const part = builder.finish(crc32c);
      stampBatch(part, 0, id(base), readEpoch(batch));
      kept.push(part);
    }
  }
  return Buffer.concat(kept);
}

/** The last batch with records that a copy has. Finding it at the source shows that the source is still the same log. */
export interface Anchor {
  readonly base: number;
  readonly next: number;
  readonly count: number;
  readonly crc: number;
  readonly bytes: number;
  /** Compaction has given it a delete horizon, which changes the checksum. */
  readonly isRewritten: boolean;
}

export const anchorOf = (batch: Uint8Array): Anchor => ({
  base: readBaseOffset(batch),
  next: readNextOffset(batch),
  count: readRecordCount(batch),
  crc: readCrc(batch),
  bytes: batchEnd(batch, 0),
  isRewritten: (readAttributes(batch) & DELETE_HORIZON_FLAG) !== 0,
});

export function lastAnchorIn(bytes: Uint8Array): Anchor | null {
  let last = -1;
  for (let at = 0; at < bytes.length; at = batchEnd(bytes, at)) if (readRecordCount(bytes, at) > 0) last = at;
  return last < 0 ? null : anchorOf(bytes.subarray(last));
}

/**
 * Checks the source's batches from the anchor on against a copy that ends at `end`.
 * @param isCompacted either side may have removed records.
 */
export function hasDiverged(anchor: Anchor, end: number, bytes: Uint8Array, isCompacted: boolean): boolean {
  let isFound = false;
  for (const batch of batchesIn(bytes)) {
    const found = anchorOf(batch);
    if (found.base >= end) break;
    if (found.count === 0) continue;
    if (found.base >= anchor.next && isCompacted && found.next <= end) continue;
    if (found.base !== anchor.base || found.next !== anchor.next) return true;
    const mayDiffer = isCompacted && (found.count !== anchor.count || found.isRewritten || anchor.isRewritten);
    if (found.crc !== anchor.crc && !mayDiffer) return true;
    isFound = true;
  }
  return !isFound && !isCompacted;
}
