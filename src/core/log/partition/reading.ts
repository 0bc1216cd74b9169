/** Plans reads and timestamp lookups. Consumers get only whole, undamaged batches below the high watermark. */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import { COMPACTED_FLAG, ENTRY_BYTES, type Entry, mismatch, readEntryMaxTimestamp } from '../format/entry.ts';
import { findTime, type SegmentIndex } from '../format/segment-index.ts';
import type { Chunk } from './chunk.ts';
import type { PartitionLog } from './partition-log.ts';
import type { Segment } from './segment.ts';

export type Located =
  | { readonly kind: 'end' }
  /** The batches `from` to `to` (exclusive) of the chunk. */
  | { readonly kind: 'chunk'; readonly chunk: Chunk; readonly from: number; readonly to: number }
  /** The offset must be read from disk through the segment index. */
  | { readonly kind: 'segment'; readonly segment: Segment }
  /** The offset must be read from the journal's packs. */
  | { readonly kind: 'packed' };

/** Locates `offset` in memory or on disk, for a consumer that may see offsets below `upTo`. */
export function locate(
  log: PartitionLog,
  offset: Offset,
  bytesMax: number,
  upTo: Offset = log.highWatermark,
): Result<Located> {
  if (offset < log.logStartOffset || offset > log.logEndOffset)
    return failed(
      'OFFSET_OUT_OF_RANGE',
      `offset ${offset} is not between ${log.logStartOffset} and ${log.logEndOffset}`,
    );
  if (offset >= upTo) return ok({ kind: 'end' });
  const damage = damageAt(log, offset);
  if (damage !== null) return damagedFault(damage[0], damage[1]);
  const first = log.chunks[0];
  if (first !== undefined && offset >= first.first) {
    const chunk = chunkOf(log, offset);
    return ok(chunk === null ? { kind: 'end' } : choose(log, chunk, offset, bytesMax, upTo));
  }
  const segment = segmentOf(log, offset);
  if (segment === null) return damagedFault(offset, nextBase(log, offset));
  return ok(offset >= segment.indexedTo && offset < log.packedTo ? { kind: 'packed' } : { kind: 'segment', segment });
}

/** Locates `offset` in a chunk that was read from the packs. */
export function locateIn(
  log: PartitionLog,
  chunk: Chunk,
  offset: Offset,
  bytesMax: number,
  upTo: Offset,
): Result<Located> {
  const damage = damageAt(log, offset);
  return damage === null ? ok(choose(log, chunk, offset, bytesMax, upTo)) : damagedFault(damage[0], damage[1]);
}

/** End of a gap between segments. Such a gap is reported as damage, or consumers would retry it forever. */
function nextBase(log: PartitionLog, offset: Offset): Offset {
  return log.segments.find(({ base }) => base > offset)?.base ?? log.logEndOffset;
}

function damagedFault(first: Offset, end: Offset): Result<never> {
  return failed('DATA_DAMAGED', `offsets ${first} to ${end - 1} do not match their checksums`);
}

function chunkOf(log: PartitionLog, offset: Offset): Chunk | null {
  for (let index = log.chunks.length - 1; index >= 0; index--) {
    const chunk = log.chunks[index];
    if (chunk !== undefined && chunk.first <= offset && offset < chunk.next) return chunk;
  }
  return null;
}

export function segmentOf(log: PartitionLog, offset: Offset): Segment | null {
  return log.segments.find((segment) => segment.base <= offset && offset < segment.end) ?? null;
}

function choose(log: PartitionLog, chunk: Chunk, offset: Offset, bytesMax: number, upTo: Offset): Located {
  const limit = Math.min(upTo, nextDamage(log, offset));
  const from = chunk.indexOf(offset);
  const begins = from < chunk.count ? chunk.endAt(from) - chunk.batchAt(from).length : 0;
  let to = from;
  while (to < chunk.count && chunk.nextAt(to) <= limit && (to === from || chunk.endAt(to) - begins <= bytesMax)) to++;
  return to === from ? { kind: 'end' } : { kind: 'chunk', chunk, from, to };
}

export function damageAt(log: PartitionLog, offset: Offset): readonly [Offset, Offset] | null {
  return log.damaged.find(([first, end]) => first <= offset && offset < end) ?? null;
}

function nextDamage(log: PartitionLog, offset: Offset): number {
  return log.damaged.find(([first]) => first > offset)?.[0] ?? Number.POSITIVE_INFINITY;
}

/** Notes a range that must not be served; ranges stay ascending and do not overlap. */
export function noteDamage(log: PartitionLog, first: Offset, end: Offset): void {
  if (first >= end || log.damaged.some((range) => range[0] <= first && end <= range[1])) return;
  log.damaged = [...log.damaged.filter((range) => range[1] <= first || range[0] >= end), [first, end] as const];
  log.damaged.sort((a, b) => a[0] - b[0]);
}

/** A disk read covering index entries [from, to) of one segment. */
export interface ReadPlan {
  readonly from: number;
  readonly to: number;
  readonly position: number;
  readonly length: number;
}

