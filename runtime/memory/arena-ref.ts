/** The kernel's implementation of `ArenaRef`. */
import { assert } from '../../src/base/assert.ts';
import type { ArenaRef } from '../actor.ts';

/** Tracks an actor's references so that they can be released if it crashes. */
export interface RefKeeper {
  keep(arenaRef: KernelArenaRef): void;
  forget(arenaRef: KernelArenaRef): void;
}

/** One counted reference to an arena slot. */
export class KernelArenaRef implements ArenaRef {
  readonly bytes: Uint8Array;
  readonly slot: number;
  readonly home: RefSource;
  /** Links in the keeper's list of references. Only the keeper modifies them. */
  previous: KernelArenaRef | null = null;
  next: KernelArenaRef | null = null;
  #held = true;
  /** Null while the reference is in a queued message. */
  #keeper: RefKeeper | null = null;

  constructor(home: RefSource, slot: number, bytes: Uint8Array) {
    this.home = home;
    this.slot = slot;
    this.bytes = bytes;
  }

  retain(): KernelArenaRef {
    assert(this.#held, 'retained after release');
    this.home.retained(this.slot);
    const another = new KernelArenaRef(this.home, this.slot, this.bytes);
    another.moveTo(this.#keeper);
    return another;
  }

  sharesSlot(other: ArenaRef): boolean {
    return other instanceof KernelArenaRef && other.slot === this.slot && other.home === this.home;
  }

  /** Transfers ownership of the reference. */
  moveTo(keeper: RefKeeper | null): void {
    this.#keeper?.forget(this);
    this.#keeper = keeper;
    keeper?.keep(this);
  }

  release(): void {
    this.surrender();
    this.home.released(this.slot);
  }

  /** Invalidates this object without decrementing the reference count, so that a descriptor can carry the reference. */
  surrender(): void {
    assert(this.#held, 'released twice');
    this.#held = false;
    this.moveTo(null);
  }
}

/** The arena operations that a reference needs, whether the arena is local or belongs to another shard. */
export interface RefSource {
  readonly index: number;
  readonly incarnation: number;
  retained(slot: number): void;
  released(slot: number): void;
  /** Records that a reference was sent to shard `to` in a descriptor. */
  departed(slot: number, to: number): void;
}

/** Narrows the reference of a message to the kernel's implementation. */
export function asKernelRef(arenaRef: ArenaRef): KernelArenaRef {
  assert(arenaRef instanceof KernelArenaRef, 'a reference in a message must come from an arena');
  return arenaRef;
}
