/**
 * Journal recovery. Parses files one window at a time, skipping past corrupt groups, then classifies a shard's series
 * of files: a torn tail is truncated, and damage is preserved and reported.
 */
import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { DIRECT_FLAG, mismatch, readEntry } from '../format/entry.ts';
import {
  GROUP_ALIGNMENT,
  GROUP_MAGIC,
  type GroupHeader,
  headersAgree,
  paddingIsZero,
  readEntries,
  readHeader,
  sizeOf,
  startOf,
} from '../format/write-group.ts';
import { ceilBlock, floorBlock } from '../partition/chunk.ts';
import type { TailBatch } from '../partition/replay.ts';
import { GROUP_BYTES_MAX } from './journal.ts';

/** A window must fit a whole group at any position, plus the successor of a corrupt one. */
export const WINDOW_BYTES_MIN = 3 * GROUP_BYTES_MAX;
/** Consecutive windows overlap by two groups, so a larger window rereads less. */
export const WINDOW_BYTES = 16 * GROUP_BYTES_MAX;

export interface FoundGroup {
  readonly header: GroupHeader;
  /** File position. */
  readonly position: number;
  readonly batches: readonly TailBatch[];
  /** True if no corruption was found. */
  readonly clean: boolean;
}
/** The groups in a window. Unless `ended`, the scan continues at file position `next`. */
export interface ScannedWindow {
  readonly groups: readonly FoundGroup[];
  readonly next: number;
  readonly ended: boolean;
}

export class FileScan {
  readonly #sequence: number;
  readonly #crc32c: Crc32c;
  #last = 0;
  /** The file position after the last group. Windows begin at a block, and so up to one block earlier. */
  #end = 0;
  /** An incomplete group at the end of the file. */
  unfinished: { readonly number: number; readonly position: number } | null = null;

  constructor(sequence: number, crc32c: Crc32c) {
    this.#sequence = sequence;
    this.#crc32c = crc32c;
  }

  /** Scans a window that starts at file `position`. `whole` means that it reaches the end of the file. */
  scan(window: Uint8Array, position: number, whole: boolean): ScannedWindow {
    const groups: FoundGroup[] = [];
    let at = Math.max(0, this.#end - position);
    for (;;) {
      if (!whole && window.length - at < 2 * GROUP_BYTES_MAX)
        return { groups, next: floorBlock(position + at), ended: false };
      const start = this.#nextGroup(window, at, position);
      if (start === null) {
        for (const next of [ceilBlock(at), at]) {
          const begun = this.#header(window, next);
          if (begun !== null) this.unfinished = { number: begun.number, position: position + next };
        }
        return { groups, next: position + at, ended: true };
      }
      const group = this.#read(window, start.at, start.header, position);
      this.#last = group.header.number;
      groups.push(group);
      at = start.at + sizeOf(start.header);
      this.#end = position + at;
    }
  }

  /** Finds the first readable group at or after `from`, by either copy of its header. */
  #nextGroup(window: Uint8Array, from: number, position: number): { at: number; header: GroupHeader } | null {
    const to = Math.min(window.length, from + 2 * GROUP_BYTES_MAX);
    for (let copy = from; copy < to; copy += GROUP_ALIGNMENT) {
      const header = window[copy] === GROUP_MAGIC >>> 24 ? this.#header(window, copy) : null;
      if (header === null) continue;
      const at = startOf(header, position + copy) - position;
      if (at >= from && at + sizeOf(header) <= window.length) return { at, header };
    }
    return null;
  }

  /** Reads a header, rejecting leftovers in a recycled file by their sequence and group number. */
  #header(window: Uint8Array, at: number): GroupHeader | null {
    const header = readHeader(window, at, this.#crc32c);
    return header !== null && header.sequence === this.#sequence && header.number > this.#last ? header : null;
  }

