/** A clock that moves only when a test moves it. */
import type { Timer } from '../plugins/index.ts';
import type { PluginClock } from '../plugins/worker/actor.ts';

export class ManualClock implements PluginClock {
  readonly steps = { steppedMs: 0, dateLagMs: 0, steppedSince: (): number => 0 };
  readonly #timers = new Set<{ readonly at: number; readonly run: () => void }>();
  #now: number;

  constructor(now: number) {
    this.#now = now;
  }

  monotonic(): number {
    return this.#now;
  }

  now(): number {
    return this.#now;
  }

  /** As in Node, a timer waits for at least 1 ms. */
  after(ms: number, run: () => void): Timer {
    const timer = { at: this.#now + Math.max(1, ms), run };
    this.#timers.add(timer);
    return { cancel: () => void this.#timers.delete(timer) };
  }

  /** Moves to the next timer and runs it. Returns false, having moved to `end`, if none is due by then. */
  step(end: number): boolean {
    const [next] = [...this.#timers].filter(({ at }) => at <= end).sort((one, other) => one.at - other.at);
    this.#now = next?.at ?? end;
    if (next === undefined) return false;
    this.#timers.delete(next);
    next.run();
    return true;
  }
}
