/**
 * Finds the actors that are due by one clock. It is a binary heap in two arrays, which takes 16 bytes per actor.
 *
 * Each such actor has an entry that is no later than its time. Postponing an alarm therefore costs nothing: an outdated entry
 * is corrected from the store when it reaches the top.
 */
import { type ActorRecord, decodeActor, holdsActor } from '../../model/components/keyed-actors.ts';
import type { StoredValues } from '../worker/store.ts';

export const NEVER = Number.POSITIVE_INFINITY;
const SPARE_ENTRIES = 1_024;
/** Bounds the time for which one call blocks the process. */
const CORRECTIONS_MAX = 10_000;

export class DueIndex {
  readonly #store: StoredValues;
  readonly #timeOf: (record: ActorRecord, key: string) => number;
  #times: number[] = [];
  #keys: string[] = [];

  /** @param timeOf returns {@link NEVER} for an actor that does not wait for this clock. */
  constructor(store: StoredValues, timeOf: (record: ActorRecord, key: string) => number) {
    this.#store = store;
    this.#timeOf = timeOf;
  }

  get size(): number {
    return this.#times.length;
  }

  /** No actor is due before this time. */
  get first(): number {
    return this.#times[0] ?? NEVER;
  }

  /** @param before the actor's previous record, unless its entry has been taken. */
  update(key: string, record: ActorRecord, before?: ActorRecord): void {
    const time = this.#timeOf(record, key);
    if (time < (before === undefined ? NEVER : this.#timeOf(before, key))) this.#push(time, key);
  }

  /** Whether an actor is due. It may be false although {@link first} has passed, if many entries were outdated. */
  hasDue(now: number): boolean {
    for (let left = CORRECTIONS_MAX; left > 0 && this.first <= now; left--) {
      const key = this.#keys[0] as string;
      const time = this.#timeOf(decodeActor(this.#store.get(key)), key);
      if (time === this.first) return true;
      this.take();
      if (time !== NEVER) this.#push(time, key);
    }
    return false;
  }

  /** Removes the first entry. A key can have several. */
  take(): string {
    const [times, keys] = [this.#times, this.#keys];
    const taken = keys[0] as string;
    const time = times.pop() as number;
    const key = keys.pop() as string;
    if (times.length === 0) return taken;
    let at = 0;
    for (let child = 1; child < times.length; child = 2 * at + 1) {
      if (child + 1 < times.length && (times[child + 1] as number) < (times[child] as number)) child++;
      if ((times[child] as number) >= time) break;
      this.#put(at, times[child] as number, keys[child] as string);
      at = child;
    }
    this.#put(at, time, key);
    return taken;
  }

  /** Builds the heap again if alarms that were cleared or brought forward have left too many entries. */
  compact(): void {
    if (this.size > 1.25 * this.#store.size + SPARE_ENTRIES) this.rebuild();
  }

  rebuild(): void {
    [this.#times, this.#keys] = [[], []];
    for (const [key, text] of this.#store) if (holdsActor(key)) this.update(key, decodeActor(text));
  }

  #push(time: number, key: string): void {
    let at = this.#times.length;
    for (let parent = (at - 1) >> 1; at > 0 && (this.#times[parent] as number) > time; parent = (at - 1) >> 1) {
      this.#put(at, this.#times[parent] as number, this.#keys[parent] as string);
      at = parent;
    }
    this.#put(at, time, key);
  }

  #put(at: number, time: number, key: string): void {
    this.#times[at] = time;
    this.#keys[at] = key;
  }
}
