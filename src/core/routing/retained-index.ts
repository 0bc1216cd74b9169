/**
 * Where the retained message of each topic name is stored, searchable by filter. The entries are sorted by name and
 * packed into blocks, in which each is written as its difference from the previous one. An entry then takes about 20
 * bytes plus the end of its name. Only the blocks that were used last are kept as objects.
 */
import { partitionPoint } from '../../base/collections.ts';
import type { PartitionId, TopicId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { VarintReader, writeVarint } from '../../records/varint.ts';

export interface Retained {
  readonly name: string;
  readonly qos: number;
  /** Unix ms, or infinity. */
  readonly expiresAt: number;
  /** Where the message can be read, and where it was first stored. */
  readonly topic: TopicId;
  readonly log: PartitionId;
  readonly offset: number;
  readonly sourceLog: PartitionId;
  readonly sourceOffset: number;
  /** The user whose share it counts against. */
  readonly user?: string | undefined;
  /** The size of its copy, if it was published to an app's topic. */
  readonly bytes?: number;
}

/**
 * Part of the storage format. `numbers` has ten varints per entry: the number of characters that its name shares with
 * the previous one, the length of the rest, the length of its user (-1 for none, -2 for the previous), its QoS, its
 * expiry (0 for never), and the differences of the other five fields. `text` has the rest of each name, and new users.
 */
export interface PackedEntries {
  readonly text: string;
  readonly numbers: Uint8Array;
  /** The `bytes` of each entry as a varint, if any entry has them. */
  readonly sizes?: Uint8Array;
}

interface Block {
  /** No name of this block is lower, and every name of the previous block is. */
  readonly first: string;
  /** Null while the entries have changed. */
  packed: PackedEntries | null;
  /** Null while the block is closed. */
  entries: Retained[] | null;
  bytes: number;
  /** As of the last packing: the earliest expiry, and the topic of all entries or null if there are several. */
  expiresAt: number;
  topic: TopicId | null;
}

const BLOCK_ENTRIES_MAX = 64;
const OPEN_BLOCKS_MAX = 256;
const OPEN_BYTES_MAX = 4 * MIB;
/** This many scans that end within their block count as the work of one block. */
const SHORT_SCANS_PER_BLOCK = 16;
/** Memory estimates: a closed block without its contents, and an entry as an object. */
const BLOCK_BYTES = 450;
const OBJECT_BYTES = 190;
const SIZES_BYTES = 200;
const [NO_USER, SAME_USER] = [-1, -2];
const NEVER = Number.POSITIVE_INFINITY;
const ORIGIN = { name: '', topic: 0, log: 0, offset: 0, sourceLog: 0, sourceOffset: 0 } as Retained;
const scratch = new Uint8Array(BLOCK_ENTRIES_MAX * 100);

/** Never ends between the halves of a surrogate pair, which UTF-8 could not store apart. */
function sharedLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a.charCodeAt(length) === b.charCodeAt(length)) length++;
  return length > 0 && (a.charCodeAt(length - 1) & 0xfc00) === 0xd800 ? length - 1 : length;
}

function pack(entries: readonly Retained[]): PackedEntries {
  const texts: string[] = [];
  let at = 0;
  let previous = ORIGIN;
  for (const entry of entries) {
    const { name, user, expiresAt } = entry;
    const shared = sharedLength(previous.name, name);
    texts.push(name.slice(shared));
    if (user !== previous.user && user !== undefined) texts.push(user);
    at = writeVarint(scratch, at, shared);
    at = writeVarint(scratch, at, name.length - shared);
    at = writeVarint(scratch, at, user === previous.user ? SAME_USER : (user?.length ?? NO_USER));
    at = writeVarint(scratch, at, entry.qos);
    at = writeVarint(scratch, at, expiresAt > Number.MAX_SAFE_INTEGER ? 0 : Math.max(1, Math.floor(expiresAt)));
    at = writeVarint(scratch, at, entry.topic - previous.topic);
    at = writeVarint(scratch, at, entry.log - previous.log);
    at = writeVarint(scratch, at, entry.offset - previous.offset);
    at = writeVarint(scratch, at, entry.sourceLog - previous.sourceLog);
    at = writeVarint(scratch, at, entry.sourceOffset - previous.sourceOffset);
    previous = entry;
  }
  const packed = { text: texts.join(''), numbers: scratch.slice(0, at) };
  if (entries.every(({ bytes }) => bytes === undefined)) return packed;
  const end = entries.reduce((next, { bytes = 0 }) => writeVarint(scratch, next, bytes), 0);
  return { ...packed, sizes: scratch.slice(0, end) };
}

