/**
 * Recovers a partition: loads the manifest, the active segment's index and the producer snapshot, then replays the
 * packs and the journal. The steps are the same after an actor, thread or node crash.
 *
 * A write group stores its index entries twice. If the group is lost together with both copies, recovery cannot tell which
 * partitions had batches in it. A partition that has written again since then notices a gap in its offsets. Any other
 * partition with an open transaction may have lost that transaction's marker. On a standalone node, such a partition
 * therefore adds one damaged offset to the end of its log, in the marker's place, which makes its open transactions
 * unresolved.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { DIRECT_FLAG, ENTRY_BYTES, type Entry, mismatch } from '../../../src/core/log/format/entry.ts';
import { decodeManifest, type Manifest } from '../../../src/core/log/format/manifest.ts';
import { clip } from '../../../src/core/log/format/pack.ts';
import {
  manifestPath,
  partitionFolder,
  producersPath,
  segmentIndexPath,
  segmentPath,
} from '../../../src/core/log/format/paths.ts';
import { SegmentIndex } from '../../../src/core/log/format/segment-index.ts';
import { ceilBlock, floorBlock, NO_MEMORY } from '../../../src/core/log/partition/chunk.ts';
import { notePacked, PACKED_BYTES_MAX } from '../../../src/core/log/partition/packing.ts';
import { type PartitionLog, TAIL_BLOCK_NEEDED } from '../../../src/core/log/partition/partition-log.ts';
import {
  finishRecovery,
  Replay,
  restoreManifest,
  restoreSegmentIndex,
  sealLost,
  type TailBatch,
} from '../../../src/core/log/partition/replay.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { lastEpoch } from '../../../src/model/topics/epoch-history.ts';
import { BATCH_HEADER_BYTES, readBaseOffset, readBatchBytes, readNextOffset } from '../../../src/records/batch.ts';
import { type JournalResponse, journalAddress } from '../../journal/contract.ts';
import { type Continuation, IGNORE_RESULT, resume, sendOrRetry } from '../../messaging/continuation.ts';
import { rewrite } from '../../rewrite.ts';
import type { Fetched, PackedRecords } from '../read/packed-records.ts';
import { rebuildManifest } from './manifest-rebuild.ts';
import { ProducersRecovery } from './producers-rebuild.ts';

/** `taken` replaces the acknowledgement to the journal. */
type Tail = JournalResponse & { type: 'tail'; readonly taken?: () => void };
type Recovered = JournalResponse & { type: 'recovered' };
type SegmentId = Pick<Segment, 'base' | 'generation'>;

/** An index whose last entries are corrupt. `recorded` is the segment's end offset according to the manifest. */
interface LostEntries {
  readonly segment: Segment;
  readonly segmentIndex: SegmentIndex;
  readonly recorded: Offset;
}

type CheckFlushed = (log: PartitionLog, hasLostEpochs: boolean) => boolean;

/** These stand for the journal file's name when the batches come from elsewhere. */
const CHECKPOINT = 'checkpoint';
const PACKS = 'packs';

const MEMORY_RETRY_MS = 200;

export class PartitionRecovery {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #packed: PackedRecords;
  readonly #done: (manifest: Manifest | null) => void;
  readonly producers: ProducersRecovery;
  /** The manifest was corrupt and must be rewritten. */
  rebuilt = false;
  /** The end of the valid index entries that follow invalid ones. Nothing is packed until they are overwritten. */
  suspectTo = 0;
  #hasLostEpochs = false;
  /** Corrupt index entries are repaired like any other damage, if the manifest still knows their epochs. */
  #isRepairable = false;
  /** A replica has lost flushed batches, so it replays nothing further. */
  #isCutOff = false;
  #manifest: Manifest | null = null;
  /** The last indexed batch. */
  #last: Entry | null = null;
  #replay: Replay | null = null;
  #recovered: Omit<Recovered, 'type'> = { era: 0 };
  #tails: Tail[] = [];
  /** Index of the next batch in `#tails[0]`. */
  #index = 0;
  #checkpointed: readonly TailBatch[] = [];
  #checkFlushed: CheckFlushed | undefined;
  /** A replica's high watermark according to the journal. */
  #committed = 0;
  /** The next batch, if it was written directly and is not committed. It must be in memory, where it can be truncated. */
  #loaded: { readonly body: Uint8Array; readonly syncedTo: number } | null = null;
  #hasLoadedPacks = false;
  #busy = false;
  #ended = false;
  #suspectIndex: (LostEntries & { readonly end: Offset }) | null = null;
  #lost: LostEntries | null = null;
  /** Directly written batches that were found in their segments but may not be fsynced. */
  readonly #unsynced: { readonly segment: Segment; readonly from: number; readonly to: number }[] = [];

