/**
 * Read-only partition checks for `log dump` and `log verify`: index entries, batches, padding, and agreement with the
 * manifest.
 */
import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import {
  COMPACTED_FLAG,
  DAMAGED_FLAG,
  ENTRY_BYTES,
  type Entry,
  INDEX_SEED,
  isEntryValid,
  mismatch,
  readEntry,
} from '../format/entry.ts';
import type { SegmentRecord } from '../format/manifest.ts';

export interface Finding {
  /**
   * `damage`: corrupt bytes. `torn`: an unacknowledged write interrupted by a crash. `unclear`: either of these;
   * recovery treats it as torn. `note`: informational.
   */
  readonly kind: 'damage' | 'torn' | 'unclear' | 'note';
  /** Path relative to the data folder. */
  readonly file: string;
  /** File position of the affected structure. */
  readonly position: number;
  /** The affected partition and offset range [offset, next), if known. */
  readonly partition?: PartitionId;
  readonly offset?: Offset;
  readonly next?: Offset;
  readonly what: string;
}
/** Appended to the description of an `unclear` finding. */
export const UNCLEAR = 'cannot tell whether a crash cut it short or it was acknowledged and damaged later';
export type Report = (finding: Finding) => void;

/** Context for inspecting one file. */
export interface Inspected {
  readonly file: string;
  readonly partition: PartitionId;
  /** Base offset of the segment. */
  readonly base: Offset;
  readonly crc32c: Crc32c;
  readonly report: Report;
}

/** Returns the valid entries of a segment index and reports the others. */
export function inspectSegmentIndex(bytes: Uint8Array, indexFile: Inspected): Entry[] {
  const { file, partition, base, report } = indexFile;
  const entries: Entry[] = [];
  const used = usedBytes(bytes);
  let previous: Entry | null = null;
  let lost = false;
  for (let at = 0; at < used; at += ENTRY_BYTES) {
    const expected: Offset = previous?.next ?? base;
    const wrong = entryFault(bytes, at, previous, indexFile);
    if (wrong !== null)
      report({ kind: 'damage', file, position: at, partition, offset: expected, what: `entry: ${wrong}` });
    lost = lost || wrong !== null;
    if (wrong !== null) continue;
    const entry = readEntry(bytes, at);
    // A gap after a corrupt entry has already been reported.
    if (entry.base > expected && !lost && !isCompacted(entry))
      reportGap(expected, entry.base, { ...indexFile, position: at });
    lost = false;
    previous = entry;
    entries.push(entry);
  }
  return entries;
}

/** Whether compaction may have left an offset gap before this entry. */
export const isCompacted = (entry: Entry): boolean => (entry.flags & COMPACTED_FLAG) !== 0;

/** Reports a range of offsets missing from the middle of the log. */
export function reportGap(
  offset: Offset,
  next: Offset,
  place: Omit<Inspected, 'base' | 'crc32c'> & { position: number },
): void {
  const { file, partition, position, report } = place;
  report({ kind: 'damage', file, position, partition, offset, next, what: 'no batch holds these offsets' });
}

/** Length without trailing zero padding, rounded up to whole entries. */
function usedBytes(bytes: Uint8Array): number {
  let used = bytes.length;
  while (used > 0 && bytes[used - 1] === 0) used--;
  return Math.ceil(used / ENTRY_BYTES) * ENTRY_BYTES;
}

function entryFault(bytes: Uint8Array, at: number, previous: Entry | null, indexFile: Inspected): string | null {
  if (at + ENTRY_BYTES > bytes.length) return 'it is truncated';
  if (!isEntryValid(bytes, at, INDEX_SEED, indexFile.crc32c)) return 'checksum mismatch';
  const entry = readEntry(bytes, at);
  if (entry.partition !== indexFile.partition) return `it belongs to partition ${entry.partition}`;
  if (entry.segment !== indexFile.base) return `it belongs to segment ${entry.segment}`;
  if (entry.base < (previous?.next ?? indexFile.base)) return `its offset ${entry.base} does not follow the one before`;
  const end = previous === null ? 0 : previous.position + previous.length;
  return entry.position < end ? `its position ${entry.position} does not follow the one before` : null;
}

