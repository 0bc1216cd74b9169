/**
 * Slows the publishers of retained messages to the pace of the retained store. The store works after the
 * acknowledgement, and every SUBSCRIBE waits for its backlog. The connections of a listener and shard share one window.
 */

/** Messages that may be published before the store is known to have caught up. */
const WINDOW = 2_000;

export class RetainedPace {
  #published = 0;
  #confirmed = 0;

  /** Returns null if the messages may be published now. Otherwise, call the result once the store has caught up. */
  admit(messages: number): (() => void) | null {
    const before = this.#published;
    this.#published += messages;
    if (before - this.#confirmed < WINDOW) return null;
    return () => {
      this.#confirmed = Math.max(this.#confirmed, before);
    };
  }
}
