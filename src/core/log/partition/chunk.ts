/**
 * An in-memory piece of a segment's tail, with the index entries of its batches. A chunk starts on a block boundary and
 * repeats that block's earlier bytes, so it can be written with O_DIRECT. A batch never spans chunks.
 */
import { assert } from '../../../base/assert.ts';
import { copyBytes } from '../../../base/copy.ts';
import type { Offset } from '../../../model/ids.ts';
import { BLOCK_BYTES } from '../../../model/limits.ts';
import { stampBatch } from '../../../records/batch.ts';
import {
  DAMAGED_FLAG,
  ENTRY_BYTES,
  type Entry,
  INDEX_SEED,
  readEntryBase,
  readEntryLength,
  readEntryNext,
  readEntryPosition,
  writeEntry,
} from '../format/entry.ts';
import type { Segment } from './segment.ts';

/** Page-aligned, reference-counted memory allocated from an arena. */
export interface Memory {
  readonly bytes: Uint8Array;
  retain(): Memory;
  release(): void;
}
/** Placeholder for a chunk that has only index entries. */
export const NO_MEMORY: Memory = { bytes: new Uint8Array(0), retain: () => NO_MEMORY, release: () => {} };
/** Returns null if no memory is available. */
export type Allocate = (length: number) => Memory | null;

export const floorBlock = (position: number): number => position - (position % BLOCK_BYTES);
export const ceilBlock = (position: number): number => floorBlock(position + BLOCK_BYTES - 1);

/** The entry table is sized for a chunk full of batches like its first, up to this many. It doubles when full. */
const ENTRIES_EXPECTED_MAX = 64;
const NO_ENTRIES = new Uint8Array(0);

export class Chunk {
  readonly segment: Segment;
  readonly memory: Memory;
  /** Block-aligned file position of the chunk's first byte. */
  readonly start: number;
  /** File position where its batches begin. */
  readonly #from: number;
  /** File position after the last batch. */
  used: number;
  /** The chunk covers offsets [first, next). */
  readonly first: Offset;
  next: Offset;
  count = 0;
  /** Set by truncation. An in-flight write may still read the removed bytes, so they must not be overwritten. */
  #isClosed = false;
  entries = NO_ENTRIES;

  /**
   * @param memory whole blocks, including a spare one for {@link copyOfLastBlock}.
   * @param prefix the segment's partial tail block; empty for a chunk without memory.
   * @param from file position of its first batch.
   */
  constructor(segment: Segment, memory: Memory, first: Offset, prefix: Uint8Array, from = segment.bytes) {
    this.segment = segment;
    this.memory = memory;
    this.start = floorBlock(from);
    this.#from = from;
    this.used = from;
    this.first = first;
    this.next = first;
    memory.bytes.set(prefix);
  }

  /** True if the chunk has only index entries, and its batches are on disk. */
  get entriesOnly(): boolean {
    return this.memory.bytes.length === 0;
  }

  /** Free bytes, excluding the spare block. */
  get freeBytes(): number {
    return this.#isClosed ? 0 : this.start + this.memory.bytes.length - BLOCK_BYTES - this.used;
  }

  /** The bytes of the first block that precede the chunk's batches. */
  get prefix(): Uint8Array {
    return this.memory.bytes.subarray(0, this.#from - this.start);
  }

  get spareBlock(): Uint8Array {
    return this.memory.bytes.subarray(this.memory.bytes.length - BLOCK_BYTES);
  }

  /** The partial tail block, which the next chunk starts with. */
  get lastBlock(): Uint8Array {
    return this.memory.bytes.subarray(floorBlock(this.used) - this.start, this.used - this.start);
  }

  /**
   * Copies the partial tail block, zero-padded, into the spare block, so that appends can continue during the write.
   * Only one such write may be in flight.
   */
  copyOfLastBlock(): Uint8Array {
    const { lastBlock, spareBlock: spare } = this;
    spare.set(lastBlock);
    return spare.fill(0, lastBlock.length);
  }

  /** Copies a batch in and sets its base offset and leader epoch. Any gap before `entry.position` is zeroed. */
  copyIntoChunk(batch: Uint8Array, entry: Entry): void {
    const bytes = this.memory.bytes;
    const at = entry.position - this.start;
    assert(entry.position >= this.used && at + batch.length <= bytes.length, 'no room in the chunk');
    if (entry.position > this.used) bytes.fill(0, this.used - this.start, at);
    copyBytes(bytes, at, batch);
    if ((entry.flags & DAMAGED_FLAG) === 0) stampBatch(bytes, at, entry.base, entry.epoch);
    this.note(entry);
  }

  /** Adds the index entry of a batch whose bytes are already in place. */
  note(entry: Entry): void {
    if (this.entries.length === this.count * ENTRY_BYTES) {
      const expected = Math.min(Math.ceil(this.memory.bytes.length / Math.max(1, entry.length)), ENTRIES_EXPECTED_MAX);
      const larger = new Uint8Array(Math.max(2 * this.count, expected, 1) * ENTRY_BYTES);
      larger.set(this.entries);
      this.entries = larger;
    }
    writeEntry(this.entries, this.count * ENTRY_BYTES, entry, INDEX_SEED);
    this.count++;
    this.used = entry.position + entry.length;
    this.next = entry.next;
  }

  entryBytes(index: number): Uint8Array {
    return this.entries.subarray(index * ENTRY_BYTES, (index + 1) * ENTRY_BYTES);
  }

  baseAt(index: number): Offset {
    return readEntryBase(this.entries, index * ENTRY_BYTES);
  }

  nextAt(index: number): Offset {
    return readEntryNext(this.entries, index * ENTRY_BYTES);
  }

  /** File position of the batch. */
  positionAt(index: number): number {
    return readEntryPosition(this.entries, index * ENTRY_BYTES);
  }

  /** File position after the batch. */
  endAt(index: number): number {
    const at = index * ENTRY_BYTES;
    return readEntryPosition(this.entries, at) + readEntryLength(this.entries, at);
  }

  batchAt(index: number): Uint8Array {
    const at = readEntryPosition(this.entries, index * ENTRY_BYTES) - this.start;
    return this.memory.bytes.subarray(at, at + readEntryLength(this.entries, index * ENTRY_BYTES));
  }

  /** Index of the first entry that ends after `offset`; `count` if there is none. */
  indexOf(offset: number): number {
    // Most searches are for the newest batch.
    if (this.count > 0 && offset === this.baseAt(this.count - 1)) return this.count - 1;
    return findEntry(this.entries, this.count, offset);
  }

  /** Copies the overlapping part of the chunk into `bytes`, which represents the segment from position `at`. */
  copyInto(bytes: Uint8Array, at: number): void {
    if (this.entriesOnly || this.count === 0) return;
    const from = Math.max(at, this.positionAt(0));
    const to = Math.min(at + bytes.length, this.used);
    if (from < to) bytes.set(this.memory.bytes.subarray(from - this.start, to - this.start), from - at);
  }

  /** Removes the batches from `offset` on, and any gap before them. */
  truncate(offset: Offset): void {
    while (this.count > 0 && this.baseAt(this.count - 1) >= offset) this.count--;
    this.used = this.count === 0 ? this.#from : this.endAt(this.count - 1);
    this.next = this.count === 0 ? this.first : this.nextAt(this.count - 1);
    this.#isClosed = true;
  }
}

/** Binary search for the first entry that ends after `offset`. Returns `count` if there is none. */
export function findEntry(entries: Uint8Array, count: number, offset: number): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (readEntryNext(entries, middle * ENTRY_BYTES) > offset) high = middle;
    else low = middle + 1;
  }
  return low;
}
