/**
 * A run of the key index: an immutable hash table from keys to the offsets of one range of a partition.
 *
 * ```
 * per bucket: position u32 | length u32 | complement of its CRC-32C u32
 * per entry:  key hash u32 | offset u48        (big-endian; grouped by bucket, each key's offsets ascending)
 * ```
 */

import type { Crc32c } from '../../../base/crc.ts';

/** These fields form the file name, so a directory listing describes the whole index. */
export interface KeyRun {
  readonly first: number;
  /** Exclusive end offset. */
  readonly next: number;
  readonly entries: number;
  /** Checksum of the batch that ends at `next`. It differs once the log has been truncated and written again. */
  readonly lastCrc: number;
}

export interface ByteRange {
  readonly position: number;
  readonly length: number;
}

export const ENTRY_BYTES = 10;
const SLOT_BYTES = 12;
const ENTRIES_PER_BUCKET = 128;
/** Bounds the memory of a merge. */
const MERGED_ENTRIES_MAX = 2 ** 20;

export const runName = ({ first, next, entries, lastCrc }: KeyRun): string =>
  `${first}-${next}-${entries}-${lastCrc}.keys`;

/** Also true for the temporary file of an unfinished write. */
export const isKeyIndexFile = (name: string): boolean => /\.keys(\.new)?$/.test(name);

function parseRunName(name: string): KeyRun | null {
  const [, first = 0, next = 0, entries = 0, lastCrc = 0] =
    /^(\d+)-(\d+)-(\d+)-(\d+)\.keys$/.exec(name)?.map(Number) ?? [];
  return next > first ? { first, next, entries, lastCrc } : null;
}

/** The runs among the files that cover the log from `offset` on without a gap. A merged run replaces its parts. */
export function chainFrom(names: readonly string[], offset: number): KeyRun[] {
  const runs = names.flatMap((name) => parseRunName(name) ?? []).sort((a, b) => a.first - b.first || b.next - a.next);
  const chain: KeyRun[] = [];
  for (const run of runs) {
    const covered = chain.at(-1)?.next ?? offset;
    if (run.first <= covered && run.next > covered) chain.push(run);
  }
  return chain;
}

/** How many trailing runs to merge with new entries. Sizes at least double, so an entry is rewritten O(log n) times. */
export function runsToMerge(chain: readonly KeyRun[], added: number): number {
  let total = added;
  let count = 0;
  for (const { entries } of chain.toReversed()) {
    if (entries > 2 * total || total + entries > MERGED_ENTRIES_MAX) break;
    total += entries;
    count++;
  }
  return count;
}

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const bucketCount = (entries: number): number => Math.floor(entries / ENTRIES_PER_BUCKET) + 1;
export const fileBytes = (entries: number): number => bucketCount(entries) * SLOT_BYTES + entries * ENTRY_BYTES;

/** @param pairs alternating hashes and offsets. */
export function packEntries(pairs: readonly number[]): Uint8Array {
  const bytes = new Uint8Array((pairs.length / 2) * ENTRY_BYTES);
  const view = viewOf(bytes);
  for (let index = 0, at = 0; index < pairs.length; index += 2, at += ENTRY_BYTES) {
    const offset = pairs[index + 1] as number;
    view.setUint32(at, pairs[index] as number);
    view.setUint16(at + 4, Math.floor(offset / 2 ** 32));
    view.setUint32(at + 6, offset >>> 0);
  }
  return bytes;
}

export interface RunSources {
  /** Existing runs, oldest first. */
  readonly files: readonly { readonly run: KeyRun; readonly bytes: Uint8Array }[];
  /** Packed entries that follow them. */
  readonly added: readonly Uint8Array[];
}

