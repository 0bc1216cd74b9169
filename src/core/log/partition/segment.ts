/** In-memory state of a segment: how far it is appended, written, fsynced and indexed. */
import type { Offset } from '../../../model/ids.ts';
import type { SegmentRecord } from '../format/manifest.ts';

export interface Segment {
  readonly base: Offset;
  /** Incremented by each compaction. A compacted segment may have offset gaps. */
  readonly generation: number;
  /** When the segment was opened, in ms since the Unix epoch. */
  readonly openedAt: number;

  // Appended state, which may be only in memory.
  /** Exclusive end offset. */
  end: Offset;
  bytes: number;
  entries: number;
  /** Newest timestamp of its records; -1 when none has one. */
  maxTimestamp: number;
  /** Time from which the segment ages; see segment-age.ts. Null (unknown) only during recovery. */
  agesFrom: number | null;
  /** The longest time by which the append of a batch followed its base timestamp. */
  lateMs: number;
  /** Closed to appends. */
  rolled: boolean;
  /** Earliest delete horizon in the segment, or -1. */
  readonly tombstonesUntil: number;

  // State on disk.
  /** The segment and index files exist durably. */
  created: boolean;
  /** Bytes written to the file. */
  written: number;
  /** Bytes fsynced. */
  synced: number;
  /** End offset and entry count of the fsynced index. These batches no longer need the journal. */
  indexedTo: Offset;
  indexed: number;
}

export function openSegment(base: Offset, now: number): Segment {
  return {
    base,
    generation: 0,
    tombstonesUntil: -1,
    openedAt: now,
    end: base,
    bytes: 0,
    entries: 0,
    maxTimestamp: -1,
    agesFrom: -1,
    lateMs: 0,
    rolled: false,
    created: false,
    written: 0,
    synced: 0,
    indexedTo: base,
    indexed: 0,
  };
}

/** A sealed segment is rolled and fully indexed. */
export function isSealed(segment: Segment): boolean {
  return segment.rolled && segment.indexedTo === segment.end;
}

export function fromRecord(record: SegmentRecord): Segment {
  return {
    base: record.base,
    generation: record.generation,
    tombstonesUntil: record.tombstonesUntil,
    openedAt: record.openedAt,
    end: record.end,
    bytes: record.bytes,
    entries: record.entries,
    maxTimestamp: record.maxTimestamp,
    agesFrom: record.agesFrom ?? null,
    lateMs: record.lateMs ?? 0,
    rolled: record.sealed,
    created: true,
    written: record.bytes,
    synced: record.bytes,
    indexedTo: record.end,
    indexed: record.entries,
  };
}

export function toRecord(segment: Segment): SegmentRecord {
  const { base, generation, end, bytes, entries, maxTimestamp, openedAt, tombstonesUntil, agesFrom, lateMs } = segment;
  const sealed = isSealed(segment);
  return { base, generation, end, bytes, entries, maxTimestamp, openedAt, sealed, tombstonesUntil, agesFrom, lateMs };
}
