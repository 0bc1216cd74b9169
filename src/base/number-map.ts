/**
 * An unordered integer-keyed map for short-lived entries, such as in-flight requests and leases.
 *
 * Under churn, V8's Map keeps replacing its backing table, and each old table references its successor, so whole chains
 * of tables and their values get promoted to the old generation. This map uses linear probing in one table, at most
 * half full, and allocates only when it grows.
 */

const SLOTS_FIRST = 8;
/** A table larger than this is freed when it becomes empty. */
const SLOTS_KEPT = 256;
/** Fibonacci hashing multiplier: 2³² divided by the golden ratio. */
const SPREAD = 0x9e3779b1;

export class NumberMap<T> {
  /** A key is meaningful only if its slot has a value. */
  #keys: number[] = [];
  #values: (T | undefined)[] = [];
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: number): T | undefined {
    return this.#size === 0 ? undefined : this.#values[this.#find(key)];
  }

  set(key: number, value: T): void {
    if (2 * this.#size >= this.#values.length) this.#grow();
    const slot = this.#find(key);
    if (this.#values[slot] === undefined) this.#size++;
    this.#keys[slot] = key;
    this.#values[slot] = value;
  }

  /** Removes and returns the value. */
  take(key: number): T | undefined {
    if (this.#size === 0) return undefined;
    const slot = this.#find(key);
    const value = this.#values[slot];
    if (value === undefined) return undefined;
    this.#size--;
    if (this.#size === 0 && this.#values.length > SLOTS_KEPT) {
      this.#keys = [];
      this.#values = [];
    } else this.#close(slot);
    return value;
  }

  /** Returns the keys in ascending order. */
  keys(): number[] {
    return this.#keys.filter((_, slot) => this.#values[slot] !== undefined).sort((a, b) => a - b);
  }

  /** Returns the values in unspecified order. */
  values(): T[] {
    return this.#values.filter((value) => value !== undefined);
  }

  clear(): void {
    this.#values.fill(undefined);
    this.#size = 0;
  }

  /** The slot that has the key, or the free one where it belongs. */
  #find(key: number): number {
    const mask = this.#values.length - 1;
    let slot = home(key, mask);
    while (this.#values[slot] !== undefined && this.#keys[slot] !== key) slot = (slot + 1) & mask;
    return slot;
  }

  /** Frees a slot and shifts later entries of the probe sequence back into the gap. */
  #close(slot: number): void {
    const mask = this.#values.length - 1;
    let free = slot;
    for (let at = (slot + 1) & mask; this.#values[at] !== undefined; at = (at + 1) & mask) {
      const key = this.#keys[at] as number;
      if (((at - home(key, mask)) & mask) < ((at - free) & mask)) continue;
      this.#keys[free] = key;
      this.#values[free] = this.#values[at];
      free = at;
    }
    this.#values[free] = undefined;
  }

  #grow(): void {
    const keys = this.#keys;
    const values = this.#values;
    const slots = Math.max(SLOTS_FIRST, 2 * values.length);
    this.#keys = new Array<number>(slots).fill(0);
    this.#values = new Array<T | undefined>(slots).fill(undefined);
    for (let old = 0; old < values.length; old++) {
      const value = values[old];
      if (value === undefined) continue;
      const slot = this.#find(keys[old] as number);
      this.#keys[slot] = keys[old] as number;
      this.#values[slot] = value;
    }
  }
}

/** First slot to probe in a table of `mask + 1` slots. */
function home(key: number, mask: number): number {
  const spread = Math.imul(key, SPREAD);
  return (spread ^ (spread >>> 15)) & mask;
}
