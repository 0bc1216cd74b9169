/** One shard's view of all arenas. Converts references to and from the descriptors that are sent between shards. */
import { assert } from '../../src/base/assert.ts';
import type { ArenaRef } from '../actor.ts';
import type { Arena } from './arena.ts';
import { type ArenaMemory, type RefDescriptor, Table } from './arena-memory.ts';
import { KernelArenaRef, type RefSource } from './arena-ref.ts';

/** Counts this shard's references into another shard's arena. */
class RemoteArena implements RefSource {
  readonly index: number;
  readonly incarnation: number;
  readonly #table: Table;
  readonly #here: number;
  readonly #ownerWaits: () => void;
  holds = 0;

  /** @param here the index of the local shard. */
  constructor(index: number, here: number, table: Table, ownerWaits: () => void) {
    this.index = index;
    this.#here = here;
    this.#table = table;
    this.incarnation = table.incarnation;
    this.#ownerWaits = ownerWaits;
  }

  adopt(descriptor: RefDescriptor): KernelArenaRef {
    this.holds += 1;
    return new KernelArenaRef(
      this,
      descriptor.slot,
      new Uint8Array(this.#table.pages, descriptor.offset, descriptor.length),
    );
  }

  retained(slot: number): void {
    this.#table.retain(slot);
    this.#table.countAt(this.#here, slot, 1);
    this.holds += 1;
  }

  released(slot: number): void {
    this.holds -= 1;
    // The owner died and its arena was reset, so the slot no longer exists.
    if (this.#table.incarnation !== this.incarnation) return;
    this.#table.countAt(this.#here, slot, -1);
    if (this.#table.release(slot) && this.#table.pushFreed(slot)) this.#ownerWaits();
  }

  departed(slot: number, to: number): void {
    this.holds -= 1;
    if (this.#table.incarnation !== this.incarnation) return;
    this.#table.countAt(this.#here, slot, -1);
    if (to !== this.index) this.#table.countAt(to, slot, 1);
  }
}

export class ArenaMap {
  readonly #own: Arena;
  readonly #tables: readonly Table[];
  readonly #foreign: RemoteArena[];
  readonly #ringOwner: (arena: number) => void;

  /** @param ringOwner wakes a shard that is waiting for space in its arena. */
  constructor(own: Arena, memories: readonly ArenaMemory[], ringOwner: (arena: number) => void) {
    this.#own = own;
    this.#ringOwner = ringOwner;
    this.#tables = memories.map((memory) => new Table(memory));
    this.#foreign = this.#tables.map((table, index) => this.#remoteArena(table, index));
  }

  /** Allocates from this shard's arena. Returns null if it is full. */
  allocate(length: number): KernelArenaRef | null {
    return this.#own.allocate(length);
  }

  /** Requests a notification when this shard's arena has free space again. */
  awaitSpace(): void {
    this.#own.awaitSpace();
  }

  /** Consumes `arenaRef` and returns a descriptor of `bytes`, a range inside it, for shard `to`. */
  describe(arenaRef: ArenaRef, bytes: Uint8Array, to: number): RefDescriptor {
    assert(arenaRef instanceof KernelArenaRef, 'only arena references can be sent to another shard');
    arenaRef.surrender();
    arenaRef.home.departed(arenaRef.slot, to);
    const { index, incarnation } = arenaRef.home;
    return { arena: index, incarnation, slot: arenaRef.slot, offset: bytes.byteOffset, length: bytes.length };
  }

  /** Converts a received descriptor to a reference. Returns null if its arena has since been reset. */
  adopt(descriptor: RefDescriptor): KernelArenaRef | null {
    const table = this.#tables[descriptor.arena];
    if (table === undefined || table.incarnation !== descriptor.incarnation) return null;
    if (descriptor.arena === this.#own.index) {
      return new KernelArenaRef(
        this.#own,
        descriptor.slot,
        new Uint8Array(table.pages, descriptor.offset, descriptor.length),
      );
    }
    const known = this.#foreign[descriptor.arena] as RemoteArena;
    if (known.incarnation !== descriptor.incarnation)
      this.#foreign[descriptor.arena] = this.#remoteArena(table, descriptor.arena);
    return (this.#foreign[descriptor.arena] as RemoteArena).adopt(descriptor);
  }

  /** Counts this shard's references into another arena. The count must be zero before that arena is reset. */
  foreignHolds(arena: number): number {
    return (this.#foreign[arena] as RemoteArena).holds;
  }

  #remoteArena(table: Table, index: number): RemoteArena {
    return new RemoteArena(index, this.#own.index, table, () => this.#ringOwner(index));
  }
}
