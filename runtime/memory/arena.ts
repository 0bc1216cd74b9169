/**
 * A shard's fixed-size allocator of page-aligned shared memory, used for request frames and log buffers. Only the owner
 * allocates, but any shard may retain and release. It picks the lowest free address and never returns memory to the OS,
 * which avoids page faults. Allocations smaller than a block share a 16-block slab.
 */
import { assert } from '../../src/base/assert.ts';
import { NumberMap } from '../../src/base/number-map.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';
import { type ArenaMemory, FREED, HEADER_WORDS, NONE, Table, WAITS } from './arena-memory.ts';
import { KernelArenaRef, type RefSource } from './arena-ref.ts';

const SLAB_BYTES = 16 * BLOCK_BYTES;

export class Arena implements RefSource {
  readonly index: number;
  readonly incarnation: number;
  readonly #table: Table;
  /** The free list, sorted by address, as parallel arrays of first block and length. */
  readonly #freeAt: number[] = [0];
  readonly #freeBlocks: number[];
  readonly #slotBlocks = new NumberMap<number>();
  #slab: { readonly slot: number; used: number } | null = null;
  #blocksAllocated = 0;
  #waiting = false;
  /** Called once after each {@link awaitSpace}, when a slot is freed. */
  onSpace: () => void = () => {};

  constructor(index: number, memory: ArenaMemory) {
    this.index = index;
    this.#table = new Table(memory);
    this.incarnation = this.#table.incarnation;
    this.#freeBlocks = [this.#table.blocks];
  }

  get bytesAllocated(): number {
    return this.#blocksAllocated * BLOCK_BYTES;
  }

  /** Returns null if no free run is large enough, or if none of `spareBytes` would remain. */
  allocate(length: number, spareBytes = 0): KernelArenaRef | null {
    assert(length >= 0 && Number.isSafeInteger(length), 'the length of an allocation must be a non-negative integer');
    const spareBlocks = Math.ceil(spareBytes / BLOCK_BYTES);
    if (length < BLOCK_BYTES) return this.#allocateSmall(length, spareBlocks);
    const slot = this.#allocate(Math.ceil(length / BLOCK_BYTES), spareBlocks);
    return slot < 0 ? null : new KernelArenaRef(this, slot, this.#view(slot * BLOCK_BYTES, length));
  }

  /** Requests a call to `onSpace` after a failed allocation. */
  awaitSpace(): void {
    this.#waiting = true;
    Atomics.store(this.#table.words, WAITS, 1);
    // Another shard may have freed a slot before it could see the flag.
    this.collect();
    // An otherwise unused slab could split the free space and block a large allocation forever.
    this.#retireSlab();
  }

  /** Reclaims the slots that other shards have freed. Called every turn. */
  collect(): void {
    const words = this.#table.words;
    if (Atomics.load(words, FREED) === NONE) return;
    let slot = Atomics.exchange(words, FREED, NONE);
    while (slot !== NONE) {
      const next = Atomics.load(words, HEADER_WORDS + this.#table.blocks + slot);
      this.#free(slot);
      slot = next;
    }
    this.#notifySpace();
  }

  /** Drops the references that a dead shard held in this arena. */
  reclaimFrom(shard: number): void {
    let any = false;
    this.#table.reclaimFrom(shard, (slot) => {
      this.#free(slot);
      any = true;
    });
    if (any) this.#notifySpace();
  }

  retained(slot: number): void {
    this.#table.retain(slot);
  }

  released(slot: number): void {
    if (!this.#table.release(slot)) return;
    this.#free(slot);
    this.#notifySpace();
  }

  departed(slot: number, to: number): void {
    if (to !== this.index) this.#table.countAt(to, slot, 1);
  }

  #allocateSmall(length: number, spareBlocks: number): KernelArenaRef | null {
    const size = Math.max(8, (length + 7) & ~7);
    if (this.#slab !== null && this.#slab.used + size > SLAB_BYTES) this.#retireSlab();
    if (this.#slab === null) {
      const slot = this.#allocate(SLAB_BYTES / BLOCK_BYTES, spareBlocks);
      if (slot < 0) return null;
      this.#slab = { slot, used: 0 };
    }
    const { slot, used } = this.#slab;
    this.#slab.used += size;
    this.#table.retain(slot);
    return new KernelArenaRef(this, slot, this.#view(slot * BLOCK_BYTES + used, length));
  }

  /** Stops allocating from the current slab. It is freed when its last reference is released. */
  #retireSlab(): void {
    if (this.#slab === null) return;
    const { slot } = this.#slab;
    this.#slab = null;
    this.released(slot);
  }

  #view(offset: number, length: number): Uint8Array {
    return new Uint8Array(this.#table.pages, offset, length);
  }

  /** First fit. @returns the slot, or -1. */
  #allocate(blocks: number, spareBlocks: number): number {
    let run = this.#findRun(blocks, spareBlocks);
    if (run < 0) {
      this.collect();
      run = this.#findRun(blocks, spareBlocks);
      if (run < 0) return -1;
    }
    const slot = this.#freeAt[run] as number;
    const left = (this.#freeBlocks[run] as number) - blocks;
    if (left === 0) {
      this.#freeAt.splice(run, 1);
      this.#freeBlocks.splice(run, 1);
    } else {
      this.#freeAt[run] = slot + blocks;
      this.#freeBlocks[run] = left;
    }
    this.#slotBlocks.set(slot, blocks);
    this.#blocksAllocated += blocks;
    Atomics.store(this.#table.words, HEADER_WORDS + slot, 1);
    return slot;
  }

  /** The first run that has `spareBlocks` keeps them. */
  #findRun(blocks: number, spareBlocks: number): number {
    const sizes = this.#freeBlocks;
    const spared = spareBlocks === 0 ? 0 : sizes.findIndex((size) => size >= spareBlocks);
    if (spared < 0) return -1;
    for (let i = 0; i < sizes.length; i++)
      if ((sizes[i] as number) >= blocks + (i === spared ? spareBlocks : 0)) return i;
    return -1;
  }

  #free(slot: number): void {
    const blocks = this.#slotBlocks.take(slot);
    assert(blocks !== undefined, 'freed a slot that is not allocated');
    this.#blocksAllocated -= blocks;
    let low = 0;
    let high = this.#freeAt.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      if ((this.#freeAt[middle] as number) < slot) low = middle + 1;
      else high = middle;
    }
    this.#insertRun(low, slot, blocks);
  }

  /** Inserts a free run, merging it with adjacent runs. */
  #insertRun(index: number, slot: number, blocks: number): void {
    const at = this.#freeAt;
    const sizes = this.#freeBlocks;
    const joinsBefore = index > 0 && (at[index - 1] as number) + (sizes[index - 1] as number) === slot;
    const joinsAfter = index < at.length && slot + blocks === at[index];
    if (joinsBefore && joinsAfter) {
      sizes[index - 1] = (sizes[index - 1] as number) + blocks + (sizes[index] as number);
      at.splice(index, 1);
      sizes.splice(index, 1);
    } else if (joinsBefore) {
      sizes[index - 1] = (sizes[index - 1] as number) + blocks;
    } else if (joinsAfter) {
      at[index] = slot;
      sizes[index] = (sizes[index] as number) + blocks;
    } else {
      at.splice(index, 0, slot);
      sizes.splice(index, 0, blocks);
    }
  }

  #notifySpace(): void {
    if (!this.#waiting) return;
    this.#waiting = false;
    Atomics.store(this.#table.words, WAITS, 0);
    this.onSpace();
  }
}
