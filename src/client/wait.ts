/** Cancellable waiting primitives. They remove their timers and listeners and cause no unhandled rejections. */
import { aborted, CallboardError } from './errors.ts';
import type { Clock } from './ports.ts';

/** A no-op, for rejections that are reported elsewhere. */
export const ignore = (): void => undefined;

const abortListeners = new WeakMap<AbortSignal, Set<() => void>>();

function runAbortListeners(this: AbortSignal): void {
  for (const listener of [...(abortListeners.get(this) ?? [])]) listener();
}

/**
 * Calls `run` when the signal aborts, at once if it has. Returns a function that unsubscribes. All subscribers share one
 * event listener, because Node warns of a leak above ten.
 */
export function onAbort(signal: AbortSignal | undefined, run: () => void): () => void {
  if (signal?.aborted) run();
  if (!signal || signal.aborted) return ignore;
  const listeners = abortListeners.get(signal) ?? new Set();
  if (listeners.size === 0) signal.addEventListener('abort', runAbortListeners, { once: true });
  abortListeners.set(signal, listeners.add(run));
  return () => {
    if (listeners.delete(run) && listeners.size === 0) signal.removeEventListener('abort', runAbortListeners);
  };
}

/** Lets the signal of any call of `close`, not only the first, cut the wait for `closing` short. */
export function forceOnAbort(signal: AbortSignal | undefined, force: AbortController, closing: Promise<unknown>): void {
  const leave = onAbort(signal, () => force.abort(signal?.reason));
  closing.then(leave, leave);
}

/** Resolves after `ms`, or rejects as soon as the signal is aborted. */
export function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    if (signal?.aborted) return reject(aborted(signal));
    const cancel = clock.after(ms, () => {
      leave();
      resolve();
    });
    const leave = onAbort(signal, () => {
      cancel();
      reject(aborted(signal as AbortSignal));
    });
  });
}

interface Waiter {
  resolve(): void;
  reject(error: CallboardError): void;
}

/** A condition variable: `open` wakes the current waiters and is not remembered for later ones. */
export class Gate {
  #waiters = new Set<Waiter>();

  get waiting(): number {
    return this.#waiters.size;
  }

  /** Resolves on the next `open` or after `timeoutMs`. Rejects on `fail` or when the signal is aborted. */
  wait(options: {
    readonly clock: Clock;
    readonly timeoutMs?: number;
    readonly signal?: AbortSignal | undefined;
  }): Promise<void> {
    const { clock, timeoutMs, signal } = options;
    return new Promise((resolve, reject) => {
      if (signal?.aborted) return reject(aborted(signal));
      let cancel = ignore;
      const leave = (): void => {
        this.#waiters.delete(waiter);
        cancel();
        unsubscribe();
      };
      const waiter: Waiter = {
        resolve: () => {
          leave();
          resolve();
        },
        reject: (error) => {
          leave();
          reject(error);
        },
      };
      const unsubscribe = onAbort(signal, () => waiter.reject(aborted(signal as AbortSignal)));
      this.#waiters.add(waiter);
      // An expired deadline gives a negative timeout, which fires on the next turn.
      if (timeoutMs !== undefined) cancel = clock.after(Math.max(timeoutMs, 0), waiter.resolve);
    });
  }

  /** Wakes all current waiters. */
  open(): void {
    for (const waiter of [...this.#waiters]) waiter.resolve();
  }

  /** Rejects all current waiters. */
  fail(error: CallboardError): void {
    for (const waiter of [...this.#waiters]) waiter.reject(error);
  }
}

/** Settles like `work`, but rejects early if the signal is aborted. The work itself continues for other callers. */
export function abortable<T>(work: Promise<T>, signal?: AbortSignal): Promise<T> {
  if (signal === undefined) return work;
  return new Promise((resolve, reject) => {
    work.then(resolve, reject).finally(onAbort(signal, () => reject(aborted(signal))));
  });
}

/** Settles like `work`, but rejects with TIMED_OUT after `ms`. The work itself continues. */
export function withinTime<T>(clock: Clock, ms: number, what: string, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const cancel = clock.after(ms, () =>
      reject(new CallboardError('TIMED_OUT', `${what} did not finish within ${ms} ms`)),
    );
    work.then(resolve, reject).finally(cancel);
  });
}

/** Maximum time between yields to the event loop. */
const YIELD_INTERVAL_MS = 10;

/**
 * Lets a message loop yield to the event loop. A loop over buffered messages runs only microtasks, which starves
 * heartbeats and can expire the session. Check `due` before each message and yield if it is true.
 */
export class EventLoopYield {
  readonly #clock: Clock;
  #lastMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#lastMs = clock.monotonicMs();
  }

  get due(): boolean {
    return this.#clock.monotonicMs() - this.#lastMs >= YIELD_INTERVAL_MS;
  }

  nextTurn(): Promise<void> {
    return new Promise((resolve) => {
      this.#clock.soon(() => {
        this.#lastMs = this.#clock.monotonicMs();
        resolve();
      });
    });
  }
}