export function unpack({ text, numbers, sizes }: PackedEntries): Retained[] {
  const reader = new VarintReader().over(numbers, 0, numbers.length);
  const entries: Retained[] = [];
  let at = 0;
  const take = (length: number): string => {
    at += length;
    return text.slice(at - length, at);
  };
  for (let previous = ORIGIN; reader.position < reader.end; entries.push(previous)) {
    const name = previous.name.slice(0, reader.varint()) + take(reader.varint());
    const userLength = reader.varint();
    previous = {
      name,
      qos: reader.varint(),
      expiresAt: reader.varlong() || NEVER,
      topic: (previous.topic + reader.varlong()) as TopicId,
      log: (previous.log + reader.varlong()) as PartitionId,
      offset: previous.offset + reader.varlong(),
      sourceLog: (previous.sourceLog + reader.varlong()) as PartitionId,
      sourceOffset: previous.sourceOffset + reader.varlong(),
      user: userLength === SAME_USER ? previous.user : userLength === NO_USER ? undefined : take(userLength),
    };
  }
  if (sizes === undefined) return entries;
  reader.over(sizes, 0, sizes.length);
  return entries.map((entry) => {
    const bytes = reader.varint();
    return bytes === 0 ? entry : { ...entry, bytes };
  });
}

/** The index of the first entry whose name is not lower. */
function positionIn(entries: readonly Retained[], name: string): number {
  let low = 0;
  for (let high = entries.length; low < high; ) {
    const middle = (low + high) >> 1;
    if ((entries[middle] as Retained).name < name) low = middle + 1;
    else high = middle;
  }
  return low;
}

const objectBytesOf = ({ name }: Retained): number => OBJECT_BYTES + 2 * name.length;
/** V8 stores Latin-1 text with one byte per character. */
const textBytesOf = (text: string): number => (/[\u0100-\uffff]/.test(text) ? 2 : 1) * text.length;

export class RetainedIndex {
  size = 0;
  /** Estimated memory in use. It also changes when a search opens and closes blocks. */
  bytes = 0;
  /** The sum of the entries' `bytes`, by `sourceLog`. */
  readonly bytesBySource = new Map<PartitionId, number>();
  readonly #blocks: Block[] = [];
  /** Oldest first. */
  readonly #open = new Set<Block>();
  readonly #openMax: number;
  #openBytes = 0;
  #lastBlock = 0;
  #shortScans = 0;

  constructor(openMax = OPEN_BLOCKS_MAX) {
    this.#openMax = openMax;
  }

  get(name: string): Retained | undefined {
    const block = this.#blocks[this.#blockOf(name)];
    if (block === undefined) return undefined;
    const entries = this.#entriesOf(block);
    const entry = entries[positionIn(entries, name)];
    return entry?.name === name ? entry : undefined;
  }

