/** Verifies part of a segment against its index entries. Runs in a pool thread. */
import type { Crc32c } from '../../../base/crc.ts';
import { ENTRY_BYTES, mismatch, readEntry } from '../format/entry.ts';

export interface ScanPiece {
  /** Consecutive index entries, already verified. */
  readonly entries: Uint8Array;
  /** The corresponding batches, contiguous and in shared memory to avoid a copy. */
  readonly bytes: Uint8Array;
}

/** @returns indexes of the entries whose batches do not match. */
export function scanPiece({ entries, bytes }: ScanPiece, crc32c: Crc32c): number[] {
  const bad: number[] = [];
  let at = 0;
  for (let index = 0; index * ENTRY_BYTES < entries.length; index++) {
    const entry = readEntry(entries, index * ENTRY_BYTES);
    if (mismatch(entry, bytes, at, crc32c) !== null) bad.push(index);
    at += entry.length;
  }
  return bad;
}