  #read(window: Uint8Array, at: number, header: GroupHeader, position: number): FoundGroup {
    const entries = readEntries(window, at, header, this.#crc32c);
    let clean = headersAgree(window, at, header) && paddingIsZero(window, at, header);
    const batches: TailBatch[] = [];
    for (const { entryAt, bodyAt, clean: entryClean } of entries) {
      if (!entryClean) clean = false;
      if (entryAt < 0) continue;
      const entry = readEntry(window, entryAt);
      const isDirect = (entry.flags & DIRECT_FLAG) !== 0;
      const body = bodyAt < 0 ? null : window.subarray(bodyAt, bodyAt + entry.length);
      const damaged = !isDirect && (body === null || mismatch(entry, body, 0, this.#crc32c) !== null);
      if (damaged) clean = false;
      batches.push({ entry, body, damaged });
    }
    return { header, position: position + at, batches, clean };
  }
}

/** The result of scanning one file. */
export interface FileReport {
  readonly name: string;
  readonly sequence: number;
  /** Taken from the first group; 0 if the file is empty. */
  readonly shard: number;
  readonly shards: number;
  readonly groups: readonly GroupReport[];
  readonly unfinished: FileScan['unfinished'];
}
export interface GroupReport {
  readonly number: number;
  readonly durable: number;
  readonly position: number;
  readonly end: number;
  readonly clean: boolean;
  /** Both copies of an entry are corrupt, so its partition is unknown. */
  readonly lacksEntries: boolean;
  readonly continued: boolean;
  readonly partitions: readonly PartitionReport[];
}
interface PartitionReport {
  readonly partition: PartitionId;
  next: Offset;
  durable: Offset;
  /** End offset of the last directly written batch, or 0. */
  directTo: Offset;
}

export function reportGroup(group: FoundGroup): GroupReport {
  const partitions = new Map<PartitionId, PartitionReport>();
  for (const { entry } of group.batches) {
    const { partition, next, durable } = entry;
    const directTo = (entry.flags & DIRECT_FLAG) === 0 ? (0 as Offset) : next;
    const known = partitions.get(partition);
    if (known === undefined) partitions.set(partition, { partition, next, durable, directTo });
    else {
      known.next = next;
      known.durable = durable;
      known.directTo = Math.max(known.directTo, directTo) as Offset;
    }
  }
  const { header, position, clean } = group;
  const { number, durable, continued } = header;
  const lacksEntries = group.batches.length < header.count;
  const end = position + sizeOf(header);
  return { number, durable, position, end, clean, lacksEntries, continued, partitions: [...partitions.values()] };
}

/** The recovery action for one file. */
export interface FileRecovery {
  readonly file: FileReport;
  /** Half-open range of valid group numbers. */
  readonly numbers: readonly [number, number];
  /** Position at which to truncate an unacknowledged tail. */
  readonly cutAt: number | null;
  /**
   * Position from which to rewrite the file. After a failed fsync, data may exist only in the page cache, and another
   * fsync would not report that.
   */
  readonly unprovenFrom: number | null;
  /** Numbers of acknowledged groups that are corrupt or missing. */
  readonly damaged: readonly number[];
}

/** Decides how to recover one shard's files, given in sequence order. */
export function classifyFiles(series: readonly FileReport[]): readonly FileRecovery[] {
  let durable = 0;
  for (const file of series) for (const group of file.groups) durable = Math.max(durable, group.durable);
  const left = series.filter((file, index) => isIncompleteReplacement(file, durable, series.slice(0, index)));
  const files = series.filter((file) => !left.includes(file));
  const judgements: FileRecovery[] = [];
  let torn = false;
  let expected = 0;
  for (const [index, file] of files.entries()) {
    // A gap in sequences is a file that was flushed and freed.
    if (file.sequence !== (files[index - 1]?.sequence ?? 0) + 1) expected = 0;
    // If a later file reuses group numbers, this file failed and the later one wins.
    const supersededFrom = files.slice(index + 1).find((later) => later.groups.length > 0)?.groups[0]?.number;
    const classified = classifyFile(file, durable, supersededFrom ?? Number.POSITIVE_INFINITY, torn, expected);
    if (file.groups.length > 0) expected = classified.numbers[1];
    const unproven = file.groups.find((group) => group.number > durable && group.number < classified.numbers[1]);
    const judgement = { ...classified, unprovenFrom: unproven?.position ?? null };
    torn ||= judgement.cutAt !== null;
    judgements.push(judgement);
  }
  return [...judgements, ...left.map(begun)];
}

/**
 * The partitions that have a batch after the last acknowledged entry that is lost, and so see their losses as gaps.
 * Null if no entry is lost.
 */
export function writtenSinceLoss(recoveries: readonly FileRecovery[]): Set<PartitionId> | null {
  let written: Set<PartitionId> | null = null;
  for (const { file, numbers, damaged } of recoveries.toSorted((a, b) => a.file.sequence - b.file.sequence)) {
    const lost = damaged.findLast(
      (number) => file.groups.find((group) => group.number === number)?.lacksEntries ?? true,
    );
    if (lost !== undefined) written = new Set();
    if (written === null) continue;
    const later = file.groups.filter(({ number }) => number > (lost ?? 0) && number < numbers[1]);
    for (const { partition } of later.flatMap(({ partitions }) => partitions)) written.add(partition);
  }
  return written;
}

/** Whether the file is an incomplete replacement of a failed file, whose contents then remain valid. */
function isIncompleteReplacement({ groups }: FileReport, durable: number, before: readonly FileReport[]): boolean {
  const [first] = groups;
  if (first === undefined) return false;
  const replaces = before.some((file) => (file.groups.at(-1)?.number ?? 0) > first.durable);
  return (first.continued || replaces) && !isWhole(groups, first.durable + 1, durable);
}

/** Whether the atomic chain that starts with group `expected` is complete. */
function isWhole(groups: readonly GroupReport[], expected: number, durable: number): boolean {
  for (const [index, { number, clean, continued }] of groups.entries()) {
    if (number > durable && !(clean && number === expected + index)) return false;
    if (!continued) return true;
  }
  return false;
}

function begun(file: FileReport): FileRecovery {
  const first = file.groups[0]?.number ?? 0;
  return { file, numbers: [first, first], cutAt: 0, unprovenFrom: null, damaged: [] };
}

/** @param expectedFirst the group number that follows the previous file, or 0 if unknown. */
function classifyFile(
  file: FileReport,
  durable: number,
  supersededFrom: number,
  tornBefore: boolean,
  expectedFirst: number,
): Omit<FileRecovery, 'unprovenFrom'> {
  const first = file.groups[0]?.number ?? 0;
  const damaged: number[] = [];
  // A file's first group declares its predecessor durable. A lower value means that the true first group is missing.
  const begins = expectedFirst === 0 ? (file.groups[0]?.durable ?? 0) + 1 : expectedFirst;
  let expected = Math.min(first, begins);
  if (tornBefore) return { file, numbers: [first, first], cutAt: 0, damaged };
  for (const group of file.groups) {
    if (group.number >= supersededFrom) break;
    for (let missing = expected; missing < group.number && missing <= durable; missing++) damaged.push(missing);
    const hole = group.number > expected && expected > durable;
    if (group.number > durable && (!group.clean || hole))
      return { file, numbers: [first, group.number], cutAt: group.position, damaged };
    if (!group.clean) damaged.push(group.number);
    expected = group.number + 1;
  }
  const { unfinished } = file;
  if (unfinished === null || unfinished.number >= supersededFrom)
    return { file, numbers: [first, expected], cutAt: null, damaged };
  if (unfinished.number > durable) return { file, numbers: [first, expected], cutAt: unfinished.position, damaged };
  damaged.push(unfinished.number);
  return { file, numbers: [first, unfinished.number + 1], cutAt: null, damaged };
}