  set(entry: Retained): void {
    if (this.#blocks.length === 0) this.#insertBlock(0, '', []);
    const index = this.#blockOf(entry.name);
    const block = this.#blocks[index] as Block;
    const entries = this.#change(block);
    const at = positionIn(entries, entry.name);
    this.#count(entry, 1);
    if (entries[at]?.name === entry.name) {
      this.#count(entries[at], -1);
      entries[at] = entry;
      return;
    }
    entries.splice(at, 0, entry);
    this.size++;
    this.#resize(block, block.bytes + objectBytesOf(entry));
    if (entries.length <= BLOCK_ENTRIES_MAX) return;
    // Names that arrive in order, as those of a snapshot do, fill their blocks.
    const isLast = at === BLOCK_ENTRIES_MAX && index === this.#blocks.length - 1;
    const upper = entries.splice(isLast ? at : BLOCK_ENTRIES_MAX / 2);
    this.#measure(block, entries);
    this.#insertBlock(index + 1, (upper[0] as Retained).name, upper);
  }

  delete(name: string): void {
    const entry = this.get(name);
    if (entry === undefined) return;
    const index = this.#blockOf(name);
    const block = this.#blocks[index] as Block;
    const entries = this.#change(block);
    entries.splice(positionIn(entries, name), 1);
    this.size--;
    this.#count(entry, -1);
    this.#resize(block, block.bytes - objectBytesOf(entry));
    if (entries.length === 0 && index > 0) this.#removeBlock(index);
    if (this.size === 0) this.#removeBlock(0);
  }

  /**
   * Visits the entries in the order of their names, level by level, and yields after each block that it has scanned.
   * The index may change then, but not in `visit`.
   */
  match(filter: string, visit: (entry: Retained) => void): Generator<void> {
    return this.#search('', filter.split('/'), 0, visit);
  }

  /** The entries that have expired, or whose topic is gone. The index may change between two of them. */
  *stale(
    now: number,
    exists: (topic: TopicId) => boolean,
    restated = (expiresAt: number): number => expiresAt,
  ): Generator<Retained> {
    for (const { packed, entries, expiresAt, topic } of [...this.#blocks]) {
      if (packed !== null && expiresAt >= now && topic !== null && exists(topic)) continue;
      const all = entries ?? unpack(packed as PackedEntries);
      yield* all.filter((entry) => restated(entry.expiresAt) < now || !exists(entry.topic));
    }
  }

  *packed(): Generator<PackedEntries> {
    for (const { packed, entries } of this.#blocks) yield packed ?? pack(entries as Retained[]);
  }

  /** @param prefix the levels before `depth`, each with its slash. */
  *#search(
    prefix: string,
    levels: readonly string[],
    depth: number,
    visit: (entry: Retained) => void,
  ): Generator<void> {
    const level = levels[depth] as string;
    if (level === '+') yield* this.#searchChildren(prefix, levels, depth, visit);
    else if (level === '#')
      yield* this.#scan(prefix, (entry) => {
        if (!entry.name.startsWith(prefix)) return false;
        if (depth > 0 || entry.name[0] !== '$') visit(entry); // [MQTT-4.7.2-1]
        return true;
      });
    else {
      const entry = (levels[depth + 1] ?? '#') === '#' ? this.get(prefix + level) : undefined;
      if (entry !== undefined) visit(entry);
      if (depth + 1 < levels.length) yield* this.#search(`${prefix}${level}/`, levels, depth + 1, visit);
    }
  }

