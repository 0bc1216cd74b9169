/**
 * Carries out what a partition's log wants written: segments by whole blocks, sidecars, the manifest, and by
 * producers-file.ts the producers' state; removes what is no longer named. One piece of work of each lane at a time. A plain class inside the partition's actor; decides
 * nothing about order, src/log/partition/flushing.ts does.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import {
  manifestPath,
  PARTITIONS_FOLDER,
  partitionFolder,
  segmentIndexPath,
  segmentPath,
} from '../../../src/log/format/paths.ts';
import type { FlushPace } from '../../../src/log/partition/flush-pace.ts';
import type { Flushing, Work } from '../../../src/log/partition/flushing.ts';
import type { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import { isSealed, type Segment } from '../../../src/log/partition/segment.ts';
import type { Producers } from '../../../src/log/producers/producers.ts';
import type { Offset, PartitionId } from '../../../src/model/ids.ts';
import { type Continuation, resume } from '../../continuation.ts';
import { FirstDeadline } from '../../first-deadline.ts';
import { Rests } from '../rests.ts';
import { ProducersFile } from './producers-file.ts';
import { SpareSegment } from './spare-segment.ts';

/** What the writer tells its partition. */
export interface WriterEvents {
  /** A piece of work is done: offsets may have moved, and more may be to do. */
  progressed(): void;
  /** Nothing more can be written to the segment now: what is not durable is to be given up. */
  failed(error: DiskError): void;
}

type OnDisk = (error: DiskError | null) => void;

/** A segment is open twice: what nobody waits to be durable would pay for a durable write. */
const FILE_KINDS = ['log', 'durable log', 'entries'] as const;
type FileKind = (typeof FILE_KINDS)[number];

interface OpenFile {
  readonly file: DiskFile;
  readonly segment: Segment;
}

/** After the disk was full, the next try comes so much later, ms. */
const RETRY_MS = 1_000;

