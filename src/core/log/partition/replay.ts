/**
 * Rebuilds a partition's log from its manifest, the last segment's index, the packs and the journal, distinguishing torn tails
 * from damage. The same code runs after an actor, thread or process crash.
 */

import { assert } from '../../../base/assert.ts';
import { FIRST_USER_PARTITION, type Offset } from '../../../model/ids.ts';
import { withBatch } from '../../../model/topics/epoch-history.ts';
import { COMPACTED_FLAG, DAMAGED_FLAG, DIRECT_FLAG, type Entry } from '../format/entry.ts';
import type { Manifest } from '../format/manifest.ts';
import type { SegmentIndex } from '../format/segment-index.ts';
import { Chunk, NO_MEMORY } from './chunk.ts';
import { type PartitionLog, TAIL_BLOCK_NEEDED } from './partition-log.ts';
import { damageAt, noteDamage } from './reading.ts';
import { fromRecord, isSealed, type Segment } from './segment.ts';
import { estimateAges, noteReplayed } from './segment-age.ts';

/** A batch read from the journal. */
export interface TailBatch {
  readonly entry: Entry;
  /** Null for a direct batch, or if the journal's copy is lost. */
  readonly body: Uint8Array | null;
  /** The body does not match its entry, and was acknowledged. */
  readonly damaged: boolean;
}

/** After any result but `taken`, the caller retries the same batch. */
export type Taken = 'taken' | 'no memory' | typeof TAIL_BLOCK_NEEDED;

/** Restores the segment list. Returns the last segment if it is open, because its index must be loaded next. */
export function restoreManifest(log: PartitionLog, manifest: Manifest): Segment | null {
  log.segments = manifest.segments.map(fromRecord);
  log.logStartOffset = manifest.begin;
  log.cleanedTo = manifest.cleanedTo;
  log.keepsProducers = manifest.producers;
  log.epochs = manifest.epochs ?? log.epochs;
  log.purgedTo = manifest.purgedTo ?? log.purgedTo;
  if (manifest.appendTimes !== undefined) log.appendTimes.restore(manifest.appendTimes);
  const last = log.segments.at(-1);
  log.logEndOffset = last?.end ?? manifest.begin;
  return last === undefined || isSealed(last) ? null : last;
}

/**
 * Restores the open segment from its index. Returns the last entry, or null if it cannot be compared with the
 * journal's.
 */
export function restoreSegmentIndex(log: PartitionLog, segment: Segment, segmentIndex: SegmentIndex): Entry | null {
  // The age in the manifest does not cover batches indexed after it was written.
  if (segmentIndex.count + segmentIndex.lostAtEnd > segment.entries) segment.agesFrom = null;
  segment.entries = segmentIndex.count;
  segment.indexed = segmentIndex.count;
  const last = segmentIndex.count === 0 ? null : segmentIndex.entry(segmentIndex.count - 1);
  segment.bytes = last === null ? 0 : last.position + last.length;
  segment.written = segment.bytes;
  segment.synced = segment.bytes;
  segment.end = last?.next ?? segment.base;
  segment.indexedTo = segment.end;
  segment.maxTimestamp = -1;
  for (let index = 0; index < segmentIndex.count; index++) {
    const { maxTimestamp, epoch, base, length } = segmentIndex.entry(index);
    segment.maxTimestamp = Math.max(segment.maxTimestamp, maxTimestamp);
    if (length > 0) log.epochs = withBatch(log.epochs, epoch, base);
  }
  for (const [first, behind] of segmentIndex.damaged) noteDamage(log, first, behind);
  log.logEndOffset = segment.end;
  return last === null || (last.flags & (COMPACTED_FLAG | DAMAGED_FLAG)) !== 0 ? null : last;
}

/**
 * Seals a segment whose last index entries are lost and no longer in the journal. Offsets up to `end` are marked as
 * damaged, and the files are left unchanged.
 */
export function sealLost(log: PartitionLog, segment: Segment, end: Offset, segmentIndex: SegmentIndex): void {
  noteDamage(log, segment.end, end);
  segment.agesFrom = null;
  segment.entries = segmentIndex.count + segmentIndex.lostAtEnd;
  segment.indexed = segment.entries;
  segment.end = end;
  segment.indexedTo = end;
  segment.rolled = true;
  log.logEndOffset = end;
}

/**
 * Completes recovery and prepares the log for appends.
 * @param lostFrom start of the acknowledged batches that came from a failed journal file and are not durable.
 */
