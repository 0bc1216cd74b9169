/**
 * A pack holds committed batches of many partitions, sorted by partition, until they are merged into their segments. An
 * extent is a run of consecutive batches of one partition, segment and leader epoch, with their index entries.
 *
 * ```
 * for each extent: entries, 64 each | batches
 * zeros up to a block boundary
 * twice, each padded with zeros to whole blocks: CRC-32C of the rest u32 | magic "CBP1" u32 | creation time i64 | rows
 *
 * row: 0 checkpoint number u16, partition u48 | 8 base offset i64 | 16 segment's base offset i64 | 24 offsets covered u32
 * 28 position in the segment u32 | 32 bytes of the batches u32 | 36 batches u32 | 40 leader epoch u32
 * 44 position in the pack u32
 * ```
 * Rows are sorted by partition. The file's name has their number, so either copy of the directory can be found without
 * the other.
 */
import { readInt32, readInt64, readUint32, writeInt16, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import { partitionPoint } from '../../../base/collections.ts';
import type { Crc32c } from '../../../base/crc.ts';
import type { Epoch, Offset, PartitionId } from '../../../model/ids.ts';
import { ceilBlock } from '../partition/chunk.ts';
import type { TailBatch } from '../partition/replay.ts';
import { ENTRY_BYTES, type Entry, INDEX_SEED, isEntryValid, mismatch, readEntry, readEntryPartition } from './entry.ts';

const MAGIC = 0x43425031;
const CRC_BYTES = 4;
const HEADER_BYTES = 16;
const ROW_BYTES = 48;
/** Batches that stand for the gaps of a restored or mirrored log can cover more offsets than a row holds. */
export const EXTENT_OFFSETS_MAX = 2 ** 32 - 1;

export interface Extent {
  readonly partition: PartitionId;
  /** A replica's next checkpoint voids the extent; see checkpoint.ts. */
  readonly checkpoint: number;
  /** The extent covers offsets [base, next). */
  readonly base: Offset;
  readonly next: Offset;
  /** The segment's base offset, and the range that the batches take in it. */
  readonly segment: Offset;
  readonly position: number;
  readonly length: number;
  /** Number of batches. */
  readonly count: number;
  readonly epoch: Epoch;
}

export interface Row {
  readonly extent: Extent;
  /** Position of the extent in its pack. */
  readonly at: number;
}

export const extentBytes = ({ count, length }: Extent): number => count * ENTRY_BYTES + length;

/** Size of one copy of a directory, with its padding. */
export const directoryBytes = (rows: number): number => ceilBlock(HEADER_BYTES + rows * ROW_BYTES);

export class PackDirectory {
  /** One padded copy, as it is stored. */
  readonly bytes: Uint8Array;
  readonly size: number;

  private constructor(bytes: Uint8Array, size: number) {
    this.bytes = bytes;
    this.size = size;
  }

  /** @param createdAt in ms since the Unix epoch. */
  static of(rows: readonly Row[], createdAt: number, crc32c: Crc32c): PackDirectory {
    const bytes = new Uint8Array(directoryBytes(rows.length));
    let to = HEADER_BYTES;
    for (const { extent, at } of rows.toSorted((a, b) => a.extent.partition - b.extent.partition)) {
      writeInt64(bytes, to, extent.partition);
      writeInt16(bytes, to, extent.checkpoint);
      writeInt64(bytes, to + 8, extent.base);
      writeInt64(bytes, to + 16, extent.segment);
      writeInt32(bytes, to + 24, extent.next - extent.base);
      writeInt32(bytes, to + 28, extent.position);
      writeInt32(bytes, to + 32, extent.length);
      writeInt32(bytes, to + 36, extent.count);
      writeInt32(bytes, to + 40, extent.epoch);
      writeInt32(bytes, to + 44, at);
      to += ROW_BYTES;
    }
    writeInt32(bytes, CRC_BYTES, MAGIC);
    writeInt64(bytes, 8, createdAt);
    writeInt32(bytes, 0, crc32c(bytes.subarray(CRC_BYTES)));
    return new PackDirectory(bytes, rows.length);
  }

  /** Returns null if this copy is corrupt. */
  static decode(bytes: Uint8Array, rows: number, crc32c: Crc32c): PackDirectory | null {
    if (bytes.length !== directoryBytes(rows) || readUint32(bytes, CRC_BYTES) !== MAGIC) return null;
    return crc32c(bytes.subarray(CRC_BYTES)) === readUint32(bytes, 0) ? new PackDirectory(bytes, rows) : null;
  }

  get createdAt(): number {
    return readInt64(this.bytes, 8);
  }

  partitionAt(index: number): PartitionId {
    return readEntryPartition(this.bytes, HEADER_BYTES + index * ROW_BYTES);
  }

  row(index: number): Row {
    const { bytes } = this;
    const from = HEADER_BYTES + index * ROW_BYTES;
    const base = readInt64(bytes, from + 8) as Offset;
    const extent: Extent = {
      partition: this.partitionAt(index),
      checkpoint: readInt32(bytes, from) >>> 16,
      base,
      next: (base + readUint32(bytes, from + 24)) as Offset,
      segment: readInt64(bytes, from + 16) as Offset,
      position: readUint32(bytes, from + 28),
      length: readUint32(bytes, from + 32),
      count: readUint32(bytes, from + 36),
      epoch: readUint32(bytes, from + 40) as Epoch,
    };
    return { extent, at: readUint32(bytes, from + 44) };
  }

  rowsOf(partition: PartitionId): Row[] {
    const first = partitionPoint(this.size, (at) => this.partitionAt(at) < partition);
    const rows: Row[] = [];
    for (let at = first; at < this.size && this.partitionAt(at) === partition; at++) rows.push(this.row(at));
    return rows;
  }
}

/**
 * Verifies an extent and returns batches that cover all of its offsets and bytes. The batches of consecutive corrupt
 * entries become one damaged batch.
 */
export function readExtent(extent: Extent, bytes: Uint8Array, crc32c: Crc32c): TailBatch[] {
  const batches: TailBatch[] = [];
  const end = extent.position + extent.length;
  const shift = extent.count * ENTRY_BYTES - extent.position;
  let { base, position } = extent;
  const addLost = (next: Offset, to: number): void => {
    const { partition, segment, epoch } = extent;
    const place = { partition, segment, epoch, base, next, position, length: to - position };
    const entry: Entry = { ...place, maxTimestamp: -1, crc: 0, durable: base, flags: 0 };
    batches.push({ entry, body: bytes.subarray(shift + position, shift + to), damaged: true });
  };
  for (let at = 0; at < extent.count * ENTRY_BYTES; at += ENTRY_BYTES) {
    if (!isEntryValid(bytes, at, INDEX_SEED, crc32c)) continue;
    const entry = readEntry(bytes, at);
    const isInside = entry.next <= extent.next && entry.position + entry.length <= end;
    if (entry.partition !== extent.partition || entry.base < base || entry.position < position || !isInside) continue;
    if (entry.base > base) addLost(entry.base, entry.position);
    base = entry.next;
    position = entry.position + entry.length;
    const body = bytes.subarray(shift + entry.position, shift + position);
    batches.push({ entry, body, damaged: mismatch(entry, body, 0, crc32c) !== null });
  }
  if (base < extent.next) addLost(extent.next, end);
  return batches;
}

/**
 * Verifies extents that lie back to back in `bytes`, and returns their batches that end after `from`, each once.
 * Extents overlap if a partition restarted while a pack was being written.
 */
export function readExtents(extents: readonly Extent[], bytes: Uint8Array, from: number, crc32c: Crc32c): TailBatch[] {
  const batches: TailBatch[] = [];
  let at = 0;
  for (const extent of extents) {
    for (const batch of readExtent(extent, bytes.subarray(at, at + extentBytes(extent)), crc32c)) {
      const last = batches.at(-1)?.entry;
      if (batch.entry.next <= (last?.next ?? from)) continue;
      batches.push(last === undefined ? batch : clip(batch, last.next, last.position + last.length));
    }
    at += extentBytes(extent);
  }
  return batches;
}

/** A damaged batch may stand for several. This drops those that precede a known offset and position. */
export function clip(batch: TailBatch, base: Offset, position: number): TailBatch {
  const { entry, body, damaged } = batch;
  if (!damaged || entry.base >= base) return batch;
  const rest = body?.subarray(Math.max(0, position - entry.position)) ?? null;
  return { entry: { ...entry, base, position, length: rest?.length ?? 0 }, body: rest, damaged };
}
