/**
 * Holds the batches of a shard's cold partitions in arrival order, from their append until their partition takes them
 * or they are packed. The journal writes them from here. Each record points to the previous one of its partition.
 *
 * ```
 * index entry 64 | append time i64 | address of the previous record i64 | batch
 * ```
 */
import { stampBatch } from '../../model/batch.ts';
import { readInt64, writeInt64 } from '../../model/bytes.ts';
import { copyBytes } from '../../model/copy.ts';
import { KIB } from '../../model/limits.ts';
import { NumberMap } from '../../model/number-map.ts';
import { ENTRY_BYTES, type Entry, INDEX_SEED, readEntryLength, writeEntry } from '../format/entry.ts';
import type { LeaseMemory, Memory } from '../partition/chunk.ts';

/** The ring is leased in slabs, so that it takes memory only while it is in use. */
export const SLAB_BYTES = 256 * KIB;
const TIME_AT = ENTRY_BYTES;
const PREVIOUS_AT = ENTRY_BYTES + 8;
const HEADER_BYTES = ENTRY_BYTES + 16;

/** Views into the ring, which are valid while `memory` is held. */
export interface RingBatch {
  readonly entry: Uint8Array;
  readonly body: Uint8Array;
  readonly memory: Memory;
  /** In ms since the Unix epoch. */
  readonly appendedAt: number;
}

/** Counts its users itself, which is cheaper than a lease for each batch. */
class Slab implements Memory {
  readonly number: number;
  readonly bytes: Uint8Array;
  users = 1;
  readonly #unused: () => void;

  constructor(number: number, bytes: Uint8Array, unused: () => void) {
    this.number = number;
    this.bytes = bytes;
    this.#unused = unused;
  }

  retain(): Memory {
    this.users++;
    return this;
  }

  release(): void {
    if (--this.users === 0) this.#unused();
  }
}

export class BatchRing {
  readonly #lease: LeaseMemory;
  readonly #slabsMax: number;
  readonly #slabs = new NumberMap<Slab>();
  /** The slab that is being filled. The ring is one of its users. */
  #newest: Slab | null = null;
  #used = 0;
  #nextNumber = 0;
  #isClosed = false;

  constructor(bytesMax: number, lease: LeaseMemory) {
    this.#slabsMax = Math.ceil(bytesMax / SLAB_BYTES);
    this.#lease = lease;
  }

  get bytes(): number {
    return this.#slabs.size * SLAB_BYTES;
  }

  /** Makes room for a batch of that length. Returns false if the ring is full or memory is exhausted. */
  reserve(length: number): boolean {
    if (this.#newest !== null && this.#used + HEADER_BYTES + length <= SLAB_BYTES) return true;
    this.#leaveNewest();
    const memory = this.#slabs.size < this.#slabsMax ? this.#lease(SLAB_BYTES) : null;
    if (memory === null) return false;
    const number = this.#nextNumber++;
    this.#newest = new Slab(number, memory.bytes, () => {
      this.#slabs.take(number);
      if (!this.#isClosed) memory.release();
    });
    this.#slabs.set(number, this.#newest);
    this.#used = 0;
    return true;
  }

  /**
   * Copies a batch into the reserved room, sets its base offset and epoch, and returns its address. The caller holds the
   * record's memory.
   */
  add(batch: Uint8Array, entry: Entry, now: number, previous: number): number {
    const slab = this.#newest as Slab;
    const { bytes } = slab;
    const at = this.#used;
    writeEntry(bytes, at, entry, INDEX_SEED);
    writeInt64(bytes, at + TIME_AT, now);
    writeInt64(bytes, at + PREVIOUS_AT, previous);
    copyBytes(bytes, at + HEADER_BYTES, batch);
    stampBatch(bytes, at + HEADER_BYTES, entry.base, entry.epoch);
    this.#used += HEADER_BYTES + batch.length;
    slab.retain();
    return slab.number * SLAB_BYTES + at;
  }

  at(address: number): RingBatch {
    const memory = this.#slabOf(address);
    const { bytes } = memory;
    const at = address % SLAB_BYTES;
    const body = bytes.subarray(at + HEADER_BYTES, at + HEADER_BYTES + readEntryLength(bytes, at));
    return { entry: bytes.subarray(at, at + ENTRY_BYTES), body, memory, appendedAt: readInt64(bytes, at + TIME_AT) };
  }

  /** The `count` records of a partition that end with the one at `last`, oldest first. */
  chain(last: number, count: number): RingBatch[] {
    const batches = new Array<RingBatch>(count);
    for (let index = count - 1, address = last; index >= 0; index--) {
      batches[index] = this.at(address);
      address = readInt64(this.#slabOf(address).bytes, (address % SLAB_BYTES) + PREVIOUS_AT);
    }
    return batches;
  }

  /** Frees the slab that is being filled, if none of its records is in use. */
  releaseIfIdle(): void {
    if (this.#newest?.users === 1) this.#leaveNewest();
  }

  /** The owner has ended, and the runtime reclaims its memory. */
  close(): void {
    this.#isClosed = true;
  }

  #leaveNewest(): void {
    this.#newest?.release();
    this.#newest = null;
  }

  #slabOf(address: number): Slab {
    return this.#slabs.get(Math.floor(address / SLAB_BYTES)) as Slab;
  }
}
