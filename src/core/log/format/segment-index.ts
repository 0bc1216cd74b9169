/**
 * A loaded segment index: one entry per batch, searchable by offset and timestamp. Corrupt entries are replaced in
 * memory by placeholders for the offset range between their intact neighbours.
 */
import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { findEntry } from '../partition/chunk.ts';
import {
  COMPACTED_FLAG,
  DAMAGED_FLAG,
  ENTRY_BYTES,
  type Entry,
  INDEX_SEED,
  isEntryValid,
  readEntry,
  readEntryFlags,
  readEntryMaxTimestamp,
  writeEntry,
} from './entry.ts';

export interface SegmentIndexPosition {
  readonly partition: PartitionId;
  readonly base: Offset;
  /** The segment's end offset, or null if it must be derived from the index. */
  readonly end: Offset | null;
}

export class SegmentIndex {
  readonly bytes: Uint8Array;
  readonly count: number;
  /** Offset ranges whose entries are corrupt or flagged as damaged, ascending. */
  readonly damaged: (readonly [Offset, Offset])[] = [];
  /** Number of valid entries before the first corrupt one. */
  readonly validCount: number;
  /** Number of corrupt trailing entries. Their offsets are unknown, and `count` excludes them. */
  readonly lostAtEnd: number;

  /** @param bytes the index file. Corrupt entries are overwritten in place. */
  constructor(bytes: Uint8Array, location: SegmentIndexPosition, crc32c: Crc32c) {
    this.bytes = bytes;
    const validEntry = (index: number): Entry | null => {
      const at = index * ENTRY_BYTES;
      if (!isEntryValid(bytes, at, INDEX_SEED, crc32c)) return null;
      const entry = readEntry(bytes, at);
      return entry.partition === location.partition && entry.segment <= entry.base ? entry : null;
    };
    const whole = Math.floor(bytes.length / ENTRY_BYTES);
    let count = 0;
    let next = location.base;
    let position = 0;
    let prefix = -1;
    for (let index = 0; index < whole; index++) {
      const entry = validEntry(index);
      // Offsets and positions must increase. A gap between two valid entries counts as damage.
      if (entry === null || entry.base < next || entry.position < position) {
        if (prefix < 0) prefix = index;
        continue;
      }
      const isGap = entry.base > next && (count < index || (entry.flags & COMPACTED_FLAG) === 0);
      if (isGap && prefix < 0) prefix = index;
      if (isGap) this.#fill(count, index, next, entry);
      if ((entry.flags & DAMAGED_FLAG) !== 0) this.damaged.push([entry.base, entry.next]);
      count = index + 1;
      next = entry.next;
      position = entry.position + entry.length;
    }
    this.validCount = prefix < 0 ? whole : prefix;
    this.lostAtEnd = whole - count;
    if (location.end !== null && next < location.end) this.damaged.push([next, location.end]);
    this.count = count;
  }

  /** Replaces the corrupt entries [from, to) with empty placeholders that each span the whole lost range. */
  #fill(from: number, to: number, base: Offset, successor: Entry): void {
    this.damaged.push([base, successor.base]);
    for (let index = from; index < to; index++) {
      const lost = { ...successor, base, next: successor.base, length: 0, flags: DAMAGED_FLAG };
      writeEntry(this.bytes, index * ENTRY_BYTES, lost, INDEX_SEED);
    }
  }

  entry(index: number): Entry {
    return readEntry(this.bytes, index * ENTRY_BYTES);
  }

  isDamaged(index: number): boolean {
    return (readEntryFlags(this.bytes, index * ENTRY_BYTES) & DAMAGED_FLAG) !== 0;
  }

  /** Index of the batch that contains or follows `offset`; `count` if there is none. */
  indexOf(offset: number): number {
    return findEntry(this.bytes, this.count, offset);
  }

  /** Index of the first batch from `index` on with a record of `timestamp` or later; `count` when there is none. */
  indexOfTime(timestamp: number, index: number): number {
    return findTime(this.bytes, this.count, timestamp, index);
  }

  /** Largest timestamp of the batches from `index` on, or -1. */
  newestFrom(index: number): number {
    let newest = -1;
    for (let at = index; at < this.count; at++)
      newest = Math.max(newest, readEntryMaxTimestamp(this.bytes, at * ENTRY_BYTES));
    return newest;
  }
}

/** Finds the first entry that reaches `timestamp`. The search is linear because timestamps are unordered. */
export function findTime(entries: Uint8Array, count: number, timestamp: number, from: number): number {
  for (let index = from; index < count; index++)
    if (readEntryMaxTimestamp(entries, index * ENTRY_BYTES) >= timestamp) return index;
  return count;
}
