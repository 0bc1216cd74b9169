/**
 * Maps the hashes of the ids of a queue's unfinished jobs to the offsets of their records, in 11 to 21 bytes each. A hash
 * may have several offsets, of which only the lowest 32 bits are kept. It uses open addressing with linear probing.
 */

/** Each part grows on its own, which keeps the pauses short. */
const PART_BITS = 4;
const SLOTS_MIN = 8;
const LOAD_MAX = 0.75;
const LOAD_MIN = 0.125;
/** Chance does not make a longer run than this, so the ids were chosen to collide. */
const PROBES_MAX = 2_000;
const PART_BYTES = 200;
const NONE: readonly number[] = [];

interface Part {
  /** Pairs of a hash and an offset. No hash is 0, which marks a free slot. */
  readonly pairs: Uint32Array;
  size: number;
}

export class IdTable {
  size = 0;
  bytes = 0;
  readonly #parts: (Part | undefined)[] = [];
  readonly #mayGrow: (bytes: number) => boolean;

  constructor(mayGrow: (bytes: number) => boolean) {
    this.#mayGrow = mayGrow;
  }

  /** Returns false if there is no room. */
  add(hash: number, offset: number): boolean {
    const index = hash >>> (32 - PART_BITS);
    let part = this.#parts[index];
    if (part === undefined || part.size >= (LOAD_MAX * part.pairs.length) / 2) {
      if (part !== undefined && !this.#mayGrow(2 * part.pairs.byteLength)) return false;
      part = this.#resize(index, part?.pairs.length ?? SLOTS_MIN);
    }
    if (!insert(part.pairs, hash, offset)) return false;
    part.size++;
    this.size++;
    return true;
  }

  offsetsOf(hash: number): readonly number[] {
    const pairs = this.#parts[hash >>> (32 - PART_BITS)]?.pairs;
    if (pairs === undefined) return NONE;
    let offsets = NONE;
    for (let at = startOf(pairs, hash); pairs[at] !== 0; at = nextOf(pairs, at))
      if (pairs[at] === hash) offsets = [...offsets, pairs[at + 1] as number];
    return offsets;
  }

  delete(hash: number, offset: number): void {
    const index = hash >>> (32 - PART_BITS);
    const part = this.#parts[index];
    if (part === undefined) return;
    const { pairs } = part;
    let free = startOf(pairs, hash);
    for (; pairs[free] !== hash || pairs[free + 1] !== offset >>> 0; free = nextOf(pairs, free))
      if (pairs[free] === 0) return;
    // The rest of the run closes the gap, unless that would put a pair before its start.
    const distance = (from: number, to: number): number => (to - from) & (pairs.length - 1);
    for (let at = nextOf(pairs, free); pairs[at] !== 0; at = nextOf(pairs, at)) {
      if (distance(startOf(pairs, pairs[at] as number), at) < distance(free, at)) continue;
      pairs.copyWithin(free, at, at + 2);
      free = at;
    }
    pairs[free] = 0;
    this.size--;
    const slots = pairs.length / 2;
    if (--part.size < LOAD_MIN * slots && slots > SLOTS_MIN) this.#resize(index, slots / 2);
  }

  #resize(index: number, slots: number): Part {
    const old = this.#parts[index];
    const part = { pairs: new Uint32Array(2 * slots), size: old?.size ?? 0 };
    for (let at = 0; old !== undefined && at < old.pairs.length; at += 2)
      if (old.pairs[at] !== 0) insert(part.pairs, old.pairs[at] as number, old.pairs[at + 1] as number, slots);
    this.bytes += part.pairs.byteLength + (old === undefined ? PART_BYTES : -old.pairs.byteLength);
    this.#parts[index] = part;
    return part;
  }
}

const startOf = (pairs: Uint32Array, hash: number): number => (hash << 1) & (pairs.length - 1);
const nextOf = (pairs: Uint32Array, at: number): number => (at + 2) & (pairs.length - 1);

function insert(pairs: Uint32Array, hash: number, offset: number, probesMax = PROBES_MAX): boolean {
  let at = startOf(pairs, hash);
  for (let probes = 0; pairs[at] !== 0; at = nextOf(pairs, at)) if (++probes > probesMax) return false;
  pairs[at] = hash;
  pairs[at + 1] = offset >>> 0;
  return true;
}
