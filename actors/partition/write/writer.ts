/** Performs a partition's disk writes: segments, indexes, the manifest and producer snapshots. */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile, OpenOptions } from '../../../runtime/ports.ts';
import { assert } from '../../../src/base/assert.ts';
import {
  manifestPath,
  PARTITIONS_FOLDER,
  partitionFolder,
  segmentIndexPath,
  segmentPath,
} from '../../../src/core/log/format/paths.ts';
import type { FlushPace } from '../../../src/core/log/partition/flush-pace.ts';
import type { FlushSlots } from '../../../src/core/log/partition/flush-slots.ts';
import type { Flushing, Work } from '../../../src/core/log/partition/flushing.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { awaitsSeal } from '../../../src/core/log/partition/retention.ts';
import { isSealed, type Segment } from '../../../src/core/log/partition/segment.ts';
import type { Producers } from '../../../src/core/log/producers/producers.ts';
import { CATALOG_PARTITION, FIRST_USER_PARTITION, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';
import { FirstDeadline } from '../../messaging/first-deadline.ts';
import { gather } from '../../messaging/gather.ts';
import { type ReserveShare, withReserves } from '../../reserves.ts';
import { ProducersFile } from './producers-file.ts';
import { SpareSegment } from './spare-segment.ts';

export interface WriterEvents {
  /** An operation finished, so offsets may have advanced and more work may be ready. */
  progressed(): void;
  /** A segment write or fsync failed; batches that are not durable must be abandoned. */
  failed(error: DiskError): void;
}

type OnDisk = (error: DiskError | null) => void;

/** A segment is opened for each way of writing it: directly, directly and synchronously, and through the page cache. */
const FILE_KINDS = ['log', 'durable log', 'cached log', 'entries'] as const;
type FileKind = (typeof FILE_KINDS)[number];
const OPEN_OPTIONS: Readonly<Record<FileKind, OpenOptions>> = {
  log: { mode: 'write', direct: true },
  'durable log': { mode: 'write', direct: true, durable: true },
  'cached log': { mode: 'write' },
  entries: { mode: 'write', durable: true },
};

interface OpenFile {
  readonly file: DiskFile;
  readonly segment: Segment;
}

/** Backoff after a retriable disk error, such as a full disk. */
const RETRY_MS = 1_000;
/** A smaller share of the tail cache means that hundreds of partitions are active. */
const KEEP_OPEN_CACHE_BYTES_MIN = 32 * KIB;
/** A snapshot of up to this many producers follows every flush. Each further one lets it lag by more of the log. */
const SNAPSHOT_PRODUCERS_FREE = 16;
const SNAPSHOT_LAG_BYTES_EACH = 4 * KIB;
const SNAPSHOT_LAG_BYTES_MAX = 8 * MIB;

/**
 * Performs the disk operations that `Flushing` plans, and owns the files that they need. `Flushing` decides what is written
 * and in which order. This class decides when an operation may start, how a file is opened, and what follows an I/O error.
 *
 * The partition actor calls {@link pump}, which starts the next segment write and the next metadata operation (an fsync, an
 * index write or a manifest write). When one ends, its result goes to `Flushing`, and `progressed` makes the actor pump again.
 * Background work first needs one of the shard's flush slots (`#slot`: `none`, `awaited` if all are taken, then `held`), and
 * pauses between segment writes. Direct batches need no slot and no pause, because producers wait for them.
 *
 * After most errors, the writer backs off and tries again. A failed segment write or fsync is also reported to
 * `PartitionAppends.abandon`, and makes a standalone log give the segment up: it is sealed at its last fsync, and the actor
 * restarts to replay the rest from the journal. The segment is written again instead if the disk is only full, if the log is
 * a replica, or if the segment has acknowledged direct batches that are not durable.
 *
 * Invariants:
 * - At most one segment write and one metadata operation are in flight. Producer snapshots run beside them.
 * - A flush slot is held only while an operation is in flight, and {@link closeFiles} closes nothing during one.
 * - No segment write starts while the manifest on disk records a clean shutdown.
 * - A failed fsync is never just repeated, because it may have dropped the dirty pages. The bytes are written again first.
 * - A new file's directory entry is durable before the manifest lists its segment. A segment's files are deleted only after a
 *   manifest without that segment is durable.
 * - A producer snapshot covers only indexed batches.
 * - The writer does not restart the actor while memory has the only copy of acknowledged batches.
 * - An in-memory log has no segment or index files.
 */
export class PartitionWriter {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #flushing: Flushing;
  readonly #producers: () => Producers;
  readonly #producersFile: ProducersFile;
  readonly #spare: SpareSegment;
  readonly #events: WriterEvents;
  readonly #pauses: FlushPauses;
  readonly #slots: FlushSlots;
  #slot: 'none' | 'awaited' | 'held' = 'none';
  /** A segment write is in flight. */
  #isWriting = false;
  /** An fsync, an index write or a manifest write is in flight. */
  #isInMetadataWork = false;
  #backingOff = false;
  /** Deadline of the next fsync for `interval` durability. */
  readonly #syncDeadline: FirstDeadline;
  /** The partition's directory is known to be durable. */
  #hasFolder = false;
  /** Segments whose directory entries are durable. */
  readonly #named = new WeakSet<Segment>();
  /** The newest segments' files, open while they are in use. */
  readonly #files = new Map<string, OpenFile>();
  /** The indexed offset at this incarnation's last producer snapshot, or -1. */
  #snapshotTo = -1;
  /** The log's size when this incarnation last wrote the producer snapshot. */
  #snapshotLogBytes = Number.NEGATIVE_INFINITY;

  constructor(
    context: Context<Continuation>,
    log: PartitionLog,
    flushing: Flushing,
    producers: () => Producers,
    pace: FlushPace,
    events: WriterEvents,
  ) {
    this.#context = context;
    this.#log = log;
    this.#flushing = flushing;
    this.#producers = producers;
    this.#producersFile = new ProducersFile(context, log.partition, log.tools.crc32c);
    this.#spare = new SpareSegment(context, log);
    this.#pauses = new FlushPauses(context, pace, () => events.progressed());
    this.#slots = pace.slots;
    this.#events = events;
    this.#syncDeadline = new FirstDeadline(context, () => {
      flushing.syncDue();
      events.progressed();
    });
  }

  get idle(): boolean {
    return !this.#isWriting && !this.#isInMetadataWork && this.#spare.idle;
  }

  /** Disables flush throttling for shutdown. */
  stopThrottling(): void {
    this.#pauses.end();
  }

  /** Starts the next operations, if any are ready. */
  pump(): void {
    if (!this.#flushing.isIdle && this.#mayStart()) {
      if (!this.#backingOff && !this.#isInMetadataWork) this.#startMetadataWork();
      if (!this.#backingOff && !this.#isWriting) this.#startWrite();
    }
    if (this.#slot === 'held' && !this.#isWriting && !this.#isInMetadataWork) this.#leaveSlot();
  }

  /** Internal logs and the batches that producers wait for need no slot. */
  #mayStart(): boolean {
    const { direct, partition, inMemory } = this.#log;
    if (this.#slot === 'held' || direct.syncedTo !== null || inMemory || partition < FIRST_USER_PARTITION) return true;
    if (this.#slot === 'awaited') return false;
    this.#slot = this.#slots.enter(this) ? 'held' : 'awaited';
    if (this.#slot === 'held') return true;
    this.#context.when<void>(
      (wake) => this.#slots.wait(this, wake),
      () =>
        resume(() => {
          this.#slot = 'held';
          this.#events.progressed();
        }),
    );
    return false;
  }

  #leaveSlot(): void {
    if (this.#slots.isContended || (this.#isOneOfMany && this.#flushing.isIdle)) this.closeFiles();
    this.leave();
  }

  /** Passes the slot on. Call when the partition does no more work. */
  leave(): void {
    this.#slot = 'none';
    this.#slots.leave(this);
  }

  /** Closes the files after a flush if many partitions are active, so that the process does not run out of descriptors. */
  flushed(): void {
    if (this.#isOneOfMany) this.closeFiles();
  }

  get #isOneOfMany(): boolean {
    return this.#log.cacheBytesMax < KEEP_OPEN_CACHE_BYTES_MIN;
  }

  #startMetadataWork(): void {
    if (this.#flushing.over && this.#log.segments.length > 0) {
      if (this.#hasOnlyCopy) return;
      throw new Error('a segment has failed and was sealed');
    }
    const work = this.#flushing.nextMetadataWork();
    if (work === null) return;
    this.#isInMetadataWork = true;
    this.#perform(work, (error) => {
      assert(this.#isInMetadataWork, 'a metadata operation must end only once');
      this.#isInMetadataWork = false;
      this.#ended(work, error);
    });
  }

  /**
   * True if acknowledged data exists only in memory because the journal lost it. The actor must not restart until it is
   * stored again.
   */
  get #hasOnlyCopy(): boolean {
    const { highWatermark, durable, journalWritten } = this.#log;
    return highWatermark > Math.max(durable, journalWritten);
  }

  #startWrite(): void {
    const isWaitedFor = this.#log.direct.next !== null;
    if (this.#pauses.active && !isWaitedFor) return;
    const work = this.#flushing.nextWrite();
    if (work === null) return;
    this.#isWriting = true;
    this.#perform(work, (error) => {
      assert(this.#isWriting, 'a segment write must end only once');
      this.#isWriting = false;
      if (!isWaitedFor) this.#pauses.begin();
      this.#ended(work, error);
    });
  }

  #ended(work: Work, error: DiskError | null): void {
    if (error === null) this.#flushing.done(work);
    else this.#failed(work, error);
    this.#syncLater();
    this.#events.progressed();
  }

  /** Schedules an fsync within the topic's flush interval for acknowledged direct writes. */
  #syncLater(): void {
    if (this.#log.direct.nextToSync === null) return;
    this.#syncDeadline.within(this.#log.settings.flushIntervalMs);
  }

  #failed(work: Work, error: DiskError): void {
    const fields = { partition: this.#log.partition, code: error.code, error: error.message };
    this.#context.log.error(fields, `partition write failed (${work.kind === 'sidecar' ? 'index' : work.kind})`);
    if (this.#flushing.over) {
      if (this.#hasOnlyCopy) return;
      throw new Error(`after a failed segment the manifest could not be written: ${error.message}`);
    }
    const isSegmentFailure = work.kind === 'segment' || work.kind === 'sync';
    // Sealing the segment would drop the batches that a replica has acknowledged but cannot index yet.
    const mustRewrite = isSegmentFailure && (this.#log.replicated || this.#log.hasUnsyncedAcks(work.segment));
    if (isSegmentFailure && error.code !== 'ENOSPC' && !mustRewrite) this.#flushing.fail(work.segment);
    else {
      // A failed fsync may drop dirty pages and a second fsync would still succeed, so write the data again.
      if (mustRewrite || work.kind === 'sync') this.#flushing.again(work.segment);
      if (work.kind === 'manifest') this.#flushing.manifestFailed(work);
      this.#backOff();
    }
    if (isSegmentFailure) this.#events.failed(error);
  }

  #backOff(): void {
    this.#backingOff = true;
    this.#context.after(RETRY_MS, () => {
      this.#backingOff = false;
      this.#events.progressed();
    });
  }

  #perform(work: Work, done: OnDisk): void {
    switch (work.kind) {
      case 'segment':
        this.#writeSegment(work, done);
        break;
      case 'sync':
        this.#sync(work.segment, done);
        break;
      case 'sidecar':
        this.#write(work.segment, 'entries', [work.bytes], work.position, done);
        break;
      case 'manifest':
        this.#writeManifest(work, done);
        break;
    }
  }

  /** Pins the buffers until the write completes, even if their chunks are evicted. */
  #writeSegment(work: Work & { kind: 'segment' }, done: OnDisk): void {
    assert(!this.#flushing.clean, 'a segment must not be written while the manifest records a clean shutdown');
    const holds = work.memories.map((memory) => memory.retain());
    this.#context.count(
      'segment_bytes',
      work.views.reduce((sum, view) => sum + view.length, 0),
    );
    const kind = work.durable ? 'durable log' : work.isCached ? 'cached log' : 'log';
    this.#write(work.segment, kind, work.views, work.position, (error) => {
      for (const hold of holds) hold.release();
      done(error);
    });
  }

  #sync(segment: Segment, done: OnDisk): void {
    // A descriptor that is opened later may not report the failed write-back of earlier pages.
    const kind = this.#files.has(keyOf('cached log', segment)) ? 'cached log' : 'log';
    this.#open(segment, kind, (error, file) => {
      if (error !== null || file === null) done(error);
      else this.#context.disk.sync(file, (failure) => resume(() => done(failure)));
    });
  }

  #write(segment: Segment, kind: FileKind, views: readonly Uint8Array[], position: number, done: OnDisk): void {
    const write = (ended: OnDisk): void => this.#writeOnce(segment, kind, views, position, ended);
    withReserves(this.#context, write, done, () => this.#reserveShare());
  }

  /**
   * A flush may use the reserves of a full disk if a deletion waits for it: retention deletes only sealed segments, and the
   * catalog refuses changes for a while after a failed write.
   */
  #reserveShare(): ReserveShare {
    const log = this.#log;
    if (log.partition === CATALOG_PARTITION || this.#flushing.hasRemovals) return 'flush';
    return awaitsSeal(log, this.#context.now()) ? 'flush' : 'none';
  }

  #writeOnce(segment: Segment, kind: FileKind, views: readonly Uint8Array[], position: number, done: OnDisk): void {
    this.#open(segment, kind, (error, file) => {
      if (error !== null || file === null) {
        done(error);
        return;
      }
      this.#context.disk.write(file, views, position, (failure) => resume(() => done(failure)));
    });
  }

  /**
   * Opens a segment or index file. A new file's directory entry is fsynced before its contents are relied on or the
   * manifest lists it.
   */
  #open(segment: Segment, kind: FileKind, done: (error: DiskError | null, file: DiskFile | null) => void): void {
    const { partition } = this.#log;
    const key = keyOf(kind, segment);
    const known = this.#files.get(key);
    if (known !== undefined) {
      done(null, known.file);
      return;
    }
    this.#closeSealed();
    const { disk } = this.#context;
    this.#makeFolder((folderError) => {
      if (folderError !== null) {
        done(folderError, null);
        return;
      }
      const path = pathOf(kind, partition, segment);
      const open = (): void =>
        disk.open(path, OPEN_OPTIONS[kind], (error, file) =>
          resume(() => {
            if (file !== undefined) this.#files.set(key, { file, segment });
            const isNamed = segment.created || (kind !== 'entries' && this.#named.has(segment));
            if (error !== null || file === undefined || isNamed) done(error, file ?? null);
            else
              disk.syncFolder(partitionFolder(partition), (failure) =>
                resume(() => this.#onFolderSynced(kind, key, failure, done)),
              );
          }),
        );
      // A power failure may have left a longer index that no manifest lists. Delete it, or recovery would trust its
      // stale entries.
      if (kind === 'entries' && !segment.created)
        disk.remove(path, (error) => resume(() => (error && error.code !== 'ENOENT' ? done(error, null) : open())));
      else if (kind !== 'entries' && this.#isFresh(segment)) this.#spare.give(segment, path, open);
      else open();
    });
  }

  /**
   * True if the segment has no file yet. Only then can it use the spare: renaming over an already fsynced name could be
   * undone by a power failure.
   */
  #isFresh(segment: Segment): boolean {
    const isOpen = FILE_KINDS.some((kind) => this.#files.has(keyOf(kind, segment)));
    return segment.written === 0 && !segment.created && !this.#named.has(segment) && !isOpen;
  }

  #onFolderSynced(
    kind: FileKind,
    key: string,
    error: DiskError | null,
    done: (error: DiskError | null, file: DiskFile | null) => void,
  ): void {
    const open = this.#files.get(key);
    if (open !== undefined && error !== null) {
      this.#files.delete(key);
      this.#context.disk.close(open.file, IGNORE_RESULT);
    } else if (open !== undefined && kind !== 'entries') this.#named.add(open.segment);
    done(error, open?.file ?? null);
  }

  /** Creates the partition's directory and makes it durable, once. */
  #makeFolder(done: OnDisk): void {
    if (this.#hasFolder) {
      done(null);
      return;
    }
    const { disk } = this.#context;
    disk.makeFolder(partitionFolder(this.#log.partition), (error) =>
      resume(() => {
        if (error !== null) done(error);
        else this.#syncParentFolder(done);
      }),
    );
  }

  #syncParentFolder(done: OnDisk): void {
    this.#context.disk.syncFolder(PARTITIONS_FOLDER, (error) =>
      resume(() => {
        this.#hasFolder = error === null;
        done(error);
      }),
    );
  }

  /**
   * Producer state cannot be rebuilt from segments that are gone, so it is saved before they go. A failure must not keep
   * retention from freeing space.
   */
  #writeManifest(work: Work & { kind: 'manifest' }, done: OnDisk): void {
    const replace = (ended: OnDisk): void => this.#replaceManifest(work, ended);
    if (work.remove.length > 0) this.snapshot(() => withReserves(this.#context, replace, done));
    else withReserves(this.#context, replace, done, () => this.#reserveShare());
  }

  #replaceManifest(work: Work & { kind: 'manifest' }, done: OnDisk): void {
    const { disk } = this.#context;
    this.#makeFolder((error) => {
      if (error !== null) done(error);
      else
        disk.replace(manifestPath(this.#log.partition), work.bytes, (failure) =>
          resume(() => {
            if (failure === null) for (const segment of work.remove) this.#remove(segment);
            done(failure);
          }),
        );
    });
  }

  dropSpare(): void {
    this.#spare.drop();
  }

  /** Deletes a segment that the manifest no longer lists. After a crash, sweep.ts removes any leftovers. */
  #remove(segment: Segment): void {
    const { disk } = this.#context;
    const { partition } = this.#log;
    const { base, generation } = segment;
    const files = FILE_KINDS.flatMap((kind) => this.#take(keyOf(kind, segment)) ?? []);
    // Do not recycle an oversized file, or lowering the segment size would never free the space.
    const suits = segment.bytes <= this.#log.settings.segmentBytes;
    const closed = gather<void>(files.length, () => {
      disk.remove(segmentIndexPath(partition, base, generation), IGNORE_RESULT);
      this.#spare.keep(segmentPath(partition, base, generation), suits && !this.#backingOff);
    });
    for (const [index, file] of files.entries()) disk.close(file, () => resume(() => closed(index)));
  }

  /** Without this, a log that is never idle would keep all its segment files open. */
  #closeSealed(): void {
    for (const [key, { file, segment }] of this.#files) {
      if (!isSealed(segment)) continue;
      this.#files.delete(key);
      this.#context.disk.close(file, IGNORE_RESULT);
    }
  }

  #take(key: string): DiskFile | undefined {
    const file = this.#files.get(key)?.file;
    this.#files.delete(key);
    return file;
  }

  /**
   * Whether a flush may leave the producer snapshot as it is. With hundreds of producers, it would be larger than the batches
   * that each flush writes. Recovery reads the batches after the snapshot from the segments.
   */
  get mayDeferSnapshot(): boolean {
    const grownBytes = this.#log.sizeBytes - this.#snapshotLogBytes;
    const producers = this.#producers().size - SNAPSHOT_PRODUCERS_FREE;
    return grownBytes >= 0 && grownBytes < Math.min(producers * SNAPSHOT_LAG_BYTES_EACH, SNAPSHOT_LAG_BYTES_MAX);
  }

  /**
   * Persists producer state as of the last indexed offset, so that the journal can discard earlier batches.
   * @param done receives false on failure; the journal then keeps the batches and asks again.
   * @param changed forces a write at an unchanged offset, and discards the previous snapshot.
   */
  snapshot(done: (done: boolean) => void, changed = false): void {
    const upTo = this.#log.indexedTo();
    const producers = this.#producers();
    // After a truncation even an empty snapshot is needed. Without one, recovery relies on the journal, which may still
    // hold the truncated batches.
    const isNeedless =
      producers.isEmpty &&
      this.#log.lastCompleteProducers === null &&
      !this.#log.keepsProducers &&
      this.#log.writeEpoch === 1;
    if (!changed && (isNeedless || upTo <= this.#snapshotTo)) {
      done(true);
      return;
    }
    const state = this.#log.lastCompleteProducers ?? producers.snapshot(upTo as Offset);
    this.#makeFolder((folderError) => {
      if (folderError !== null) done(false);
      else
        this.#producersFile.write(state, changed, (error) => {
          if (error === null) this.#onSnapshotWritten(upTo);
          done(error === null);
        });
    });
  }

  /** Records in the manifest that a snapshot exists, so that recovery can detect a missing one. */
  #onSnapshotWritten(upTo: number): void {
    this.#snapshotTo = upTo;
    this.#snapshotLogBytes = this.#log.sizeBytes;
    if (this.#log.keepsProducers) return;
    this.#log.keepsProducers = true;
    this.#flushing.manifestDue();
  }

  /** Closes all files. Returns false if they are in use and the caller should retry. */
  closeFiles(): boolean {
    if (this.#isWriting || this.#isInMetadataWork || this.#syncDeadline.isSet || !this.#producersFile.idle)
      return false;
    this.#producersFile.close();
    for (const { file } of this.#files.values()) this.#context.disk.close(file, IGNORE_RESULT);
    this.#files.clear();
    return true;
  }

  checkInvariants(): void {
    const isBusy = this.#isWriting || this.#isInMetadataWork;
    assert(this.#slot !== 'held' || isBusy, 'a flush slot must be passed on when no operation is in flight');
    assert(this.#snapshotTo <= this.#log.indexedTo(), 'a producer snapshot must cover only indexed batches');
    assert(!this.#log.inMemory || (!isBusy && this.#files.size === 0), 'an in-memory log must not write segments');
  }
}

const keyOf = (kind: FileKind, segment: Segment): string => `${kind} ${segment.base} ${segment.generation}`;

function pathOf(kind: FileKind, partition: PartitionId, segment: Segment): string {
  const { base, generation } = segment;
  return kind === 'entries' ? segmentIndexPath(partition, base, generation) : segmentPath(partition, base, generation);
}

/** Pauses between background segment writes, for as long as {@link FlushPace} specifies. */
class FlushPauses {
  readonly #context: Context<Continuation>;
  readonly #pace: FlushPace;
  readonly #onResume: () => void;
  #paused = false;
  #ended = false;

  /** @param onResume called when a pause ends. */
  constructor(context: Context<Continuation>, pace: FlushPace, onResume: () => void) {
    this.#context = context;
    this.#pace = pace;
    this.#onResume = onResume;
  }

  get active(): boolean {
    return this.#paused && !this.#ended;
  }

  begin(): void {
    const ms = this.#pace.pauseMs;
    if (ms === 0 || this.#paused) return;
    this.#paused = true;
    this.#context.after(ms, () => {
      this.#paused = false;
      this.#onResume();
    });
  }

  /** Disables pauses for shutdown. */
  end(): void {
    this.#ended = true;
  }
}
