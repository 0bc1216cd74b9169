/** A log's side of journal-first appends: when it may lend its end, and how it catches up with the batches in the ring. */

import { join } from '../../model/copy.ts';
import type { Offset } from '../../model/ids.ts';
import { BATCH_BYTES_MAX } from '../../model/limits.ts';
import { segmentMsOf } from '../../model/topic.ts';
import { readEntry, readEntryNext } from '../format/entry.ts';
import type { Extent } from '../format/pack.ts';
import type { RingBatch } from '../journal/batch-ring.ts';
import type { LogEnd } from '../journal/log-ends.ts';
import type { Chunk } from './chunk.ts';
import { isPlain, PACKED_BYTES_MAX } from './packing.ts';
import { type PartitionLog, SEGMENT_ENTRIES_MAX } from './partition-log.ts';
import type { Segment } from './segment.ts';

/**
 * Only a packed log is cold, and its chunks need no bytes from the segment. With `interval` durability, a log would have
 * to supply acknowledged batches again after a failed fsync.
 */
export function mayLend(log: PartitionLog): boolean {
  const { active, settings } = log;
  if (log.packState !== 'packed' || log.replicated || log.remote !== null || log.checkpoint !== 0) return false;
  if (settings.durability !== 'fsync' || settings.keepUnconsumed || settings.keyIndex) return false;
  return active !== undefined && !active.rolled && log.durable === log.logEndOffset && isPlain(log, active);
}

/** Within these limits, an append neither rolls the segment nor makes a merge due. */
export function endOf(log: PartitionLog, others: Pick<LogEnd, 'topic' | 'isWatched' | 'producers'>): LogEnd {
  const { settings } = log;
  const segment = log.active as Segment;
  return {
    topic: others.topic,
    begin: log.firstOffset,
    next: log.logEndOffset,
    epoch: log.epoch,
    era: log.writeEpoch,
    segment: segment.base,
    position: segment.bytes,
    positionMax: Math.min(settings.segmentBytes, log.packedFrom + PACKED_BYTES_MAX),
    entriesLeft: SEGMENT_ENTRIES_MAX - segment.entries,
    rollsAt: segment.openedAt + segmentMsOf(settings),
    batchBytesMax: Math.min(settings.batchBytesMax, log.tools.batchBytesLimit ?? BATCH_BYTES_MAX),
    isWatched: others.isWatched,
    producers: others.producers,
  };
}

export const below = (batches: readonly RingBatch[], end: Offset): readonly RingBatch[] =>
  batches.filter(({ entry }) => readEntryNext(entry, 0) <= end);

/** Extends the log by the batches, and copies them into `chunk`. Without one, they must be in a pack. */
export function catchUp(log: PartitionLog, batches: readonly RingBatch[], chunk: Chunk | null): void {
  const segment = log.active as Segment;
  // The chunks are a contiguous tail.
  if (chunk === null) while (log.chunks.length > 0) log.dropFirstChunk();
  for (const { entry: bytes, body, appendedAt } of batches) {
    const entry = readEntry(bytes, 0);
    chunk?.copyIntoChunk(body, entry);
    log.grow(segment, entry);
    log.noteTime(segment, body, entry, appendedAt);
  }
}

/** The extent of consecutive batches in the ring, and their index entries. */
export function extentOf(batches: readonly RingBatch[]): { readonly extent: Extent; readonly entries: Uint8Array } {
  const { partition, base, segment, position, epoch } = readEntry((batches[0] as RingBatch).entry, 0);
  const last = readEntry((batches.at(-1) as RingBatch).entry, 0);
  const length = last.position + last.length - position;
  return {
    extent: {
      partition,
      checkpoint: 0,
      base,
      next: last.next,
      segment,
      position,
      length,
      count: batches.length,
      epoch,
    },
    entries: join(batches.map(({ entry }) => entry)),
  };
}
