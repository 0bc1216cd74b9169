/** Wall-clock deadlines. Those within one tenth of a second share a timer, because each offline session has one. */
import type { Timer } from '../../../runtime/actor.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

const GRANULE_MS = 100;
/** Long waits are split, which also follows adjustments of the clock. */
const WAIT_MS_MAX = 3_600_000;

const roundUp = (at: number): number => Math.ceil(at / GRANULE_MS) * GRANULE_MS;

export class Deadlines<T> {
  readonly #host: ExtensionHost;
  readonly #due: (item: T) => void;
  readonly #buckets = new Map<number, { readonly items: Set<T>; timer: Timer }>();

  constructor(host: ExtensionHost, due: (item: T) => void) {
    this.#host = host;
    this.#due = due;
  }

  add(item: T, at: number): void {
    const key = roundUp(at);
    const bucket = this.#buckets.get(key) ?? { items: new Set<T>(), timer: this.#arm(key) };
    bucket.items.add(item);
    this.#buckets.set(key, bucket);
  }

  delete(item: T, at: number): void {
    const bucket = this.#buckets.get(roundUp(at));
    if (!bucket?.items.delete(item) || bucket.items.size > 0) return;
    bucket.timer.cancel();
    this.#buckets.delete(roundUp(at));
  }

  #arm(key: number): Timer {
    const { context } = this.#host;
    return this.#host.after(Math.min(WAIT_MS_MAX, Math.max(1, Math.ceil(key - context.now()))), () => {
      const bucket = this.#buckets.get(key);
      if (bucket === undefined) return;
      if (context.now() < key) bucket.timer = this.#arm(key);
      else {
        this.#buckets.delete(key);
        for (const item of bucket.items) this.#due(item);
      }
    });
  }
}
