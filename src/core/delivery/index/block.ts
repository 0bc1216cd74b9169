/**
 * A run of index entries in memory, at about 7 bytes each. An entry is six varints, of which the first four are
 * differences from the previous entry. If the last is negative, an id's hash and perhaps a past follow. The encoding is
 * part of the storage format.
 */
import { id, type PartitionId } from '../../../model/ids.ts';
import { VarintReader, writeVarint } from '../../../records/varint.ts';
import { type Extent, extend, type IndexEntry, type Past, RECORD_OVERHEAD_BYTES } from './entry.ts';

/** Heap of a block with one entry, and what its decoded tail and an empty buffer add. */
const BLOCK_BYTES = 250;
const BUFFER_BYTES = 320;
/** V8 allocates a buffer of up to this size on its heap, which is much faster. */
const CAPACITY_MIN = 64;
const ENTRY_BYTES_MAX = 48;
/** A block remembers its extents if they are few compared with its entries. */
const ENTRIES_PER_EXTENT_MIN = 32;
const NO_BYTES = new Uint8Array(0);
const ORIGIN: IndexEntry = { position: 0, log: id(0), logOffset: 0, size: 0, expiresAt: 0, tag: 0, transient: false };
const NO_PAST: Past = { home: 0, dueAt: 0, deliveries: 0, stalls: 0, leaseId: 0, error: '', history: '' };
/** The two texts of a past have up to 1,000 characters each. */
const scratch = new Uint8Array(8_192);
const SAME_TEXT = -1;
const encoder = new TextEncoder();
const decoder = new TextDecoder('utf-8', { ignoreBOM: true });
const reader = new VarintReader();

/** Writes to `scratch`, and returns the length. */
function encode(entry: IndexEntry, previous: IndexEntry): number {
  let at = writeVarint(scratch, 0, entry.position - previous.position);
  at = writeVarint(scratch, at, entry.log - previous.log);
  at = writeVarint(scratch, at, entry.logOffset - previous.logOffset);
  at = writeVarint(scratch, at, entry.expiresAt - previous.expiresAt);
  at = writeVarint(scratch, at, entry.size);
  const flags = 2 * entry.tag + Number(entry.transient);
  const { idHash, past } = entry;
  if (idHash === undefined && past === undefined) return writeVarint(scratch, at, flags);
  at = writeVarint(scratch, at, -1 - (2 * flags + Number(past !== undefined)));
  at = writeVarint(scratch, at, idHash ?? -1);
  if (past === undefined) return at;
  const before = previous.past ?? NO_PAST;
  at = writeVarint(scratch, at, past.home - before.home);
  at = writeVarint(scratch, at, past.dueAt - before.dueAt);
  at = writeVarint(scratch, at, past.leaseId - before.leaseId);
  at = writeVarint(scratch, at, past.deliveries);
  at = writeVarint(scratch, at, past.stalls);
  return writeText(writeText(at, past.error, before.error), past.history, before.history);
}

function writeText(at: number, text: string, previous: string): number {
  if (text === previous) return writeVarint(scratch, at, SAME_TEXT);
  const bytes = encoder.encode(text);
  const start = writeVarint(scratch, at, bytes.length);
  scratch.set(bytes, start);
  return start + bytes.length;
}

function readText(previous: string): string {
  const length = reader.varlong();
  if (length === SAME_TEXT) return previous;
  reader.position += length;
  return decoder.decode(reader.bytes.subarray(reader.position - length, reader.position));
}

const readPast = (before: Past): Past => ({
  home: before.home + reader.varlong(),
  dueAt: before.dueAt + reader.varlong(),
  leaseId: before.leaseId + reader.varlong(),
  deliveries: reader.varlong(),
  stalls: reader.varlong(),
  error: readText(before.error),
  history: readText(before.history),
});

/** An upper bound on the bytes of an entry's past, in memory and in storage. */
const pastBytesOf = ({ past }: IndexEntry): number =>
  past === undefined ? 0 : 120 + 3 * (past.error.length + past.history.length);

/** Reads from `reader`. */
function decode(previous: IndexEntry): IndexEntry {
  const position = previous.position + reader.varlong();
  const log = (previous.log + reader.varlong()) as PartitionId;
  const logOffset = previous.logOffset + reader.varlong();
  const expiresAt = previous.expiresAt + reader.varlong();
  const size = reader.varlong();
  const flags = reader.varlong();
  if (flags >= 0)
    return { position, log, logOffset, size, expiresAt, tag: Math.floor(flags / 2), transient: flags % 2 === 1 };
  const bits = -1 - flags;
  const idHash = reader.varlong();
  const entry = { position, log, logOffset, size, expiresAt, tag: Math.floor(bits / 4), transient: bits % 4 >= 2 };
  if (idHash >= 0) (entry as { idHash?: number }).idHash = idHash;
  if (bits % 2 === 1) (entry as { past?: Past }).past = readPast(previous.past ?? NO_PAST);
  return entry;
}

function skipVarints(bytes: Uint8Array, from: number, count: number): number {
  let at = from;
  for (let left = count; left > 0; at++) if ((bytes[at] as number) < 0x80) left--;
  return at;
}

