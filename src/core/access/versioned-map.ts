/**
 * An immutable map whose versions share their entries. A version copies only the recent changes, so a change to a map of
 * n entries costs about √n instead of n.
 */
export class VersionedMap<Value> {
  readonly size: number;
  readonly #shared: ReadonlyMap<string, Value>;
  /** Null deletes a shared entry. */
  readonly #recent: ReadonlyMap<string, Value | null>;

  constructor(
    shared: ReadonlyMap<string, Value> = new Map(),
    recent: ReadonlyMap<string, Value | null> = new Map(),
    size = shared.size,
  ) {
    this.size = size;
    this.#shared = shared;
    this.#recent = recent;
  }

  get(key: string): Value | undefined {
    const recent = this.#recent.get(key);
    return recent === undefined ? this.#shared.get(key) : (recent ?? undefined);
  }

  has(key: string): boolean {
    return this.get(key) !== undefined;
  }

  /** Returns the next version. Null deletes an entry. */
  with(changes: ReadonlyMap<string, Value | null>): VersionedMap<Value> {
    if (changes.size === 0) return this;
    if ((this.#recent.size + changes.size) ** 2 > 16 * this.#shared.size) {
      const all = new Map(this.#shared);
      for (const layer of [this.#recent, changes])
        for (const [key, value] of layer)
          if (value === null) all.delete(key);
          else all.set(key, value);
      return new VersionedMap(all);
    }
    const recent = new Map(this.#recent);
    let { size } = this;
    for (const [key, value] of changes) {
      size += Number(value !== null) - Number(this.has(key));
      recent.set(key, value);
    }
    return new VersionedMap(this.#shared, recent, size);
  }

  keys(): Iterable<string> {
    return this.#recent.size === 0 ? this.#shared.keys() : Array.from(this, ([key]) => key);
  }

  values(): Iterable<Value> {
    return this.#recent.size === 0 ? this.#shared.values() : Array.from(this, ([, value]) => value);
  }

  *[Symbol.iterator](): Generator<[string, Value]> {
    for (const key of this.#shared.keys()) {
      const value = this.get(key);
      if (value !== undefined) yield [key, value];
    }
    for (const [key, value] of this.#recent) if (value !== null && !this.#shared.has(key)) yield [key, value];
  }
}
