/** Allows one compaction per shard at a time, to bound offset map memory and disk load. */
export class CompactionLock {
  #holder: object | null = null;

  /** @returns false if the lock is held. */
  enter(owner: object): boolean {
    if (this.#holder !== null) return false;
    this.#holder = owner;
    return true;
  }

  /** Does nothing unless `owner` holds the lock. */
  leave(owner: object): void {
    if (this.#holder === owner) this.#holder = null;
  }
}
