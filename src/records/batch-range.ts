/** Checks and adapts the batches of another log that are appended at their own offsets, as by a restore. */

import { writeInt32 } from '../base/bytes.ts';
import type { Crc32c } from '../base/crc.ts';
import { type Fault, fault } from '../model/faults.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  batchEnd,
  batchesIn,
  hasValidCrc,
  NO_PRODUCER,
  readBaseOffset,
  readLastOffsetDelta,
  readMagic,
  readMaxTimestamp,
  readNextOffset,
  readProducerEpoch,
  readProducerId,
  readRecordCount,
} from './batch.ts';
import { isControl, readCoordinatorEpoch } from './control.ts';
import { Records } from './record.ts';

/** Whole batches in offset order. The offsets from `start` up to `end` that none of them covers are gaps. */
export interface BatchRange {
  readonly start: number;
  readonly end: number;
  readonly bytes: Uint8Array;
}

/** A gap takes one empty batch for each 2^31 offsets, so this bounds the work of one range. */
export const RANGE_OFFSETS_MAX = 2 ** 40;

export function checkRange({ start, end, bytes }: BatchRange, crc32c: Crc32c): Fault | null {
  if (end < start || end - start > RANGE_OFFSETS_MAX)
    return fault('INVALID_REQUEST', `the range is ${start} to ${end}; it must have 0 to ${RANGE_OFFSETS_MAX} offsets`);
  for (let at = 0, next = start; at < bytes.length; at = batchEnd(bytes, at)) {
    const problem = problemOf(bytes, at, crc32c);
    if (problem !== null) return fault('CORRUPT_BATCH', `the batch after offset ${next} ${problem}`);
    const base = readBaseOffset(bytes, at);
    if (!(base >= next && readNextOffset(bytes, at) <= end))
      return fault('CORRUPT_BATCH', `the batch at offset ${base} is not within ${next} to ${end}`);
    next = readNextOffset(bytes, at);
  }
  return null;
}

function problemOf(bytes: Uint8Array, at: number, crc32c: Crc32c): string | null {
  if (batchEnd(bytes, at) < 0) return 'is truncated';
  if (readMagic(bytes, at) !== BATCH_MAGIC || !hasValidCrc(bytes, at, crc32c)) return 'does not match its checksum';
  const producer: number = readProducerId(bytes, at);
  const isSound =
    readLastOffsetDelta(bytes, at) >= 0 &&
    Number.isSafeInteger(readMaxTimestamp(bytes, at)) &&
    (producer === NO_PRODUCER ||
      (Number.isSafeInteger(producer) && producer >= 0 && readProducerEpoch(bytes, at) >= 0));
  return isSound ? null : 'has an invalid header';
}

/** A log that ends inside one of the range's batches is no copy of their log. */
export function checkContinuation({ bytes }: BatchRange, logEnd: number): Fault | null {
  for (const batch of batchesIn(bytes))
    if (readBaseOffset(batch) < logEnd && logEnd < readNextOffset(batch) && readRecordCount(batch) > 0)
      return fault('INVALID_REQUEST', `the log ends at ${logEnd}, inside the batch at offset ${readBaseOffset(batch)}`);
  return null;
}

/** Another cluster's coordinator epoch in a transaction marker would fence this cluster's coordinators. */
export function withoutCoordinatorEpoch(batch: Uint8Array, crc32c: Crc32c): Uint8Array {
  if (!isControl(batch) || readCoordinatorEpoch(batch) === 0) return batch;
  const copy = new Uint8Array(batch);
  const records = new Records(copy, copy.subarray(BATCH_HEADER_BYTES));
  records.next();
  writeInt32(records.value as Uint8Array, 2, 0);
  writeInt32(copy, 17, crc32c(copy.subarray(BATCH_CHECKED_FROM)));
  return copy;
}
