/** Decides how many messages a worker without `prefetch` leases, so that slow jobs do not wait behind each other. */

/** A worker leases ahead what it expects to start within this time, plus two round trips of a long link. */
const AHEAD_MS = 50;
const AHEAD_PER_HANDLER_MAX = 9;
const AHEAD_MAX = 1_000;

export class LeaseSize {
  /** Rises at once and falls gradually. */
  #handlerMs = Infinity;
  #hasBacklog = false;

  handled(ms: number): void {
    this.#handlerMs = this.#handlerMs === Infinity ? ms : Math.max(ms, (this.#handlerMs + ms) / 2);
  }

  received(count: number, asked: number): void {
    this.#hasBacklog = count >= asked;
  }

  /** How many messages the handlers are likely to start within this time. */
  startedWithin(ms: number, concurrency: number): number {
    return Math.min(AHEAD_MAX, Math.floor((concurrency * ms) / this.#handlerMs));
  }

  /** Messages to lease beyond those that can start now. The jobs that follow a pause may be of another kind. */
  ahead(concurrency: number, delayMs = 0): number {
    const perHandler = Math.min(AHEAD_PER_HANDLER_MAX, (AHEAD_MS + 2 * delayMs) / this.#handlerMs);
    return this.#hasBacklog ? Math.min(AHEAD_MAX, Math.floor(concurrency * perHandler)) : 0;
  }
}