  /** Takes the names that end at this level, and jumps over each run of longer ones after searching it. */
  *#searchChildren(
    prefix: string,
    levels: readonly string[],
    depth: number,
    visit: (entry: Retained) => void,
  ): Generator<void> {
    const mayEnd = (levels[depth + 1] ?? '#') === '#';
    for (let from: string | null = prefix; from !== null; ) {
      let child = null as string | null;
      yield* this.#scan(from, (entry) => {
        const { name } = entry;
        if (!name.startsWith(prefix)) return false;
        const slash = name.indexOf('/', prefix.length);
        if (slash >= 0) child = name.slice(0, slash);
        else if (mayEnd && (depth > 0 || name[0] !== '$')) visit(entry);
        return slash < 0;
      });
      if (child !== null && depth + 1 < levels.length && (depth > 0 || child[0] !== '$'))
        yield* this.#search(`${child}/`, levels, depth + 1, visit);
      // `0` is the character after the slash.
      from = child === null ? null : `${child}0`;
    }
  }

  /** Visits the entries from a name on, until `visit` returns false. */
  *#scan(from: string, visit: (entry: Retained) => boolean): Generator<void> {
    for (let next: string | undefined = from, scanned = 0; next !== undefined; scanned++) {
      const index = this.#blockOf(next);
      const block = this.#blocks[index];
      if (block === undefined) return;
      // A long scan must not keep its blocks until they reach the old generation.
      const entries = scanned < 2 ? this.#entriesOf(block) : (block.entries ?? unpack(block.packed as PackedEntries));
      let at = positionIn(entries, next);
      while (at < entries.length && visit(entries[at] as Retained)) at++;
      next = at < entries.length ? undefined : this.#blocks[index + 1]?.first;
      if (next !== undefined || ++this.#shortScans % SHORT_SCANS_PER_BLOCK === 0) yield;
    }
  }

  #count({ sourceLog, bytes }: Retained, sign: 1 | -1): void {
    if (bytes === undefined) return;
    const sum = (this.bytesBySource.get(sourceLog) ?? 0) + sign * bytes;
    if (sum > 0) this.bytesBySource.set(sourceLog, sum);
    else this.bytesBySource.delete(sourceLog);
  }

  #blockOf(name: string): number {
    const blocks = this.#blocks;
    const startsAtOrBelow = (index: number): boolean => index < blocks.length && (blocks[index] as Block).first <= name;
    if (startsAtOrBelow(this.#lastBlock) && !startsAtOrBelow(this.#lastBlock + 1)) return this.#lastBlock;
    this.#lastBlock = Math.max(0, partitionPoint(blocks.length, startsAtOrBelow) - 1);
    return this.#lastBlock;
  }

  #entriesOf(block: Block): Retained[] {
    if (block.entries === null) {
      block.entries = unpack(block.packed as PackedEntries);
      this.#measure(block, block.entries);
      this.#opened(block);
    }
    return block.entries;
  }

  #change(block: Block): Retained[] {
    const entries = this.#entriesOf(block);
    block.packed = null;
    return entries;
  }

  #opened(block: Block): void {
    this.#open.add(block);
    this.#openBytes += block.bytes;
    for (const oldest of this.#open) {
      if (oldest === block || (this.#open.size <= this.#openMax && this.#openBytes <= OPEN_BYTES_MAX)) break;
      this.#close(oldest);
    }
  }

  #close(block: Block): void {
    const entries = block.entries as Retained[];
    this.#resize(block, 0);
    this.#open.delete(block);
    block.entries = null;
    if (block.packed === null) {
      block.packed = pack(entries);
      block.expiresAt = entries.reduce((earliest, { expiresAt }) => Math.min(earliest, expiresAt), NEVER);
      block.topic = entries.every(({ topic }) => topic === entries[0]?.topic) ? (entries[0]?.topic ?? null) : null;
    }
    const { text, numbers, sizes } = block.packed;
    const packedBytes = textBytesOf(text) + numbers.length + (sizes ? SIZES_BYTES + sizes.length : 0);
    this.#resize(block, BLOCK_BYTES + 2 * block.first.length + packedBytes);
  }

  #insertBlock(index: number, first: string, entries: Retained[]): void {
    const block: Block = { first, packed: null, entries, bytes: 0, expiresAt: 0, topic: null };
    this.#blocks.splice(index, 0, block);
    this.#measure(block, entries);
    this.#opened(block);
  }

  #removeBlock(index: number): void {
    const [block] = this.#blocks.splice(index, 1) as [Block];
    this.#resize(block, 0);
    this.#open.delete(block);
  }

  #measure(block: Block, entries: readonly Retained[]): void {
    this.#resize(
      block,
      entries.reduce((sum, entry) => sum + objectBytesOf(entry), BLOCK_BYTES),
    );
  }

  #resize(block: Block, bytes: number): void {
    this.bytes += bytes - block.bytes;
    if (this.#open.has(block)) this.#openBytes += bytes - block.bytes;
    block.bytes = bytes;
  }
}
