/**
 * Validates untrusted msgpack before decoding, so that the decoding cost stays proportional to the input size. It
 * bounds array lengths, nesting, object count and distinct keys, and rejects non-string keys and trailing bytes. Runs
 * in linear time with no allocation per value.
 */

/** The deepest valid request nests 5 levels. */
const DEPTH_MAX = 8;
/**
 * Limit on strings, arrays and maps, each of which can be a single byte. 20,000 partitions with their keys need 80,000.
 */
const OBJECTS_MAX = 100_000;

/** Limit on distinct map keys; more than all calls use together. Decoding 100,000 new keys would take 0.1 s. */
const KEYS_MAX = 64;
/** Open-addressing hash table of the positions of the keys seen in this scan; 0 marks an empty slot. */
const keys = new Uint32Array(256);
/** Maximum probe length. The keys of valid requests need fewer probes. */
const KEY_STEPS_MAX = 8;

/** Payload size of the fixed-size formats 0xc0 to 0xdf; -1 for forbidden formats (reserved, bin, ext). */
const FIXED_BYTES: readonly number[] = [
  0, -1, 0, 0, -1, -1, -1, -1, -1, -1, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, -1, -1, -1, -1, -1, 0, 0, 0, 0, 0, 0, 0,
];

/** Whether `bytes` is exactly one msgpack map that contains only JSON-like values. */
export function isPlainMap(bytes: Uint8Array): boolean {
  const first = bytes[0] ?? 0xc1;
  if ((first & 0xf0) !== 0x80 && first !== 0xde && first !== 0xdf) return false;
  keys.fill(0);
  const walk = new Walk(bytes);
  return walk.value(0) && walk.at === bytes.length;
}

class Walk {
  readonly #bytes: Uint8Array;
  #objects = 0;
  #keys = 0;
  at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Steps over one value; recursion is bounded by the depth. */
  value(depth: number): boolean {
    if (depth > DEPTH_MAX || this.at >= this.#bytes.length) return false;
    const format = this.#byte();
    if (format <= 0x7f || format >= 0xe0) return true;
    if ((format <= 0xbf || format >= 0xd9) && ++this.#objects > OBJECTS_MAX) return false;
    if (format <= 0x8f) return this.#map(format & 0x0f, depth);
    if (format <= 0x9f) return this.#items(format & 0x0f, depth);
    if (format <= 0xbf) return this.#skip(format & 0x1f);
    if (format >= 0xd9) return this.#sized(format, depth);
    const length = FIXED_BYTES[format - 0xc0] ?? -1;
    return length >= 0 && this.#skip(length);
  }

  /** Skips a length-prefixed string, array or map. */
  #sized(format: number, depth: number): boolean {
    if (format === 0xd9) return this.#skip(this.#number(1));
    if (format === 0xda) return this.#skip(this.#number(2));
    if (format === 0xdb) return this.#skip(this.#number(4));
    const count = this.#number(format === 0xdc || format === 0xde ? 2 : 4);
    return format <= 0xdd ? this.#items(count, depth) : this.#map(count, depth);
  }

  #items(count: number, depth: number): boolean {
    if (count > this.#bytes.length - this.at) return false;
    for (let left = count; left > 0; left--) if (!this.value(depth + 1)) return false;
    return true;
  }

  #map(count: number, depth: number): boolean {
    if (2 * count > this.#bytes.length - this.at) return false;
    for (let left = count; left > 0; left--) {
      const from = this.at;
      const key = this.#bytes[from] ?? 0;
      const isString = (key & 0xe0) === 0xa0 || (key >= 0xd9 && key <= 0xdb);
      if (!isString || !this.value(depth + 1) || !this.#recordKey(from) || !this.value(depth + 1)) return false;
    }
    return true;
  }

  /** Records the key just scanned, which starts at `from`. Returns false if there are too many distinct keys. */
  #recordKey(from: number): boolean {
    let hash = 0;
    for (let at = from; at < this.at; at++) hash = (Math.imul(hash, 31) + (this.#bytes[at] ?? 0)) | 0;
    for (let step = 0; step < KEY_STEPS_MAX; step++) {
      const slot = (hash + step) & (keys.length - 1);
      const known = keys[slot] ?? 0;
      if (known > 0 && !this.#isSame(known, from)) continue;
      if (known === 0) this.#keys++;
      keys[slot] = from;
      return this.#keys <= KEYS_MAX;
    }
    return false;
  }

  /** Compares two encoded keys. The encoding starts with the length, so a prefix cannot match. */
  #isSame(known: number, from: number): boolean {
    for (let at = from; at < this.at; at++) if (this.#bytes[at] !== this.#bytes[known + at - from]) return false;
    return true;
  }

  #skip(length: number): boolean {
    this.at += length;
    return this.at <= this.#bytes.length;
  }

  #byte(): number {
    return this.#bytes[this.at++] ?? 0;
  }

  #number(bytes: number): number {
    let value = 0;
    for (let left = bytes; left > 0; left--) value = value * 256 + this.#byte();
    return value;
  }
}
