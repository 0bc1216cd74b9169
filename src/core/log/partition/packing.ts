/**
 * A partition's side of packs: which batches may go into one, and how they return to memory. Only committed and durable
 * batches are packed, so a truncation never reaches them. They keep their place in the segment, whose file they enter
 * in an ordinary flush once they are back in a chunk.
 */
import { assert } from '../../../base/assert.ts';
import type { Offset } from '../../../model/ids.ts';
import { BLOCK_BYTES, KIB, MIB } from '../../../model/limits.ts';
import { CHECKPOINT_NUMBER_MAX } from '../format/checkpoint.ts';
import { DAMAGED_FLAG, ENTRY_BYTES, readEntryEpoch, readEntryFlags } from '../format/entry.ts';
import { clip, EXTENT_OFFSETS_MAX, type Extent } from '../format/pack.ts';
import { type Allocate, Chunk, ceilBlock, type Memory } from './chunk.ts';
import type { PartitionLog } from './partition-log.ts';
import { noteDamage } from './reading.ts';
import type { TailBatch } from './replay.ts';
import type { Segment } from './segment.ts';

/** A partition with more new bytes than this writes them to its segment, which costs no more than a later merge. */
const NEW_BYTES_MAX = 128 * KIB;
/** A partition merges when it has this many bytes in packs, because a merge needs them all in memory. */
export const PACKED_BYTES_MAX = MIB;

/** An extent in a chunk. */
export interface Packable {
  readonly extent: Extent;
  readonly entries: Uint8Array;
  readonly bytes: Uint8Array;
  readonly memory: Memory;
}

/** Returns the extents that are ready for a pack, in offset order, or null if the log must flush to its segments. */
export function packables(log: PartitionLog): Packable[] | null {
  const { active: segment, partition, checkpoint } = log;
  if (segment === undefined || log.packState === 'loading' || !isPlain(log, segment)) return null;
  const from = log.flushedTo();
  const upTo = Math.min(log.highWatermark, log.durable);
  const found: Packable[] = [];
  for (const chunk of log.chunks) {
    if (chunk.next <= from) continue;
    for (let first = chunk.indexOf(from); first < chunk.count && chunk.nextAt(first) <= upTo; ) {
      const end = runEnd(chunk, first, upTo);
      const [base, position] = [chunk.baseAt(first), chunk.positionAt(first)];
      if (end === first || base !== (found.at(-1)?.extent.next ?? from)) return null;
      const length = chunk.endAt(end - 1) - position;
      const epoch = readEntryEpoch(chunk.entries, first * ENTRY_BYTES);
      const next = chunk.nextAt(end - 1);
      found.push({
        extent: {
          partition,
          checkpoint,
          base,
          next,
          segment: segment.base,
          position,
          length,
          count: end - first,
          epoch,
        },
        entries: chunk.entries.subarray(first * ENTRY_BYTES, end * ENTRY_BYTES),
        bytes: chunk.memory.bytes.subarray(position - chunk.start, position + length - chunk.start),
        memory: chunk.memory,
      });
      first = end;
    }
  }
  const start = found[0]?.extent.position ?? segment.bytes;
  const packedFrom = log.packState === 'packed' ? log.packedFrom : start;
  return segment.bytes - start <= NEW_BYTES_MAX && segment.bytes - packedFrom <= PACKED_BYTES_MAX ? found : null;
}

/** Whether recovery would put the packed batches back exactly where they are. */
function isPlain(log: PartitionLog, segment: Segment): boolean {
  if (log.damaged.length > 0 || log.lastCompleteProducers !== null || log.unsealed().length > 1) return false;
  if (log.needsCheckpoint || log.checkpointEnd > 0 || log.checkpoint > CHECKPOINT_NUMBER_MAX) return false;
  return segment.created || log.logStartOffset <= segment.base;
}

