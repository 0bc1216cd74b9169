/**
 * Tracks a shard's journal files: the current one, retired ones with data that partitions have yet to flush, and free
 * ones for reuse.
 */

import { assert } from '../../../base/assert.ts';
import { NumberMap } from '../../../base/number-map.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { MIB } from '../../../model/limits.ts';
import { ceilBlock } from '../partition/chunk.ts';

/**
 * Concurrent partition flushes, indexed by the number of retired files. Flushes compete with journal writes, so they
 * are throttled until files run short.
 */
const FLUSHES_MAX = [1, 1, 4] as const;
const URGENT_FLUSHES_MAX = 32;
/** Free files kept for reuse. Overwriting a file avoids file system metadata updates. */
const FREE_MAX = 2;
/** Maximum tail cache per partition. */
const KEEP_BYTES_MAX = 4 * MIB;
/** Directly written bytes per journal file. Recovery must read these batches until they are indexed. */
const DIRECT_BYTES_MAX = 256 * MIB;
/**
 * A shard's first file is not preallocated, so that a node starts quickly and an idle shard takes no space. Each of its fsyncs
 * also writes the file system's metadata, so a preallocated file replaces it after this many.
 */
const GROWING_SYNCS_MAX = 1_024;

interface JournalFile {
  readonly name: string;
  /** Exclusive upper bound of the valid group numbers. Later groups were discarded or are in flight. */
  behind: number;
  /** End offset of each partition's unflushed data in this file. */
  readonly needs: Map<PartitionId, Offset>;
  /**
   * What happens once the file is flushed. `remove` is for damaged or failed files and those from another shard count.
   * `replace` also waits until the next file holds the data that was acknowledged but not fsynced.
   */
  keep: 'recycle' | 'remove' | 'replace';
  /** For a failed file, the exclusive upper bound of the groups written. */
  writtenTo?: number;
  /** Size of `needs` when the file was retired. */
  partitions?: number;
  /** While a file is being packed, its partitions are not asked to flush. Afterwards, those that remain are. */
  packing?: 'running' | 'over' | undefined;
}

/** A partition's valid data in a file: batches up to offset `upTo`, in groups numbered below `behind`. */
export interface Holding {
  readonly behind: number;
  readonly upTo: Offset;
}

/** Groups [from, behind) whose fsync failed but which can still be read from the file. */
export interface LostGroups {
  readonly name: string;
  readonly from: number;
  readonly behind: number;
}

/** A file to create, by renaming the free file `recycle` if there is one. */
export interface Preparation {
  readonly name: string;
  readonly sequence: number;
  readonly recycle: string | null;
  /** Bytes to preallocate. A synchronous write costs twice as much if it extends the file. */
  readonly fillBytes: number;
}

/** Where to truncate a retired file. Null means no truncation. */
export interface Ending {
  /** Truncate here immediately. Recovery would mistake the discarded groups that follow for damage. */
  readonly cutAt: number | null;
  /**
   * Truncate here once the next file has its first group. Only that group shows that the data after the failed fsync is
   * void, and its file may be deleted first.
   */
  readonly replacedFrom: number | null;
}

export class JournalFiles {
  readonly #bytesMax: number;
  readonly #filesMax: number;
  readonly #shard: number;
  #current: JournalFile | null = null;
  #sequence = -1;
  #position = 0;
  /** Write position at the start of the last successful fsync, and of the running one. */
  #syncedPosition = 0;
  #syncingPosition = 0;
  /** The fsyncs of a current file that grows with its writes; null if it has its full size. */
  #growingSyncs: number | null = null;
  #directBytes = 0;
  /** Bytes appended while the last retired file was current, including direct writes. */
  retiredBytes = 0;
  /** Discarded groups that may be partly written past the write position. The next write overwrites only the first. */
  #discardedGroups = 0;
  /** For partitions that have written since the last fsync began, their `needs` value before that, or 0. */
  #syncedNeeds = new NumberMap<number>();
  /** The same for the batches that the running fsync covers. */
  #coveredNeeds = new NumberMap<number>();
  #retired: JournalFile[] = [];
  #free: string[] = [];
  #nextSequence: number;
  #preparing: Preparation | null = null;
  #ready: Preparation | null = null;
  readonly #flushRequests = new Map<PartitionId, Offset>();
  /** A retired file with at least this many partitions is packed. 0 turns that off. */
  packPartitionsMin = 0;
  #isPacking = false;
  /** The files that must be deleted as soon as possible, because they have copies of erased records. */
  readonly #erasing = new Set<string>();

