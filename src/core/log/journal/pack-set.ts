/** A shard's packs: finds a partition's extents, and decides when the packs are merged and whether there may be another. */
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { GIB } from '../../../model/limits.ts';
import { type Extent, extentBytes, type PackDirectory, type Row } from '../format/pack.ts';

export interface PackLimits {
  /** A journal file with at least this many partitions is packed. 0 turns packs off. */
  readonly partitionsMin: number;
  /** A merge starts at this number of packs, or when the oldest has this age. */
  readonly countMax: number;
  readonly ageMsMax: number;
}

/** More packs make merges cheaper, but a partition reads one extent from each when it starts. */
export const PACK_LIMITS = { countMax: 24, ageMsMax: 600_000 } as const;
const BYTES_MAX = GIB;
/** Packs and their merged copies are on disk together, so they get only a part of the free space. */
const FREE_SHARE = 1 / 8;
/** The directories are in memory. At this size, they take as much as one journal file. */
const FILE_BYTES_PER_ROW = 48;
/** Further packs are written during a merge, until the limits are exceeded by this factor. */
const OVERLOAD_MAX = 2.5;
/** Partitions that merge at a time. Merges delay journal writes, so few run until new packs pile up. */
const MERGES_MIN = 2;
const MERGES_MAX = 96;

export interface Pack {
  readonly name: string;
  readonly directory: PackDirectory;
  readonly bytes: number;
  /** Written with another shard count, so that other shards need it too. */
  readonly isShared: boolean;
}

export interface PackedExtent extends Row {
  readonly pack: Pack;
}

/** A partition's extents with offsets in [from, to). The first is included even if it exceeds `bytesMax`. */
export interface ExtentQuery {
  readonly partition: PartitionId;
  readonly checkpoint: number;
  readonly from: number;
  readonly to: number;
  readonly bytesMax: number;
}

export interface ExtentsFound {
  /** In offset order. */
  readonly found: readonly PackedExtent[];
  /** False if `bytesMax` left some out. */
  readonly isComplete: boolean;
  /** Where the first gap after `from` begins, regardless of `bytesMax`. */
  readonly contiguousTo: number;
}

/** The end of a partition's extents for each checkpoint number. */
export type ExtentEnds = readonly (readonly [checkpoint: number, end: Offset])[];

export class PackSet {
  /** Oldest first. */
  #packs: Pack[] = [];
  readonly #limits: PackLimits;
  readonly #rowsMax: number;
  #bytesMax = BYTES_MAX;
  /** Due for a merge regardless of the limits, and with it all earlier packs. */
  #expired: Pack | undefined;

  constructor(limits: PackLimits, journalFileBytes: number) {
    this.#limits = limits;
    this.#rowsMax = journalFileBytes / FILE_BYTES_PER_ROW;
  }

  get all(): readonly Pack[] {
    return this.#packs;
  }

  get bytes(): number {
    return bytesOf(this.#packs);
  }

  add(pack: Pack): void {
    this.#packs = [...this.#packs, pack];
  }

  remove(packs: readonly Pack[]): void {
    this.#packs = this.#packs.filter((pack) => !packs.includes(pack));
    if (this.#expired !== undefined && packs.includes(this.#expired)) this.#expired = undefined;
  }

  /** @param freeBytes the shard's part of the free disk space. */
  noteSpace(freeBytes: number): void {
    this.#bytesMax = Math.min(BYTES_MAX, Math.max(1, FREE_SHARE * (freeBytes + this.bytes)));
  }

  get hasRoom(): boolean {
    return this.#load(this.#packs) < OVERLOAD_MAX;
  }

  expire(): void {
    this.#expired = this.#packs.at(-1);
  }

  isMergeDue(now: number): boolean {
    if (this.#expired !== undefined) return true;
    const { partitionsMin, ageMsMax } = this.#limits;
    // A pack from the future means that the clock was set back.
    const isDue = ({ isShared, directory }: Pack): boolean =>
      partitionsMin === 0 || isShared || Math.abs(now - directory.createdAt) >= ageMsMax;
    return this.#load(this.#packs) >= 1 || this.#packs.some(isDue);
  }

  /** How many partitions may merge at a time while these packs are being merged. */
  mergesMax(merging: readonly Pack[]): number {
    const pressure = this.hasRoom ? 2 * this.#load(this.#packs.filter((pack) => !merging.includes(pack))) : 1;
    return Math.ceil(MERGES_MIN + Math.min(1, pressure) * (MERGES_MAX - MERGES_MIN));
  }

  /** 1 at the first limit that the packs reach. */
  #load(packs: readonly Pack[]): number {
    const rows = packs.reduce((sum, { directory }) => sum + directory.size, 0);
    return Math.max(packs.length / this.#limits.countMax, bytesOf(packs) / this.#bytesMax, rows / this.#rowsMax);
  }

  has(partition: PartitionId): boolean {
    return this.#packs.some(({ directory }) => directory.rowsOf(partition).length > 0);
  }

  find({ partition, checkpoint, from, to, bytesMax }: ExtentQuery): ExtentsFound {
    const isWanted = (extent: Extent): boolean =>
      extent.checkpoint === checkpoint && extent.next > from && extent.base < to;
    const all: PackedExtent[] = [];
    for (const pack of this.#packs)
      for (const { extent, at } of pack.directory.rowsOf(partition))
        if (isWanted(extent)) all.push({ extent, at, pack });
    all.sort((a, b) => a.extent.base - b.extent.base);
    let contiguousTo = from;
    let bytes = 0;
    let count = 0;
    for (const { extent } of all) {
      if (extent.base <= contiguousTo) contiguousTo = Math.max(contiguousTo, extent.next);
      bytes += extentBytes(extent);
      if (count === 0 || bytes <= bytesMax) count++;
    }
    return { found: all.slice(0, count), isComplete: count === all.length, contiguousTo };
  }
}

const bytesOf = (packs: readonly Pack[]): number => packs.reduce((sum, { bytes }) => sum + bytes, 0);

/** The partitions with extents in these packs. They are in ascending order, in which a merge reads each pack sequentially. */
export function partitionsIn(packs: readonly Pack[]): PartitionId[] {
  const partitions = new Set<PartitionId>();
  for (const { directory } of packs)
    for (let index = 0; index < directory.size; index++) partitions.add(directory.partitionAt(index));
  return [...partitions].sort((a, b) => a - b);
}

export function endsIn(packs: readonly Pack[], partition: PartitionId): ExtentEnds {
  const ends = new Map<number, Offset>();
  for (const { directory } of packs)
    for (const { extent } of directory.rowsOf(partition))
      if (extent.next > (ends.get(extent.checkpoint) ?? 0)) ends.set(extent.checkpoint, extent.next);
  return [...ends];
}
