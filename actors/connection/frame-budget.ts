/**
 * Limits the memory reserved for partly received frames across a listener's connections. Announcing a large frame costs
 * a client nothing, but takes arena memory from the log. When the budget runs out, slow senders are disconnected until
 * they hold at most half of it.
 */
import { MIB } from '../../src/model/limits.ts';

/** A partly received frame. */
export interface PartialFrame {
  /** Bytes received so far. */
  readonly filled: number;
  /** Closes the connection to free the frame's memory. */
  shed(): void;
  /** Signals that a failed reservation may now succeed. */
  budgetAvailable(): void;
}

/** Minimum age of a frame before it can be evicted as slow. */
const GRACE_MS = 500;
/** A frame that arrives at less than 128 kB/s is slow. */
const SLOW_BYTES_PER_MS = 128;
/** A frame that arrives at less than 1 kB/s is never spared. */
const BYTES_PER_MS_LEAST = 1;
/** Frames up to this size have priority, so that many large reservations cannot starve small requests. */
const SHORT_BYTES_MAX = MIB;
/** Minimum interval between scans for slow frames, so that a flood of reservations does not scan once each. */
const SCAN_MS = 100;

export class FrameBudget {
  readonly #bytesMax: number;
  readonly #monotonic: () => number;
  /** Oldest first. */
  readonly #held = new Map<PartialFrame, { readonly bytes: number; readonly since: number }>();
  /** Waiters in arrival order. Small frames are notified before large ones. */
  readonly #shortWaiting = new Set<PartialFrame>();
  readonly #longWaiting = new Set<PartialFrame>();
  #bytes = 0;
  #scanAt = 0;

  constructor(bytesMax: number, monotonic: () => number) {
    this.#bytesMax = bytesMax;
    this.#monotonic = monotonic;
  }

  /**
   * Reserves memory, or returns false. Callers must keep retrying, since slow frames are evicted only here. A frame
   * gets at most half of the free budget, or any size if nothing is reserved. Large frames yield to waiting small ones.
   */
  take(frame: PartialFrame, bytes: number): boolean {
    const now = this.#monotonic();
    this.#removeWaiter(frame);
    const isShort = bytes <= SHORT_BYTES_MAX;
    const isTooMuch = this.#bytes > 0 && 2 * bytes > this.#bytesMax - this.#bytes;
    if (isTooMuch || (!isShort && this.#shortWaiting.size > 0)) {
      (isShort ? this.#shortWaiting : this.#longWaiting).add(frame);
      if (now >= this.#scanAt) this.#shedSlow(now, bytes);
      return false;
    }
    this.#held.set(frame, { bytes, since: now });
    this.#bytes += bytes;
    this.#wakeNext();
    return true;
  }

  /** Releases the reservation of a completed or abandoned frame. */
  release(frame: PartialFrame): void {
    this.#removeWaiter(frame);
    const held = this.#held.get(frame);
    if (held === undefined) return;
    this.#held.delete(frame);
    this.#bytes -= held.bytes;
    this.#wakeNext();
  }

  /** Wakes one waiter. Its successful reservation wakes the next. */
  #wakeNext(): void {
    // A small frame stays queued until it retries, so that a large one cannot overtake it.
    if (this.#shortWaiting.size > 0) first(this.#shortWaiting)?.budgetAvailable();
    else if (this.#longWaiting.size > 0) {
      const next = first(this.#longWaiting);
      if (next !== undefined) this.#longWaiting.delete(next);
      next?.budgetAvailable();
    }
  }

  #removeWaiter(frame: PartialFrame): void {
    if (this.#shortWaiting.size > 0) this.#shortWaiting.delete(frame);
    if (this.#longWaiting.size > 0) this.#longWaiting.delete(frame);
  }

  /** Spares the oldest slow frames. Otherwise senders on thin links would evict each other, and none would ever finish. */
  #shedSlow(now: number, wantedBytes: number): void {
    this.#scanAt = now + SCAN_MS;
    let room = Math.min(this.#bytesMax / 2, this.#bytesMax - 2 * wantedBytes);
    for (const [frame, { bytes, since }] of [...this.#held]) {
      const ageMs = now - since;
      if (ageMs < GRACE_MS) return;
      if (frame.filled >= ageMs * SLOW_BYTES_PER_MS) continue;
      if (bytes <= room && frame.filled >= ageMs * BYTES_PER_MS_LEAST) room -= bytes;
      else frame.shed();
    }
  }
}

function first(waiting: ReadonlySet<PartialFrame>): PartialFrame | undefined {
  const [one] = waiting;
  return one;
}
