/** Tracks each partition's use of a resource and the shard's total. Subclasses add the limit. */
export class Shares {
  readonly #of = new Map<object, number>();
  #total = 0;

  /** Sets a holder's current usage. Zero removes the holder. */
  note(who: object, amount: number): void {
    this.#total += amount - (this.#of.get(who) ?? 0);
    if (amount === 0) this.#of.delete(who);
    else this.#of.set(who, amount);
  }

  get total(): number {
    return this.#total;
  }

  get holders(): number {
    return this.#of.size;
  }
}
