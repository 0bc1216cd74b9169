/** Detects that this process was suspended, which makes timeouts fire spuriously. */
const TICK_MS = 100;
/** A longer gap between ticks counts as a stall rather than load. */
const STALL_MS = 2_000;

export class StallDetector {
  readonly #timer: ReturnType<typeof setInterval>;
  #last = performance.now();
  #stalled = false;

  constructor() {
    this.#timer = setInterval(() => this.#tick(), TICK_MS);
  }

  #tick(): void {
    const now = performance.now();
    if (now - this.#last > STALL_MS) this.#stalled = true;
    this.#last = now;
  }

  /** Stops the detector and returns whether a stall occurred. */
  end(): boolean {
    clearInterval(this.#timer);
    this.#tick();
    return this.#stalled;
  }
}
