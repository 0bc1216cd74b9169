/** What the partitions of a shard hold of one thing, each and all together. Bounds nothing itself. */
export class Shares {
  /** By whoever holds some. */
  readonly #of = new Map<object, number>();
  #total = 0;

  /** `who` holds `amount` now. With none it is forgotten. */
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