export class PartitionWriter {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #flushing: Flushing;
  readonly #producers: () => Producers;
  readonly #producersFile: ProducersFile;
  readonly #spare: SpareSegment;
  readonly #events: WriterEvents;
  readonly #rests: Rests;
  #isWriting = false;
  #isProving = false;
  #resting = false;
  /** The next fsync that was promised to come in time. */
  readonly #promised: FirstDeadline;
  #folder = false;
  /** Whose segment files will be found after a power cut. */
  readonly #named = new WeakSet<Segment>();
  /** The newest segments' files, open while they are in use. */
  readonly #files = new Map<string, OpenFile>();
  #snapshotTo = -1;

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
    this.#rests = new Rests(context, pace, () => events.progressed());
    this.#events = events;
    this.#promised = new FirstDeadline(context, () => {
      flushing.syncDue();
      events.progressed();
    });
  }

  get idle(): boolean {
    return !this.#isWriting && !this.#isProving && this.#spare.idle;
  }

  /** The partition ends: from now on nothing rests. */
  hurry(): void {
    this.#rests.end();
  }

  /** Does the next pieces of work, if there are some. */
  pump(): void {
    if (!this.#resting && !this.#isProving) this.#prove();
    if (!this.#resting && !this.#isWriting) this.#fill();
  }

  #prove(): void {
    if (this.#flushing.over && this.#log.segments.length > 0) {
      if (this.#isAlone) return;
      throw new Error('a segment has failed and was sealed');
    }
    const work = this.#flushing.nextProof();
    if (work === null) return;
    this.#isProving = true;
    this.#perform(work, (error) => {
      this.#isProving = false;
      this.#ended(work, error);
    });
  }

  /** Was something promised that only memory has, because the journal has lost it? The partition must not end before that is stored again. */
  get #isAlone(): boolean {
    const { highWatermark: committed, durable, journalWritten } = this.#log;
    return committed > Math.max(durable, journalWritten);
  }

  #fill(): void {
    const isWaitedFor = this.#log.direct.next !== null;
    if (this.#rests.now && !isWaitedFor) return;
    const work = this.#flushing.nextWrite();
    if (work === null) return;
    this.#isWriting = true;
    this.#perform(work, (error) => {
      this.#isWriting = false;
      if (!isWaitedFor) this.#rests.begin();
      this.#ended(work, error);
    });
  }

  #ended(work: Work, error: DiskError | null): void {
    if (error === null) this.#flushing.done(work);
    else this.#failed(work, error);
    this.#syncLater();
    this.#events.progressed();
  }

  /** What was acknowledged when it was written is fsynced within the time that its topic promises. */
  #syncLater(): void {
    if (this.#log.direct.nextToSync === null) return;
    this.#promised.within(this.#log.settings.flushIntervalMs);
  }

  #failed(work: Work, error: DiskError): void {
    const fields = { partition: this.#log.partition, code: error.code, error: error.message };
    this.#context.log.error(fields, `the ${work.kind} could not be written`);
    if (this.#flushing.over) {
      if (this.#isAlone) return;
      throw new Error(`after a failed segment the manifest could not be written: ${error.message}`);
    }
    const ofSegment = work.kind === 'segment' || work.kind === 'sync';
    const owed = ofSegment && this.#log.owes(work.segment);
    if (ofSegment && error.code !== 'ENOSPC' && !owed) this.#flushing.fail(work.segment);
    else {
      // What a failed fsync was to save may be lost, and the next one would not tell.
      if (owed || work.kind === 'sync') this.#flushing.again(work.segment);
      if (work.kind === 'manifest') this.#flushing.manifestFailed(work);
      this.#rest();
    }
    if (ofSegment) this.#events.failed(error);
  }

  #rest(): void {
    this.#resting = true;
    this.#context.after(
      RETRY_MS,
      resume(() => {
        this.#resting = false;
        this.#events.progressed();
      }),
    );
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

  /** The memory is held until the write is over, whatever becomes of the chunks. */
  #writeSegment(work: Work & { kind: 'segment' }, done: OnDisk): void {
    const holds = work.memories.map((memory) => memory.retain());
    this.#context.count(
      'segment_bytes',
      work.views.reduce((sum, view) => sum + view.length, 0),
    );
    this.#write(work.segment, work.durable ? 'durable log' : 'log', work.views, work.position, (error) => {
      for (const hold of holds) hold.release();
      done(error);
    });
  }

  #sync(segment: Segment, done: OnDisk): void {
    this.#open(segment, 'log', (error, file) => {
      if (error !== null || file === null) done(error);
      else this.#context.disk.sync(file, (failure) => resume(() => done(failure)));
    });
  }

  #write(segment: Segment, kind: FileKind, views: readonly Uint8Array[], position: number, done: OnDisk): void {
    this.#open(segment, kind, (error, file) => {
      if (error !== null || file === null) {
        done(error);
        return;
      }
      this.#context.disk.write(file, views, position, (failure) => resume(() => done(failure)));
    });
  }

  /** Opens a file of the segment. Where it is new, its name is durable before anything in it counts, or a manifest tells of it. */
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
        disk.open(path, { mode: 'write', direct: kind !== 'entries', durable: kind !== 'log' }, (error, file) =>
          resume(() => {
            if (file !== undefined) this.#files.set(key, { file, segment });
            const isNamed = segment.created || (kind !== 'entries' && this.#named.has(segment));
            if (error !== null || file === undefined || isNamed) done(error, file ?? null);
            else
              disk.syncFolder(partitionFolder(partition), (failure) =>
                resume(() => this.#nameTold(kind, key, failure, done)),
              );
          }),
        );
      // A power cut may have left a longer sidecar without its manifest: the next start would believe its end.
      if (kind === 'entries' && !segment.created)
        disk.remove(path, (error) => resume(() => (error && error.code !== 'ENOENT' ? done(error, null) : open())));
      else if (kind !== 'entries' && this.#isFresh(segment)) this.#spare.give(segment, path, open);
      else open();
    });
  }

  /** It has no file yet: one that took the place of another under a name that is told would not be found by it after a power cut. */
  #isFresh(segment: Segment): boolean {
    const isOpen = FILE_KINDS.some((kind) => this.#files.has(keyOf(kind, segment)));
    return segment.written === 0 && !segment.created && !this.#named.has(segment) && !isOpen;
  }

  #nameTold(
    kind: FileKind,
    key: string,
    error: DiskError | null,
    done: (error: DiskError | null, file: DiskFile | null) => void,
  ): void {
    const open = this.#files.get(key);
    if (open !== undefined && error !== null) {
      this.#files.delete(key);
      this.#context.disk.close(open.file, () => resume(() => {}));
    } else if (open !== undefined && kind !== 'entries') this.#named.add(open.segment);
    done(error, open?.file ?? null);
  }

  /** The partition's folder and its name, once. */
  #makeFolder(done: OnDisk): void {
    if (this.#folder) {
      done(null);
      return;
    }
    const { disk } = this.#context;
    disk.makeFolder(partitionFolder(this.#log.partition), (error) =>
      resume(() => {
        if (error !== null) done(error);
        else
          disk.syncFolder(PARTITIONS_FOLDER, (failure) =>
            resume(() => {
              this.#folder = failure === null;
              done(failure);
            }),
          );
      }),
    );
  }

  #writeManifest(work: Work & { kind: 'manifest' }, done: OnDisk): void {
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

  /** What a crash leaves of it is found after the next start, see sweep.ts: the manifest names it no more. */
  #remove(segment: Segment): void {
    const { disk } = this.#context;
    const { partition } = this.#log;
    const { base, generation } = segment;
    const files = FILE_KINDS.flatMap((kind) => this.#take(keyOf(kind, segment)) ?? []);
    let open = files.length;
    // Where segments are to be smaller now, each would keep the length of an old one for ever.
    const suits = segment.bytes <= this.#log.settings.segmentBytes;
    const remove = (): void => {
      disk.remove(segmentIndexPath(partition, base, generation), () => resume(() => {}));
      this.#spare.keep(segmentPath(partition, base, generation), suits && !this.#resting);
    };
    const closed = (): void => {
      open--;
      if (open === 0) remove();
    };
    for (const file of files) disk.close(file, () => resume(closed));
    if (files.length === 0) remove();
  }

  /** A log that never pauses would keep the files of all its segments open. */
  #closeSealed(): void {
    for (const [key, { file, segment }] of this.#files) {
      if (!isSealed(segment)) continue;
      this.#files.delete(key);
      this.#context.disk.close(file, () => resume(() => {}));
    }
  }

  #take(key: string): DiskFile | undefined {
    const file = this.#files.get(key)?.file;
    this.#files.delete(key);
    return file;
  }

  /**
   * Brings the producers' state to disk, as of the end of what the segments have: the journal may forget what is below.
   * @param done is told whether that is so; if not, the journal keeps what it has and asks again.
   * @param changed although the end is where it was: what was on disk before is not to come back.
   */
  snapshot(done: (done: boolean) => void, changed = false): void {
    const upTo = this.#log.indexedTo();
    const producers = this.#producers();
    // Without a file a start learns of producers from the journal alone, which may still have what was given up.
    const isNeedless = producers.isEmpty && !this.#log.keepsProducers && this.#log.writeEpoch === 1;
    if (!changed && (isNeedless || upTo <= this.#snapshotTo)) {
      done(true);
      return;
    }
    const state = producers.snapshot(upTo as Offset);
    this.#makeFolder((folderError) => {
      if (folderError !== null) done(false);
      else
        this.#producersFile.write(state, changed, (error) => {
          if (error === null) this.#kept(upTo);
          done(error === null);
        });
    });
  }

  /** From the first one on the manifest says that there is such a file: one that is missing is noticed. */
  #kept(upTo: number): void {
    this.#snapshotTo = upTo;
    if (this.#log.keepsProducers) return;
    this.#log.keepsProducers = true;
    this.#flushing.manifestDue();
  }

  /** Closes files that are not in use. @returns false when it has to be tried again. */
  closeFiles(): boolean {
    if (!this.idle || this.#promised.isSet || !this.#producersFile.idle) return false;
    this.#producersFile.close();
    for (const { file } of this.#files.values()) this.#context.disk.close(file, () => resume(() => {}));
    this.#files.clear();
    return true;
  }
}

const keyOf = (kind: FileKind, segment: Segment): string => `${kind} ${segment.base} ${segment.generation}`;

function pathOf(kind: FileKind, partition: PartitionId, segment: Segment): string {
  const { base, generation } = segment;
  return kind === 'entries' ? segmentIndexPath(partition, base, generation) : segmentPath(partition, base, generation);
}