  constructor(
    context: Context<Continuation>,
    log: PartitionLog,
    packed: PackedRecords,
    done: (manifest: Manifest | null) => void,
  ) {
    this.#context = context;
    this.#packed = packed;
    this.#log = log;
    this.#done = done;
    this.producers = new ProducersRecovery(context, log);
  }

  /**
   * @param checkpointed the batches of a replica's checkpoint, which precede those in the journal.
   * @param checkFlushed see `Replication.checkFlushed`.
   */
  begin(checkpointed: readonly TailBatch[] = [], checkFlushed?: CheckFlushed): void {
    this.#checkFlushed = checkFlushed;
    this.#checkpointed = checkpointed;
    const path = manifestPath(this.#log.partition);
    this.#context.disk.readAll(path, (error, bytes) =>
      resume(() => {
        if (error?.code === 'ENOENT') this.#loadIndex(null);
        else if (bytes === undefined) this.#fail(path, error);
        else this.#decode(path, bytes);
      }),
    );
  }

  #decode(path: string, bytes: Uint8Array): void {
    const { partition, tools } = this.#log;
    const manifest = decodeManifest(bytes, tools.crc32c);
    if (typeof manifest !== 'string' && manifest.partition === partition) {
      this.#syncName(manifest);
      return;
    }
    this.#context.log.error(
      { file: path, reason: typeof manifest === 'string' ? manifest : `it belongs to partition ${manifest.partition}` },
      'the manifest is damaged; rebuilding it from the segment indexes',
    );
    rebuildManifest(this.#context, partition, tools.crc32c, (rebuilt, hasLostEpochs) => {
      this.rebuilt = true;
      this.#hasLostEpochs = hasLostEpochs;
      this.#loadIndex(rebuilt);
    });
  }

  /**
   * Fsyncs the directory after an unclean stop. The manifest's rename may not be durable yet, and a power failure could
   * undo it.
   */
  #syncName(manifest: Manifest): void {
    if (manifest.clean) {
      this.#loadIndex(manifest);
      return;
    }
    const folder = partitionFolder(this.#log.partition);
    this.#context.disk.syncFolder(folder, (error) =>
      resume(() => {
        if (error !== null) throw new Error(`${folder} could not be synced: ${error.message}`);
        this.#loadIndex(manifest);
      }),
    );
  }

  #fail(path: string, error: DiskError | null): never {
    throw new Error(`${path} could not be read: ${error?.message ?? 'no result'}`);
  }

  #loadIndex(manifest: Manifest | null): void {
    this.#manifest = manifest;
    const open = manifest === null ? null : restoreManifest(this.#log, manifest);
    if (open === null) {
      this.#readProducers();
      return;
    }
    const path = segmentIndexPath(this.#log.partition, open.base, open.generation);
    this.#context.disk.readAll(path, (error, bytes) =>
      resume(() => {
        if (bytes === undefined && error?.code !== 'ENOENT') this.#fail(path, error);
        this.#restore(open, bytes ?? new Uint8Array(0));
        if (bytes === undefined || manifest?.clean === true) this.#readProducers();
        else rewrite(this.#context, { path, direct: false, from: 0, to: bytes.length }, () => this.#readProducers());
      }),
    );
  }

  /**
   * Restores the index up to its first invalid entry. A torn write can leave valid entries after invalid ones, but the
   * journal then has all their batches. {@link #resolveSuspectIndex} decides about the rest.
   */
  #restore(open: Segment, bytes: Uint8Array): void {
    const { partition, tools } = this.#log;
    const recorded = open.end;
    const place = { partition, base: open.base, end: null };
    const segmentIndex = new SegmentIndex(bytes.slice(), place, tools.crc32c);
    const before = new SegmentIndex(bytes.slice(0, segmentIndex.validCount * ENTRY_BYTES), place, tools.crc32c);
    this.#last = restoreSegmentIndex(this.#log, open, before);
    const { end } = open;
    if (segmentIndex.validCount < segmentIndex.count || segmentIndex.lostAtEnd > 0 || end < recorded) {
      this.#suspectIndex = { segment: open, segmentIndex, recorded, end };
      this.suspectTo = Math.max(
        recorded,
        segmentIndex.count === 0 ? 0 : segmentIndex.entry(segmentIndex.count - 1).next,
      );
    }
  }

  /**
   * If the journal continues where the valid entries end, the index write was torn. Otherwise the index is corrupt, and
   * its later valid entries are restored.
   */
  #resolveSuspectIndex(first: Entry | null): void {
    const suspect = this.#suspectIndex;
    if (suspect === null || (first !== null && first.next <= suspect.end)) return;
    this.#suspectIndex = null;
    if (first !== null && first.base <= suspect.end) return;
    restoreSegmentIndex(this.#log, suspect.segment, suspect.segmentIndex);
    for (const [from, behind] of suspect.segmentIndex.damaged) this.#logDamage(from, behind);
    this.#replay = new Replay(this.#log);
    if (suspect.segmentIndex.lostAtEnd > 0 || suspect.segment.end < suspect.recorded) this.#lost = suspect;
  }

  #logDamage(first: Offset, behind: Offset, why = 'the segment index is corrupt'): void {
    const { partition } = this.#log;
    this.#context.log.error({ partition, from: first, to: behind - 1 }, `records are damaged: ${why}`);
  }

  #readProducers(): void {
    const path = producersPath(this.#log.partition);
    this.#context.disk.readAll(path, (error, bytes) =>
      resume(() => {
        if (bytes === undefined && error?.code !== 'ENOENT') this.#fail(path, error);
        this.#replay = new Replay(this.#log, this.#last);
        this.#isRepairable = this.#suspectIndex !== null && !this.rebuilt;
        this.producers.restore(bytes, () => this.#replayPacks(this.#log.indexedTo()));
      }),
    );
  }

  // ---- packs

  #replayPacks(from: number): void {
    const { checkpoint } = this.#log;
    this.#packed.fetch(
      { checkpoint, from, to: Number.POSITIVE_INFINITY, bytesMax: PACKED_BYTES_MAX },
      true,
      (fetched) => {
        if (!fetched.ok) throw new Error(fetched.fault.message);
        this.#takePacks(from, fetched.value);
      },
    );
  }

  /** Packs may still have batches that were merged. They replace a suspect part of the index only if they have all of it. */
  #takePacks(from: number, { batches: all, arenaRef = NO_MEMORY, isComplete, contiguousTo }: Fetched): void {
    if (contiguousTo < this.suspectTo && from < this.suspectTo) {
      arenaRef.release();
      this.#replayPacks(this.suspectTo);
      return;
    }
    const last = all.at(-1)?.entry;
    const taken = (): void => {
      if (last !== undefined && this.#log.packedTo === last.next) this.#replay = new Replay(this.#log, last);
      if (isComplete || last === undefined || this.#isCutOff) this.#replayCheckpoint();
      else this.#replayPacks(last.next);
    };
    const { logEndOffset, active } = this.#log;
    const batches = all.map((batch) => clip(batch, logEndOffset, active?.bytes ?? 0));
    this.#tails.push({ type: 'tail', file: PACKS, batches, durable: 0 as Offset, arenaRef, taken });
    this.#advance();
  }

  /** Unless the batch returns to the very place that its extent records, it stays in memory and is merged at once. */
  #takePacked(replay: Replay, batch: TailBatch): boolean {
    const log = this.#log;
    const { entry, body, damaged } = batch;
    if (this.#isCutOff || !replay.wants(entry, PACKS)) return true;
    const isGap = entry.base > log.logEndOffset;
    this.#isCutOff = (isGap || this.#hasLostEpochs) && !this.#isRepairable && this.#checkFlushed?.(log, true) === false;
    if (this.#isCutOff) return true;
    const { active } = log;
    const isInActive = active !== undefined && !active.rolled && entry.segment === active.base;
    const isInPlace = isInActive ? entry.position === active.bytes : entry.position === 0 && log.packState === 'none';
    notePacked(log, log.logEndOffset, isInActive ? active.bytes : 0, log.packedTo);
    if (isGap || damaged || !isInPlace || this.suspectTo > 0) log.packState = 'loading';
    if (!this.#place(replay, batch)) return false;
    if (log.active?.base !== entry.segment) log.packState = 'loading';
    log.packedTo = entry.next;
    log.advanceHighWatermark();
    log.evict(0);
    if (damaged) this.#logDamage(entry.base, entry.next, 'a pack does not match its checksums');
    if (damaged) this.producers.feedDamaged(entry, body);
    else if (body !== null) this.producers.feed(entry, body);
    return true;
  }

  #replayCheckpoint(): void {
    const log = this.#log;
    if (!this.#isRepairable) this.#isCutOff ||= this.#checkFlushed?.(log, this.#hasLostEpochs) === false;
    const batches = this.#isCutOff ? [] : this.#checkpointed.filter(({ entry }) => entry.next > log.flushedTo());
    if (batches.length > 0)
      this.#tails.push({ type: 'tail', file: CHECKPOINT, batches, durable: 0 as Offset, arenaRef: NO_MEMORY });
    if (log.packState === 'packed') log.releaseIdleMemory();
    this.#tellJournal('recover');
  }

  // ---- journal replay

  #tellJournal(type: 'recover' | 'tailTaken'): void {
    const journal = journalAddress(this.#context.node, this.#context.shard);
    sendOrRetry(this.#context, journal, { type, partition: this.#log.partition }, () => this.#tellJournal(type));
  }

  /** Queues a window of replayed batches. Its arena reference is released once they have been applied. */
  tail(message: Tail): void {
    const batches = message.batches.filter(({ entry }) => (entry.checkpoint ?? 0) === this.#log.checkpoint);
    if (batches.length > 0) this.#committed = message.durable;
    this.#tails.push({ ...message, batches });
    this.#advance();
  }

  recovered(recovered: Recovered): void {
    this.#recovered = recovered;
    this.#ended = true;
    this.#advance();
  }

  #advance(): void {
    if (this.#busy || this.#replay === null) return;
    for (let tail = this.#tails[0]; tail !== undefined; tail = this.#tails[0]) {
      while (this.#index < tail.batches.length) {
        const batch = tail.batches[this.#index] as TailBatch;
        this.#resolveSuspectIndex(batch.entry);
        // The packs have supplied the producer state of their batches, and that of the segments before them.
        const isPacked = this.#log.packState !== 'none' && batch.entry.base < this.#log.packedTo;
        if (isPacked) this.#replay.wants(batch.entry, tail.file);
        else if (!this.#closeGap(batch.entry.base) || !this.#take(this.#replay, batch, tail)) return;
        this.#index++;
      }
      this.#index = 0;
      this.#tails.shift();
      tail.arenaRef.release();
      if (tail.taken !== undefined) tail.taken();
      else if (tail.file !== CHECKPOINT) this.#tellJournal('tailTaken');
    }
    if (this.#ended) this.#resolveLostEntries();
  }

  #closeGap(to: Offset): boolean {
    this.#busy = true;
    const isClosed = this.producers.closeGap(to, () => this.#resume());
    if (isClosed) this.#busy = false;
    return isClosed;
  }

  /** @returns false if replay must wait for I/O or memory; {@link #advance} is called again afterwards. */
  #take(replay: Replay, batch: TailBatch, tail: Tail): boolean {
    const { file, durable } = tail;
    if (file === PACKS) return this.#takePacked(replay, batch);
    const { entry, damaged } = batch;
    const body = this.#loaded?.body ?? batch.body;
    if (this.#isCutOff) return true;
    const wanted = replay.wants(entry, file);
    if (wanted && (this.#cutOffAtGap(entry) || this.#skipsDiscarded(replay, entry, tail))) return true;
    if ((entry.flags & DIRECT_FLAG) !== 0 && this.#loaded === null && file !== CHECKPOINT) {
      if (!wanted && !this.producers.wants(entry)) return true;
      // The write of this batch included the packed ones, which may have to be written again.
      if (wanted && this.#log.packState !== 'none' && !this.#hasLoadedPacks) this.#loadPacks();
      else this.#readDirect(replay, entry, durable, wanted);
      return false;
    }
    if (wanted && !this.#place(replay, { entry, body, damaged })) return false;
    if (damaged && wanted) this.producers.feedDamaged(entry, body);
    if (body !== null && !damaged && (wanted || this.producers.wants(entry))) this.producers.feed(entry, body);
    return true;
  }

  /**
   * Discarded batches stay in the journal, and the file with the first of them may be freed before the next. Unless
   * something is damaged, a gap that was never durable marks such a rest. A replica voids them with a checkpoint.
   */
  #skipsDiscarded(replay: Replay, { base }: Entry, { durable, hasDamage }: Tail): boolean {
    const { logEndOffset, replicated } = this.#log;
    if (base <= logEndOffset || durable > logEndOffset) return false;
    if (replicated || hasDamage === true || this.rebuilt || this.suspectTo > 0) return false;
    replay.tear();
    return true;
  }

  /** If the epoch has changed within a gap, the replica cannot know where, and so cannot ask for the missing batches. */
  #cutOffAtGap({ base, epoch }: Entry): boolean {
    const log = this.#log;
    if (base <= log.logEndOffset || epoch <= lastEpoch(log.epochs) || this.#isRepairable) return false;
    this.#isCutOff = this.#checkFlushed?.(log, true) === false;
    return this.#isCutOff;
  }

  #place(replay: Replay, batch: TailBatch): boolean {
    const taken = replay.take(batch, this.#context.now());
    if (taken === TAIL_BLOCK_NEEDED) this.#readTailBlock();
    if (taken === 'no memory') this.#await(() => this.#awaitMemory(() => this.#resume()));
    if (taken !== 'taken') return false;
    if (this.#loaded !== null) {
      const segment = this.#log.active as Segment;
      this.#markUnsynced(this.#loaded.syncedTo, ceilBlock(segment.bytes));
      this.#log.synced(segment, segment.bytes);
      this.#loaded = null;
    }
    return true;
  }

  #loadPacks(): void {
    this.#hasLoadedPacks = true;
    this.#await(() => this.#packed.load(() => this.#context.after(0, () => this.#resume())));
  }

  #awaitMemory(retry: () => void): void {
    const { node, shard } = this.#context;
    this.#context.send(journalAddress(node, shard), { type: 'starved' });
    this.#context.after(MEMORY_RETRY_MS, retry);
  }

  #await(wait: () => void): void {
    this.#busy = true;
    wait();
  }

  #resume(): void {
    this.#busy = false;
    this.#advance();
  }

  #readTailBlock(): void {
    const segment = this.#log.active as Segment;
    const at = this.#log.tailBlockPosition;
    this.#readSegment(segment, at, segment.bytes - at, (bytes) => {
      // The file may be missing or short after a lost direct write. Pad the block with zeros so that later batches keep
      // their positions; reads of the padding report damage.
      this.#log.setTailBlock(bytes ?? new Uint8Array(segment.bytes - at));
    });
  }

  /** Checks whether a directly written batch reached the segment position in its journal entry. */
  #readDirect(replay: Replay, entry: Entry, durable: Offset, wanted: boolean): void {
    const place = wanted ? replay.placeOf(entry) : this.#log.segments.find(({ base }) => base === entry.segment);
    const verify = (bytes: Uint8Array | null): void => {
      const isValid = bytes !== null && mismatch(entry, bytes, 0, this.#log.tools.crc32c) === null;
      const from = place?.synced ?? 0;
      const isUnproven = wanted && isValid && entry.next > durable;
      if (isUnproven && this.#log.replicated) {
        this.#loaded = { body: bytes.slice(), syncedTo: from };
        return;
      }
      if (wanted) replay.readDirect(entry, isValid, durable, this.#context.now());
      if (isUnproven) this.#markUnsynced(from, ceilBlock(entry.position + entry.length));
      if (isValid && bytes !== null) this.producers.feed(entry, bytes);
      else if (wanted && entry.next <= durable) this.producers.feedDamaged(entry, null);
      this.#index++;
    };
    if (place) this.#readSegment(place, entry.position, entry.length, verify);
    else {
      verify(null);
      this.#context.after(0, () => this.#resume());
    }
    this.#busy = true;
  }

  #markUnsynced(from: number, to: number): void {
    this.#unsynced.push({ segment: this.#log.active as Segment, from, to });
  }

  /** Reads a byte range, passing null if the file is missing or too short, then resumes replay. */
  #readSegment(segment: SegmentId, position: number, length: number, done: (bytes: Uint8Array | null) => void): void {
    this.#busy = true;
    const from = floorBlock(position);
    const arenaRef = this.#context.allocate(ceilBlock(position + length) - from);
    if (arenaRef === null) {
      this.#awaitMemory(() => this.#readSegment(segment, position, length, done));
      return;
    }
    const path = segmentPath(this.#log.partition, segment.base, segment.generation);
    const { disk } = this.#context;
    const finish = (bytes: Uint8Array | null): void => {
      done(bytes);
      arenaRef.release();
      this.#resume();
    };
    disk.open(path, { mode: 'read', direct: true }, (error, file) =>
      resume(() => {
        if (file === undefined) {
          if (error?.code !== 'ENOENT') this.#fail(path, error);
          finish(null);
          return;
        }
        disk.read(file, arenaRef.bytes, from, (failure, count) =>
          resume(() => {
            disk.close(file, IGNORE_RESULT);
            if (failure !== null) this.#fail(path, failure);
            const begins = position - from;
            const whole = (count ?? 0) >= begins + length;
            finish(whole ? arenaRef.bytes.subarray(begins, begins + length) : null);
          }),
        );
      }),
    );
  }

  // ---- completion

  get #endsInLostEntries(): boolean {
    return this.#lost !== null && this.#log.logEndOffset <= this.#lost.segment.indexedTo;
  }

  /** Handles invalid entries at the end of the index. If replay restored their batches, nothing was lost. */
  #resolveLostEntries(): void {
    this.#resolveSuspectIndex(null);
    if (!this.#closeGap(this.#log.logEndOffset)) return;
    if (!this.#endsInLostEntries && !this.#reserveLostMarker()) return;
    this.#ended = false;
    const lost = this.#endsInLostEntries ? this.#lost : null;
    this.#lost = null;
    if (lost === null) this.#syncSegments();
    else this.#walk(lost, lost.segment.bytes, Math.max(0, lost.segmentIndex.lostAtEnd));
  }

  /**
   * A lost journal write may have held this log's last batch. If that can have been a marker, its offset becomes a damaged
   * one, which later recoveries find too. A replica notices the loss by its mark instead.
   * @returns false if it must wait, like {@link #take}.
   */
  #reserveLostMarker(): boolean {
    const { partition, logEndOffset: base, active, epoch, replicated } = this.#log;
    const [undecided] = this.producers.producers.transactions.undecided;
    if (!this.#recovered.mayLackTail || replicated || undecided === undefined) return true;
    const place = { partition, segment: active?.base ?? base, position: active?.bytes ?? 0, length: 0, epoch };
    const entry = { ...place, base, next: (base + 1) as Offset, maxTimestamp: -1, crc: 0, durable: base, flags: 0 };
    return this.#place(this.#replay as Replay, { entry, body: null, damaged: true });
  }

  /** Walks the batch headers in the segment to find the offsets that the lost index entries covered. */
  #walk(lost: LostEntries, position: number, left: number, end = lost.segment.end): void {
    const settle = (): void => {
      const behind = Math.max(end + left, lost.recorded) as Offset;
      if (behind > lost.segment.end) {
        this.#logDamage(lost.segment.end, behind);
        sealLost(this.#log, lost.segment, behind, lost.segmentIndex);
        this.#replay = new Replay(this.#log);
      }
      this.#syncSegments();
    };
    if (left === 0) {
      settle();
      return;
    }
    this.#readSegment(lost.segment, position, BATCH_HEADER_BYTES, (header) => {
      const plausible =
        header !== null && readBaseOffset(header) === end && readBatchBytes(header) > BATCH_HEADER_BYTES;
      if (plausible) this.#walk(lost, position + readBatchBytes(header), left - 1, readNextOffset(header));
      else settle();
    });
  }

  /**
   * Rewrites and fsyncs directly written batches. Being readable does not prove that they are durable, or that the
   * small batches before them in the same write reached the disk.
   */
  #syncSegments(): void {
    const next = this.#unsynced.shift();
    if (next === undefined) {
      this.#finish();
      return;
    }
    const { segment, from, to } = next;
    const path = segmentPath(this.#log.partition, segment.base, segment.generation);
    const amend = (bytes: Uint8Array, at: number): void => {
      for (const chunk of this.#log.chunks) if (chunk.segment === segment) chunk.copyInto(bytes, at);
    };
    rewrite(this.#context, { path, direct: true, from, to, amend }, () => this.#syncSegments());
  }

  #finish(): void {
    const { partition } = this.#log;
    const torn = this.#replay?.tornBatches ?? 0;
    if (torn > 0)
      this.#context.log.warn(
        { partition, batches: torn, end: this.#log.logEndOffset },
        'truncated a torn tail of the log',
      );
    const log = this.#log;
    const { lostFrom = log.logEndOffset } = this.#recovered;
    log.commit(Math.min(this.#committed, log.logEndOffset));
    finishRecovery(log, this.#context.now(), Math.max(lostFrom, log.checkpointEnd) as Offset);
    log.needsCheckpoint = log.replicated && (torn > 0 || log.movedTo > log.highWatermark);
    this.producers.finish();
    this.#log.writeEpoch = this.#recovered.era;
    this.#done(this.#manifest);
  }
}