export function finishRecovery(log: PartitionLog, now: number, lostFrom = log.logEndOffset): void {
  const { active } = log;
  log.hasUnsavedAges = estimateAges(log.segments, now);
  if (log.partition >= FIRST_USER_PARTITION) log.appendTimes.estimate(log.segments, now);
  log.durable = Math.min(log.durable, Math.max(lostFrom, log.flushedTo())) as Offset;
  log.journalDurable = Math.min(log.journalDurable, log.durable) as Offset;
  log.journalWritten = log.journalDurable;
  // Roll instead of appending to a damaged block.
  if (active !== undefined && damageAt(log, (log.logEndOffset - 1) as Offset) !== null) active.rolled = true;
  // Only committed records are deleted, so the batch that holds the last deleted one is committed.
  const lastDeleted = log.logStartOffset - 1;
  const chunk = log.chunks.find(({ first, next }) => first <= lastDeleted && lastDeleted < next);
  log.commit(chunk?.nextAt(chunk.indexOf(lastDeleted)) ?? log.logStartOffset);
  if (log.logEndOffset >= log.logStartOffset) return;
  // A power failure lost records that were deleted before they became durable. Do not reuse their offsets.
  log.roll(log.logStartOffset, now);
  log.logEndOffset = log.logStartOffset;
  log.journaled(log.logEndOffset, true);
}

/** Applies a partition's journal entries in order. */
export class Replay {
  readonly #log: PartitionLog;
  /** An unacknowledged batch is missing, so the batches after it were not acknowledged either. */
  #torn = false;
  /** End offset and journal file of the current run of discarded batches. */
  #discardedTo: Offset | null = null;
  #discardedIn = '';
  /** The last indexed entry, from {@link restoreSegmentIndex}. */
  readonly #last: Entry | null;
  /** The active segment and its indexed size before replay. */
  readonly #indexed: Segment | undefined;
  readonly #indexedBytes: number;
  /** Whether that segment was open. Replaying a batch that is later superseded may roll it. */
  readonly #isOpen: boolean;
  /** Number of batches dropped as a torn tail. */
  tornBatches = 0;

  constructor(log: PartitionLog, last: Entry | null = null) {
    this.#log = log;
    this.#last = last;
    this.#indexed = log.active;
    this.#indexedBytes = log.active?.bytes ?? 0;
    this.#isOpen = log.active?.rolled === false;
    log.journalWritten = log.logEndOffset;
    log.journalDurable = log.logEndOffset;
    log.advanceHighWatermark();
  }

