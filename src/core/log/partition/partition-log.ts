/**
 * In-memory state of one partition's log. Assigns offsets, caches the tail in chunks, and tracks the log end offset,
 * durable offset and high watermark. It does no I/O. flushing.ts, reading.ts, retention.ts and replay.ts operate on
 * this state.
 */

import { assert } from '../../../base/assert.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { type Fault, failed, fault } from '../../../model/faults.ts';
import { type Epoch, FIRST_USER_PARTITION, type Offset, type PartitionId } from '../../../model/ids.ts';
import { BATCH_BYTES_MAX, BLOCK_BYTES, KIB, MIB } from '../../../model/limits.ts';
import { epochsBefore, NO_EPOCHS, withBatch } from '../../../model/topics/epoch-history.ts';
import { segmentMsOf, type TopicSettings } from '../../../model/topics/topic.ts';
import { readCrc, readLastOffsetDelta, readMaxTimestamp } from '../../../records/batch.ts';
import { isControl } from '../../../records/control.ts';
import { DIRECT_FLAG, type Entry } from '../format/entry.ts';
import type { MemoryClaim } from '../memory-topics.ts';
import type { ProducersSnapshot } from '../producers/producers.ts';
import { AppendTimes } from './append-times.ts';
import { type Allocate, Chunk, ceilBlock, floorBlock } from './chunk.ts';
import { DirectBatches } from './direct.ts';
import { isSealed, openSegment, type Segment } from './segment.ts';
import { isFarFuture, noteAppended } from './segment-age.ts';

/** Chunks start small, so that quiet partitions use little memory, and then double. */
export const CHUNK_BYTES_FIRST = 16 * KIB;
const CHUNK_BYTES_MAX = 2 * MIB;
/** Tail cache size until the journal assigns one. */
const CACHE_BYTES_FIRST = 4 * MIB;
/** The memory engine deletes whole segments, so small ones keep it close to its retention limit. */
const MEMORY_SEGMENT_BYTES_MAX = CHUNK_BYTES_MAX;
/** Keeps a segment index within 4 MiB, so that it can be loaded whole. */
export const SEGMENT_ENTRIES_MAX = 65_536;

export interface Tools {
  readonly crc32c: Crc32c;
  readonly allocate: Allocate;
  /** Largest batch that the shard's memory can handle, whatever a topic allows. */
  readonly batchBytesLimit?: number;
  /** Only for an in-memory log, whose chunks count against the share of its topic's owner. */
  readonly claim?: MemoryClaim;
}

/** The location of an appended batch. */
export interface Placed {
  readonly ok: true;
  readonly entry: Entry;
  /** The batch is its last. */
  readonly chunk: Chunk;
}
type Appended = Placed | ReturnType<typeof failed> | typeof TAIL_BLOCK_NEEDED;
/** The segment's partial tail block must be read from disk before the append can proceed. */
export const TAIL_BLOCK_NEEDED = 'prefix needed';

const NO_BYTES = new Uint8Array(0);

/** How remote storage extends and restricts a log. */
export interface RemoteBounds {
  readonly begin: Offset;
  /** Retention must keep the records from this offset on. */
  readonly uploadedTo: number;
  /** Appends beyond this offset must not be acknowledged yet. */
  readonly acknowledgedTo: number;
  /** The offset below which the tier has found its objects to have expired by these settings. */
  expiredTo(settings: TopicSettings): number;
}

