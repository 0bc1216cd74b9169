/**
 * A FIFO list of references to records. Only its two ends are objects. The middle is packed into blocks of about 8
 * bytes per entry, in the encoding that the state log also uses.
 */
import type { PartitionId } from '../model/ids.ts';
import { VarintReader, writeVarint } from '../model/varint.ts';

export interface IndexEntry {
  readonly position: number;
  readonly log: PartitionId;
  readonly logOffset: number;
  /** Bytes of the value. */
  readonly size: number;
  /** Unix ms; 0 if the message does not expire. */
  readonly expiresAt: number;
  readonly tag: number;
  readonly transient: boolean;
}

/** The entries that refer to one log, below an offset. */
export interface LogRange {
  readonly log: PartitionId;
  readonly before: number;
}

/** An accumulator: the lowest offset in use, and an estimate of the stored bytes in use. */
export interface LogUsage {
  lowest: number;
  bytes: number;
}

/** Replaces an entry, or removes it by returning null. */
export type Rewrite = (entry: IndexEntry) => IndexEntry | null;

interface Block {
  readonly packed: Uint8Array;
  readonly last: number;
  readonly usage: ReadonlyMap<PartitionId, LogUsage>;
}

const BLOCK_ENTRIES = 256;
const BLOCKS_SEARCHED_MAX = 8;
const PACKED_ENTRY_BYTES_MAX = 48;
/** Memory estimates for an entry object and for a full block. */
const ENTRY_BYTES = 100;
const BLOCK_BYTES = 12 * BLOCK_ENTRIES;
/** Assumed size of a record without its value. */
const RECORD_OVERHEAD_BYTES = 40;
const scratch = new Uint8Array(BLOCK_ENTRIES * PACKED_ENTRY_BYTES_MAX);

export const isInRange = (entry: IndexEntry, { log, before }: LogRange): boolean =>
  entry.log === log && entry.logOffset < before;

export function addUsage(usage: LogUsage, entry: IndexEntry): void {
  usage.lowest = Math.min(usage.lowest, entry.logOffset);
  usage.bytes += entry.size + RECORD_OVERHEAD_BYTES;
}

/** Six varints per entry; the first four are differences from the previous entry. Part of the storage format. */
export function packEntries(entries: readonly IndexEntry[]): Uint8Array {
  const bytes = entries.length <= BLOCK_ENTRIES ? scratch : new Uint8Array(entries.length * PACKED_ENTRY_BYTES_MAX);
  let at = 0;
  let previous: IndexEntry | undefined;
  for (const entry of entries) {
    at = writeVarint(bytes, at, entry.position - (previous?.position ?? 0));
    at = writeVarint(bytes, at, entry.log - (previous?.log ?? 0));
    at = writeVarint(bytes, at, entry.logOffset - (previous?.logOffset ?? 0));
    at = writeVarint(bytes, at, entry.expiresAt - (previous?.expiresAt ?? 0));
    at = writeVarint(bytes, at, entry.size);
    at = writeVarint(bytes, at, 2 * entry.tag + Number(entry.transient));
    previous = entry;
  }
  return bytes.slice(0, at);
}

export function unpackEntries(bytes: Uint8Array): IndexEntry[] {
  const reader = new VarintReader().over(bytes, 0, bytes.length);
  const entries: IndexEntry[] = [];
  while (reader.position < reader.end) {
    const previous = entries.at(-1);
    const position = (previous?.position ?? 0) + reader.varlong();
    const log = ((previous?.log ?? 0) + reader.varlong()) as PartitionId;
    const logOffset = (previous?.logOffset ?? 0) + reader.varlong();
    const expiresAt = (previous?.expiresAt ?? 0) + reader.varlong();
    const size = reader.varlong();
    const flags = reader.varlong();
    entries.push({ position, log, logOffset, size, expiresAt, tag: Math.floor(flags / 2), transient: flags % 2 === 1 });
  }
  return entries;
}

function blockOf(entries: readonly IndexEntry[]): Block {
  const usage = new Map<PartitionId, LogUsage>();
  for (const entry of entries) {
    const ofLog = usage.get(entry.log) ?? { lowest: entry.logOffset, bytes: 0 };
    usage.set(entry.log, ofLog);
    addUsage(ofLog, entry);
  }
  return { packed: packEntries(entries), last: entries.at(-1)?.position ?? -1, usage };
}