  constructor(shard: number, bytesMax: number, filesMax: number, nextSequence: number) {
    this.#shard = shard;
    this.#bytesMax = bytesMax;
    this.#filesMax = filesMax;
    this.#nextSequence = nextSequence;
  }

  get sequence(): number {
    return this.#sequence;
  }
  get position(): number {
    return this.#position;
  }
  get freeBytes(): number {
    return this.#bytesMax - this.#position;
  }
  /** True if the next write could not overwrite all discarded groups, or only by writing a durable block again. */
  get hasStaleTail(): boolean {
    return this.#discardedGroups > (this.#position === ceilBlock(this.#position) ? 1 : 0);
  }
  /**
   * True if the next group takes the place and the number of a discarded one. It must be durable before another is
   * written, or recovery could find the discarded group followed by that other one.
   */
  get overwritesDiscarded(): boolean {
    return this.#discardedGroups > 0;
  }
  /** Number of retired files that are still needed. */
  get old(): number {
    return this.#retired.length;
  }
  /** The retired files and the current one, oldest first. */
  get #written(): readonly JournalFile[] {
    return this.#current === null ? this.#retired : [...this.#retired, this.#current];
  }
  /** True if no file has unflushed data. */
  get empty(): boolean {
    return this.#written.every(({ needs }) => needs.size === 0);
  }
  /** All of this shard's files, including free ones. */
  get names(): readonly string[] {
    const current = this.#current === null ? [] : [this.#current.name];
    const ready = this.#ready === null ? [] : [this.#ready.name];
    return [...this.#retired.map((file) => file.name), ...this.#free, ...ready, ...current];
  }
  /** The partitions with unflushed data, in ascending order. */
  get partitions(): readonly PartitionId[] {
    return [...new Set(this.#written.flatMap(({ needs }) => [...needs.keys()]))].sort((a, b) => a - b);
  }
  get isPacking(): boolean {
    return this.#isPacking;
  }
  get isOpen(): boolean {
    return this.#current !== null;
  }
  get isPreparing(): boolean {
    return this.#preparing !== null;
  }
  /** The next file can be used at once. */
  get isReady(): boolean {
    return this.#ready !== null;
  }
  /** True if the current file will soon be replaced, and the next is not being prepared yet. */
  get wantsNext(): boolean {
    if (this.#current === null || this.#preparing !== null || this.#ready !== null) return false;
    return this.#isCostly || 2 * this.#position >= this.#bytesMax || 2 * this.#directBytes >= DIRECT_BYTES_MAX;
  }
  get #isCostly(): boolean {
    return (this.#growingSyncs ?? 0) >= GROWING_SYNCS_MAX;
  }
  get isErasing(): boolean {
    return this.#erasing.size > 0;
  }
  /** The current file must be deleted, or else the prepared one, which has the stale bytes of a recycled file. */
  get erasesNext(): boolean {
    return [this.#current, this.#ready].some((file) => file !== null && this.#erasing.has(file.name));
  }

  /** Marks every file that has batches for deletion. */
  erase(): void {
    const recycled = [this.#ready, this.#preparing].flatMap((file) => (file?.recycle ? file.name : []));
    for (const name of [...this.#written.map((file) => file.name), ...this.#free, ...recycled]) this.#erasing.add(name);
  }

  /** Files with batches of the partition, by name, in the order they were written. */
  holding(partition: PartitionId): ReadonlyMap<string, Holding> {
    const holding = new Map<string, Holding>();
    for (const { name, behind, needs } of this.#written) {
      const upTo = needs.get(partition);
      if (upTo !== undefined) holding.set(name, { behind, upTo });
    }
    return holding;
  }

  /** The groups lost to a failed fsync, or null once their acknowledged data is in the next file. */
  get lost(): LostGroups | null {
    const file = this.#retired.find(({ keep }) => keep === 'replace');
    return file === undefined ? null : { name: file.name, from: file.behind, behind: file.writtenTo ?? 0 };
  }

  /** Registers a file found during recovery. */
  adopt(name: string, needs: ReadonlyMap<PartitionId, Offset>, behind: number, keep: 'recycle' | 'remove'): void {
    this.#retired.push({ name, needs: new Map(needs), partitions: needs.size, behind, keep });
  }

  full(bytes: number): boolean {
    if (this.#isCostly && this.isReady) return true;
    return this.#current === null || this.freeBytes < bytes || this.#directBytes >= DIRECT_BYTES_MAX;
  }

  discard(groups: number): void {
    this.#discardedGroups += groups;
  }

  /** Retires the current file and returns where to truncate it, or false if there is none. */
  retire(behind: number): false | Ending {
    const current = this.#current;
    if (current === null) return false;
    const replacedFrom = current.keep === 'replace' ? this.#syncedPosition : null;
    this.#current = null;
    this.retiredBytes = this.#position + this.#directBytes;
    this.#syncedNeeds.clear();
    this.#coveredNeeds.clear();
    current.behind = behind;
    current.partitions = current.needs.size;
    // Do not recycle an oversized file, which would never shrink, or a short one, which would grow again.
    if (current.keep === 'recycle' && (this.freeBytes < 0 || (this.#isCostly && this.freeBytes > MIB)))
      current.keep = 'remove';
    this.#retired.push(current);
    if (this.#discardedGroups === 0) return { cutAt: null, replacedFrom };
    // Do not recycle it either if reuse could race with the truncation.
    if (current.keep === 'recycle') current.keep = 'remove';
    return { cutAt: this.#position, replacedFrom };
  }

  /** The next group begins a new block, so that a torn write cannot destroy what this fsync makes durable. */
  beginSync(): void {
    if (this.#discardedGroups === 0) this.#position = ceilBlock(this.#position);
    this.#syncingPosition = this.#position;
    [this.#coveredNeeds, this.#syncedNeeds] = [this.#syncedNeeds, this.#coveredNeeds];
  }

  /** Records a successful fsync of the current file. */
  synced(): void {
    this.#syncedPosition = this.#syncingPosition;
    this.#coveredNeeds.clear();
    if (this.#growingSyncs !== null) this.#growingSyncs++;
  }

  /**
   * Marks the current file as failed and forgets what it gained since the last fsync. Those offsets may be reassigned
   * to batches in the next file.
   */
  failed(): void {
    const current = this.#current;
    if (current === null) return;
    current.keep = current.behind === 0 ? 'remove' : 'replace';
    current.writtenTo = current.behind;
    for (const earlier of [this.#syncedNeeds, this.#coveredNeeds])
      for (const partition of earlier.keys() as PartitionId[]) {
        const upTo = earlier.get(partition) ?? 0;
        if (upTo === 0) current.needs.delete(partition);
        else if (current.needs.has(partition)) current.needs.set(partition, upTo as Offset);
      }
    this.#flushRequests.clear();
  }

  /** Plans the next file. Returns null if the file limit is reached and none is free. */
  prepare(): Preparation | null {
    const isAhead = this.#current !== null;
    const recycle = this.#free.shift() ?? null;
    if (recycle === null && this.#retired.length + (isAhead ? 1 : 0) >= this.#filesMax) return null;
    const sequence = this.#nextSequence++;
    const fillBytes = isAhead && recycle === null ? this.#bytesMax : 0;
    this.#preparing = { name: `${this.#shard}-${sequence}`, sequence, recycle, fillBytes };
    return this.#preparing;
  }

  /** @param done false if preparation failed, which also loses the file being recycled. */
  prepared(done: boolean): void {
    if (done) this.#ready = this.#preparing;
    else this.#erasing.delete(this.#preparing?.name ?? '');
    this.#preparing = null;
  }

  /** Makes the prepared file current. */
  use(): void {
    const ready = this.#ready;
    assert(ready !== null && this.#current === null, 'switching files requires a prepared file and no current one');
    this.#ready = null;
    this.#current = { name: ready.name, needs: new Map(), behind: 0, keep: 'recycle' };
    this.#sequence = ready.sequence;
    this.#position = 0;
    this.#syncedPosition = 0;
    this.#growingSyncs = ready.recycle === null && ready.fillBytes === 0 ? 0 : null;
    this.#directBytes = 0;
    this.#discardedGroups = 0;
  }

  wrote(partition: PartitionId, upTo: Offset, directBytes: number): void {
    const needs = this.#current?.needs;
    if (this.#syncedNeeds.get(partition) === undefined) this.#syncedNeeds.set(partition, needs?.get(partition) ?? 0);
    needs?.set(partition, upTo);
    this.#directBytes += directBytes;
  }

  /**
   * Records a written group; `next` is the following group number. Returns true if it completes the replacement of a
   * failed file.
   */
  advance(bytes: number, next: number, isContinued = false): boolean {
    this.#position += bytes;
    this.#discardedGroups = 0;
    if (isContinued) return false;
    if (this.#current !== null) this.#current.behind = next;
    const replaced = this.#retired.filter(({ keep }) => keep === 'replace');
    for (const file of replaced) file.keep = 'remove';
    return replaced.length > 0;
  }

  /** Records that the partition has flushed everything below `upTo`. */
  flushed(partition: PartitionId, upTo: number): void {
    this.#flushRequests.delete(partition);
    for (const file of this.#written)
      if ((file.needs.get(partition) ?? Number.POSITIVE_INFINITY) <= upTo) file.needs.delete(partition);
  }

  /** Records that the partition discarded its data from `end` on, so no flush will reach it. */
  endsAt(partition: PartitionId, end: Offset): void {
    for (const { needs } of this.#written)
      if (end === 0) needs.delete(partition);
      else if ((needs.get(partition) ?? 0) > end) needs.set(partition, end);
  }

  /** Recycles fully flushed files and returns those to delete instead. */
  collect(): readonly string[] {
    const remove = this.#free.filter((name) => this.#erasing.has(name));
    if (remove.length > 0) this.#free = this.#free.filter((name) => !remove.includes(name));
    const isNeeded = ({ needs, keep }: JournalFile): boolean => needs.size > 0 || keep === 'replace';
    for (const file of this.#retired) {
      if (isNeeded(file)) continue;
      if (this.#isRecycled(file) && this.#free.length < FREE_MAX) this.#free.push(file.name);
      else remove.push(file.name);
    }
    this.#retired = this.#retired.filter(isNeeded);
    for (const name of remove) this.#erasing.delete(name);
    return remove;
  }

  #isRecycled({ name, keep }: JournalFile): boolean {
    return keep === 'recycle' && !this.#erasing.has(name);
  }

  /** Returns the partitions to flush next, oldest file first, within the concurrency limit. */
  toFlush(urgent: boolean): readonly (readonly [PartitionId, Offset])[] {
    const requests: [PartitionId, Offset][] = [];
    const most = (urgent ? undefined : FLUSHES_MAX[this.#retired.length]) ?? URGENT_FLUSHES_MAX;
    for (const file of this.#retired) {
      if (file.packing === 'running' || this.#awaitsPack(file)) continue;
      for (const partition of file.needs.keys()) {
        if (this.#flushRequests.size >= most) return requests;
        if (this.#flushRequests.has(partition)) continue;
        const upTo = this.#neededTo(partition);
        this.#flushRequests.set(partition, upTo);
        requests.push([partition, upTo]);
      }
    }
    return requests;
  }

  #awaitsPack({ packing, partitions = 0 }: JournalFile): boolean {
    return packing === undefined && this.packPartitionsMin > 0 && partitions >= this.packPartitionsMin;
  }

  /**
   * Starts a pack if a retired file has enough partitions. Unless it is urgent, it waits for a second file, which halves
   * the number of extents. Returns the partitions to offer it to, in ascending order, or null.
   */
  toPack(urgent: boolean): readonly PartitionId[] | null {
    const first = this.#isPacking ? undefined : this.#retired.find((file) => this.#awaitsPack(file));
    const mayWait =
      !urgent &&
      first !== undefined &&
      this.#isRecycled(first) &&
      this.#retired.length < Math.min(2, this.#filesMax - 2);
    if (first === undefined || mayWait) return null;
    this.#isPacking = true;
    const partitions = new Set<PartitionId>();
    for (const file of this.#retired) {
      file.packing = file.packing === 'over' ? 'over' : 'running';
      for (const partition of file.needs.keys()) if (!this.#flushRequests.has(partition)) partitions.add(partition);
    }
    return [...partitions].sort((a, b) => a - b);
  }

  /** @param isComplete false if some partitions were left for the next pack. */
  packEnded(isComplete: boolean): void {
    this.#isPacking = false;
    for (const file of this.#retired) if (file.packing === 'running') file.packing = isComplete ? 'over' : undefined;
  }

  /** The partition's end offset across all retired files. Flushing them together saves several fsyncs per file. */
  #neededTo(partition: PartitionId): Offset {
    const last = this.#retired.findLast(({ needs }) => needs.has(partition));
    return last?.needs.get(partition) ?? (0 as Offset);
  }

  /** Tail cache per partition: one file's size divided among the active partitions. */
  get keepBytes(): number {
    let most = 1;
    for (const file of this.#retired) most = Math.max(most, file.partitions ?? 0);
    return Math.min(KEEP_BYTES_MAX, Math.floor(this.#bytesMax / most));
  }

  clearFlushRequests(): void {
    this.#flushRequests.clear();
  }
}
