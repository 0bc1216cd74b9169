/**
 * Limits the heap used by a shard's groups or transactional ids. Clients create these just by naming them, and most are
 * used once and kept for a week. When the budget is full, new ones are refused and existing ones keep working.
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

  /** Adjusts the usage; a negative value frees bytes. */
  note(bytes: number): void {
    this.#bytes += bytes;
  }
}
