/** Tracks each partition's use of a resource and the shard's total. Subclasses add the limit. */
export class Shares {
  readonly #usage = new Map<object, number>();
  #total = 0;

  /** Sets a holder's current usage. Zero removes the holder. */
  note(holder: object, amount: number): void {
    this.#total += amount - (this.#usage.get(holder) ?? 0);
    if (amount === 0) this.#usage.delete(holder);
    else this.#usage.set(holder, amount);
  }

  get total(): number {
    return this.#total;
  }

  get holders(): number {
    return this.#usage.size;
  }
}
