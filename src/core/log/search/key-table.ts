/** The key index's entries for a range of a partition, as a hash table in memory that grows at its end. */

import { ENTRY_BYTES, forEachEntry } from './key-run.ts';

/** An entry's hash, its offset, the link to the previous entry of its bucket, and one bucket. */
const BYTES_PER_ENTRY = 4 + 8 + 4 + 4;
const CAPACITY_MIN = 8;

export class KeyTable {
  readonly first: number;
  /** Exclusive end offset. */
  next: number;
  #count = 0;
  #hashes = new Uint32Array(0);
  #offsets = new Float64Array(0);
  /** Both number the entries from 1, and have 0 for none. */
  #previous = new Uint32Array(0);
  #lastOfBucket = new Uint32Array(0);

  constructor(first: number) {
    this.first = first;
    this.next = first;
  }

  get bytes(): number {
    return BYTES_PER_ENTRY * this.#hashes.length;
  }

  /** How much {@link bytes} would grow with these packed entries. */
  growthFor(packed: Uint8Array): number {
    return BYTES_PER_ENTRY * this.#capacityFor(packed) - this.bytes;
  }

  /** @param packed the entries from the table's end up to `next`. */
  append(packed: Uint8Array, next: number): void {
    const capacity = this.#capacityFor(packed);
    if (capacity > this.#hashes.length) this.#grow(capacity);
    forEachEntry(packed, (hash, offset) => this.#add(hash, offset));
    this.next = next;
  }

  /** The ascending offsets with this hash, from `from` on. */
  offsetsOf(hash: number, from = 0): number[] {
    const offsets: number[] = [];
    for (let entry = this.#lastOfBucket[this.#bucketOf(hash)]; entry; entry = this.#previous[entry - 1]) {
      const offset = this.#offsets[entry - 1] as number;
      if (offset < from) break;
      if (this.#hashes[entry - 1] === hash) offsets.push(offset);
    }
    return offsets.reverse();
  }

  #bucketOf(hash: number): number {
    return hash & (this.#lastOfBucket.length - 1);
  }

  #capacityFor(packed: Uint8Array): number {
    const count = this.#count + packed.length / ENTRY_BYTES;
    return count === 0 ? 0 : Math.max(CAPACITY_MIN, 2 ** Math.ceil(Math.log2(count)));
  }

  #add(hash: number, offset: number): void {
    const bucket = this.#bucketOf(hash);
    this.#hashes[this.#count] = hash;
    this.#offsets[this.#count] = offset;
    this.#previous[this.#count] = this.#lastOfBucket[bucket] as number;
    this.#lastOfBucket[bucket] = ++this.#count;
  }

  #grow(capacity: number): void {
    const [count, hashes, offsets] = [this.#count, this.#hashes, this.#offsets];
    this.#count = 0;
    this.#hashes = new Uint32Array(capacity);
    this.#offsets = new Float64Array(capacity);
    this.#previous = new Uint32Array(capacity);
    this.#lastOfBucket = new Uint32Array(capacity);
    for (let at = 0; at < count; at++) this.#add(hashes[at] as number, offsets[at] as number);
  }
}
