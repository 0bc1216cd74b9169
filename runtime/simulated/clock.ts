/**
 * A manually advanced clock. Callbacks run in deadline order, with ties in scheduling order. Tests can make the wall
 * clock jump without affecting monotonic time.
 */
import { assert } from '../../src/base/assert.ts';
import type { Clock, TimerHandle } from '../ports.ts';

/** More callbacks than this at one instant are treated as an infinite loop. */
const CALLBACKS_PER_INSTANT_MAX = 1_000_000;
/** 2026-01-01T00:00Z */
const WALL_START_MS = 1_767_225_600_000;

interface Due {
  readonly at: number;
  readonly order: number;
  run: (() => void) | null;
}

export class SimulatedClock implements Clock {
  /** A binary min-heap of pending callbacks. */
  readonly #heap: Due[] = [];
  /** The callbacks without a delay, which are the majority, in order. All are due at the current time. */
  readonly #immediate: Due[] = [];
  #time = 0;
  #wallOffset = WALL_START_MS;
  #nextOrder = 0;
  #cancelled = 0;
  #atThisInstant = 0;

  now(): number {
    return Math.floor(this.#wallOffset + this.#time);
  }

  monotonic(): number {
    return this.#time;
  }

  after(ms: number, run: () => void): TimerHandle {
    assert(!Number.isNaN(ms), 'timer delay must not be NaN');
    const due: Due = { at: this.#time + Math.max(0, ms), order: this.#nextOrder, run };
    this.#nextOrder += 1;
    if (due.at === this.#time) this.#immediate.push(due);
    else this.#push(due);
    return { cancel: () => this.#cancel(due) };
  }

  soon(run: () => void): void {
    this.after(0, run);
  }

  /** Moves only the wall clock, forwards or backwards. */
  jump(ms: number): void {
    this.#wallOffset += ms;
  }

  /** The number of pending callbacks. */
  get waiting(): number {
    return this.#heap.length + this.#immediate.length - this.#cancelled;
  }

  /** Runs the next callback at its time; false when there is none. */
  step(): boolean {
    return this.#stepUntil(Number.POSITIVE_INFINITY);
  }

  /** Advances by `ms`, running every callback that becomes due. */
  advance(ms: number): void {
    const until = this.#time + ms;
    while (this.#stepUntil(until));
    this.#time = until;
    this.#atThisInstant = 0;
  }

  /** Advances until `ready` returns true. Returns false if `msMax` passes or no callbacks remain. */
  advanceUntil(ready: () => boolean, msMax: number): boolean {
    const until = this.#time + msMax;
    while (!ready()) {
      if (!this.#stepUntil(until)) return false;
    }
    return true;
  }

  #stepUntil(until: number): boolean {
    for (;;) {
      const immediate = this.#immediate[0];
      const timed = this.#heap[0];
      const next = immediate !== undefined && (timed === undefined || before(immediate, timed)) ? immediate : timed;
      if (next === undefined || next.at > until) return false;
      if (next === immediate) this.#immediate.shift();
      else this.#pop();
      const run = next.run;
      if (run === null) {
        this.#cancelled -= 1;
        continue;
      }
      next.run = null;
      this.#enter(next.at);
      run();
      return true;
    }
  }

  #enter(time: number): void {
    if (time > this.#time) this.#atThisInstant = 0;
    this.#atThisInstant += 1;
    this.#time = time;
    assert(this.#atThisInstant <= CALLBACKS_PER_INSTANT_MAX, `infinite callback loop at ${time} ms`);
  }

  #cancel(due: Due): void {
    if (due.run === null) return;
    due.run = null;
    this.#cancelled += 1;
  }

  #push(due: Due): void {
    const heap = this.#heap;
    let index = heap.length;
    heap.push(due);
    while (index > 0) {
      const parent = (index - 1) >> 1;
      if (before(heap[parent] as Due, due)) break;
      heap[index] = heap[parent] as Due;
      index = parent;
    }
    heap[index] = due;
  }

  #pop(): void {
    const heap = this.#heap;
    const last = heap.pop() as Due;
    if (heap.length === 0) return;
    let index = 0;
    for (;;) {
      let child = 2 * index + 1;
      if (child >= heap.length) break;
      if (child + 1 < heap.length && before(heap[child + 1] as Due, heap[child] as Due)) child += 1;
      if (before(last, heap[child] as Due)) break;
      heap[index] = heap[child] as Due;
      index = child;
    }
    heap[index] = last;
  }
}

/** The clock of one host or thread. It has its own wall-clock offset, and `stop` suppresses all of its callbacks. */
export class HostClock implements Clock {
  readonly #world: Clock;
  #offsetMs = 0;
  #stopped = false;

  constructor(world: Clock) {
    this.#world = world;
  }

  now(): number {
    return this.#world.now() + this.#offsetMs;
  }

  monotonic(): number {
    return this.#world.monotonic();
  }

  after(ms: number, run: () => void): TimerHandle {
    return this.#world.after(ms, () => {
      if (!this.#stopped) run();
    });
  }

  soon(run: () => void): void {
    this.after(0, run);
  }

  /** Moves only this host's wall clock, forwards or backwards. */
  jump(ms: number): void {
    this.#offsetMs += ms;
  }

  stop(): void {
    this.#stopped = true;
  }
}

function before(a: Due, b: Due): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order);
}
