/**
 * The scheduled messages of one partition, sorted by due time and id. Entries are packed into small blocks, like the
 * leaves of a B-tree, so insert, cancel and paging cost two binary searches, and a snapshot is the blocks themselves.
 *
 * ```
 * 0 due time u48 | 6 id u48 | 12 payload offset u48 | 18 payload size u32    (big-endian; part of the storage format)
 * ```
 */
import { partitionPoint } from '../../../base/collections.ts';
import { type DueKey, HELD } from '../../../model/queues/schedule.ts';

export interface DueEntry extends DueKey {
  /** Offset of the record in the payload log. */
  readonly offset: number;
  /** Upper bound on the record's encoded size, in bytes. */
  readonly size: number;
  /** Of its `message-id`, if the topic has a key index; otherwise 0. Hashes are stored beside the packed entries. */
  readonly hash?: number;
}

export const ENTRY_BYTES = 22;
const BLOCK_ENTRIES_MAX = 512;
/** Blocks grow in steps of this many entries, which bounds their unused space. */
const GROWTH_ENTRIES = 64;
const BLOCK_OBJECT_BYTES = 550;
const HASHES_OBJECT_BYTES = 250;
/** Few entries pass a filter of this many bits, so a search seldom asks its set. */
const FILTER_MASK = 0xffff;

const read48 = (view: DataView, at: number): number => view.getUint16(at) * 2 ** 32 + view.getUint32(at + 2);
const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);

function write48(view: DataView, at: number, value: number): void {
  view.setUint16(at, Math.floor(value / 2 ** 32));
  view.setUint32(at + 2, value >>> 0);
}

function readEntry(view: DataView, index: number): DueEntry {
  const at = index * ENTRY_BYTES;
  return {
    deliverAt: read48(view, at),
    id: read48(view, at + 6),
    offset: read48(view, at + 12),
    size: view.getUint32(at + 18),
  };
}

function writeEntry(view: DataView, index: number, entry: DueEntry): void {
  const at = index * ENTRY_BYTES;
  write48(view, at, entry.deliverAt);
  write48(view, at + 6, entry.id);
  write48(view, at + 12, entry.offset);
  view.setUint32(at + 18, entry.size);
}

export function packEntries(entries: readonly DueEntry[]): Uint8Array {
  const bytes = new Uint8Array(entries.length * ENTRY_BYTES);
  const view = viewOf(bytes);
  for (const [index, entry] of entries.entries()) writeEntry(view, index, entry);
  return bytes;
}

export function unpackEntries(bytes: Uint8Array): DueEntry[] {
  const view = viewOf(bytes);
  const entries: DueEntry[] = [];
  for (let index = 0; index * ENTRY_BYTES < bytes.length; index++) entries.push(readEntry(view, index));
  return entries;
}

class Block {
  count: number;
  #bytes: Uint8Array;
  #view: DataView;
  /** Null when it must be recomputed. */
  #lowestOffset: number | null = null;

  /** Null while no entry has had one. */
  #hashes: Uint32Array | null;

  constructor(bytes: Uint8Array, hashes?: ArrayLike<number>) {
    this.#hashes = hashes === undefined ? null : new Uint32Array(hashes);
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
    this.count = bytes.length / ENTRY_BYTES;
  }

  get packed(): Uint8Array {
    return this.#bytes.subarray(0, this.count * ENTRY_BYTES);
  }

  get hashes(): Uint32Array | undefined {
    return this.#hashes?.subarray(0, this.count);
  }

  get memoryBytes(): number {
    return BLOCK_OBJECT_BYTES + this.#bytes.length + (this.#hashes ? HASHES_OBJECT_BYTES + this.#hashes.byteLength : 0);
  }

