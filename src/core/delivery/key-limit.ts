/**
 * Counts a window's slots by key, for `keyConcurrencyMax`. Dispatch blocks a message whose key has no room, and shelving
 * lets it return. Nothing here is logged: after a recovery, the keys are read again before anything is delivered.
 *
 * Blocked messages go to a shelf for their key and priority, and return from there as the key's leases end. They are
 * delivered before the backlog of the same priority.
 */
import type { QueueSettings } from '../../model/queues/queue.ts';
import { type Backlog, laneOf } from './backlog.ts';
import type { IndexEntry } from './index/entry.ts';
import type { QueueIndex } from './index/queue-index.ts';
import { firstOf, keyShelf, type Shelves } from './shelves.ts';

interface Counted {
  readonly entry: IndexEntry;
  readonly state: string;
}

interface Window<Slot> {
  readonly slots: Iterable<Slot>;
  readonly backlog: Backlog;
  readonly shelves: Shelves | null;
  isPassed(slot: Slot): boolean;
}

export interface KeyLoad<Slot> {
  readonly key: string;
  /** The ready and blocked slots, by position. */
  readonly waiting: Slot[];
  leased: number;
  /** The slots that wait for a retry, for an operator or for their move. */
  failed: number;
}

/** Not all failed messages can leave the window, so a key may fill only this share of it with them. */
const FAILED_SHARE = 0.1;

function placeOf(slots: readonly Counted[], { entry }: Counted): number {
  let low = 0;
  for (let high = slots.length; low < high; ) {
    const middle = (low + high) >> 1;
    if ((slots[middle] as Counted).entry.position < entry.position) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class KeyLimit<Slot extends Counted> {
  readonly unkeyed = new Set<Slot>();
  /** The keys that may have room for a blocked or shelved message. */
  readonly due = new Set<string>();
  /** The keys that may have slots to shelve. */
  readonly stuck = new Set<KeyLoad<Slot>>();
  readonly #window: Window<Slot>;
  readonly #byKey = new Map<string, KeyLoad<Slot>>();
  /** Null for a message without a key. */
  readonly #bySlot = new Map<Slot, KeyLoad<Slot> | null>();
  readonly #leasedMax: number;
  readonly #failedMax: number;

  constructor(window: Window<Slot>, { keyConcurrencyMax, unackedMax }: QueueSettings) {
    this.#window = window;
    this.#leasedMax = keyConcurrencyMax;
    this.#failedMax = Math.floor(FAILED_SHARE * unackedMax);
    for (const slot of window.slots) this.count(slot, 1);
  }

  loadOf(key: string): KeyLoad<Slot> {
    return this.#byKey.get(key) ?? { key, waiting: [], leased: 0, failed: 0 };
  }

  /** How many more of the key's messages may be leased. */
  roomOf({ leased, failed }: KeyLoad<Slot>): number {
    return this.#leasedMax - leased - Math.max(0, failed - this.#failedMax);
  }

  /** The key's shelf of the highest priority. */
  shelfOf(key: string): QueueIndex | undefined {
    const { shelves, backlog } = this.#window;
    if (!shelves?.blocked.length) return undefined;
    for (const { end } of backlog.lanes) {
      const shelf = shelves.get(keyShelf(key, laneOf(end)));
      if (shelf !== undefined) return shelf;
    }
    return undefined;
  }

  /** Whether the slot's key has room, and no earlier message that waits for it and that the consumer can take. */
  admits(slot: Slot): boolean {
    const load = this.#bySlot.get(slot) as KeyLoad<Slot> | null;
    if (load === null) return true;
    const first = load.waiting.find((one) => !this.#window.isPassed(one));
    return this.roomOf(load) > 0 && first === slot && slot.entry.position < firstOf(this.shelfOf(load.key));
  }

  assign(slot: Slot, key: string | null): void {
    const load = key === null ? null : this.loadOf(key);
    if (load !== null) this.#byKey.set(load.key, load);
    this.unkeyed.delete(slot);
    this.#bySlot.set(slot, load);
    this.count(slot, 1);
  }

  /** Call with -1 before a slot leaves its state, and with 1 once it has a new one. */
  count(slot: Slot, sign: 1 | -1): void {
    const load = this.#bySlot.get(slot);
    const { state } = slot;
    if (load === undefined) {
      if (sign > 0 && state !== 'dead') this.unkeyed.add(slot);
      else this.unkeyed.delete(slot);
    }
    if (!load) return;
    this.due.add(load.key);
    if (state === 'leased') load.leased += sign;
    else if (state !== 'ready' && state !== 'blocked') load.failed += sign;
    else if (sign < 0) load.waiting.splice(placeOf(load.waiting, slot), 1);
    else load.waiting.splice(placeOf(load.waiting, slot), 0, slot);
    if (state === 'blocked' && sign > 0) this.stuck.add(load);
  }

  /** Call once a slot has left the window. */
  forget(slot: Slot): void {
    const load = this.#bySlot.get(slot);
    this.#bySlot.delete(slot);
    if (!load || load.waiting.length + load.leased + load.failed > 0) return;
    this.#byKey.delete(load.key);
    this.stuck.delete(load);
  }
}