/** Builds a run's file by a counting sort. Returns null if a source file is damaged. */
export function encodeRun({ files, added }: RunSources, crc32c: Crc32c): Uint8Array | null {
  if (!files.every(({ run, bytes }) => isIntactFile(run, bytes, crc32c))) return null;
  const sources = [
    ...files.map(({ run, bytes }) => bytes.subarray(bucketCount(run.entries) * SLOT_BYTES)),
    ...added,
  ].map(viewOf);
  const entries = sources.reduce((sum, { byteLength }) => sum + byteLength / ENTRY_BYTES, 0);
  const buckets = bucketCount(entries);
  const file = new Uint8Array(fileBytes(entries));
  const view = viewOf(file);
  /** Lengthens the entry's bucket, and returns the entry's position. */
  const reserve = (hash: number): number => {
    const slot = (hash % buckets) * SLOT_BYTES;
    const length = view.getUint32(slot + 4);
    view.setUint32(slot + 4, length + ENTRY_BYTES);
    return view.getUint32(slot) + length;
  };
  for (const source of sources)
    for (let at = 0; at < source.byteLength; at += ENTRY_BYTES) reserve(source.getUint32(at));
  for (let slot = 0, position = buckets * SLOT_BYTES; slot < buckets * SLOT_BYTES; slot += SLOT_BYTES) {
    view.setUint32(slot, position);
    position += view.getUint32(slot + 4);
    view.setUint32(slot + 4, 0);
  }
  for (const source of sources)
    for (let at = 0; at < source.byteLength; at += ENTRY_BYTES) {
      const to = reserve(source.getUint32(at));
      view.setUint32(to, source.getUint32(at));
      view.setUint16(to + 4, source.getUint16(at + 4));
      view.setUint32(to + 6, source.getUint32(at + 6));
    }
  for (const [slot, bucket] of bucketsIn(file, entries)) viewOf(slot).setInt32(8, ~crc32c(bucket));
  return file;
}

function* bucketsIn(file: Uint8Array, entries: number): Generator<[slot: Uint8Array, bucket: Uint8Array]> {
  for (let at = 0; at < bucketCount(entries) * SLOT_BYTES; at += SLOT_BYTES) {
    const slot = file.subarray(at, at + SLOT_BYTES);
    const { position, length } = bucketRange(entries, slot);
    yield [slot, file.subarray(position, position + length)];
  }
}

const isIntact = (slot: Uint8Array, bucket: Uint8Array, crc32c: Crc32c): boolean =>
  viewOf(slot).getInt32(8) === ~crc32c(bucket);

const isIntactFile = ({ entries }: KeyRun, file: Uint8Array, crc32c: Crc32c): boolean =>
  file.length === fileBytes(entries) &&
  [...bucketsIn(file, entries)].every(([slot, bucket]) => isIntact(slot, bucket, crc32c));

export const slotRange = (entries: number, hash: number): ByteRange => ({
  position: (hash % bucketCount(entries)) * SLOT_BYTES,
  length: SLOT_BYTES,
});

/** The length is capped, since the slot may be damaged. */
export const bucketRange = (entries: number, slot: Uint8Array): ByteRange => ({
  position: viewOf(slot).getUint32(0),
  length: Math.min(viewOf(slot).getUint32(4), entries * ENTRY_BYTES),
});

/** The ascending offsets that have this hash, or null if the slot or bucket is damaged. */
export function offsetsIn(slot: Uint8Array, bucket: Uint8Array, hash: number, crc32c: Crc32c): number[] | null {
  if (!isIntact(slot, bucket, crc32c)) return null;
  const offsets: number[] = [];
  forEachEntry(bucket, (found, offset) => {
    if (found === hash) offsets.push(offset);
  });
  return offsets;
}

export function forEachEntry(packed: Uint8Array, visit: (hash: number, offset: number) => void): void {
  const view = viewOf(packed);
  for (let at = 0; at < packed.length; at += ENTRY_BYTES)
    visit(view.getUint32(at), view.getUint16(at + 4) * 2 ** 32 + view.getUint32(at + 6));
}
