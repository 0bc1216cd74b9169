/** Plans the disk operations that move a partition's batches from memory to its segments. */

import { assert } from '../../../base/assert.ts';
import { join } from '../../../base/copy.ts';
import type { Offset } from '../../../model/ids.ts';
import { epochAt, epochsBefore, lastEpoch } from '../../../model/topics/epoch-history.ts';
import type { UnindexedBudget } from '../budgets.ts';
import { ENTRY_BYTES } from '../format/entry.ts';
import { encodeManifest, type Manifest, type SegmentRecord } from '../format/manifest.ts';
import { type Chunk, floorBlock, type Memory } from './chunk.ts';
import { PIECE_BYTES_MAX } from './flush-pace.ts';
import type { PartitionLog } from './partition-log.ts';
import { isSealed, type Segment, toRecord } from './segment.ts';

export type Work =
  /** Write whole blocks to the segment at `position`, synchronously if `durable`. */
  | {
      readonly kind: 'segment';
      readonly segment: Segment;
      readonly views: readonly Uint8Array[];
      /** The arena references backing `views`, to be held until the write completes. */
      readonly memories: readonly Memory[];
      readonly position: number;
      readonly durable: boolean;
      /** Through the page cache, because producers wait for the write, but not for the device. */
      readonly isCached: boolean;
      readonly writtenTo: number;
      readonly era: number;
      readonly attempt: number;
    }
  /** Fsync the segment file. */
  | {
      readonly kind: 'sync';
      readonly segment: Segment;
      readonly syncedTo: number;
      readonly era: number;
      readonly attempt: number;
    }
  /** Write entries to the segment index at `position`, then fsync it. */
  | {
      readonly kind: 'sidecar';
      readonly segment: Segment;
      readonly bytes: Uint8Array;
      readonly position: number;
      readonly listed: number;
      readonly listedTo: Offset;
    }
  /** Replace the manifest, then remove the files of these segments. */
  | {
      readonly kind: 'manifest';
      readonly bytes: Uint8Array;
      readonly clean: boolean;
      readonly begin: Offset;
      readonly remove: readonly Segment[];
    };

/**
 * Decides what a partition writes next. It does no I/O: `PartitionWriter` asks for one segment write ({@link nextWrite}) and
 * one metadata operation ({@link nextMetadataWork}) at a time, performs them, and reports each success to {@link done}.
 *
 * Batches normally stay in memory and in the journal. A segment is flushed when a caller asks for it with {@link want}, when
 * it has rolled, or when too many of its written bytes are not indexed. A direct batch is written at once, since the journal
 * has only its index entry. Crash safety depends on the order of a flush: write the segment, fsync it, write and fsync the
 * index, and update the manifest if the segment is new or sealed. Only then is {@link reached} true, and the journal may
 * discard the batches.
 *
 * After an I/O error, the writer calls {@link again} to rewrite a segment's unsynced bytes, or {@link fail} to give the
 * segment up. A failed log writes no more batches: it indexes what is fsynced, seals the segment there, and is {@link over}.
 *
 * Invariants:
 * - In each segment, `synced <= written <= bytes`.
 * - Only committed and fsynced batches are indexed, and in offset order. An indexed batch is therefore never truncated,
 *   whereas one that is only written may be.
 * - A batch that is neither indexed nor packed is in memory, unless it is below the log start offset: recovery may skip those.
 * - The manifest describes only indexed batches, and at most one manifest write is in flight.
 * - The manifest's `clean` flag is cleared on disk before a segment is written.
 * - A segment that awaits deletion has left the log, and a manifest without it is due.
 * - A segment write or fsync of an earlier write epoch or attempt is ignored, because its bytes may have been replaced.
 */
export class Flushing {
  readonly #log: PartitionLog;
  readonly #budget: UnindexedBudget;
  /** Offset up to which committed data should be flushed. */
  #wanted = 0;
  /** The log has changed since the last manifest was issued, or that manifest could not be written. */
  #manifestDue = false;
  #manifestInFlight = false;
  /** The `clean` flag of the manifest on disk. */
  #cleanOnDisk = false;
  #beginOnDisk: number;
  #cleanWanted = false;
  /** The last epoch in the manifest that was last issued. */
  #listedEpoch: number;
  /** Segments whose files are deleted after the next manifest write. */
  #removed: Segment[] = [];
  /** Segments whose flush interval has elapsed. */
  #due: Segment[] = [];
  /** Incremented by {@link again} to invalidate in-flight writes. */
  #attempt = 0;
  /** A segment whose file failed. It is indexed and sealed at its last fsync; the rest is replayed from the journal. */
  #failed: Segment | null = null;
  /** The last result of {@link #unindexedBytes}, which every turn needs and only a flush changes. */
  #unindexed: { segment: Segment; written: number; indexedTo: Offset; bytes: number } | null = null;
  /** True once the manifest that seals the failed segment is issued. The partition must then restart. */
  over = false;

