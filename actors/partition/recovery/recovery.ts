/**
 * Recovers a partition: loads the manifest, the active segment's index and the producer snapshot, then replays the
 * journal. The steps are the same after an actor, thread or node crash.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { DIRECT_FLAG, ENTRY_BYTES, type Entry, mismatch } from '../../../src/log/format/entry.ts';
import { decodeManifest, type Manifest } from '../../../src/log/format/manifest.ts';
import {
  manifestPath,
  partitionFolder,
  producersPath,
  segmentIndexPath,
  segmentPath,
} from '../../../src/log/format/paths.ts';
import { SegmentIndex } from '../../../src/log/format/segment-index.ts';
import { ceilBlock, floorBlock, NO_MEMORY } from '../../../src/log/partition/chunk.ts';
import { type PartitionLog, TAIL_BLOCK_NEEDED } from '../../../src/log/partition/partition-log.ts';
import {
  finishRecovery,
  Replay,
  restoreManifest,
  restoreSegmentIndex,
  sealLost,
  type TailBatch,
} from '../../../src/log/partition/replay.ts';
import type { Segment } from '../../../src/log/partition/segment.ts';
import { BATCH_HEADER_BYTES, readBaseOffset, readBatchBytes, readNextOffset } from '../../../src/model/batch.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { type JournalResponse, journalAddress } from '../../journal/contract.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';
import { rewrite } from '../../rewrite.ts';
import { rebuildManifest } from './manifest-rebuild.ts';
import { ProducersRecovery } from './producers-rebuild.ts';

type Tail = JournalResponse & { type: 'tail' };
type Recovered = JournalResponse & { type: 'recovered' };
type SegmentId = Pick<Segment, 'base' | 'generation'>;

/** An index whose last entries are corrupt. `recorded` is the segment's end offset according to the manifest. */
interface LostEntries {
  readonly segment: Segment;
  readonly segmentIndex: SegmentIndex;
  readonly recorded: Offset;
}

type CheckFlushed = (log: PartitionLog, hasLostEpochs: boolean) => boolean;

/** Stands for the journal file's name when the batches come from a checkpoint. */
const CHECKPOINT = 'checkpoint';

export class PartitionRecovery {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #done: (manifest: Manifest | null) => void;
  readonly producers: ProducersRecovery;
  /** The manifest was corrupt and must be rewritten. */
  rebuilt = false;
  #hasLostEpochs = false;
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
  #busy = false;
  #ended = false;
  #suspectIndex: (LostEntries & { readonly end: Offset }) | null = null;
  #lost: LostEntries | null = null;
  /** Directly written batches that were found in their segments but may not be fsynced. */
  readonly #unsynced: { readonly segment: Segment; readonly from: number; readonly to: number }[] = [];