const overlaps = ({ usage }: Block, { log, before }: LogRange): boolean => (usage.get(log)?.lowest ?? before) < before;

export class QueueIndex {
  /** The position of the next entry. */
  end: number;
  length = 0;
  bytes = 0;
  /** In reverse order, so that removing the oldest entry is a pop. */
  #head: IndexEntry[] = [];
  #blocks: Block[] = [];
  #tail: IndexEntry[] = [];

  constructor(start: number) {
    this.end = start;
  }

  get memoryBytes(): number {
    return (this.#head.length + this.#tail.length) * ENTRY_BYTES + this.#blocks.length * BLOCK_BYTES;
  }

  push(entry: IndexEntry): void {
    this.end = entry.position + 1;
    this.#count(entry, 1);
    if (this.#tail.push(entry) === BLOCK_ENTRIES) this.#blocks.push(blockOf(this.#tail.splice(0)));
  }

  peek(): IndexEntry | undefined {
    while (this.#head.length === 0 && this.length > 0) {
      const block = this.#blocks.shift();
      if (block !== undefined) this.#head = unpackEntries(block.packed).reverse();
      else while (this.#tail.length > 0) this.#head.push(this.#tail.pop() as IndexEntry);
    }
    return this.#head.at(-1);
  }

  /** Removes the entry that {@link peek} returned. */
  shift(): void {
    this.#count(this.#head.pop() as IndexEntry, -1);
  }

  clear(): void {
    this.#head = [];
    this.#blocks = [];
    this.#tail = [];
    this.length = 0;
    this.bytes = 0;
  }

  from(position: number): Iterable<IndexEntry> {
    return this.#select(
      ({ last }) => last >= position,
      (entry) => entry.position >= position,
    );
  }

  within(range: LogRange): Iterable<IndexEntry> {
    return this.#select(
      (block) => overlaps(block, range),
      (entry) => isInRange(entry, range),
    );
  }

  /** A log's entries ascend, except for a few such as retained MQTT messages, so only the likeliest blocks are unpacked. */
  find(log: PartitionId, logOffset: number): IndexEntry | undefined {
    const blocks = this.#blocks.filter((block) => overlaps(block, { log, before: logOffset + 1 }));
    const likeliest = new Set(blocks.slice(-BLOCKS_SEARCHED_MAX));
    const [entry] = this.#select(
      (block) => likeliest.has(block),
      (one) => one.log === log && one.logOffset === logOffset,
    );
    return entry;
  }

  measure(range: LogRange, total: LogUsage): void {
    for (const entry of [...this.#head, ...this.#tail]) if (isInRange(entry, range)) addUsage(total, entry);
    for (const block of this.#blocks) {
      if (!overlaps(block, range)) continue;
      const { lowest, bytes } = block.usage.get(range.log) as LogUsage;
      total.lowest = Math.min(total.lowest, lowest);
      total.bytes += bytes;
    }
  }

  rewrite(range: LogRange, change: Rewrite): void {
    const rewritten = (entries: IndexEntry[]): IndexEntry[] =>
      entries.flatMap((entry) => {
        const changed = isInRange(entry, range) ? change(entry) : entry;
        if (changed === null) this.#count(entry, -1);
        return changed ?? [];
      });
    this.#head = rewritten(this.#head);
    this.#blocks = this.#blocks.map((block) =>
      overlaps(block, range) ? blockOf(rewritten(unpackEntries(block.packed))) : block,
    );
    this.#tail = rewritten(this.#tail);
  }

  *packed(): Generator<Uint8Array> {
    if (this.#head.length > 0) yield packEntries(this.#head.toReversed());
    for (const { packed } of this.#blocks) yield packed;
    if (this.#tail.length > 0) yield packEntries(this.#tail);
  }

  *#select(mayContain: (block: Block) => boolean, matches: (entry: IndexEntry) => boolean): Generator<IndexEntry> {
    yield* this.#head.filter(matches).reverse();
    for (const block of this.#blocks) if (mayContain(block)) yield* unpackEntries(block.packed).filter(matches);
    yield* this.#tail.filter(matches);
  }

  #count(entry: IndexEntry, sign: 1 | -1): void {
    this.length += sign;
    this.bytes += sign * entry.size;
  }
}
