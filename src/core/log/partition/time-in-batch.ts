/** Finds the first record at or after a timestamp within one batch, for ListOffsets. */

import type { Offset } from '../../../model/ids.ts';
import {
  codecOf,
  LOG_APPEND_TIME_FLAG,
  readAttributes,
  readBaseOffset,
  readBaseTimestamp,
  readMaxTimestamp,
} from '../../../records/batch.ts';
import type { Codecs } from '../../../records/batch-policy.ts';
import { OpenBatch } from '../compaction/batch-filter.ts';

export interface TimePiece {
  readonly batch: Uint8Array;
  /** In ms since the Unix epoch. */
  readonly time: number;
  /** The log start offset. Earlier records are ignored. */
  readonly from: Offset;
}
export interface TimeFound {
  readonly offset: Offset;
  readonly timestamp: number;
}

/** Whether the lookup needs no decompression, and so no pool thread. */
export function isOpenForTime(batch: Uint8Array): boolean {
  const attributes = readAttributes(batch);
  return codecOf(attributes) === 'none' || (attributes & LOG_APPEND_TIME_FLAG) !== 0;
}

/**
 * Falls back to the start of the batch if it cannot be decoded, so the result may be early but never skips a record.
 */
export function firstOfTime({ batch, time, from }: TimePiece, codecs: Codecs): TimeFound {
  const base = readBaseOffset(batch);
  const whole = { offset: Math.max(base, from) as Offset, timestamp: readMaxTimestamp(batch) };
  const open = (readAttributes(batch) & LOG_APPEND_TIME_FLAG) !== 0 ? null : OpenBatch.open(batch, codecs);
  let found: TimeFound | null = null;
  const first = readBaseTimestamp(batch);
  open?.each(({ offsetDelta, timestampDelta }) => {
    const offset = (base + offsetDelta) as Offset;
    if (found === null && offset >= from && first + timestampDelta >= time)
      found = { offset, timestamp: first + timestampDelta };
  });
  return found ?? whole;
}