export function unpackEntries(bytes: Uint8Array): IndexEntry[] {
  const entries: IndexEntry[] = [];
  reader.over(bytes, 0, bytes.length);
  while (reader.position < reader.end) entries.push(decode(entries.at(-1) ?? ORIGIN));
  return entries;
}

/** Adds to the positions of packed entries. Only the first one is stored as more than a difference. */
export function shiftEntries(bytes: Uint8Array, by: number): Uint8Array {
  if (by === 0 || bytes.length === 0) return bytes;
  const length = writeVarint(scratch, 0, reader.over(bytes, 0, bytes.length).varlong() + by);
  const shifted = new Uint8Array(length + bytes.length - reader.position);
  shifted.set(scratch.subarray(0, length));
  shifted.set(bytes.subarray(reader.position), length);
  return shifted;
}

export const packEntries = (entries: readonly IndexEntry[]): Uint8Array => Block.of(entries).stored();

export class Block {
  head = ORIGIN;
  tail = ORIGIN;
  length = 0;
  /** Bytes of the values. */
  bytes = 0;
  /** It is being spilled, so it takes no more entries. */
  isSealed = false;
  /** The entries after the head lie between `#from` and `#to`. */
  #buffer = NO_BYTES;
  #from = 0;
  #to = 0;
  #extents: readonly Extent[] | null = null;
  /** What the pasts of the head and the tail can take. It never falls, so that an index need not count again. */
  #pastBytes = 0;

  static of(entries: readonly IndexEntry[]): Block {
    const block = new Block();
    for (const entry of entries) block.push(entry);
    return block;
  }

  get position(): number {
    return this.head.position;
  }

  get last(): number {
    return this.tail.position;
  }

  /** An upper bound, which includes the entries that have left. */
  get storedBytes(): number {
    return ENTRY_BYTES_MAX + this.#pastBytes + this.#to;
  }

  get memoryBytes(): number {
    return BLOCK_BYTES + 2 * this.#pastBytes + (this.#buffer.length === 0 ? 0 : BUFFER_BYTES + this.#buffer.length);
  }

  get extents(): readonly Extent[] {
    if (this.#extents !== null) return this.#extents;
    const byLog = new Map<PartitionId, Extent>();
    for (const { log, logOffset, size } of this.entries())
      extend(byLog, { log, lowest: logOffset, highest: logOffset, bytes: size + RECORD_OVERHEAD_BYTES });
    const extents = [...byLog.values()];
    if (this.length >= ENTRIES_PER_EXTENT_MIN * extents.length) this.#extents = extents;
    return extents;
  }

  push(entry: IndexEntry): void {
    if (this.length++ === 0) this.head = entry;
    else {
      const length = encode(entry, this.tail);
      while (this.#to + length > this.#buffer.length) this.#grow();
      for (let at = 0; at < length; at++) this.#buffer[this.#to++] = scratch[at] as number;
    }
    this.tail = entry;
    if (entry.past !== undefined) this.#pastBytes = Math.max(this.#pastBytes, pastBytesOf(entry));
    this.bytes += entry.size;
    this.#extents = null;
  }

  shift(): void {
    this.bytes -= this.head.size;
    this.#extents = null;
    if (--this.length === 0) return;
    reader.over(this.#buffer, this.#from, this.#to);
    this.head = decode(this.head);
    this.#from = reader.position;
  }

  entries(countMax = this.length): IndexEntry[] {
    const entries = [this.head];
    reader.over(this.#buffer, this.#from, this.#to);
    while (entries.length < Math.min(countMax, this.length)) entries.push(decode(entries.at(-1) as IndexEntry));
    return entries;
  }

  /** Includes the entries with offsets in this range. It decodes no further than the last of them. */
  entriesFor(lowest: number, highest: number): IndexEntry[] {
    if (this.#pastBytes > 0) return this.entries();
    const bytes = this.#buffer;
    let offset = this.head.logOffset;
    let needed = Number(offset >= lowest && offset <= highest);
    reader.over(bytes, this.#from, this.#to);
    for (let count = 2; count <= this.length; count++) {
      reader.position = skipVarints(bytes, reader.position, 2);
      offset += reader.varlong();
      if (offset >= lowest && offset <= highest) needed = count;
      const flagsAt = skipVarints(bytes, reader.position, 2);
      // An odd varint is negative, so the hash of an id follows.
      reader.position = skipVarints(bytes, flagsAt, 1 + ((bytes[flagsAt] as number) & 1));
    }
    return needed === 0 ? [] : this.entries(needed);
  }

  stored(): Uint8Array {
    if (this.length === 0) return NO_BYTES;
    const headBytes = encode(this.head, ORIGIN);
    const bytes = new Uint8Array(headBytes + this.#to - this.#from);
    // A view would move a small buffer off the heap.
    for (let at = 0; at < headBytes; at++) bytes[at] = scratch[at] as number;
    for (let at = headBytes, from = this.#from; from < this.#to; ) bytes[at++] = this.#buffer[from++] as number;
    return bytes;
  }

  #grow(): void {
    const larger = new Uint8Array(Math.max(CAPACITY_MIN, 2 * this.#buffer.length));
    larger.set(this.#buffer);
    this.#buffer = larger;
  }
}