  /**
   * Whether to replay this entry from journal `file`. False if it is already flushed, was discarded, or follows a torn
   * batch.
   */
  wants(entry: Entry, file: string): boolean {
    assert(entry.partition === this.#log.partition, 'the journal entry belongs to another partition');
    if (this.#log.packedTo === 0 && !this.#log.segments.some(({ created }) => created)) {
      if (entry.next <= this.#log.logStartOffset) return false;
      if (entry.base <= this.#log.logStartOffset) this.#beginAt(entry.base);
    }
    const indexedTo = this.#log.flushedTo();
    if (entry.base < this.#log.logEndOffset && this.#log.logEndOffset > indexedTo)
      this.#supersede(Math.max(entry.base, indexedTo) as Offset);
    // Indexed data ends on a batch boundary. A batch that straddles it was discarded, along with its successors.
    const isDiscarded =
      (entry.base < indexedTo && indexedTo < entry.next) ||
      this.#isReplaced(entry, indexedTo) ||
      this.#followsDiscarded(entry, file, indexedTo);
    this.#discardedTo = isDiscarded ? entry.next : null;
    this.#discardedIn = file;
    if (isDiscarded || entry.next <= indexedTo) return false;
    if (entry.base === this.#log.logEndOffset) this.#torn = false;
    if (this.#torn) this.tornBatches++;
    return !this.#torn && entry.base >= this.#log.logEndOffset;
  }

  /** Whether a different batch is indexed with the same end offset. */
  #isReplaced({ base, next, crc }: Entry, indexedTo: Offset): boolean {
    const last = this.#last;
    return next === indexedTo && last?.next === indexedTo && (last.base !== base || last.crc !== crc);
  }

  /**
   * Whether the entry continues a discarded run. A valid batch can also start exactly at the indexed end, but it is
   * then in a later file or follows its valid predecessor.
   */
  #followsDiscarded({ base }: Entry, file: string, indexedTo: Offset): boolean {
    return base === this.#discardedTo && (base > indexedTo || file === this.#discardedIn);
  }

  /**
   * Restarts a log without segment files at the batch that contains the log start offset. Batches replayed so far had
   * been discarded.
   */
  #beginAt(base: Offset): void {
    const first = this.#log.chunks[0]?.first;
    if (first !== undefined) this.#supersede(first);
    this.#log.segments = [];
    this.#log.logEndOffset = base;
  }

  /** Rolls back to `base`. When the journal has an offset twice, the partition discarded the earlier batch. */
  #supersede(base: Offset): void {
    this.#log.durable = Math.min(this.#log.durable, base) as Offset;
    this.#log.stored = Math.min(this.#log.stored, base) as Offset;
    this.#log.highWatermark = Math.min(this.#log.highWatermark, base) as Offset;
    this.#log.journalDurable = Math.min(this.#log.journalDurable, base) as Offset;
    this.#log.journalWritten = this.#log.journalDurable;
    this.#log.truncate(base);
    if (this.#indexed !== undefined && this.#indexed === this.#log.active) this.#indexed.rolled = !this.#isOpen;
    this.#log.damaged = this.#log.damaged.filter(([first]) => first < base);
    this.#rewindWritten();
  }

  /** After a rollback, only the index and the remaining direct batches show how much of the segment is on disk. */
  #rewindWritten(): void {
    const { active, chunks } = this.#log;
    if (active === undefined) return;
    const last = chunks.findLast(({ entriesOnly: bare, segment }) => bare && segment === active);
    const proven = last?.used ?? (active === this.#indexed ? this.#indexedBytes : 0);
    active.written = Math.min(active.written, proven);
    active.synced = Math.min(active.synced, proven);
  }

  /** Replays a journaled batch that {@link wants} accepted. */
  take(batch: TailBatch, now: number): Taken {
    const { entry, body, damaged } = batch;
    const lost = damaged || body === null;
    const segment = this.#segmentFor(entry, now);
    const length = body?.length ?? 0;
    const inPlace = entry.segment === segment.base && entry.position >= segment.bytes;
    const position = inPlace ? entry.position : segment.bytes;
    if (!inPlace) this.#log.movedTo = entry.next;
    const chunk = this.#log.chunkFor(segment, position - segment.bytes + length);
    if (chunk === TAIL_BLOCK_NEEDED) return TAIL_BLOCK_NEEDED;
    if (chunk === null) return 'no memory';
    const flags = (lost ? DAMAGED_FLAG : 0) | (entry.flags & DIRECT_FLAG) | this.#flagsOf(segment, entry);
    this.#noteGap(entry.base);
    this.#log.place(chunk, body ?? NO_MEMORY.bytes, { ...entry, segment: segment.base, position, length, flags });
    noteReplayed(segment, lost ? null : body, now);
    if (lost) noteDamage(this.#log, entry.base, entry.next);
    this.#settle();
    return 'taken';
  }

  /**
   * Returns the segment from which to read a direct batch, which may not be in the log yet. Null if the entry's
   * location is impossible.
   */
  placeOf(entry: Entry): Pick<Segment, 'base' | 'generation' | 'synced'> | null {
    const segment = this.#activeSegmentFor(entry) ?? { base: this.#baseFor(entry), generation: 0, synced: 0, bytes: 0 };
    return entry.segment === segment.base && entry.position >= segment.bytes ? segment : null;
  }

  /**
   * Replays a direct batch after verifying it on disk. An invalid batch above `durable`, the highest durable offset in
   * the journal, is a torn tail instead of damage.
   */
  readDirect(entry: Entry, isValid: boolean, durable: Offset, now: number): void {
    if (!isValid && entry.next > durable) {
      this.tear();
      return;
    }
    const segment = this.#segmentFor(entry, now);
    const inPlace = entry.segment === segment.base && entry.position >= segment.bytes;
    this.#noteGap(entry.base);
    if (!isValid) noteDamage(this.#log, entry.base, entry.next);
    const flags = (isValid ? DIRECT_FLAG : DAMAGED_FLAG | DIRECT_FLAG) | this.#flagsOf(segment, entry);
    const place = inPlace ? {} : { segment: segment.base, position: segment.bytes, length: 0 };
    const chunk = new Chunk(segment, NO_MEMORY, this.#log.logEndOffset, NO_MEMORY.bytes);
    const noted = { ...entry, ...place, flags };
    chunk.note(noted);
    this.#log.chunks.push(chunk);
    this.#log.grow(segment, noted);
    noteReplayed(segment, null, now);
    // A direct write includes all earlier bytes of the segment.
    if (isValid) {
      segment.written = segment.bytes;
      segment.synced = segment.bytes;
    }
    this.#settle();
  }

  /** Drops the current batch and those that follow it, until the journal continues at the log end offset. */
  tear(): void {
    this.#torn = true;
    this.tornBatches++;
  }

  #segmentFor(entry: Entry, now: number): Segment {
    return this.#activeSegmentFor(entry) ?? this.#log.roll(this.#baseFor(entry), now);
  }

  /** Returns the active segment if the batch belongs in it. */
  #activeSegmentFor(entry: Entry): Segment | null {
    const { active } = this.#log;
    return active === undefined || active.rolled || entry.segment > active.base ? null : active;
  }

  /** Base offset for a new segment that starts with this batch. */
  #baseFor(entry: Entry): Offset {
    const { active, logEndOffset: end } = this.#log;
    if (active === undefined) return entry.segment;
    // The original segment may have been sealed before this batch and then merged by compaction.
    return entry.segment > active.base ? (Math.max(entry.segment, end) as Offset) : entry.base;
  }

  /** Marks a gap before a segment's first batch as intentional if those records were deleted. */
  #flagsOf({ base, entries }: Segment, entry: Entry): number {
    return entries === 0 && entry.base > base && entry.base === this.#log.logEndOffset ? COMPACTED_FLAG : 0;
  }

  #noteGap(base: Offset): void {
    if (base > this.#log.logEndOffset) noteDamage(this.#log, this.#log.logEndOffset, base);
  }

  /** Replayed batches are already durable in the journal. */
  #settle(): void {
    this.#log.journalWritten = this.#log.logEndOffset;
    this.#log.journalDurable = this.#log.logEndOffset;
    this.#log.advanceHighWatermark();
  }
}
