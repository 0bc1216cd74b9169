/** The kernel's implementation of `Lease`. */
import { assert } from '../../src/model/assert.ts';
import type { Lease } from '../actor.ts';

/** Tracks an actor's leases so that they can be released if it crashes. */
export interface LeaseKeeper {
  keep(lease: ArenaLease): void;
  forget(lease: ArenaLease): void;
}

/** One counted reference to an arena slot. */
export class ArenaLease implements Lease {
  readonly bytes: Uint8Array;
  readonly slot: number;
  readonly home: LeaseSource;
  /** Links in the keeper's list of leases. Only the keeper modifies them. */
  previous: ArenaLease | null = null;
  next: ArenaLease | null = null;
  #held = true;
  /** Null while the lease is in a queued message. */
  #keeper: LeaseKeeper | null = null;

  constructor(home: LeaseSource, slot: number, bytes: Uint8Array) {
    this.home = home;
    this.slot = slot;
    this.bytes = bytes;
  }

  retain(): ArenaLease {
    assert(this.#held, 'retained after release');
    this.home.retained(this.slot);
    const another = new ArenaLease(this.home, this.slot, this.bytes);
    another.moveTo(this.#keeper);
    return another;
  }

  sharesSlot(other: Lease): boolean {
    return other instanceof ArenaLease && other.slot === this.slot && other.home === this.home;
  }

  /** Transfers ownership of the lease. */
  moveTo(keeper: LeaseKeeper | null): void {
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

/** The arena operations that a lease needs, whether the arena is local or belongs to another shard. */
export interface LeaseSource {
  readonly index: number;
  readonly incarnation: number;
  retained(slot: number): void;
  released(slot: number): void;
  /** Records that a reference was sent to shard `to` in a descriptor. */
  departed(slot: number, to: number): void;
}

/** Narrows the lease of a message to the kernel's implementation. */
export function asArenaLease(lease: Lease): ArenaLease {
  assert(lease instanceof ArenaLease, 'a lease in a message must come from an arena');
  return lease;
}
