/**
 * Read-ahead cache for sequential consumers. Holds ranges of verified batches, which consumers at the same position
 * share. Decides what to prefetch and evict; reader.ts does the I/O.
 */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import type { Segment } from '../../../src/core/log/partition/segment.ts';
import type { Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { batchEnd, readNextOffset } from '../../../src/records/batch.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { PageCachePolicy } from './page-cache-policy.ts';

/** Whole batches; the receiver releases the arena reference. */
export interface ReadBytes {
  readonly bytes: Uint8Array;
  readonly arenaRef: ArenaRef;
  readonly next: Offset;
}

/** Kept small because large contiguous arena allocations often fail. */
export const RANGE_BYTES_MAX = MIB;

/** Limits the number of prefetched ranges across a shard's partitions. */
export class ReadAheadBudget {
  readonly #rangesMax: number;
  #ranges = 0;

  constructor(rangesMax: number) {
    this.#rangesMax = rangesMax;
  }

  get ranges(): number {
    return this.#ranges;
  }

  /** Reserves one range; returns false if the budget is exhausted. */
  take(): boolean {
    if (this.#ranges >= this.#rangesMax) return false;
    this.#ranges++;
    return true;
  }

  release(): void {
    this.#ranges--;
  }
}

/** Allows read-ahead to use one eighth of the arena. */
export function readAheadBudget(arenaBytes: number): ReadAheadBudget {
  return new ReadAheadBudget(Math.floor(arenaBytes / 8 / RANGE_BYTES_MAX));
}

/** Read resources shared by a shard's partitions. */
export interface ReadBudget {
  readonly readAhead: ReadAheadBudget;
  readonly rereads: PageCachePolicy;
}

export interface ReadPosition {
  readonly segment: Segment;
  readonly offset: Offset;
}
interface Range extends ReadPosition {
  readonly read: ReadBytes;
  /** The log's damage list when the range was verified. The range is invalid once that list changes. */
  readonly damaged: PartitionLog['damaged'];
  /** Byte position and offset of the batch after the last one served. */
  at: number;
  atOffset: Offset;
  /** Whether a consumer has read the range to its end. */
  used: boolean;
  /** Whether the range was read since the last expiry check. */
  touched: boolean;
}

/** A range that is being read. */
export interface Prefetch extends ReadPosition {
  /** Exclusive end offset; null if not yet known. */
  readonly next: Offset | null;
  /** Reads waiting for this range. */
  readonly waiters: (() => void)[];
}

/** Maximum number of distinct consumer positions to prefetch for. */
const READERS_MAX = 4;
/** Prefetch depth per consumer: one range ready while the following ones load. */
const AHEAD_RANGES_MAX = 3;
/** Prefetch depth for page-cached segments, where cycling through more buffers costs more than it saves. */
const CACHED_AHEAD_RANGES_MAX = 1;
/** Concurrent prefetches. A second keeps the disk busy while the first is verified; more do not help. */
const READING_MAX = 2;
/** Per partition, including ranges being read. */
const RANGES_MAX = 8;
/** Number of recent read end offsets to track. A read that starts at one of them counts as sequential. */
const ENDS_MAX = 8;
/** Expiry check interval. An unused range is dropped after one to two intervals. */
const HELD_MS = 500;

export class ReadAhead {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  readonly #budget: ReadAheadBudget;
  readonly #cachePolicy: PageCachePolicy;
  /** End offsets of recent reads. */
  readonly #ends: Offset[] = [];
  /** Next positions of sequential consumers. */
  readonly #wanted: ReadPosition[] = [];
  readonly #ranges: Range[] = [];
  readonly #reading: Prefetch[] = [];
  #expiryScheduled = false;

  constructor(context: Context<Continuation>, log: PartitionLog, { readAhead, rereads }: ReadBudget) {
    this.#context = context;
    this.#log = log;
    this.#budget = readAhead;
    this.#cachePolicy = rereads;
  }

  /** Returns cached batches from the one containing `offset` up to `upTo`, or null on a miss. */
  take(segment: Segment, offset: Offset, bytesMax: number, upTo: Offset): ReadBytes | null {
    const range = this.#holder(segment, offset);
    return range === undefined ? null : sliceRange(range, offset, bytesMax, upTo);
  }

  /** Returns true if `offset` is being prefetched, and then calls `again` when the prefetch completes or fails. */
  awaits(segment: Segment, offset: Offset, again: () => void): boolean {
    const reading = this.#reading.find(
      (one) => one.segment === segment && (one.offset === offset || (one.offset < offset && offset < (one.next ?? 0))),
    );
    reading?.waiters.push(again);
    return reading !== undefined;
  }

  /** Records a completed read, to detect sequential access. */
  answered(segment: Segment, offset: Offset, next: Offset): void {
    const end = this.#ends.indexOf(offset);
    if (end >= 0) {
      this.#ends.splice(end, 1);
      const old = this.#wanted.findIndex((reader) => reader.offset === offset || reader.offset === next);
      if (old >= 0) this.#wanted.splice(old, 1);
      if (this.#wanted.length < READERS_MAX) this.#wanted.push({ segment, offset: next });
    }
    if (this.#ends.length === ENDS_MAX) this.#ends.shift();
    this.#ends.push(next);
  }

  /** The next position to prefetch, if any. */
  get next(): ReadPosition | null {
    if (this.#reading.length === READING_MAX || this.#reading.some(({ next }) => next === null)) return null;
    for (let reader = this.#wanted[0]; reader !== undefined; reader = this.#wanted[0]) {
      const position = this.#frontier(reader);
      if (position !== null && this.#shouldPrefetch(position)) return position;
      this.#wanted.shift();
    }
    return null;
  }

  /**
   * Registers a prefetch, which the caller completes with {@link end}. Returns null if the budget is exhausted.
   * @param next exclusive end offset, if known.
   */
  begin({ segment, offset }: ReadPosition, next: Offset | null): Prefetch | null {
    if (!this.#reserve(this.#cachePolicy.isCached(segment))) return null;
    const reading: Prefetch = { segment, offset, next, waiters: [] };
    this.#reading.push(reading);
    return reading;
  }

  /** Suspends prefetching until the next sequential read. */
  suspend(): void {
    this.#wanted.length = 0;
  }

  /** Completes a prefetch; `read` is null if it failed. */
  end(reading: Prefetch, read: ReadBytes | null): void {
    this.#reading.splice(this.#reading.indexOf(reading), 1);
    if (read === null) this.suspend();
    this.#keep(reading, read);
    for (const again of reading.waiters) again();
  }

  #keep({ segment, offset }: Prefetch, read: ReadBytes | null): void {
    if (read === null || !this.#log.segments.includes(segment)) {
      read?.arenaRef.release();
      this.#budget.release();
      return;
    }
    const { damaged } = this.#log;
    this.#ranges.push({ segment, offset, read, damaged, at: 0, atOffset: offset, used: false, touched: true });
    if (!this.#expiryScheduled) this.#scheduleExpiry();
  }

  /** Drops the ranges of the given segments, or all ranges. */
  forget(segments?: readonly Segment[]): void {
    for (const range of [...this.#ranges]) if (segments?.includes(range.segment) ?? true) this.#drop(range);
  }

  /** Returns the budget when the actor terminates. The runtime reclaims the arena references. */
  ended(): void {
    for (const _range of this.#ranges.splice(0)) this.#budget.release();
    for (const _reading of this.#reading.splice(0)) this.#budget.release();
  }

  #holder(segment: Segment, offset: Offset): Range | undefined {
    return this.#ranges.find(
      (range) =>
        range.segment === segment &&
        range.offset <= offset &&
        offset < range.read.next &&
        range.damaged === this.#log.damaged,
    );
  }

  /** The first position ahead of a consumer that is neither cached nor loading; null at full prefetch depth. */
  #frontier({ segment, offset }: ReadPosition): ReadPosition | null {
    const rangesMax = this.#cachePolicy.isCached(segment) ? CACHED_AHEAD_RANGES_MAX : AHEAD_RANGES_MAX;
    let at = offset;
    for (let ranges = 0; ranges < rangesMax; ranges++) {
      const behind = this.#holder(segment, at)?.read.next ?? this.#readingAt(segment, at);
      if (behind === undefined) return { segment, offset: at };
      at = behind;
    }
    return null;
  }

  #readingAt(segment: Segment, offset: Offset): Offset | undefined {
    return this.#reading.find((one) => one.segment === segment && one.offset === offset)?.next ?? undefined;
  }

  /** True if the data is committed, indexed and not already in memory. */
  #shouldPrefetch({ segment, offset }: ReadPosition): boolean {
    const inMemory = this.#log.chunks[0]?.first ?? Number.POSITIVE_INFINITY;
    return (
      offset < Math.min(segment.indexedTo, this.#log.highWatermark, inMemory) && this.#log.segments.includes(segment)
    );
  }

  /**
   * Reserves budget by evicting consumed ranges. Tries to keep one for consumers close behind, unless the segment is
   * page-cached.
   */
  #reserve(cached: boolean): boolean {
    const used = this.#ranges.filter((range) => range.used);
    const kept = cached ? 0 : 1;
    for (const range of used.splice(0, used.length - kept)) this.#drop(range);
    if (this.#ranges.length + this.#reading.length < RANGES_MAX && this.#budget.take()) return true;
    const last = used.at(-1);
    if (last === undefined) return false;
    this.#drop(last);
    return this.#budget.take();
  }

  #drop(range: Range): void {
    this.#ranges.splice(this.#ranges.indexOf(range), 1);
    range.read.arenaRef.release();
    this.#budget.release();
  }

  #scheduleExpiry(): void {
    this.#expiryScheduled = true;
    this.#context.after(HELD_MS, () => this.#expire());
  }

  #expire(): void {
    this.#expiryScheduled = false;
    for (const range of [...this.#ranges]) {
      if (!range.touched) this.#drop(range);
      range.touched = false;
    }
    if (this.#ranges.length > 0) this.#scheduleExpiry();
  }
}

/** Returns whole batches below `upTo` from the range. The first batch may exceed `bytesMax`. */
function sliceRange(range: Range, offset: Offset, bytesMax: number, upTo: Offset): ReadBytes | null {
  const { bytes, arenaRef } = range.read;
  let from = offset < range.atOffset ? 0 : range.at;
  while (readNextOffset(bytes, from) <= offset) from = batchEnd(bytes, from);
  let to = from;
  for (let end = batchEnd(bytes, from); end > 0; end = batchEnd(bytes, to)) {
    if ((to > from && end - from > bytesMax) || readNextOffset(bytes, to) > upTo) break;
    range.atOffset = end === bytes.length ? range.read.next : readNextOffset(bytes, to);
    to = end;
  }
  if (to === from) return null;
  range.at = to;
  range.used ||= to === bytes.length;
  range.touched = true;
  return { bytes: bytes.subarray(from, to), arenaRef: arenaRef.retain(), next: range.atOffset };
}
