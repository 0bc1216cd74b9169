/**
 * Tells all threads whether this process may write to its data folder. The main thread extends a deadline in shared
 * memory at each renewal of the lock. Shards compare it with the time themselves, so they stop even if the main thread
 * hangs. In the other direction, the threads report failed writes, so that the main thread tests the volume.
 */

/** In ms on both clocks: the wall clock can be set back, and the monotonic one stops while the machine is suspended. */
export interface Deadline {
  readonly wall: number;
  readonly monotonic: number;
}

const [WALL, MONOTONIC, REVOKED, FAILED] = [0, 1, 2, 3];

/** hrtime has the same origin in every thread. */
const monotonicMs = (): number => Number(process.hrtime.bigint()) / 1e6;

export const deadlineAfter = (ms: number): Deadline => ({ wall: Date.now() + ms, monotonic: monotonicMs() + ms });

export class WriteFence {
  /** Pass this to the constructor in another thread to share the fence. */
  readonly memory: SharedArrayBuffer;
  readonly #slots: Float64Array;

  constructor(memory = new SharedArrayBuffer(4 * Float64Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#slots = new Float64Array(memory);
  }

  /** A new fence is `expired`. That state ends with the next `extend`; `revoked` is final. */
  get state(): 'valid' | 'expired' | 'revoked' {
    const slots = this.#slots;
    if (slots[REVOKED] === 1) return 'revoked';
    return Date.now() < (slots[WALL] as number) && monotonicMs() < (slots[MONOTONIC] as number) ? 'valid' : 'expired';
  }

  extend({ wall, monotonic }: Deadline): void {
    this.#slots[WALL] = wall;
    this.#slots[MONOTONIC] = monotonic;
  }

  reportFailure(): void {
    this.#slots[FAILED] = 1;
  }

  /** Whether a failure has been reported since the last call. */
  takeFailure(): boolean {
    if (this.#slots[FAILED] === 0) return false;
    this.#slots[FAILED] = 0;
    return true;
  }

  revoke(): void {
    this.#slots[REVOKED] = 1;
  }
}
