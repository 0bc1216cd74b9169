/**
 * Wakes a sleeping shard through one word of shared memory. If the shard is awake, ringing costs one atomic load. A
 * reader arms the doorbell and then checks its rings; a writer publishes and then rings. This order prevents lost
 * wake-ups.
 */

const AWAKE = 0;
const ASLEEP = 1;
/** Each word has a cache line of its own. */
const WORDS_APART = 16;

export function createDoorbells(shards: number): SharedArrayBuffer {
  return new SharedArrayBuffer(shards * WORDS_APART * 4);
}

export class Doorbell {
  readonly #words: Int32Array;
  readonly #index: number;
  /** The wake-up callback; null while the shard is awake. */
  #wake: (() => void) | null = null;
  /**
   * True while an `Atomics.waitAsync` is pending. The next sleep reuses it, as cancelling costs as much as a wake-up.
   */
  #hasWaiter = false;

  constructor(memory: SharedArrayBuffer, shard: number) {
    this.#words = new Int32Array(memory);
    this.#index = shard * WORDS_APART;
  }

  /** Wakes the shard if it is asleep. Safe to call from any thread. */
  ring(): void {
    if (Atomics.load(this.#words, this.#index) !== ASLEEP) return;
    if (Atomics.compareExchange(this.#words, this.#index, ASLEEP, AWAKE) !== ASLEEP) return;
    Atomics.notify(this.#words, this.#index);
  }

  /**
   * Marks the calling shard as asleep. It must then check for work once more, and call `disarm` if there is any.
   * @param wake called asynchronously after a ring. Spurious calls are possible.
   */
  arm(wake: () => void): void {
    this.#wake = wake;
    Atomics.store(this.#words, this.#index, ASLEEP);
    if (this.#hasWaiter) return;
    this.#hasWaiter = true;
    const waiting = Atomics.waitAsync(this.#words, this.#index, ASLEEP);
    if (waiting.async) void waiting.value.then(this.#rung);
    else queueMicrotask(this.#rung);
  }

  /** Marks the shard as awake and cancels the `wake` callback. */
  disarm(): void {
    this.#wake = null;
    Atomics.store(this.#words, this.#index, AWAKE);
  }

  /**
   * Handles the end of the wait. It wakes the shard even if the notification was meant for an earlier sleep, because a
   * ring for the current sleep may have found no waiter in the meantime.
   */
  readonly #rung = (): void => {
    this.#hasWaiter = false;
    const wake = this.#wake;
    if (wake === null) return;
    this.disarm();
    wake();
  };
}
