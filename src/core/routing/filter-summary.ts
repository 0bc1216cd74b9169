/**
 * Tells cheaply whether a set of MQTT filters may match a topic name. It never misses a match, and is seldom wrong the
 * other way. A coordinator keeps one of its filters, and distributors keep copies of it.
 *
 * The **shape** of a filter is its number of levels and the places of its wildcards. Its literal levels are hashed into a
 * Bloom filter. A name takes one probe for each shape in use, and even a large fleet has few shapes. Nothing is removed
 * from a summary; its owner builds a new one now and then.
 *
 * Nodes of different releases exchange summaries, so shapes and hashes must not change.
 */

/** Brings a copy up to date. */
export type SummaryUpdate = { readonly shapes: readonly number[] } & (
  | { readonly bits: Uint8Array }
  | { readonly after: number; readonly added: readonly number[] }
);

/** A deeper filter counts as its first levels, followed by `#`. */
const LEVELS_MAX = 24;
/** A shape has the number of levels before any `#` in its low bits, then a bit for the `#`, and one for each `+`. */
const DEPTH = 31;
const HAS_REST = 32;
const FIRST_PLUS = 64;
/** With more shapes, a summary matches every name. */
const SHAPES_MAX = 64;
/** Gives at most one wrong answer in 250 probes. */
const BYTES_PER_FILTER = 4;
const BYTES_MIN = 128;
const BYTES_MAX = 512 * 1024;
/** A copy that lacks more hashes gets the whole summary. */
const ADDED_MAX = 4_096;
const EVERYTHING = ['#'];

const mix = (hash: number, value: number): number => {
  const mixed = Math.imul(hash ^ value, 0x9e3779b1);
  return mixed ^ (mixed >>> 15);
};

/** The hashes of the levels of a name or filter. One object serves many, one at a time. */
export class LevelHashes {
  count = 0;
  readonly #hashes = new Int32Array(LEVELS_MAX);

  set(levels: readonly string[]): this {
    this.count = levels.length;
    for (let depth = 0; depth < levels.length && depth < LEVELS_MAX; depth++) {
      const level = levels[depth] as string;
      let hash = level.length;
      for (let at = 0; at < level.length; at++) hash = mix(hash, level.charCodeAt(at));
      this.#hashes[depth] = hash;
    }
    return this;
  }

  /** The hash of the levels that are literal in this shape. */
  inShape(shape: number): number {
    let hash = mix(1, shape);
    for (let depth = 0; depth < (shape & DEPTH); depth++)
      if ((shape & (FIRST_PLUS << depth)) === 0) hash = mix(hash, this.#hashes[depth] as number);
    return hash;
  }
}

const filterHashes = new LevelHashes();

function shapeOf(levels: readonly string[]): number {
  const fixed = levels.at(-1) === '#' ? levels.length - 1 : levels.length;
  const depth = Math.min(fixed, LEVELS_MAX);
  let shape = depth < levels.length ? depth | HAS_REST : depth;
  for (let at = 0; at < depth; at++) if (levels[at] === '+') shape |= FIRST_PLUS << at;
  return shape;
}

export class FilterSummary {
  /** Rises whenever the summary changes. A successor continues the count. */
  version: number;
  #shapes: readonly number[] = [];
  #bits: Uint8Array;
  /** The hashes of the latest versions. */
  #added: number[] = [];
  #count = 0;

  /** @param filters how many it should have room for. */
  constructor(filters = 0, version = 0) {
    const bytes = 2 ** Math.ceil(Math.log2(Math.max(BYTES_MIN, BYTES_PER_FILTER * filters)));
    this.#bits = new Uint8Array(Math.min(BYTES_MAX, bytes));
    this.version = version;
  }

  /** A new summary would be larger, and wrong less often. */
  get isCrowded(): boolean {
    return BYTES_PER_FILTER * this.#count > this.#bits.length && this.#bits.length < BYTES_MAX;
  }

  /** Returns true if the summary has changed. */
  add(levels: readonly string[]): boolean {
    const shape = shapeOf(levels);
    const isKnown = this.#shapes.includes(shape);
    if (!isKnown && this.#shapes.length >= SHAPES_MAX && shape !== HAS_REST) return this.add(EVERYTHING);
    const hash = filterHashes.set(levels).inShape(shape);
    if (isKnown && this.#has(hash)) return false;
    if (!isKnown) this.#shapes = [...this.#shapes, shape];
    this.#set(hash);
    this.#count++;
    this.version++;
    if (this.#added.push(hash) >= 2 * ADDED_MAX) this.#added = this.#added.slice(ADDED_MAX);
    return true;
  }

  mayMatch(name: LevelHashes): boolean {
    for (const shape of this.#shapes) {
      const depth = shape & DEPTH;
      const fits = shape & HAS_REST ? name.count >= depth : name.count === depth;
      if (fits && this.#has(name.inShape(shape))) return true;
    }
    return false;
  }

  equals(other: FilterSummary): boolean {
    return (
      this.#shapes.length === other.#shapes.length &&
      this.#shapes.every((shape) => other.#shapes.includes(shape)) &&
      Buffer.compare(this.#bits, other.#bits) === 0
    );
  }

  /** @param after the version of the copy, if there is one. */
  updateAfter(after: number | undefined): SummaryUpdate {
    const shapes = this.#shapes;
    const missing = after === undefined ? Number.POSITIVE_INFINITY : this.version - after;
    return missing > this.#added.length
      ? { shapes, bits: this.#bits.slice() }
      : { shapes, after: after as number, added: this.#added.slice(this.#added.length - missing) };
  }

  /** For a copy. Returns false, and changes nothing, if the update builds on another version. */
  apply(version: number, update: SummaryUpdate): boolean {
    if ('bits' in update) this.#bits = new Uint8Array(update.bits);
    else if (update.after !== this.version) return false;
    else for (const hash of update.added) this.#set(hash);
    this.#shapes = update.shapes;
    this.version = version;
    return true;
  }

  #has(hash: number): boolean {
    return this.#hasBit(hash) && this.#hasBit(mix(hash, 1));
  }

  #set(hash: number): void {
    this.#setBit(hash);
    this.#setBit(mix(hash, 1));
  }

  #hasBit(hash: number): boolean {
    return ((this.#bits[(hash >>> 3) & (this.#bits.length - 1)] as number) & (1 << (hash & 7))) !== 0;
  }

  #setBit(hash: number): void {
    const at = (hash >>> 3) & (this.#bits.length - 1);
    this.#bits[at] = (this.#bits[at] as number) | (1 << (hash & 7));
  }
}