  constructor(log: PartitionLog, manifest: Manifest | null, budget: UnindexedBudget) {
    this.#log = log;
    this.#budget = budget;
    this.#cleanOnDisk = manifest?.clean ?? false;
    this.#beginOnDisk = manifest?.begin ?? 0;
    this.#listedEpoch = lastEpoch(manifest?.epochs ?? []);
    this.#manifestDue = manifest !== null && this.#hasUnlistedEpoch;
  }

  /** If only the index knew where an epoch starts, a corrupt entry could not be matched with another replica's batch. */
  get #hasUnlistedEpoch(): boolean {
    return this.#log.replicated && epochAt(this.#log.epochs, this.#log.indexedTo() - 1) > this.#listedEpoch;
  }

  /** Requests a flush of everything below `offset`. */
  want(offset: number): void {
    if (offset > this.#wanted) this.#wanted = offset;
  }

  /**
   * Whether everything below `offset` is indexed and its segments are in the manifest, where recovery looks for them.
   */
  reached(offset: number): boolean {
    return this.settled && this.#log.indexedTo() >= Math.min(offset, this.#log.logEndOffset);
  }

  manifestDue(): void {
    this.#manifestDue = true;
  }

  /** True if the manifest on disk is up to date. */
  get settled(): boolean {
    return !this.#manifestDue && !this.#manifestInFlight;
  }

  /** Schedules an fsync of all written data when the flush interval elapses. */
  syncDue(): void {
    this.#due = this.#log.unsealed().filter((segment) => segment.synced < segment.written);
  }

  /** True if the manifest on disk records a clean shutdown. */
  get clean(): boolean {
    return this.#cleanOnDisk;
  }

  /** The log start offset in the manifest on disk. */
  get beginOnDisk(): number {
    return this.#beginOnDisk;
  }

  /** Schedules a manifest that records a clean shutdown. */
  wantClean(): void {
    this.#cleanWanted = true;
    this.#manifestDue = true;
  }

  /** Schedules the segments' files for deletion after the next manifest write. */
  remove(segments: readonly Segment[]): void {
    if (this.#log.inMemory || segments.length === 0) return;
    this.#removed.push(...segments);
    this.#manifestDue = true;
  }

  /** Abandons a segment after a failed write or fsync. */
  fail(segment: Segment): void {
    this.#failed = segment;
  }

  /** Rewrites a segment's unsynced data after a failure. Used when the journal has no copy of acknowledged batches. */
  again(segment: Segment): void {
    this.#attempt++;
    this.#log.unwrite(segment);
  }

  /** A quick test for the usual case, in which batches only gather in the active segment and there is no work. */
  get isIdle(): boolean {
    const { active, segments, direct } = this.#log;
    if (this.#manifestDue || this.#failed !== null || this.#due.length > 0 || direct.syncedTo !== null) return false;
    if (active === undefined || this.#wanted > active.indexedTo || this.#isOverdue(active)) return false;
    return segments.length === 1 || isSealed(segments[segments.length - 2] as Segment);
  }

  /** Whether batches are due to be written to a segment, for which any packed ones must be loaded first. */
  get wantsSegments(): boolean {
    const segment = this.isIdle ? undefined : this.#firstUnindexed();
    return segment !== undefined && (this.#log.direct.next !== null || this.#isWanted(segment));
  }

  /** Returns the next segment write, or null. */
  nextWrite(): Work | null {
    // The manifest's clean flag must be cleared before the first write.
    if (this.#log.inMemory || this.over || this.#failed !== null || this.#cleanOnDisk) return null;
    const segment = this.#segmentToWrite();
    return segment === null ? null : this.#segmentWork(segment);
  }

  /** Returns the next fsync, index write or manifest write, or null. */
  nextMetadataWork(): Work | null {
    if (this.#log.inMemory || this.over) return null;
    if (this.#failed !== null) return this.#nextOfFailed(this.#failed);
    if (this.#cleanOnDisk && this.#segmentToWrite() !== null) return this.#manifest(false);
    const work = this.#nextOfFlush() ?? this.#nextDue();
    if (work !== null) return work;
    return this.#manifestDue ? this.#manifest(this.#cleanWanted) : null;
  }

  #nextOfFailed(segment: Segment): Work {
    const indexWork = segment === this.#firstUnindexed() ? this.#indexWork(segment) : null;
    if (indexWork !== null) return indexWork;
    this.over = true;
    return this.#manifest(false);
  }

  /** Direct batches go first, because producers are waiting for them. */
  #segmentToWrite(): Segment | null {
    if (this.#log.packState !== 'none') return null;
    const direct = this.#log.direct.next;
    const unsealed = this.#log.unsealed();
    const first = unsealed[0];
    // Finish a rolled segment first, or a steady stream of direct batches would pin its memory forever.
    if (direct !== null) return first?.rolled === true && first.written < first.bytes ? first : direct;
    for (const segment of unsealed) {
      if (segment.indexedTo === segment.end) continue;
      if (!this.#isWanted(segment)) return null;
      if (segment.written < this.#target(segment)) return segment;
    }
    return null;
  }

  /** The oldest segment with unindexed batches. */
  #firstUnindexed(): Segment | undefined {
    return this.#log.unsealed().find(({ indexedTo, end }) => indexedTo < end);
  }

  /** The next index write or fsync for the oldest segment being flushed. */
  #nextOfFlush(): Work | null {
    const segment = this.#firstUnindexed();
    if (segment === undefined || this.#log.packState !== 'none' || !this.#isWanted(segment)) return null;
    const indexWork = this.#indexWork(segment);
    if (indexWork !== null) return indexWork;
    if (segment.synced === segment.written || segment.written < this.#target(segment)) return null;
    return this.#syncWork(segment);
  }

  #nextDue(): Work | null {
    if (this.#log.settings.durability === 'fsync' && this.#log.direct.nextToSync !== null)
      return this.#syncWork(this.#log.direct.nextToSync);
    for (let segment = this.#due.shift(); segment !== undefined; segment = this.#due.shift())
      if (segment.synced < segment.written) return this.#syncWork(segment);
    return null;
  }

  #isOverdue(segment: Segment): boolean {
    return segment.rolled || !this.#budget.admits(this.#unindexedBytes(segment), this.#log.settings.durability);
  }

  /** Bytes written but not indexed. Direct batches accumulate here until the journal requests a flush. */
  #unindexedBytes(segment: Segment): number {
    const { written, indexedTo } = segment;
    const known = this.#unindexed;
    if (known?.segment === segment && known.written === written && known.indexedTo === indexedTo) return known.bytes;
    const bytes = Math.max(0, written - this.#positionOf(segment, indexedTo));
    this.#unindexed = { segment, written, indexedTo, bytes };
    return bytes;
  }

  /** Releases the partition's share of the budget when its actor stops. */
  ended(): void {
    this.#budget.note(this, 0);
  }

  #isWanted(segment: Segment): boolean {
    return segment.indexedTo < Math.min(this.#wanted, this.#log.highWatermark) || this.#isOverdue(segment);
  }

  /** Position up to which the segment must be fsynced before the next index write. */
  #target(segment: Segment): number {
    const wanted = Math.min(this.#wanted, this.#log.highWatermark);
    return segment.rolled ? segment.bytes : this.#positionOf(segment, wanted);
  }

  /** Position after the last batch that ends at or before `offset`. Evicted batches always precede it. */
  #positionOf(segment: Segment, offset: number): number {
    let position = 0;
    for (const chunk of this.#log.chunks) {
      if (chunk.segment !== segment) continue;
      if (chunk.next > offset) return Math.max(position, chunk.positionAt(chunk.indexOf(offset)));
      position = chunk.used;
    }
    return segment.bytes;
  }

  /** Builds a block-aligned write of the segment's unwritten bytes, or null if none are in memory. */
  #segmentWork(segment: Segment): Work | null {
    const isWaitedFor = this.#log.direct.next !== null;
    const limit = isWaitedFor ? Number.POSITIVE_INFINITY : floorBlock(segment.written) + PIECE_BYTES_MAX;
    let chunks = this.#log.chunks.filter(
      (chunk) => chunk.segment === segment && chunk.used > segment.written && chunk.start < limit,
    );
    while (chunks[0]?.entriesOnly === true) {
      // Recovery found this direct batch damaged, so there is nothing to write.
      this.#log.synced(segment, chunks[0].used);
      chunks = chunks.slice(1);
    }
    const gap = chunks.findIndex((chunk) => chunk.entriesOnly);
    if (gap > 0) chunks = chunks.slice(0, gap);
    const [first, last] = [chunks[0], chunks.at(-1)];
    if (first === undefined || last === undefined) return null;
    assert(first.start <= floorBlock(segment.written), 'unwritten data must be in memory');
    const writtenTo = Math.min(last.used, limit);
    const needsSync = isWaitedFor ? this.#log.settings.durability === 'fsync' : writtenTo >= this.#target(segment);
    return {
      kind: 'segment',
      segment,
      views: chunks.flatMap((chunk, index) => blocksOf(chunk, segment.written, chunks[index + 1]?.start ?? limit)),
      memories: chunks.map((chunk) => chunk.memory),
      position: Math.max(first.start, floorBlock(segment.written)),
      // A synchronous write does not cover earlier unsynced bytes, which need an fsync.
      durable: needsSync && segment.synced === segment.written,
      isCached: isWaitedFor && !needsSync,
      writtenTo,
      era: this.#log.writeEpoch,
      attempt: this.#attempt,
    };
  }

  #syncWork(segment: Segment): Work {
    return { kind: 'sync', segment, syncedTo: segment.written, era: this.#log.writeEpoch, attempt: this.#attempt };
  }

  /**
   * Builds an index write for the batches that are committed and fsynced. Packed batches get a write of their own, so
   * that after a torn one either the packs or the journal have all of its batches.
   */
  #indexWork(segment: Segment): Work | null {
    const { packedTo, highWatermark } = this.#log;
    const limit = segment.indexedTo < packedTo ? packedTo : highWatermark;
    const parts: Uint8Array[] = [];
    let count = 0;
    let indexedTo = segment.indexedTo;
    for (const chunk of this.#log.chunks) {
      if (chunk.segment !== segment || chunk.next <= segment.indexedTo) continue;
      const from = chunk.indexOf(segment.indexedTo);
      let to = from;
      while (to < chunk.count && chunk.nextAt(to) <= limit && chunk.endAt(to) <= segment.synced) to++;
      if (to === from) break;
      parts.push(chunk.entries.slice(from * ENTRY_BYTES, to * ENTRY_BYTES));
      count += to - from;
      indexedTo = chunk.nextAt(to - 1);
    }
    if (count === 0) return null;
    const position = segment.indexed * ENTRY_BYTES;
    return {
      kind: 'sidecar',
      segment,
      bytes: join(parts),
      position,
      listed: segment.indexed + count,
      listedTo: indexedTo,
    };
  }

  #manifest(clean: boolean): Work {
    assert(!this.#manifestInFlight, 'only one manifest write may be in flight');
    this.#manifestDue = false;
    this.#manifestInFlight = true;
    const remove = this.#removed;
    this.#removed = [];
    const { partition, logStartOffset: begin, cleanedTo, keepsProducers: producers, tools } = this.#log;
    const segments = this.#manifestSegments().map((segment) => this.#record(segment));
    const { replicated, epochs, purgedTo } = this.#log;
    const replica = replicated && { epochs: epochsBefore(epochs, Math.max(begin, this.#log.indexedTo())), purgedTo };
    if (replica) this.#listedEpoch = lastEpoch(replica.epochs);
    const appendTimes = this.#log.appendTimes.save(Math.min(this.#log.durable, this.#log.highWatermark));
    const manifest = { partition, begin, clean, cleanedTo, producers, segments, appendTimes, ...replica };
    return {
      kind: 'manifest',
      bytes: encodeManifest(manifest, tools.crc32c),
      clean,
      begin,
      remove,
    };
  }

  /**
   * Segments to list in the manifest. After a failure the list ends at the first partly indexed one, because recovery
   * does not replay offsets below a sealed segment.
   */
  #manifestSegments(): readonly Segment[] {
    const created = this.#log.segments.filter((segment) => segment.created);
    const last = this.#failed === null ? undefined : this.#firstUnindexed();
    return last === undefined ? created : created.filter(({ base }) => base <= last.base);
  }

  /** The manifest records only the indexed part of a segment. */
  #record(segment: Segment): SegmentRecord {
    const record = toRecord(segment);
    const indexed = { end: segment.indexedTo, entries: segment.indexed };
    if (segment !== this.#failed) return { ...record, ...indexed };
    return { ...record, ...indexed, bytes: this.#positionOf(segment, segment.indexedTo), sealed: true };
  }

  /** Whether segments wait for a manifest write that lets their files be deleted. */
  get hasRemovals(): boolean {
    return this.#removed.length > 0;
  }

  /** Reschedules a failed manifest write and its deletions. */
  manifestFailed(work: Work & { kind: 'manifest' }): void {
    this.#manifestDue = true;
    this.#manifestInFlight = false;
    this.#removed.push(...work.remove);
  }

  /** Applies the result of a successful operation. */
  done(work: Work): void {
    this.#take(work);
    if (work.kind !== 'segment' && work.kind !== 'sidecar') return;
    const unindexed = this.#log.unsealed().reduce((sum, segment) => sum + this.#unindexedBytes(segment), 0);
    this.#budget.note(this, unindexed);
  }

  #take(work: Work): void {
    switch (work.kind) {
      case 'segment':
        if (!this.#isCurrent(work)) return;
        if (work.durable) this.#log.synced(work.segment, work.writtenTo);
        else this.#log.written(work.segment, work.writtenTo);
        return;
      case 'sync':
        if (this.#isCurrent(work)) this.#log.synced(work.segment, work.syncedTo);
        return;
      case 'sidecar':
        this.#markIndexed(work.segment, work.listed, work.listedTo);
        return;
      case 'manifest':
        this.#manifestInFlight = false;
        this.#cleanOnDisk = work.clean;
        this.#beginOnDisk = work.begin;
        return;
    }
  }

  /**
   * Whether a completed operation is still valid. A truncation or retry may have replaced the bytes that it covered.
   */
  #isCurrent({ era, attempt }: { readonly era: number; readonly attempt: number }): boolean {
    return era === this.#log.writeEpoch && attempt === this.#attempt;
  }

  #markIndexed(segment: Segment, indexed: number, indexedTo: Offset): void {
    assert(indexed > segment.indexed, 'an index write must extend the index');
    const isNew = segment.indexed === 0;
    segment.indexed = indexed;
    segment.indexedTo = indexedTo;
    segment.created = true;
    if (isNew || isSealed(segment) || this.#hasUnlistedEpoch) this.#manifestDue = true;
    this.#log.advanceHighWatermark();
  }

  checkInvariants(): void {
    const log = this.#log;
    if (log.inMemory) return;
    const flushedTo = log.flushedTo();
    assert(flushedTo <= log.highWatermark, 'only committed batches may be indexed or packed');
    assert(
      (log.chunks[0]?.first ?? log.logEndOffset) <= Math.max(flushedTo, log.logStartOffset),
      'a batch must stay in memory until it is flushed or deleted',
    );
    const firstUnindexed = this.#firstUnindexed();
    for (const { base, indexed, synced, written, bytes } of log.unsealed()) {
      assert(synced <= written && written <= bytes, 'bytes must be appended, written and fsynced in that order');
      assert(indexed === 0 || base <= (firstUnindexed?.base ?? base), 'segments must be indexed in offset order');
    }
    for (const chunk of log.chunks) {
      const indexed = chunk.indexOf(chunk.segment.indexedTo);
      assert(indexed === 0 || chunk.endAt(indexed - 1) <= chunk.segment.synced, 'only fsynced batches may be indexed');
    }
    if (!this.hasRemovals) return;
    const removed = new Set(this.#removed);
    assert(this.#manifestDue, 'a removed segment needs a new manifest');
    assert(!log.segments.some((segment) => removed.has(segment)), 'a segment must leave the log before it is deleted');
  }
}

/** The chunk's blocks for file positions [from, to). Its partial tail block is omitted if the next chunk repeats it. */
function blocksOf(chunk: Chunk, from: number, to: number): Uint8Array[] {
  const first = Math.max(chunk.start, floorBlock(from)) - chunk.start;
  const isWhole = to > floorBlock(chunk.used);
  const last = (isWhole ? floorBlock(chunk.used) : to) - chunk.start;
  const views = first === last ? [] : [chunk.memory.bytes.subarray(first, last)];
  if (isWhole && chunk.lastBlock.length > 0) views.push(chunk.copyOfLastBlock());
  return views;
}
