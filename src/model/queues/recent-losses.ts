/** Counts the unfinished messages that a limit has discarded, for long enough that an alert notices them. */

export const RECENT_LOSS_MS = 3_600_000;

export class RecentLosses {
  #count = 0;
  #lastAt = 0;

  /** @param now on the monotonic clock, in ms. */
  add(messages: number, now: number): void {
    this.#count = this.at(now) + messages;
    this.#lastAt = now;
  }

  /** Falls to 0 after an hour without a loss. */
  at(now: number): number {
    return now - this.#lastAt < RECENT_LOSS_MS ? this.#count : 0;
  }
}
