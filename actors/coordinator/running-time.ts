/**
 * The session clock: monotonic time that excludes periods when the process was suspended. Members could not send
 * heartbeats then, so their sessions must not expire. Values are comparable only with each other.
 */

/** Any more time between two readings counts as suspension. A coordinator with members reads several times a second. */
const PASSED_MS_MAX = 1_000;

export class RunningTime {
  readonly #monotonic: () => number;
  #seen: number;
  #suspendedMs = 0;

  constructor(monotonic: () => number) {
    this.#monotonic = monotonic;
    this.#seen = monotonic();
  }

  /** In milliseconds. */
  get now(): number {
    const now = this.#monotonic();
    this.#suspendedMs += Math.max(0, now - this.#seen - PASSED_MS_MAX);
    this.#seen = now;
    return now - this.#suspendedMs;
  }
}