export class PartitionLog {
  remote: RemoteBounds | null = null;
  readonly partition: PartitionId;
  readonly tools: Tools;
  settings: TopicSettings;
  epoch = 0 as Epoch;
  /** In a cluster, batches are committed by {@link commit} instead of by being stored. */
  replicated = false;
  epochs = NO_EPOCHS;
  /** Compaction may have removed tombstones and transaction markers below this offset. */
  purgedTo = 0 as Offset;
  /** The number of the replica's checkpoint, and the end of its batches or 0; see format/checkpoint.ts. */
  checkpoint = 0;
  checkpointEnd = 0 as Offset;
  /** Recovery departed from the journal, which must be superseded before the replica appends. */
  needsCheckpoint = false;
  /** Contiguous and in offset order. The last one receives appends. */
  segments: Segment[] = [];
  /** The cached tail of the log, in offset order. */
  chunks: Chunk[] = [];
  logStartOffset = 0 as Offset;
  /** The records below this offset have expired for clients, and are kept only for an undo. */
  hiddenTo = 0;
  /** Replaces `settings` in the deletion of files, while a shortened retention can be taken back. */
  keptSettings: TopicSettings | null = null;
  /** No undo can bring the records below this offset back. */
  releasedTo = 0;
  /** First offset that has not been compacted. */
  cleanedTo = 0 as Offset;
  /**
   * End of the batches that replay put in a different segment than the journal records. They must be indexed before new
   * appends.
   */
  movedTo = 0 as Offset;
  /**
   * `packed`: the batches from the indexed offset to `packedTo` are in packs, and their chunks can be evicted. A chunk
   * may then lack the earlier bytes of its first block, so nothing is written to the segments. `loading`: all of that is
   * being brought back for a merge. See packing.ts.
   */
  packState: 'none' | 'packed' | 'loading' = 'none';
  packedTo = 0 as Offset;
  /** The offset and segment position of the first packed batch, and the checkpoint number of the extents. */
  packedBase = 0 as Offset;
  packedFrom = 0;
  packedIn = 0;
  /** Set once records may be erased from the log. Its files are then never recycled. */
  isErased = false;
  /** Whether a producer state file exists. */
  keepsProducers = false;
  /**
   * Set on a replica whose producer state is incomplete, because recovery had to skip corrupt batches. This is the last
   * complete state, and no later one is stored until those batches are repaired.
   */
  lastCompleteProducers: ProducersSnapshot | null = null;
  /** The manifest lacks segment ages that recovery has estimated, or a `lateMs` that erasure depends on. */
  hasUnsavedAges = false;
  /** The first batch since startup whose timestamp was too far ahead to count for retention. */
  firstFarFuture: Entry | null = null;
  /** Offset of the next record. */
  logEndOffset = 0 as Offset;
  /** Offsets up to which the journal has written and fsynced this partition's batches. */
  journalWritten = 0 as Offset;
  journalDurable = 0 as Offset;
  /** Everything below this offset is fsynced, in the journal or a segment. */
  durable = 0 as Offset;
  /** Records below this offset meet the topic's durability guarantee on this node. */
  stored = 0 as Offset;
  /** In an `fsync` log, the batches below this offset are stored as soon as they are written. */
  intervalTo = 0;
  /** Records below this offset are committed and visible to consumers. */
  highWatermark = 0 as Offset;
  readonly direct = new DirectBatches();
  readonly appendTimes = new AppendTimes();
  /** Half-open offset ranges that failed their checksums, ascending. */
  damaged: (readonly [Offset, Offset])[] = [];
  /** Incremented when appended batches are discarded, so that late journal responses can be ignored. */
  writeEpoch = 1;
  cacheBytesMax = CACHE_BYTES_FIRST;
  #committedByQuorum = 0;
  #chunkBytes = CHUNK_BYTES_FIRST;
  /** The partial tail block after its chunk was evicted. Valid while the segment is `end` bytes long. */
  #tailBlock: { readonly end: number; readonly bytes: Uint8Array } | null = null;

  constructor(partition: PartitionId, settings: TopicSettings, tools: Tools) {
    this.partition = partition;
    this.settings = settings;
    this.tools = tools;
  }

  /** The first offset that clients can read. Records before `logStartOffset` are in the remote store. */
  get firstOffset(): Offset {
    return this.#unlessHidden(this.remote?.begin ?? this.logStartOffset);
  }

  /** The first offset that an undo can make readable again. */
  get keptFrom(): number {
    return Math.min(this.firstOffset, Math.max(this.remote?.begin ?? this.logStartOffset, this.releasedTo));
  }

  /** The first offset that clients can read from the local log. */
  get readableFrom(): Offset {
    return this.#unlessHidden(this.logStartOffset);
  }

