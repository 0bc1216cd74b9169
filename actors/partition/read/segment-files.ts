/**
 * Caches a few segment indexes and one open segment file for a partition's reads. Resources used by an in-flight read
 * stay valid after eviction.
 */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import type { DiskError, DiskFile } from '../../../runtime/ports.ts';
import { ENTRY_BYTES } from '../../../src/core/log/format/entry.ts';
import { segmentIndexPath, segmentPath } from '../../../src/core/log/format/paths.ts';
import { SegmentIndex } from '../../../src/core/log/format/segment-index.ts';
import { ceilBlock, floorBlock } from '../../../src/core/log/partition/chunk.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { type Continuation, IGNORE_RESULT, resume } from '../../messaging/continuation.ts';

export type OnSegmentIndex = (fault: Fault | null, segmentIndex: SegmentIndex | null) => void;
/** The receiver releases the arena reference. */
export type OnBytes = (fault: Fault | null, bytes: Uint8Array | null, arenaRef: ArenaRef | null) => void;

/** Allocates a read buffer, or returns null if memory is exhausted. */
export type Allocator = (length: number) => ArenaRef | null;
/** A byte range of a segment file. */
export interface Part {
  readonly segment: Segment;
  readonly position: number;
  readonly length: number;
  /** True to use the page cache, false for direct I/O. */
  readonly cached: boolean;
}

interface CachedIndex {
  readonly segmentIndex: SegmentIndex;
  readonly arenaRef: ArenaRef;
}
interface OpenFile {
  readonly segment: Segment;
  /** Whether the file was opened to use the page cache. */
  readonly cached: boolean;
  readonly file: DiskFile;
  /** In-flight reads; the file stays open until they finish. */
  reads: number;
}
/** Cached indexes per partition. Each takes up to 4 MiB. */
const INDEXES_MAX = 2;

export class SegmentFiles {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #damaged: (first: Offset, end: Offset, why: string) => void;
  /** By segment, least recently used first. */
  readonly #indexes = new Map<Segment, CachedIndex>();
  #file: OpenFile | null = null;

  /** @param damaged called with each offset range whose index entries are corrupt. */
  constructor(
    context: Context<Continuation>,
    log: PartitionLog,
    damaged: (first: Offset, end: Offset, why: string) => void,
  ) {
    this.#context = context;
    this.#log = log;
    this.#damaged = damaged;
  }

