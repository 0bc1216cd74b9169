/**
 * What the groups of a shard take of its heap together, or its transactional ids: clients make them by naming them, and most
 * names are used once and kept for a week. Where it is full no new ones come, and those that are there go on. Forgets none.
 */
export class CoordinatorStateBudget {
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax = Number.POSITIVE_INFINITY) {
    this.#bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get full(): boolean {
    return this.#bytes >= this.#bytesMax;
  }

  /** So much more is held; below 0: less. */
  note(bytes: number): void {
    this.#bytes += bytes;
  }
}
