/** Builds and parses the names of log files in the data folder. The names are part of the storage format. */
import { id, type Offset, type PartitionId } from '../../../model/ids.ts';

export const JOURNAL_FOLDER = 'journal';
export const PARTITIONS_FOLDER = 'partitions';

/** Base offsets are zero-padded so that file names sort by offset. */
const OFFSET_DIGITS = 20;

export const partitionFolder = (partition: PartitionId): string => `${PARTITIONS_FOLDER}/${partition}`;
export const SPARE_NAME = 'spare';
const ORPHAN_SUFFIX = '.unknown';
/** Where a partition directory unknown to the catalog is moved; see actors/catalog/orphaned-directories.ts. */
export const orphanFolder = (partition: PartitionId | 'N'): string =>
  `${PARTITIONS_FOLDER}/${partition}${ORPHAN_SUFFIX}`;
export const manifestPath = (partition: PartitionId): string => `${partitionFolder(partition)}/manifest`;
/** Only replicas have one; see checkpoint.ts. */
export const checkpointPath = (partition: PartitionId): string => `${partitionFolder(partition)}/checkpoint`;
/** Snapshot of the partition's producer state. */
export const producersPath = (partition: PartitionId): string => `${partitionFolder(partition)}/producers`;
export const segmentPath = (partition: PartitionId, base: Offset, generation = 0): string =>
  `${partitionFolder(partition)}/${stem(base, generation)}.log`;
export const segmentIndexPath = (partition: PartitionId, base: Offset, generation = 0): string =>
  `${partitionFolder(partition)}/${stem(base, generation)}.entries`;
/** A deleted segment's file, kept for reuse; see actors/partition/write/spare-segment.ts. */
export const sparePath = (partition: PartitionId): string => `${partitionFolder(partition)}/${SPARE_NAME}`;
/** A journal file. After a restart, `sequence` continues above that of every existing file. */
export const journalPath = (shard: number, sequence: number): string => `${JOURNAL_FOLDER}/${shard}-${sequence}`;
/** A placeholder that is deleted to free space on a full disk; see actors/janitor.ts. */
export const RESERVE_PATH = `${JOURNAL_FOLDER}/reserve`;
export const RESERVES_FOLDER = 'reserves';
/** Placeholders that make room for recording a deletion; see actors/reserves.ts. */
export const DELETION_RESERVES = Array.from({ length: 16 }, (_, index) => `${RESERVES_FOLDER}/deletion-${index + 1}`);

/** Generation 0, a segment that was never compacted, has no suffix. */
function stem(base: Offset, generation: number): string {
  const digits = String(base).padStart(OFFSET_DIGITS, '0');
  return generation === 0 ? digits : `${digits}-${generation}`;
}

export interface JournalName {
  readonly shard: number;
  readonly sequence: number;
}

/** Returns null if `name` is not a journal file. */
export function parseJournalName(name: string): JournalName | null {
  const [, shard, sequence] = /^(0|[1-9]\d{0,4})-(0|[1-9]\d{0,14})$/.exec(name) ?? [];
  return shard === undefined || sequence === undefined ? null : { shard: Number(shard), sequence: Number(sequence) };
}

export interface PackName {
  /** The shard that wrote the pack, and the node's number of shards at the time. */
  readonly shard: number;
  readonly shards: number;
  readonly sequence: number;
  /** Number of rows in its directory. */
  readonly rows: number;
}

/** Packs are in the journal's folder. */
export const packFileName = ({ shard, shards, sequence, rows }: PackName): string =>
  `${shard}of${shards}-${sequence}-${rows}.pack`;
/** Copies of the packs' directories, under the packs' names; see actors/journal/packs/directory-copy.ts. */
export const PACK_COPIES_FOLDER = 'pack-directories';
export const directoryCopyPath = (pack: string): string => `${PACK_COPIES_FOLDER}/${pack}`;
export const unfinishedPackPath = (shard: number): string => `${JOURNAL_FOLDER}/${shard}.pack.new`;

/** Returns null if `name` is not a pack. */
export function parsePackName(name: string): PackName | null {
  const match = /^(0|[1-9]\d{0,4})of([1-9]\d{0,4})-([1-9]\d{0,14})-([1-9]\d{0,6})\.pack$/.exec(name);
  if (match === null) return null;
  const [shard = 0, shards = 0, sequence = 0, rows = 0] = match.slice(1).map(Number);
  return { shard, shards, sequence, rows };
}

/** Returns the shard that was writing the pack, or null if `name` is not an unfinished one. */
export function parseUnfinishedPack(name: string): number | null {
  const [, shard] = /^(0|[1-9]\d{0,4})\.pack\.new$/.exec(name) ?? [];
  return shard === undefined ? null : Number(shard);
}

/** Returns null if `name` is not a partition directory. */
export function parsePartitionName(name: string): PartitionId | null {
  return /^(0|[1-9]\d{0,14})$/.test(name) ? id(Number(name)) : null;
}

/** Returns null if `name` is not an orphaned partition directory. */
export function parseOrphanName(name: string): PartitionId | null {
  return name.endsWith(ORPHAN_SUFFIX) ? parsePartitionName(name.slice(0, -ORPHAN_SUFFIX.length)) : null;
}

/** The parsed name of a segment or index file. */
export interface SegmentName {
  readonly base: Offset;
  readonly generation: number;
  readonly kind: 'log' | 'entries';
}

/**
 * Returns the highest generation of each segment, in offset order. Compaction installs the index last, so a generation
 * that has an index is complete.
 */
export function newestSegments(names: readonly SegmentName[]): SegmentName[] {
  const newest = new Map<Offset, SegmentName>();
  for (const name of names)
    if (name.generation >= (newest.get(name.base)?.generation ?? 0)) newest.set(name.base, name);
  return [...newest.values()].sort((a, b) => a.base - b.base);
}

/** Returns null if `name` is not a segment or index file. */
export function parseSegmentName(name: string): SegmentName | null {
  const [, base, generation = '0', kind] = /^(\d{20})(?:-([1-9]\d{0,14}))?\.(log|entries)$/.exec(name) ?? [];
  const value = Number(base);
  if (base === undefined || !Number.isSafeInteger(value)) return null;
  return { base: id(value), generation: Number(generation), kind: kind === 'log' ? 'log' : 'entries' };
}