  /** Returns the cached index if it covers `offset` and the segment file is already open. */
  cachedIndex(segment: Segment, offset: Offset, cached: boolean): SegmentIndex | null {
    const known = this.#indexes.get(segment)?.segmentIndex;
    if (known === undefined || !this.#isOpen(segment, cached)) return null;
    return known.indexOf(offset) < known.count ? known : null;
  }

  /** Pins a cached index until the returned arena reference is released. */
  hold(segment: Segment): ArenaRef | null {
    return this.#indexes.get(segment)?.arenaRef.retain() ?? null;
  }

  forget(segment: Segment): void {
    this.#evictIndex(segment);
    if (this.#file?.segment === segment) this.#releaseFile();
  }

  forgetAll(): void {
    for (const segment of [...this.#indexes.keys()]) this.#evictIndex(segment);
    this.#releaseFile();
  }

  /**
   * Provides the segment's index, reloading it if the cached copy is too old to cover `offset`. Calls must not overlap.
   */
  withIndex(segment: Segment, offset: Offset, allocator: Allocator, done: OnSegmentIndex): void {
    const known = this.#indexes.get(segment);
    const covers = known !== undefined && known.segmentIndex.indexOf(offset) < known.segmentIndex.count;
    if (known !== undefined && (covers || known.segmentIndex.count === segment.indexed)) {
      this.#indexes.delete(segment);
      this.#indexes.set(segment, known);
      done(null, known.segmentIndex);
      return;
    }
    this.#evictIndex(segment);
    const arenaRef = allocator(Math.max(segment.indexed * ENTRY_BYTES, 1));
    if (arenaRef === null) {
      done(fault('OVERLOADED', 'no memory is free for a read'), null);
      return;
    }
    this.#load(segment, arenaRef, done);
  }

  #evictIndex(segment: Segment): void {
    this.#indexes.get(segment)?.arenaRef.release();
    this.#indexes.delete(segment);
  }

  #load(segment: Segment, arenaRef: ArenaRef, done: OnSegmentIndex): void {
    const { disk } = this.#context;
    // The index may grow during the read, so only the entries written by now are required.
    const end = segment.indexedTo;
    const path = segmentIndexPath(this.#log.partition, segment.base, segment.generation);
    disk.open(path, { mode: 'read' }, (error, file) =>
      resume(() => {
        if (file === undefined) {
          arenaRef.release();
          done(this.#openFault(segment, path, error), null);
          return;
        }
        this.#readIndex(file, segment, end, arenaRef, done);
      }),
    );
  }

  #readIndex(file: DiskFile, segment: Segment, end: Offset, arenaRef: ArenaRef, done: OnSegmentIndex): void {
    const { disk } = this.#context;
    disk.read(file, arenaRef.bytes, 0, (error, count) =>
      resume(() => {
        disk.close(file, IGNORE_RESULT);
        if (error === null) done(null, this.#keep(segment, end, arenaRef, count ?? 0));
        else {
          arenaRef.release();
          done(readFault(file.path, error), null);
        }
      }),
    );
  }

  #keep(segment: Segment, end: Offset, arenaRef: ArenaRef, count: number): SegmentIndex {
    const place = { partition: this.#log.partition, base: segment.base, end };
    const segmentIndex = new SegmentIndex(arenaRef.bytes.subarray(0, count), place, this.#log.tools.crc32c);
    for (const [first, behind] of segmentIndex.damaged) this.#damaged(first, behind, 'the segment index is corrupt');
    for (const oldest of this.#indexes.keys()) {
      if (this.#indexes.size < INDEXES_MAX) break;
      this.#evictIndex(oldest);
    }
    this.#indexes.set(segment, { segmentIndex, arenaRef });
    return segmentIndex;
  }

  /** Reads up to `length` bytes, fewer at the end of the file. */
  readBytes(part: Part, allocator: Allocator, done: OnBytes): void {
    const { position, length } = part;
    const from = floorBlock(position);
    const arenaRef = allocator(ceilBlock(position + length) - from);
    if (arenaRef === null) {
      done(fault('OVERLOADED', 'no memory is free for a read'), null, null);
      return;
    }
    this.#open(part, (failure, open) => {
      if (open === null) {
        arenaRef.release();
        done(failure, null, null);
        return;
      }
      open.reads++;
      this.#context.disk.read(open.file, arenaRef.bytes, from, (error, count) =>
        resume(() => {
          open.reads--;
          if (open !== this.#file) this.#closeUnused(open);
          const begins = position - from;
          const ends = Math.max(begins, Math.min(count ?? 0, begins + length));
          const problem = error === null ? this.#lost(part.segment) : readFault(open.file.path, error);
          if (problem === null) done(null, arenaRef.bytes.subarray(begins, ends), arenaRef);
          else {
            arenaRef.release();
            done(problem, null, null);
          }
        }),
      );
    });
  }

  /** A removed segment's file may have been recycled and overwritten during the read. */
  #lost(segment: Segment): Fault | null {
    if (this.#log.segments.includes(segment)) return null;
    return fault('DATA_DAMAGED', 'the segment was removed while it was read');
  }

  #isOpen(segment: Segment, cached: boolean): boolean {
    return this.#file?.segment === segment && this.#file.cached === cached;
  }

  #open({ segment, cached }: Part, done: (fault: Fault | null, open: OpenFile | null) => void): void {
    if (this.#isOpen(segment, cached)) {
      done(null, this.#file);
      return;
    }
    this.#releaseFile();
    const path = segmentPath(this.#log.partition, segment.base, segment.generation);
    this.#context.disk.open(path, { mode: 'read', direct: !cached }, (error, file) =>
      resume(() => {
        if (file === undefined) {
          done(this.#openFault(segment, path, error), null);
          return;
        }
        // Another read may have opened a file in the meantime.
        this.#releaseFile();
        this.#file = { segment, cached, file, reads: 0 };
        done(null, this.#file);
      }),
    );
  }

  /** A replica repairs what is noted as damaged. A standalone node notes nothing, so that the file can be put back. */
  #openFault(segment: Segment, path: string, error: DiskError | null): Fault {
    const { base, indexedTo } = segment;
    if (error?.code === 'ENOENT' && this.#log.replicated && indexedTo > base && this.#lost(segment) === null)
      this.#damaged(base, indexedTo, `${path} is missing`);
    return readFault(path, error);
  }

  #releaseFile(): void {
    const open = this.#file;
    this.#file = null;
    if (open !== null) this.#closeUnused(open);
  }

  #closeUnused({ file, reads }: OpenFile): void {
    if (reads === 0) this.#context.disk.close(file, IGNORE_RESULT);
  }
}

function readFault(path: string, error: DiskError | null): Fault {
  if (error?.code === 'ENOENT') return fault('DATA_DAMAGED', `${path} is missing`);
  return fault('STORAGE_FAILED', `${path} could not be read: ${error?.message ?? 'no result'}`);
}