  #unlessHidden(begin: Offset): Offset {
    return this.hiddenTo > begin ? (Math.max(begin, Math.min(this.hiddenTo, this.highWatermark)) as Offset) : begin;
  }

  /** The settings by which files are deleted. */
  get retention(): TopicSettings {
    return this.keptSettings ?? this.settings;
  }

  get inMemory(): boolean {
    return this.settings.engine === 'memory';
  }

  get active(): Segment | undefined {
    return this.segments.at(-1);
  }

  /** Total size of all segments, including unflushed bytes. */
  get sizeBytes(): number {
    let bytes = 0;
    for (const segment of this.segments) bytes += segment.bytes;
    return bytes;
  }

  // ---- append

  checkSize(bytes: number): Fault | null {
    if (bytes > this.settings.batchBytesMax)
      return fault('BATCH_TOO_LARGE', `batch has ${bytes} bytes, ${this.settings.batchBytesMax} are allowed`);
    const { batchBytesLimit = BATCH_BYTES_MAX } = this.tools;
    if (bytes <= batchBytesLimit) return null;
    return fault('BATCH_TOO_LARGE', `batch has ${bytes} bytes; the node's memory setting allows ${batchBytesLimit}`);
  }

  /** Assigns offsets to a validated batch and copies it to the end of the log. */
  append(batch: Uint8Array, now: number): Appended {
    const exceeded = this.checkSize(batch.length) ?? (this.inMemory ? this.#checkShare(batch, now) : null);
    return exceeded === null ? this.appendInEpoch(batch, this.epoch, now) : { ok: false, fault: exceeded };
  }

  /** Transaction markers pass, because consumers and retention wait for them. */
  #checkShare(batch: Uint8Array, now: number): Fault | null {
    this.#rollWhenFull(batch.length, now);
    const last = this.chunks.at(-1);
    const needsChunk = last === undefined || last.segment !== this.active || last.freeBytes < batch.length;
    return needsChunk && !isControl(batch) ? (this.tools.claim?.check(batch.length) ?? null) : null;
  }

  /** Appends without the size limits, which do not apply to a batch that a leader has accepted. */
  appendInEpoch(batch: Uint8Array, epoch: Epoch, now: number): Appended {
    this.#rollWhenFull(batch.length, now);
    const segment = this.active ?? this.#open(now);
    const chunk = this.chunkFor(segment, batch.length);
    if (chunk === TAIL_BLOCK_NEEDED) return TAIL_BLOCK_NEEDED;
    if (chunk === null) return failed('OVERLOADED', 'no memory is free for more records');
    const next = (this.logEndOffset + readLastOffsetDelta(batch) + 1) as Offset;
    const isDirect = !this.inMemory && this.direct.wants(batch.length, segment);
    const entry: Entry = {
      partition: this.partition,
      base: this.logEndOffset,
      next,
      segment: segment.base,
      position: segment.bytes,
      length: batch.length,
      epoch,
      maxTimestamp: readMaxTimestamp(batch),
      crc: readCrc(batch),
      // A replica recovers its high watermark from this field.
      durable: Math.min(this.durable, this.highWatermark) as Offset,
      flags: isDirect ? DIRECT_FLAG : 0,
    };
    if (this.checkpoint !== 0) entry.checkpoint = this.checkpoint;
    this.place(chunk, batch, entry);
    if (noteAppended(segment, batch, now) && this.isErased) this.hasUnsavedAges = true;
    if (this.partition >= FIRST_USER_PARTITION) this.appendTimes.note(batch, entry.base, next, now);
    if (isFarFuture(entry.maxTimestamp, now)) this.firstFarFuture ??= entry;
    if (isDirect) this.direct.add(entry.base, segment, segment.bytes);
    if (this.inMemory) this.#markDurable();
    return { ok: true, entry, chunk };
  }

  /** Copies a batch into `chunk` at the position in `entry`, and extends the log. */
  place(chunk: Chunk, batch: Uint8Array, entry: Entry): void {
    chunk.copyIntoChunk(batch, entry);
    this.grow(chunk.segment, entry);
  }

  grow(segment: Segment, entry: Entry): void {
    assert(segment === this.active && entry.next > this.logEndOffset, 'batches are placed at the end');
    segment.bytes = entry.position + entry.length;
    segment.entries++;
    segment.end = entry.next;
    if (entry.maxTimestamp > segment.maxTimestamp) segment.maxTimestamp = entry.maxTimestamp;
    this.logEndOffset = entry.next;
    if (this.replicated) this.epochs = withBatch(this.epochs, entry.epoch, entry.base);
  }

  /** Rolls the active segment if it has reached its size, entry or age limit. */
  #rollWhenFull(length: number, now: number): void {
    const active = this.active;
    if (active === undefined || active.entries === 0) return;
    const bytesMax = this.inMemory
      ? Math.min(this.settings.segmentBytes, MEMORY_SEGMENT_BYTES_MAX)
      : this.settings.segmentBytes;
    const full = active.bytes + length > bytesMax || active.entries >= SEGMENT_ENTRIES_MAX;
    if (full || active.rolled || now - active.openedAt >= segmentMsOf(this.settings)) this.roll(this.logEndOffset, now);
  }

  /** Closes the active segment and opens a new one. */
  roll(base: Offset, now: number): Segment {
    if (this.active !== undefined) this.active.rolled = true;
    this.#tailBlock = null;
    return this.#open(now, base);
  }

  #open(now: number, base = this.logEndOffset): Segment {
    const segment = openSegment(base, now);
    this.segments.push(segment);
    return segment;
  }

  /** Returns a chunk with `length` free bytes, opening one if needed. Returns null if memory is exhausted. */
  chunkFor(segment: Segment, length: number): Chunk | null | typeof TAIL_BLOCK_NEEDED {
    const last = this.chunks.at(-1);
    if (last?.segment === segment && last.freeBytes >= length) return last;
    const fits = last?.segment === segment && !last.entriesOnly;
    // The saved tail block is stale if replay has since added direct batches.
    const known = this.#tailBlock?.end === segment.bytes ? this.#tailBlock.bytes : null;
    const isNeeded = segment.bytes % BLOCK_BYTES !== 0 && this.packState === 'none';
    const tailBlock = !isNeeded ? NO_BYTES : fits ? last.lastBlock : known;
    if (tailBlock === null) return TAIL_BLOCK_NEEDED;
    const chunk = this.openChunk(segment, length, tailBlock);
    // Keep the tail block if allocation failed, so that the retry need not read it again.
    if (chunk !== null) this.#tailBlock = null;
    return chunk;
  }

  openChunk(segment: Segment, length: number, tailBlock: Uint8Array): Chunk | null {
    const least = ceilBlock((segment.bytes % BLOCK_BYTES) + length) + BLOCK_BYTES;
    // The last chunk cannot be evicted, so it must not exceed the cache limit.
    const most = Math.max(CHUNK_BYTES_FIRST, floorBlock(Math.min(this.cacheBytesMax, CHUNK_BYTES_MAX)));
    this.#chunkBytes = Math.min(this.chunks.length > 0 ? 2 * this.#chunkBytes : this.#chunkBytes, most);
    const wanted = Math.max(least, this.#chunkBytes);
    const memory = this.#allocateSome(this.tools.claim?.check(wanted) ? least : wanted, least);
    if (memory === null) return null;
    this.tools.claim?.note(memory.bytes.length);
    const chunk = new Chunk(segment, memory, this.logEndOffset, tailBlock);
    this.chunks.push(chunk);
    this.evict(this.cacheBytesMax);
    return chunk;
  }

  #allocateSome(wanted: number, least: number): ReturnType<Allocate> {
    const memory = this.tools.allocate(wanted);
    if (memory !== null) return memory;
    this.evict(0);
    return this.tools.allocate(least);
  }

  /** File position of the active segment's partial tail block. */
  get tailBlockPosition(): number {
    return floorBlock(this.active?.bytes ?? 0);
  }

  /** Supplies the partial tail block, as read from disk. */
  setTailBlock(block: Uint8Array): void {
    const end = this.active?.bytes ?? 0;
    this.#tailBlock = { end, bytes: block.slice(0, end % BLOCK_BYTES) };
  }

  // ---- durable offset and high watermark

  /** Records that the journal has written everything below `upTo`, and fsynced it if `durable`. */
  journaled(upTo: Offset, durable: boolean): void {
    assert(upTo <= this.logEndOffset, 'the journal confirmed an offset past the log end');
    if (upTo > this.journalWritten) this.journalWritten = upTo;
    if (durable && upTo > this.journalDurable) this.journalDurable = upTo;
    this.advanceHighWatermark();
  }

  /** Records that the segment is written up to `position`. */
  written(segment: Segment, position: number): void {
    if (position > segment.written) segment.written = position;
    this.direct.settle();
    this.advanceHighWatermark();
  }

  /** Records that the segment is fsynced up to `position`. */
  synced(segment: Segment, position: number): void {
    if (position > segment.synced) segment.synced = position;
    this.written(segment, position);
  }

  /** Marks the segment's unsynced bytes as unwritten after an I/O error. */
  unwrite(segment: Segment): void {
    segment.written = segment.synced;
    this.direct.restart();
    this.direct.settle();
  }

  /** Whether the segment has acknowledged direct batches that are not durable. */
  hasUnsyncedAcks(segment: Segment): boolean {
    const { syncedTo } = this.direct;
    return syncedTo !== null && syncedTo < this.highWatermark && syncedTo < segment.end;
  }

  /** Advances the durable offset, and the high watermark according to the topic's durability. Neither moves back. */
  advanceHighWatermark(): void {
    const { syncedTo, writtenTo } = this.direct;
    const flushedTo = this.flushedTo();
    const durable = Math.max(flushedTo, Math.min(this.journalDurable, syncedTo ?? this.logEndOffset)) as Offset;
    if (durable > this.durable) this.durable = durable;
    const written = Math.min(this.journalWritten, writtenTo ?? this.logEndOffset);
    const guaranteed = this.settings.durability === 'fsync' ? Math.min(written, this.intervalTo) : written;
    this.stored = Math.max(this.stored, guaranteed, this.durable) as Offset;
    this.#raiseHighWatermark(flushedTo);
  }

  /** Records that a quorum has committed the batches below `offset`. They become visible once they are stored here. */
  commit(offset: number): void {
    if (offset <= this.#committedByQuorum) return;
    this.#committedByQuorum = offset;
    this.#raiseHighWatermark(0);
  }

  /** Only committed batches are ever indexed or packed. */
  #raiseHighWatermark(flushedTo: number): void {
    const committed = this.replicated ? Math.max(this.#committedByQuorum, flushedTo) : this.stored;
    this.highWatermark = Math.max(this.highWatermark, Math.min(this.stored, committed)) as Offset;
  }

  /** Ends the log at `end`, up to which a checkpoint has made it durable, and starts a new write epoch. */
  checkpointed(end: Offset): void {
    assert(end >= this.highWatermark, 'cannot truncate committed batches');
    if (end < this.logEndOffset) this.truncate(end);
    this.damaged = this.damaged.filter(([first]) => first < end);
    this.writeEpoch++;
    this.#markDurable();
  }

  #markDurable(): void {
    this.durable = this.logEndOffset;
    this.stored = this.logEndOffset;
    this.#raiseHighWatermark(0);
    this.journalWritten = this.logEndOffset;
    this.journalDurable = this.logEndOffset;
  }

  /** Offset below which all batches are fsynced and indexed in their segments. */
  indexedTo(): Offset {
    let to = this.logEndOffset;
    for (let index = this.segments.length - 1; index >= 0; index--) {
      const segment = this.segments[index] as Segment;
      if (isSealed(segment)) break;
      to = Math.min(to, segment.indexedTo) as Offset;
    }
    return to;
  }

  /** Offset below which all batches are indexed or packed, and no longer need the journal. */
  flushedTo(): Offset {
    return Math.max(this.indexedTo(), this.packedTo) as Offset;
  }

  /** The trailing segments that are still open or not fully indexed. */
  unsealed(): readonly Segment[] {
    let first = this.segments.length;
    while (first > 0 && !isSealed(this.segments[first - 1] as Segment)) first--;
    return first === 0 ? this.segments : this.segments.slice(first);
  }

  /**
   * Discards unacknowledged batches after a journal or segment failure. Batches below the high watermark stay, and
   * those past `journalDurable` must be journaled again. A replica keeps all its batches, because others may have copied them.
   */
  discardUnacknowledged(): void {
    const to = Math.max(this.durable, this.highWatermark) as Offset;
    if (!this.replicated) this.truncate(to);
    // The journal may have the entry of a discarded direct batch, which must not count for the batch that replaces it.
    this.journalDurable = Math.min(this.journalDurable, this.logEndOffset) as Offset;
    this.journalWritten = Math.min(this.journalWritten, this.journalDurable) as Offset;
    this.writeEpoch++;
  }

  /** Removes the batches from `offset` on. They must be unindexed, and therefore in memory. */
  truncate(offset: Offset): void {
    assert(this.flushedTo() <= offset, 'cannot truncate flushed batches');
    while (this.logEndOffset > offset) {
      const chunk = this.chunks.at(-1);
      const segment = this.active;
      assert(chunk !== undefined && segment !== undefined, 'truncated batches must be in memory');
      if (segment.base >= offset && segment !== this.segments[0]) this.#dropSegment(segment);
      else this.#truncateSegment(segment, chunk, offset);
    }
    this.direct.truncate(offset);
    this.intervalTo = Math.min(this.intervalTo, offset);
    this.stored = Math.min(this.stored, this.logEndOffset) as Offset;
    this.epochs = epochsBefore(this.epochs, this.logEndOffset);
    // Truncation closes a chunk. Start small again, or repeated failures would leave many large, nearly empty chunks.
    this.#chunkBytes = CHUNK_BYTES_FIRST;
  }

  #truncateSegment(segment: Segment, chunk: Chunk, offset: Offset): void {
    assert(chunk.segment === segment, 'the last chunk belongs to the last segment');
    const before = chunk.count;
    chunk.truncate(offset);
    segment.entries -= before - chunk.count;
    segment.bytes = chunk.used;
    segment.end = chunk.next;
    segment.written = Math.min(segment.written, chunk.used);
    segment.synced = Math.min(segment.synced, chunk.used);
    this.logEndOffset = chunk.next;
    if (chunk.count > 0) return;
    this.#tailBlock = chunk.entriesOnly ? null : { end: chunk.used, bytes: chunk.lastBlock.slice() };
    this.#dropChunk();
  }

  #dropSegment(segment: Segment): void {
    while (this.chunks.at(-1)?.segment === segment) this.#dropChunk();
    this.segments.pop();
    this.#tailBlock = null;
    const active = this.active;
    assert(active !== undefined, 'the first segment stays');
    // A sealed segment stays closed: the manifest may record its end, and recovery would ignore later batches.
    active.rolled = isSealed(active);
    this.logEndOffset = active.end;
  }

  #dropChunk(): void {
    this.#release(this.chunks.pop());
  }

  #release(chunk: Chunk | undefined): void {
    this.tools.claim?.note(-(chunk?.memory.bytes.length ?? 0));
    chunk?.memory.release();
  }

  // ---- memory

  /** Evicts flushed chunks, oldest first, until at most `keepBytes` of them remain. */
  evict(keepBytes: number): void {
    if (this.inMemory) return;
    let kept = 0;
    for (const chunk of this.chunks) if (this.#evictable(chunk)) kept += chunk.memory.bytes.length;
    while (kept > keepBytes) {
      const chunk = this.chunks[0];
      if (chunk === undefined || !this.#evictable(chunk)) return;
      kept -= chunk.memory.bytes.length;
      this.dropFirstChunk();
    }
  }

  /** Frees all flushed chunks of an idle partition. Keeps the partial tail block if more appends are expected. */
  releaseIdleMemory(expectAppends = false): void {
    this.evict(0);
    const last = this.chunks[0];
    if (!expectAppends) this.#tailBlock = null;
    if (!this.inMemory && this.chunks.length === 1 && last !== undefined && this.#isOnDisk(last)) {
      if (expectAppends && this.packState === 'none')
        this.#tailBlock = { end: last.used, bytes: last.lastBlock.slice() };
      this.dropFirstChunk();
    }
    if (this.chunks.length === 0) this.#chunkBytes = CHUNK_BYTES_FIRST;
  }

  /** End of the batches that replay left on disk or relocated. They must be indexed before any read or append. */
  get mustIndexTo(): Offset {
    return Math.min(
      this.replicated ? this.highWatermark : this.logEndOffset,
      Math.max(this.movedTo, this.chunks.findLast(({ entriesOnly: bare }) => bare)?.next ?? 0),
    ) as Offset;
  }

  /** Drops entry-only chunks once they are indexed, so that reads go to disk. */
  dropBare(): void {
    assert(this.mustIndexTo <= this.indexedTo(), 'entry-only chunks must be indexed before they are dropped');
    while (this.chunks.some((chunk) => chunk.entriesOnly)) this.dropFirstChunk();
  }

  dropFirstChunk(): void {
    this.#release(this.chunks.shift());
  }

  /** A chunk can be evicted once it is fully indexed or packed, unless it is the last. */
  #evictable(chunk: Chunk): boolean {
    return chunk !== this.chunks.at(-1) && this.#isOnDisk(chunk);
  }

  #isOnDisk({ next, segment }: Chunk): boolean {
    return next <= segment.indexedTo || (this.packState === 'packed' && next <= this.packedTo);
  }
}
