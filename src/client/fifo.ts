/** A FIFO queue with amortized constant-time `shift`. */
export class Fifo<T> {
  #items: (T | undefined)[] = [];
  #first = 0;

  get size(): number {
    return this.#items.length - this.#first;
  }

  push(item: T): void {
    this.#items.push(item);
  }

  peek(): T | undefined {
    return this.#items[this.#first];
  }

  shift(): T | undefined {
    const item = this.#items[this.#first];
    if (this.size === 0) return undefined;
    this.#items[this.#first++] = undefined;
    if (this.#first === this.#items.length || (this.#first > 1_024 && 2 * this.#first > this.#items.length)) {
      this.#items = this.#items.slice(this.#first);
      this.#first = 0;
    }
    return item;
  }

  *[Symbol.iterator](): Generator<T> {
    for (let at = this.#first; at < this.#items.length; at++) yield this.#items[at] as T;
  }

  /** Removes the given items from any position and returns how many were removed. */
  remove(items: ReadonlySet<T>): number {
    const before = this.size;
    this.#items = this.#items.slice(this.#first).filter((item) => !items.has(item as T));
    this.#first = 0;
    return before - this.size;
  }
}