/** Chooses the batches to read from disk once the segment index is loaded. */
export function planRead(
  log: PartitionLog,
  segmentIndex: SegmentIndex,
  offset: Offset,
  bytesMax: number,
  upTo: Offset = log.highWatermark,
): Result<ReadPlan | null> {
  const from = segmentIndex.indexOf(offset);
  const damage = damageAt(log, offset);
  if (damage !== null && from >= segmentIndex.count) return damagedFault(offset, damage[1]);
  if (from >= segmentIndex.count) return ok(null);
  const first = segmentIndex.entry(from);
  if (segmentIndex.isDamaged(from) || (first.base > offset && (first.flags & COMPACTED_FLAG) === 0)) {
    return damagedFault(offset, first.next);
  }
  const limit = Math.min(upTo, nextDamage(log, offset));
  let to = from + 1;
  let end = first.position + first.length;
  for (; to < segmentIndex.count && !segmentIndex.isDamaged(to); to++) {
    const entry = segmentIndex.entry(to);
    if (entry.next > limit || entry.position !== end || entry.position + entry.length - first.position > bytesMax)
      break;
    end = entry.position + entry.length;
  }
  return ok({ from, to, position: first.position, length: end - first.position });
}

/**
 * Verifies the bytes read for `plan` against the index.
 * @returns the length and end offset of the valid batches, and the first corrupt entry, if any.
 */
export function checkRead(
  log: PartitionLog,
  segmentIndex: SegmentIndex,
  plan: ReadPlan,
  bytes: Uint8Array,
): { readonly length: number; readonly next: Offset; readonly wrong: Entry | null } {
  let length = 0;
  let next = segmentIndex.entry(plan.from).base;
  for (let index = plan.from; index < plan.to; index++) {
    const entry = segmentIndex.entry(index);
    if (mismatch(entry, bytes, length, log.tools.crc32c) !== null) return { length, next, wrong: entry };
    length += entry.length;
    next = entry.next;
  }
  return { length, next, wrong: null };
}

/** The first segment with offsets from `from` on that has a record of `timestamp` or later; null when none has. */
export function segmentOfTime(log: PartitionLog, timestamp: number, from: Offset): Segment | null {
  return log.segments.find((segment) => segment.end > from && segment.maxTimestamp >= timestamp) ?? null;
}

/** Base offset of the first batch in these chunks, of `segment` and committed, with a record of `timestamp` or later. */
export function timeInChunks(
  log: PartitionLog,
  chunks: readonly Chunk[],
  segment: Segment,
  timestamp: number,
): Offset | null {
  for (const chunk of chunks) {
    if (chunk.segment !== segment) continue;
    const index = findTime(chunk.entries, chunk.count, timestamp, chunk.indexOf(log.readableFrom));
    if (index < chunk.count) return chunk.nextAt(index) <= log.highWatermark ? chunk.baseAt(index) : null;
  }
  return null;
}

/** The largest timestamp visible to consumers, or -1. For a partly visible segment, only the batches in `chunks` count. */
export function newestTime(log: PartitionLog, chunks: readonly Chunk[] = log.chunks): number {
  let newest = -1;
  for (const segment of log.segments)
    if (segment.base >= log.readableFrom && segment.end <= log.highWatermark)
      newest = Math.max(newest, segment.maxTimestamp);
  for (const chunk of chunks)
    for (
      let index = chunk.indexOf(log.readableFrom);
      index < chunk.count && chunk.nextAt(index) <= log.highWatermark;
      index++
    )
      newest = Math.max(newest, readEntryMaxTimestamp(chunk.entries, index * ENTRY_BYTES));
  return newest;
}

/**
 * Bytes from `offset` to the end of the log. Exact if the offset is cached, otherwise interpolated within its segment.
 */
export function bytesFrom(log: PartitionLog, offset: Offset): number {
  let bytes = 0;
  for (const segment of log.segments) {
    if (segment.end <= offset || segment.end === segment.base) continue;
    if (segment.base >= offset) bytes += segment.bytes;
    else bytes += segment.bytes - positionOf(log, segment, offset);
  }
  return bytes;
}

function positionOf(log: PartitionLog, segment: Segment, offset: Offset): number {
  for (const chunk of log.chunks) {
    if (chunk.segment !== segment || offset < chunk.first || offset >= chunk.next) continue;
    const index = chunk.indexOf(offset);
    return chunk.endAt(index) - chunk.batchAt(index).length;
  }
  return Math.floor((segment.bytes * (offset - segment.base)) / (segment.end - segment.base));
}

/** Size of the batches above the high watermark, which are all in memory. */
export function uncommittedBytes({ chunks, highWatermark }: PartitionLog): number {
  let bytes = 0;
  for (let index = chunks.length - 1; index >= 0; index--) {
    const chunk = chunks[index] as Chunk;
    if (chunk.next <= highWatermark) break;
    bytes += chunk.used - chunk.positionAt(chunk.indexOf(highWatermark));
  }
  return bytes;
}

/** The size of the local log without its hidden records. */
export const readableBytes = (log: PartitionLog): number =>
  log.readableFrom > log.logStartOffset ? bytesFrom(log, log.readableFrom) : log.sizeBytes;
