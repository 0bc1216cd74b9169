/**
 * An arena's shared memory and its table of reference counts, which all threads update. Allocation is in arena.ts.
 *
 *     table (Int32): header, 16 words: incarnation | top of the stack of remotely freed slots | owner waits
 *                    reference count, one word per block | next slot on the stack, one word per block
 *                    for each shard: its share of the count, one word per block (unused for the owner)
 *
 * A slot is a run of 4 KiB blocks, identified by its first block. The per-shard counts let the owner reclaim the
 * references of a dead shard. A reference counts as the receiver's once it is sent, so unread messages are covered too.
 */
import { assert } from '../../src/base/assert.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';

const INCARNATION = 0;
export const FREED = 1;
export const WAITS = 2;
export const HEADER_WORDS = 16;
export const NONE = -1;
const WASM_PAGE_BYTES = 65_536;

/** Declared here because TypeScript only has WebAssembly types in its DOM library. */
declare const WebAssembly: {
  readonly Memory: new (options: {
    readonly initial: number;
    readonly maximum: number;
    readonly shared: true;
  }) => SharedMemory;
};

/**
 * A `WebAssembly.Memory`. In a receiving thread, its `buffer` is not identical to the same buffer posted separately.
 */
export interface SharedMemory {
  readonly buffer: SharedArrayBuffer;
}

/** Both parts can be posted to other threads. */
export interface ArenaMemory {
  readonly pages: SharedArrayBuffer;
  readonly table: SharedArrayBuffer;
}

/** Adds the WebAssembly memory, which is too slow to post to workers during startup. */
export interface CreatedArena extends ArenaMemory {
  readonly memory: SharedMemory;
}

/** The serialized form of a reference. It counts as one user of the slot. */
export interface RefDescriptor {
  readonly arena: number;
  readonly incarnation: number;
  readonly slot: number;
  readonly offset: number;
  readonly length: number;
}

/**
 * Allocates an arena as WebAssembly memory, which is page-aligned as O_DIRECT requires; a plain SharedArrayBuffer
 * starts 16 bytes into a page. Each arena reserves about 10 GiB of virtual address space.
 * @param bytes up to 4 GiB - 64 KiB; rounded up to 64 KiB.
 * @param shards the number of shards that may reference it.
 */
export function createArena(bytes: number, shards = 1): CreatedArena {
  const wasmPages = Math.ceil(bytes / WASM_PAGE_BYTES);
  const memory = new WebAssembly.Memory({ initial: wasmPages, maximum: wasmPages, shared: true });
  return { ...withBlockTable(memory.buffer, shards), memory };
}

/** An arena for simulated disks, which need no alignment. Each large WebAssembly memory costs a full garbage collection. */
export function createUnalignedArena(bytes: number, shards: number): ArenaMemory {
  return withBlockTable(new SharedArrayBuffer(Math.ceil(bytes / WASM_PAGE_BYTES) * WASM_PAGE_BYTES), shards);
}

function withBlockTable(pages: SharedArrayBuffer, shards: number): ArenaMemory {
  const blocks = pages.byteLength / BLOCK_BYTES;
  const table = new SharedArrayBuffer((HEADER_WORDS + (2 + shards) * blocks) * 4);
  new Int32Array(table)[FREED] = NONE;
  return { pages, table };
}

/** Frees all slots and increments the incarnation. The owner must be dead and no other shard may hold a reference. */
export function resetArena(memory: ArenaMemory): void {
  const words = new Int32Array(memory.table);
  const incarnation = (words[INCARNATION] as number) + 1;
  words.fill(0);
  words[FREED] = NONE;
  Atomics.store(words, INCARNATION, incarnation);
}

/** Atomic operations on an arena's reference counts. */
export class Table {
  readonly words: Int32Array;
  readonly pages: SharedArrayBuffer;
  readonly blocks: number;

  constructor({ pages, table }: ArenaMemory) {
    this.words = new Int32Array(table);
    this.pages = pages;
    this.blocks = pages.byteLength / BLOCK_BYTES;
  }

  get incarnation(): number {
    return Atomics.load(this.words, INCARNATION);
  }

  retain(slot: number): void {
    const before = Atomics.add(this.words, HEADER_WORDS + slot, 1);
    assert(before > 0, 'retained a free slot');
  }

  /** Drops one reference. Returns true if it was the last. */
  release(slot: number): boolean {
    const before = Atomics.sub(this.words, HEADER_WORDS + slot, 1);
    assert(before > 0, 'released a free slot');
    return before === 1;
  }

  /** Adjusts the number of references that `shard`, which is not the owner, holds on a slot. */
  countAt(shard: number, slot: number, by: 1 | -1): void {
    const before = Atomics.add(this.words, HEADER_WORDS + (2 + shard) * this.blocks + slot, by);
    assert(before + by >= 0, 'negative per-shard reference count');
  }

  /** Drops all references of a dead shard, and calls `freed` for each slot that has none left. */
  reclaimFrom(shard: number, freed: (slot: number) => void): void {
    const from = HEADER_WORDS + (2 + shard) * this.blocks;
    for (let slot = 0; slot < this.blocks; slot++) {
      const holds = Atomics.exchange(this.words, from + slot, 0);
      if (holds > 0 && Atomics.sub(this.words, HEADER_WORDS + slot, holds) === holds) freed(slot);
    }
  }

  /** Returns a free slot to its owner through a lock-free stack. Returns true if the owner must be woken. */
  pushFreed(slot: number): boolean {
    for (;;) {
      const top = Atomics.load(this.words, FREED);
      Atomics.store(this.words, HEADER_WORDS + this.blocks + slot, top);
      if (Atomics.compareExchange(this.words, FREED, top, slot) === top) break;
    }
    return Atomics.load(this.words, WAITS) === 1 && Atomics.exchange(this.words, WAITS, 0) === 1;
  }
}
