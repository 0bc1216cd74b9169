/** Deadlines that no step of the clock affects, in a binary heap with one timer, because each offline session has one. */

import type { Timer } from '../../../runtime/actor.ts';
import type { BrokerTime } from '../../../runtime/broker-time.ts';
import type { ExtensionHost } from '../../queue-coordinator/extension.ts';

type Host = Pick<ExtensionHost, 'after' | 'whenCommitted'> & {
  readonly context: { readonly time: Pick<BrokerTime, 'steadyNow' | 'steppedMs'> };
};

interface Deadline<T> {
  readonly item: T;
  readonly at: number;
  /** Equal times are due in the order in which they were set. */
  readonly order: number;
  index: number;
}

/** Deadlines are rounded up to this, so that neighbours share a commit. */
const GRANULE_MS = 100;
/** Long waits are split, because timers stop while the machine sleeps. */
const WAIT_MS_MAX = 3_600_000;
const DUE_PER_COMMIT = 250;

const precedes = <T>(a: Deadline<T> | undefined, b: Deadline<T> | undefined): boolean =>
  a !== undefined && b !== undefined && (a.at - b.at || a.order - b.order) < 0;

export class Deadlines<T> {
  readonly #host: Host;
  readonly #due: (item: T) => void;
  readonly #byItem = new Map<T, Deadline<T>>();
  readonly #heap: Deadline<T>[] = [];
  #added = 0;
  #timer: Timer | undefined;
  #isFiring = false;

  constructor(host: Host, due: (item: T) => void) {
    this.#host = host;
    this.#due = due;
  }

  /** Replaces the item's earlier deadline. */
  set(item: T, at: number): void {
    this.delete(item);
    const deadline = {
      item,
      at: Math.ceil((at - this.#host.context.time.steppedMs) / GRANULE_MS) * GRANULE_MS,
      order: this.#added++,
      index: this.#heap.length,
    };
    this.#byItem.set(item, deadline);
    this.#heap.push(deadline);
    this.#settle(deadline);
    if (deadline.index === 0 && !this.#isFiring) this.#arm();
  }

  delete(item: T): void {
    const deadline = this.#byItem.get(item);
    if (deadline === undefined) return;
    const last = this.#heap.at(-1) as Deadline<T>;
    this.#byItem.delete(item);
    this.#swap(deadline, last.index);
    this.#heap.pop();
    if (last !== deadline) this.#settle(last);
  }

  #settle(deadline: Deadline<T>): void {
    const heap = this.#heap;
    while (deadline.index > 0 && precedes(deadline, heap[(deadline.index - 1) >> 1]))
      this.#swap(deadline, (deadline.index - 1) >> 1);
    for (;;) {
      const left = 2 * deadline.index + 1;
      const child = precedes(heap[left + 1], heap[left]) ? left + 1 : left;
      if (!precedes(heap[child], deadline)) return;
      this.#swap(deadline, child);
    }
  }

  #swap(deadline: Deadline<T>, index: number): void {
    const other = this.#heap[index] as Deadline<T>;
    other.index = deadline.index;
    deadline.index = index;
    this.#heap[other.index] = other;
    this.#heap[index] = deadline;
  }

  #arm(): void {
    const [first] = this.#heap;
    this.#timer?.cancel();
    if (first === undefined) return;
    const waitMs = Math.max(1, Math.ceil(first.at - this.#host.context.time.steadyNow()));
    this.#timer = this.#host.after(Math.min(WAIT_MS_MAX, waitMs), () => void (this.#isFiring || this.#fire()));
  }

  #fire(): void {
    const now = this.#host.context.time.steadyNow();
    this.#isFiring = true;
    for (let left = DUE_PER_COMMIT; left > 0; left--) {
      const [first] = this.#heap;
      if (first === undefined || first.at > now) {
        this.#isFiring = false;
        this.#arm();
        return;
      }
      this.delete(first.item);
      this.#due(first.item);
    }
    this.#host.whenCommitted(() => this.#fire());
  }
}