/** The end of the chunk's batches from `first` on that are adjacent, ordinary and of one epoch. */
function runEnd(chunk: Chunk, first: number, upTo: number): number {
  const { entries } = chunk;
  const epoch = readEntryEpoch(entries, first * ENTRY_BYTES);
  let end = first;
  for (; end < chunk.count && chunk.nextAt(end) <= upTo; end++) {
    if (readEntryFlags(entries, end * ENTRY_BYTES) !== 0 || readEntryEpoch(entries, end * ENTRY_BYTES) !== epoch) break;
    if (chunk.nextAt(end) - chunk.baseAt(first) > EXTENT_OFFSETS_MAX) break;
    if (end > first && (chunk.baseAt(end) !== chunk.nextAt(end - 1) || chunk.positionAt(end) !== chunk.endAt(end - 1)))
      break;
  }
  return end;
}

/** Records that packs hold the batches from `base`, at `position`, up to `end`. */
export function notePacked(log: PartitionLog, base: Offset, position: number, end: Offset): void {
  if (log.packState === 'none') {
    log.packState = 'packed';
    log.packedBase = base;
    log.packedFrom = position;
    log.packedIn = log.checkpoint;
  }
  log.packedTo = end;
}

/** The offsets [from, to) that are only in packs, or null. */
export function packedOnly(log: PartitionLog): { readonly from: Offset; readonly to: Offset } | null {
  if (log.packState === 'none') return null;
  // A segment that recovery has opened begins before its first batch if the earlier ones were deleted.
  const from = Math.max(log.indexedTo(), log.packedBase) as Offset;
  const to = Math.min(log.packedTo, log.chunks[0]?.first ?? log.logEndOffset) as Offset;
  return from < to ? { from, to } : null;
}

/** Copies consecutive batches into a chunk outside the log, and notes the damaged ones. Null if memory is exhausted. */
export function chunkOf(log: PartitionLog, batches: readonly TailBatch[], allocate: Allocate): Chunk | null {
  const [first, last] = [batches[0]?.entry, batches.at(-1)?.entry];
  const segment = log.segments.find(({ end }) => end > (first?.base ?? end));
  assert(first !== undefined && last !== undefined && segment !== undefined, 'packed batches must be part of the log');
  const used = (first.position % BLOCK_BYTES) + last.position + last.length - first.position;
  const memory = allocate(ceilBlock(used) + BLOCK_BYTES);
  if (memory === null) return null;
  const chunk = new Chunk(segment, memory, first.base, new Uint8Array(0), first.position);
  for (const { entry, body, damaged } of batches) {
    assert(entry.base === chunk.next && body !== null, 'packed batches must be consecutive');
    chunk.copyIntoChunk(body, damaged ? { ...entry, flags: DAMAGED_FLAG } : entry);
    if (damaged) noteDamage(log, entry.base, entry.next);
  }
  return chunk;
}

/** Puts the batches that were only in packs in front of the log's chunks. Returns false if memory is exhausted. */
export function unpack(log: PartitionLog, batches: readonly TailBatch[], allocate: Allocate): boolean {
  const range = packedOnly(log);
  assert(range !== null, 'the log must lack some packed batches');
  const end = log.chunks[0]?.positionAt(0) ?? Number.POSITIVE_INFINITY;
  const wanted = batches
    .filter(({ entry }) => entry.base < range.to)
    .map((batch) => cut(clip(batch, range.from, log.packedFrom), range.to, end));
  const chunk = chunkOf(log, wanted, allocate);
  if (chunk === null) return false;
  assert(chunk.first === range.from && chunk.next === range.to, 'the packs must have the batches that were evicted');
  log.chunks.unshift(chunk);
  return true;
}

/** A damaged batch may stand for several. This drops those from a known offset and position on. */
function cut(batch: TailBatch, next: Offset, end: number): TailBatch {
  const { entry, body, damaged } = batch;
  if (entry.next <= next) return batch;
  const length = Math.min(entry.length, end - entry.position);
  return { entry: { ...entry, next, length }, body: body?.subarray(0, length) ?? null, damaged };
}