  get lowestOffset(): number {
    if (this.#lowestOffset !== null) return this.#lowestOffset;
    let lowest = Infinity;
    for (let index = 0; index < this.count; index++)
      lowest = Math.min(lowest, read48(this.#view, index * ENTRY_BYTES + 12));
    this.#lowestOffset = lowest;
    return lowest;
  }

  at(index: number): DueEntry {
    const entry = readEntry(this.#view, index);
    return this.#hashes === null ? entry : { ...entry, hash: this.#hashes[index] as number };
  }

  compare(index: number, key: DueKey): number {
    const at = index * ENTRY_BYTES;
    return read48(this.#view, at) - key.deliverAt || read48(this.#view, at + 6) - key.id;
  }

  /** Index of the first entry at or after `key`. */
  seek(key: DueKey): number {
    return partitionPoint(this.count, (index) => this.compare(index, key) < 0);
  }

  insert(entry: DueEntry): void {
    if (this.count * ENTRY_BYTES === this.#bytes.length) this.#resize();
    const index = this.seek(entry);
    if (entry.hash) this.#hashes ??= new Uint32Array(this.#bytes.length / ENTRY_BYTES);
    this.#hashes?.copyWithin(index + 1, index, this.count).fill(entry.hash ?? 0, index, index + 1);
    this.#bytes.copyWithin((index + 1) * ENTRY_BYTES, index * ENTRY_BYTES, this.count++ * ENTRY_BYTES);
    writeEntry(this.#view, index, entry);
    if (this.#lowestOffset !== null) this.#lowestOffset = Math.min(this.#lowestOffset, entry.offset);
  }

  remove(index: number): void {
    this.#hashes?.copyWithin(index, index + 1, this.count);
    this.#bytes.copyWithin(index * ENTRY_BYTES, (index + 1) * ENTRY_BYTES, this.count-- * ENTRY_BYTES);
    this.#lowestOffset = null;
    if ((this.count + 2 * GROWTH_ENTRIES) * ENTRY_BYTES < this.#bytes.length) this.#resize();
  }

  shift(ms: number): void {
    for (let at = 0; at < this.count * ENTRY_BYTES; at += ENTRY_BYTES) {
      const deliverAt = read48(this.#view, at);
      if (deliverAt !== HELD) write48(this.#view, at, deliverAt + ms);
    }
  }

  split(): Block[] {
    const part = (from: number, to: number): Block =>
      new Block(
        new Uint8Array(this.packed.subarray(from * ENTRY_BYTES, to * ENTRY_BYTES)),
        this.hashes?.subarray(from, to),
      );
    return [part(0, this.count >>> 1), part(this.count >>> 1, this.count)];
  }

  #resize(): void {
    const bytes = new Uint8Array((this.count + GROWTH_ENTRIES) * ENTRY_BYTES);
    const { hashes } = this;
    bytes.set(this.packed);
    if (hashes !== undefined) {
      this.#hashes = new Uint32Array(this.count + GROWTH_ENTRIES);
      this.#hashes.set(hashes);
    }
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
  }
}

const FIRST_KEY: DueKey = { deliverAt: 0, id: 0 };

export const isBefore = (one: DueKey, other: DueKey): boolean =>
  (one.deliverAt - other.deliverAt || one.id - other.id) < 0;

export class DueIndex {
  /** In key order; none is empty. */
  readonly #blocks: Block[] = [];
  #count = 0;
  #payloadBytes = 0;
  #memoryBytes = 0;
  /** The entries before this key have been skipped, and are not due until {@link rewind}. It is not stored. */
  #cursor = FIRST_KEY;

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get count(): number {
    return this.#count;
  }

  get payloadBytes(): number {
    return this.#payloadBytes;
  }

  /** The earliest due time; Infinity if the index is empty. */
  get nextDue(): number {
    return this.#blocks[0]?.at(0).deliverAt ?? Infinity;
  }

  /** Like {@link nextDue}, without the skipped entries. */
  get nextUnskipped(): number {
    if (this.#cursor === FIRST_KEY) return this.nextDue;
    const [entry] = this.from(this.#cursor);
    return entry?.deliverAt ?? Infinity;
  }

  /** Skips all entries up to and including this one. */
  skip({ deliverAt, id }: DueKey): void {
    this.#cursor = { deliverAt, id: id + 1 };
  }

  rewind(): void {
    this.#cursor = FIRST_KEY;
  }

  /** The lowest payload offset in use; Infinity if the index is empty. */
  get lowestOffset(): number {
    return this.#blocks.reduce((lowest, block) => Math.min(lowest, block.lowestOffset), Infinity);
  }

  insert(entry: DueEntry): void {
    if (isBefore(entry, this.#cursor)) this.#cursor = entry;
    const at = this.#blockOf(entry);
    const block = this.#blocks[at] ?? new Block(new Uint8Array(0));
    this.#memoryBytes -= this.#blocks[at]?.memoryBytes ?? 0;
    this.#blocks[at] = block;
    block.insert(entry);
    if (block.count < BLOCK_ENTRIES_MAX) this.#memoryBytes += block.memoryBytes;
    else {
      const halves = block.split();
      this.#blocks.splice(at, 1, ...halves);
      for (const half of halves) this.#memoryBytes += half.memoryBytes;
    }
    this.#count++;
    this.#payloadBytes += entry.size;
  }

  has(key: DueKey): boolean {
    const [entry] = this.from(key);
    return entry?.deliverAt === key.deliverAt && entry.id === key.id;
  }

  /** Returns the removed entry, or null if there is none with this key. */
  remove(key: DueKey): DueEntry | null {
    const at = this.#blockOf(key);
    const block = this.#blocks[at];
    if (block === undefined) return null;
    const index = block.seek(key);
    if (index === block.count || block.compare(index, key) !== 0) return null;
    const entry = block.at(index);
    this.#memoryBytes -= block.memoryBytes;
    block.remove(index);
    if (block.count === 0) this.#blocks.splice(at, 1);
    else this.#memoryBytes += block.memoryBytes;
    this.#count--;
    this.#payloadBytes -= entry.size;
    return entry;
  }

  /** Moves all due times, but none below 0. */
  shift(ms: number): void {
    this.rewind();
    const overdue = [...this.dueBy(-ms)];
    for (const entry of overdue) this.remove(entry);
    for (const block of this.#blocks) block.shift(ms);
    for (const entry of overdue) this.insert({ ...entry, deliverAt: 0 });
  }

  /** Yields the entries at or after `key`, in order. The index must not change meanwhile. */
  *from(key: DueKey): Generator<DueEntry> {
    for (let at = this.#blockOf(key); at < this.#blocks.length; at++) {
      const block = this.#blocks[at] as Block;
      for (let index = block.seek(key); index < block.count; index++) yield block.at(index);
    }
  }

  *dueBy(now: number): Generator<DueEntry> {
    for (const entry of this.from(this.#cursor)) {
      if (entry.deliverAt > now) return;
      yield entry;
    }
  }

  /** Yields the entries whose payload lies below `offset`. */
  *storedBelow(offset: number): Generator<DueEntry> {
    for (const block of this.#blocks)
      for (let index = 0; index < block.count && block.lowestOffset < offset; index++)
        if (block.at(index).offset < offset) yield block.at(index);
  }

  /** Visits every hash, which takes about a millisecond for a million. */
  withHashes(wanted: ReadonlySet<number>): DueEntry[] {
    if (this.#blocks.length === 0) return [];
    const filter = new Uint8Array(FILTER_MASK + 1);
    for (const hash of wanted) filter[hash & FILTER_MASK] = 1;
    const found: DueEntry[] = [];
    for (const block of this.#blocks) {
      const { hashes } = block;
      for (let index = 0; hashes !== undefined && index < hashes.length; index++) {
        const hash = hashes[index] as number;
        if (filter[hash & FILTER_MASK] === 1 && wanted.has(hash)) found.push(block.at(index));
      }
    }
    return found;
  }

  /** Views of the blocks, valid until the next change. */
  *snapshot(): Generator<{ entries: Uint8Array; hashes?: number[] }> {
    for (const { packed, hashes } of this.#blocks) yield { entries: packed, ...(hashes && { hashes: [...hashes] }) };
  }

  /** Appends the next block of a snapshot, and takes ownership of its bytes. */
  restore(packed: Uint8Array, hashes?: readonly number[]): void {
    const block = new Block(packed, hashes);
    this.#blocks.push(block);
    this.#memoryBytes += block.memoryBytes;
    this.#count += block.count;
    for (let index = 0; index < block.count; index++) this.#payloadBytes += block.at(index).size;
  }

  /** The last block that starts at or before `key`, or the first block. */
  #blockOf(key: DueKey): number {
    const blocks = this.#blocks;
    return Math.max(0, partitionPoint(blocks.length, (at) => (blocks[at] as Block).compare(0, key) <= 0) - 1);
  }
}
