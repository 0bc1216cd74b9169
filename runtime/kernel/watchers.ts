/**
 * The set of watchers of one actor. Most actors have at most one, so the Map is only allocated for a second watcher.
 */
import type { Address } from '../actor.ts';

export interface Watcher {
  readonly address: Address;
  /** Distinguishes this watch from earlier ones by the same watcher. */
  readonly number: number;
}

export class Watchers {
  #only: Watcher | null = null;
  /** By name: only one incarnation of an actor is alive at a time. */
  #many: Map<string, Watcher> | null = null;

  /** Replaces any earlier watch by the same incarnation. */
  add(watcher: Watcher): void {
    if (this.#many === null && (this.#only === null || isSame(this.#only.address, watcher.address))) {
      this.#only = watcher;
      return;
    }
    this.#many ??= new Map();
    if (this.#only !== null) this.#many.set(this.#only.address.name, this.#only);
    this.#only = null;
    this.#many.set(watcher.address.name, watcher);
  }

  remove(address: Address): void {
    if (this.#only !== null && isSame(this.#only.address, address)) this.#only = null;
    if (this.#many?.get(address.name)?.address.incarnation === address.incarnation) this.#many.delete(address.name);
  }

  /** Returns a copy, in registration order. */
  all(): readonly Watcher[] {
    return this.#only === null ? [...(this.#many?.values() ?? [])] : [this.#only];
  }
}

const isSame = (one: Address, other: Address): boolean =>
  one.name === other.name && one.incarnation === other.incarnation;
