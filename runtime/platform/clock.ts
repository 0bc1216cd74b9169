/** The real clock. Node's timers can fire slightly early, so they are re-armed until the deadline has passed. */
import type { Clock, TimerHandle } from '../ports.ts';

/** setTimeout treats longer delays as 1 ms. */
const DELAY_MS_MAX = 2_147_483_647;

class NodeTimer implements TimerHandle {
  readonly #due: number;
  readonly #run: () => void;
  #timeout: NodeJS.Timeout | null = null;

  constructor(ms: number, run: () => void) {
    this.#due = performance.now() + Math.max(0, ms);
    this.#run = run;
    this.#arm();
  }

  cancel(): void {
    if (this.#timeout !== null) clearTimeout(this.#timeout);
    this.#timeout = null;
  }

  #arm(): void {
    // The deadline may already have passed, and Node warns about negative delays.
    const delay = Math.min(Math.max(Math.ceil(this.#due - performance.now()), 1), DELAY_MS_MAX);
    this.#timeout = setTimeout(fire, delay, this);
  }

  fire(): void {
    if (performance.now() < this.#due) {
      this.#arm();
      return;
    }
    this.#timeout = null;
    this.#run();
  }
}

/** A shared callback, which avoids a closure per timer. */
function fire(timer: NodeTimer): void {
  timer.fire();
}

export class NodeClock implements Clock {
  now(): number {
    return Date.now();
  }

  monotonic(): number {
    return performance.now();
  }

  after(ms: number, run: () => void): TimerHandle {
    return new NodeTimer(ms, run);
  }

  soon(run: () => void): void {
    setImmediate(run);
  }

  busyMs(): number {
    return performance.eventLoopUtilization().active;
  }
}
