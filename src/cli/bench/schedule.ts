/** Decides when each message of a benchmark is due. Time 0 is the end of the warm-up, and all times are in milliseconds. */

export interface Timing {
  /** Messages per second; null sends as fast as the node acknowledges. */
  readonly rate: number | null;
  readonly warmupMs: number;
  readonly durationMs: number;
}

export class Schedule {
  readonly #timing: Timing;
  readonly #total: number;
  /** Index of the next message; negative during the warm-up. */
  #next: number;

  constructor(timing: Timing) {
    this.#timing = timing;
    this.#total = Math.ceil(((timing.rate ?? 0) * timing.durationMs) / 1_000);
    this.#next = -Math.floor(((timing.rate ?? 0) * timing.warmupMs) / 1_000);
  }

  /** The messages that the rate calls for after the warm-up and that have not been taken. */
  get remaining(): number {
    return this.#total - Math.max(0, this.#next);
  }

  /**
   * Takes the next message and returns its due time, or null if none is due. A late message keeps its due time, so a stall
   * shows in the latency of every message that it delays.
   */
  take(now: number): number | null {
    const { rate, durationMs } = this.#timing;
    const due = rate === null ? now : (this.#next * 1_000) / rate;
    if (due > now || due >= durationMs) return null;
    if (rate !== null) this.#next += 1;
    return due;
  }
}
