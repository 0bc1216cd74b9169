/**
 * Encodes and decodes a write group: one journal write, with the batches that a shard's partitions submitted during the
 * previous write.
 *
 * ```
 * header 64 | entries, 64 each | bodies of the entries without DIRECT_FLAG, in order | copy of the entries
 * | zeros up to a block boundary, except for a copy of the header in the last 64 bytes
 *
 * header: 0 magic "CBJ1" u32 | 4 shard u16 | 6 shards u16 | 8 file sequence i64 | 16 group number i64
 * 24 last durable group i64 | 32 entries u32 | 36 body bytes u32 | 40 continued u32
 * 44 dense u32 | 48 file position of a dense group u32 | 52 zeros | 60 CRC-32C u32
 * ```
 * The header and entries are stored twice, so that after a bit flip the affected batch can still be identified.
 *
 * A dense group (format 9) is padded only to a multiple of 8 bytes, so that the groups between two fsyncs share blocks.
 * After the last of them, zeros fill the block.
 */
import { readInt64, readUint32, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import { copyBytes } from '../../../base/copy.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { BLOCK_BYTES } from '../../../model/limits.ts';
import { DIRECT_FLAG, ENTRY_BYTES, isEntryValid, readEntryFlags, readEntryLength, reseedEntries } from './entry.ts';

export const GROUP_MAGIC = 0x43424a31;
export const GROUP_HEADER_BYTES = 64;
const CHECKED_BYTES = 60;
/** Every group and every copy of a header begins at a multiple of this. */
export const GROUP_ALIGNMENT = 8;

export interface GroupHeader {
  readonly shard: number;
  /** Number of shards of the node that wrote it. */
  readonly shards: number;
  /** Sequence of the journal's file. */
  readonly sequence: number;
  /** Increases by one per write group, across files and restarts. */
  readonly number: number;
  /** Every group up to this one was durable before this one was written. */
  readonly durable: number;
  readonly count: number;
  readonly bodyBytes: number;
  /** Valid only together with the next group. Such a chain atomically replaces data lost with a failed file. */
  readonly continued: boolean;
  /** The file position of a dense group. */
  readonly denseAt?: number | undefined;
}

/** Bytes of a whole group on disk, by default of one that is padded to whole blocks. */
export function groupBytes(count: number, bodyBytes: number, unit = BLOCK_BYTES): number {
  const used = 2 * GROUP_HEADER_BYTES + 2 * count * ENTRY_BYTES + bodyBytes;
  return Math.ceil(used / unit) * unit;
}

export const sizeOf = ({ count, bodyBytes, denseAt }: GroupHeader): number =>
  groupBytes(count, bodyBytes, denseAt === undefined ? BLOCK_BYTES : GROUP_ALIGNMENT);

/** Where the group begins that has a copy of its header at this file position. Negative if no copy belongs there. */
export function startOf(header: GroupHeader, position: number): number {
  const isStart = (at: number): boolean =>
    header.denseAt === undefined ? at % BLOCK_BYTES === 0 : at === header.denseAt;
  return [position, position + GROUP_HEADER_BYTES - sizeOf(header)].find(isStart) ?? -1;
}

/** Checksum seed for a write group's entries. */
export function groupSeed(sequence: number, number: number, crc32c: Crc32c): number {
  writeInt64(seedBytes, 0, sequence);
  writeInt64(seedBytes, 8, number);
  return crc32c(seedBytes);
}
const seedBytes = new Uint8Array(16);

/** Builds write groups in a reusable buffer. */
export class GroupWriter {
  readonly #crc32c: Crc32c;
  readonly #memory: Uint8Array;
  #count = 0;
  #bodies = 0;
  #entriesMax = 0;

  constructor(memory: Uint8Array, crc32c: Crc32c) {
    this.#memory = memory;
    this.#crc32c = crc32c;
  }

  /** Starts a group. The entry table precedes the bodies, so the number of entries must be known up front. */
  begin(entries: number): void {
    this.#entriesMax = entries;
    this.#count = 0;
    this.#bodies = 0;
  }

  /** Copies a batch from its chunk into the group. `entry` is checksummed for a segment index, and `body` is null if it has DIRECT_FLAG. */
  copyIntoGroup(entry: Uint8Array, body: Uint8Array | null): void {
    this.#memory.set(entry, GROUP_HEADER_BYTES + this.#count * ENTRY_BYTES);
    this.#count++;
    if (body === null) return;
    copyBytes(this.#memory, GROUP_HEADER_BYTES + this.#entriesMax * ENTRY_BYTES + this.#bodies, body);
    this.#bodies += body.length;
  }

  /** Seals the group. @returns its bytes, valid until the next `begin`. */
  finish(place: Omit<GroupHeader, 'count' | 'bodyBytes'>): Uint8Array {
    const memory = this.#memory;
    const seed = groupSeed(place.sequence, place.number, this.#crc32c);
    reseedEntries(memory, GROUP_HEADER_BYTES, this.#count, seed);
    const tableEnd = GROUP_HEADER_BYTES + this.#count * ENTRY_BYTES;
    const mirror = tableEnd + this.#bodies;
    memory.copyWithin(mirror, GROUP_HEADER_BYTES, tableEnd);
    const header = { ...place, count: this.#count, bodyBytes: this.#bodies };
    const total = sizeOf(header);
    memory.fill(0, mirror + tableEnd - GROUP_HEADER_BYTES, total);
    writeHeader(memory, header, this.#crc32c);
    memory.copyWithin(total - GROUP_HEADER_BYTES, 0, GROUP_HEADER_BYTES);
    return memory.subarray(0, total);
  }

  /**
   * Returns the bytes to write for a finished dense group. The first write to a block covers all of it, because the kernel
   * would otherwise read the rest from the device.
   */
  withNewBlockFilled(group: Uint8Array, position: number): Uint8Array {
    const used = (position + group.length) % BLOCK_BYTES;
    if (used === 0 || used > group.length) return group;
    return this.#memory.subarray(0, group.length + BLOCK_BYTES - used).fill(0, group.length);
  }
}

function writeHeader(into: Uint8Array, header: GroupHeader, crc32c: Crc32c): void {
  into.fill(0, 0, GROUP_HEADER_BYTES);
  writeInt32(into, 0, GROUP_MAGIC);
  writeInt32(into, 4, (header.shard << 16) | header.shards);
  writeInt64(into, 8, header.sequence);
  writeInt64(into, 16, header.number);
  writeInt64(into, 24, header.durable);
  writeInt32(into, 32, header.count);
  writeInt32(into, 36, header.bodyBytes);
  writeInt32(into, 40, header.continued ? 1 : 0);
  writeInt32(into, 44, header.denseAt === undefined ? 0 : 1);
  writeInt32(into, 48, header.denseAt ?? 0);
  writeInt32(into, CHECKED_BYTES, crc32c(into.subarray(0, CHECKED_BYTES)));
}

/** Returns the header at `at`, or null if it is missing or corrupt. */
export function readHeader(bytes: Uint8Array, at: number, crc32c: Crc32c): GroupHeader | null {
  if (at < 0 || bytes.length - at < GROUP_HEADER_BYTES || readUint32(bytes, at) !== GROUP_MAGIC) return null;
  if (crc32c(bytes.subarray(at, at + CHECKED_BYTES)) !== readUint32(bytes, at + CHECKED_BYTES)) return null;
  const shards = readUint32(bytes, at + 4);
  return {
    shard: shards >>> 16,
    shards: shards & 0xffff,
    sequence: readInt64(bytes, at + 8),
    number: readInt64(bytes, at + 16),
    durable: readInt64(bytes, at + 24),
    count: readUint32(bytes, at + 32),
    bodyBytes: readUint32(bytes, at + 36),
    continued: readUint32(bytes, at + 40) === 1,
    ...(readUint32(bytes, at + 44) === 1 && { denseAt: readUint32(bytes, at + 48) }),
  };
}

/** Location of one entry and its batch in a write group. */
export interface GroupEntry {
  /** Position of a valid copy of the entry; -1 if both are corrupt. */
  readonly entryAt: number;
  /** Position of the body; -1 for entries with DIRECT_FLAG, and where it cannot be known. */
  readonly bodyAt: number;
  /** Both copies of the entry are valid. */
  readonly clean: boolean;
}

/** Locates the entries of a complete group with a valid header. Does not verify the batches. */
export function readEntries(bytes: Uint8Array, at: number, header: GroupHeader, crc32c: Crc32c): GroupEntry[] {
  const seed = groupSeed(header.sequence, header.number, crc32c);
  const table = at + GROUP_HEADER_BYTES;
  const bodies = table + header.count * ENTRY_BYTES;
  const mirror = bodies + header.bodyBytes;
  const found: GroupEntry[] = [];
  let bodyAt = bodies;
  for (let i = 0; i < header.count; i++) {
    const first = isEntryValid(bytes, table + i * ENTRY_BYTES, seed, crc32c);
    const second = isEntryValid(bytes, mirror + i * ENTRY_BYTES, seed, crc32c);
    const entryAt = first ? table + i * ENTRY_BYTES : second ? mirror + i * ENTRY_BYTES : -1;
    const journaled = entryAt >= 0 && (readEntryFlags(bytes, entryAt) & DIRECT_FLAG) === 0;
    found.push({ entryAt, bodyAt: journaled && bodyAt >= 0 ? bodyAt : -1, clean: first && second });
    // If both copies of an entry are lost, so is its length, and later bodies cannot be located.
    if (entryAt < 0) bodyAt = -1;
    else if (journaled && bodyAt >= 0) bodyAt += readEntryLength(bytes, entryAt);
  }
  return found;
}

/** Checks the padding, which no checksum covers. */
export function paddingIsZero(bytes: Uint8Array, at: number, header: GroupHeader): boolean {
  const from = at + GROUP_HEADER_BYTES + 2 * header.count * ENTRY_BYTES + header.bodyBytes;
  const to = at + sizeOf(header) - GROUP_HEADER_BYTES;
  for (let i = from; i < to; i++) if (bytes[i] !== 0) return false;
  return true;
}

/** Whether the two copies of the header are identical. */
export function headersAgree(bytes: Uint8Array, at: number, header: GroupHeader): boolean {
  const second = at + sizeOf(header) - GROUP_HEADER_BYTES;
  for (let i = 0; i < GROUP_HEADER_BYTES; i++) if (bytes[at + i] !== bytes[second + i]) return false;
  return true;
}