  constructor(context: Context<Continuation>, log: PartitionLog, done: (manifest: Manifest | null) => void) {
    this.#context = context;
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
    if (segmentIndex.validCount < segmentIndex.count || segmentIndex.lostAtEnd > 0 || end < recorded)
      this.#suspectIndex = { segment: open, segmentIndex, recorded, end };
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

  #logDamage(first: Offset, behind: Offset): void {
    const { partition } = this.#log;
    this.#context.log.error(
      { partition, from: first, to: behind - 1 },
      'records are damaged: the segment index is corrupt',
    );
  }

  #readProducers(): void {
    const path = producersPath(this.#log.partition);
    this.#context.disk.readAll(path, (error, bytes) =>
      resume(() => {
        if (bytes === undefined && error?.code !== 'ENOENT') this.#fail(path, error);
        this.#replay = new Replay(this.#log, this.#last);
        // Corrupt index entries are repaired like any other damage, if the manifest still knows their epochs.
        const isRepairable = this.#suspectIndex !== null && !this.rebuilt;
        if (!isRepairable && this.#checkFlushed?.(this.#log, this.#hasLostEpochs) === false) this.#checkpointed = [];
        const batches = this.#checkpointed.filter(({ entry }) => entry.next > this.#log.indexedTo());
        if (batches.length > 0)
          this.#tails.push({ type: 'tail', file: CHECKPOINT, batches, durable: 0 as Offset, lease: NO_MEMORY });
        this.producers.restore(bytes, () => this.#requestReplay());
      }),
    );
  }

  // ---- journal replay

  #requestReplay(): void {
    const { node, shard } = this.#context;
    const { partition } = this.#log;
    const journal = journalAddress(node, shard);
    if (this.#context.send(journal, { type: 'recover', partition }) === 'full')
      this.#context.whenWritable(
        journal,
        resume(() => this.#requestReplay()),
      );
  }

  /** Queues a window of replayed batches. Its lease is released once they have been applied. */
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
        if (!this.#closeGap(batch.entry.base) || !this.#take(this.#replay, batch, tail)) return;
        this.#index++;
      }
      this.#index = 0;
      this.#tails.shift();
      tail.lease.release();
      if (tail.file !== CHECKPOINT) this.#acknowledgeTail();
    }
    if (this.#ended) this.#resolveLostEntries();
  }

  #closeGap(to: Offset): boolean {
    this.#busy = true;
    const isClosed = this.producers.closeGap(to, () => this.#resume());
    if (isClosed) this.#busy = false;
    return isClosed;
  }

  #acknowledgeTail(): void {
    const { node, shard } = this.#context;
    const journal = journalAddress(node, shard);
    if (this.#context.send(journal, { type: 'tailTaken', partition: this.#log.partition }) === 'full')
      this.#context.whenWritable(
        journal,
        resume(() => this.#acknowledgeTail()),
      );
  }

  /** @returns false if replay must wait for I/O or memory; {@link #advance} is called again afterwards. */
  #take(replay: Replay, batch: TailBatch, { file, durable }: Tail): boolean {
    const { entry, damaged } = batch;
    const body = this.#loaded?.body ?? batch.body;
    const wanted = replay.wants(entry, file);
    if ((entry.flags & DIRECT_FLAG) !== 0 && this.#loaded === null && file !== CHECKPOINT) {
      if (!wanted && !this.producers.wants(entry)) return true;
      this.#readDirect(replay, entry, durable, wanted);
      return false;
    }
    if (wanted && !this.#place(replay, { entry, body, damaged })) return false;
    if (body !== null && !damaged && (wanted || this.producers.wants(entry))) this.producers.feed(entry, body);
    return true;
  }

  #place(replay: Replay, batch: TailBatch): boolean {
    const taken = replay.take(batch, this.#context.now());
    if (taken === TAIL_BLOCK_NEEDED) this.#readTailBlock();
    if (taken === 'no memory') this.#await(() => this.#context.whenLeasable(resume(() => this.#resume())));
    if (taken !== 'taken') return false;
    if (this.#loaded !== null) {
      const segment = this.#log.active as Segment;
      this.#markUnsynced(this.#loaded.syncedTo, ceilBlock(segment.bytes));
      this.#log.synced(segment, segment.bytes);
      this.#loaded = null;
    }
    return true;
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
      this.#index++;
    };
    if (place) this.#readSegment(place, entry.position, entry.length, verify);
    else {
      verify(null);
      this.#context.after(
        0,
        resume(() => this.#resume()),
      );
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
    const lease = this.#context.lease(ceilBlock(position + length) - from);
    if (lease === null) {
      this.#context.whenLeasable(resume(() => this.#readSegment(segment, position, length, done)));
      return;
    }
    const path = segmentPath(this.#log.partition, segment.base, segment.generation);
    const { disk } = this.#context;
    const finish = (bytes: Uint8Array | null): void => {
      done(bytes);
      lease.release();
      this.#resume();
    };
    disk.open(path, { mode: 'read', direct: true }, (error, file) =>
      resume(() => {
        if (file === undefined) {
          if (error?.code !== 'ENOENT') this.#fail(path, error);
          finish(null);
          return;
        }
        disk.read(file, lease.bytes, from, (failure, count) =>
          resume(() => {
            disk.close(file, IGNORE_RESULT);
            if (failure !== null) this.#fail(path, failure);
            const begins = position - from;
            const whole = (count ?? 0) >= begins + length;
            finish(whole ? lease.bytes.subarray(begins, begins + length) : null);
          }),
        );
      }),
    );
  }

  // ---- completion

  /** Handles invalid entries at the end of the index. If replay restored their batches, nothing was lost. */
  #resolveLostEntries(): void {
    this.#resolveSuspectIndex(null);
    if (!this.#closeGap(this.#log.logEndOffset)) return;
    this.#ended = false;
    const lost = this.#lost;
    this.#lost = null;
    if (lost === null || this.#log.logEndOffset > lost.segment.indexedTo) this.#syncSegments();
    else this.#walk(lost, lost.segment.bytes, Math.max(0, lost.segmentIndex.lostAtEnd));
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
    this.producers.producers.truncate(this.#log.logEndOffset);
    this.producers.producers.commit(log.replicated ? log.highWatermark : log.logEndOffset);
    if (log.replicated) log.lastCompleteProducers = this.producers.lastComplete();
    this.#log.writeEpoch = this.#recovered.era;
    this.#done(this.#manifest);
  }
}