/** End of the last batch verified. `offset` is null after a damaged batch, whose true extent is unknown. */
export interface Reached {
  readonly position: number;
  readonly offset: Offset | null;
}

/**
 * Verifies batches against their entries, and that gaps between them are zero. `bytes` covers the segment from
 * `from.position` to the end of the last batch.
 */
export function inspectBatches(entries: readonly Entry[], bytes: Uint8Array, from: Reached, segment: Inspected): void {
  let reached = from;
  for (const entry of entries) {
    const at = entry.position - from.position;
    // Skip the gap if an entry is missing, because the gap then contains that entry's batch.
    // Before the first entry, it may contain deleted batches that a recovery did not index.
    if (entry.base === reached.offset || (reached.offset !== null && reached.position > 0 && isCompacted(entry)))
      inspectZeros(bytes.subarray(reached.position - from.position, at), reached.position, segment, entry.base);
    const wrong = mismatch(entry, bytes, at, segment.crc32c);
    const flagged = (entry.flags & DAMAGED_FLAG) !== 0;
    if (wrong !== null || flagged) reportBatch(entry, wrong ?? 'was damaged when it came from the journal', segment);
    reached = reachedAfter(entry);
  }
}

export function reachedAfter(entry: Entry): Reached {
  const flagged = (entry.flags & DAMAGED_FLAG) !== 0;
  return { position: entry.position + entry.length, offset: flagged ? null : entry.next };
}

export function reportBatch(entry: Entry, wrong: string, segment: Inspected): void {
  segment.report({
    kind: 'damage',
    file: segment.file,
    position: entry.position,
    partition: entry.partition,
    offset: entry.base,
    next: entry.next,
    what: `batch of ${entry.length} bytes: ${wrong}`,
  });
}

/** Reports the first non-zero padding byte. `start` is the padding's file position and `offset` the next record. */
export function inspectZeros(bytes: Uint8Array, start: number, place: Inspected, offset: Offset): void {
  const at = firstNonZero(bytes);
  if (at < 0) return;
  const { file, partition, report } = place;
  report({ kind: 'damage', file, position: start + at, partition, offset, what: 'padding is not zero' });
}

/** Index of the first byte that is not zero, -1 when there is none. */
export function firstNonZero(bytes: Uint8Array): number {
  for (let at = 0; at < bytes.length; at++) if (bytes[at] !== 0) return at;
  return -1;
}

/**
 * Compares the manifest's record of a segment with its index. An open segment may have grown since the manifest was
 * written, and its recorded size may include unindexed bytes.
 */
export function inspectRecord(record: SegmentRecord, entries: readonly Entry[], indexFile: Inspected): void {
  const end = entries.at(-1)?.next ?? record.base;
  const last = entries.at(-1);
  const bytes = last === undefined ? 0 : last.position + last.length;
  const { file, partition, report } = indexFile;
  const position = entries.length * ENTRY_BYTES;
  const missing = entries.length < record.entries || end < record.end || (record.sealed && bytes < record.bytes);
  const extra = record.sealed && (entries.length > record.entries || end > record.end || bytes > record.bytes);
  if (!missing && !extra) return;
  const recorded = `${record.entries} batches up to offset ${record.end} in ${record.bytes} bytes`;
  const found = `${entries.length} up to ${end} in ${bytes}`;
  report({
    kind: 'damage',
    file,
    position,
    partition,
    offset: end,
    what: `the manifest lists ${recorded}, found ${found}`,
  });
}

/** A half-open offset range. */
export type Range = readonly [Offset, Offset];

/** Returns the gaps between `begin` and the end of the last range. */
export function gapsIn(ranges: readonly Range[], begin: Offset): Range[] {
  const gaps: Range[] = [];
  let reached = begin;
  for (const [from, to] of ranges.toSorted((one, other) => one[0] - other[0])) {
    if (from > reached) gaps.push([reached, from]);
    if (to > reached) reached = to;
  }
  return gaps;
}
