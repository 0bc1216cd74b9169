/**
 * Divides the `memory` setting so that the process's resident memory stays below it:
 * memory = process + rings + shards × (thread + pool thread + heap + arena + arena block table)
 */
import type { HeapPlan } from '../model/budgets/heap-account.ts';
import { BATCH_BYTES_MAX, BLOCK_BYTES, GIB, KIB, MIB } from '../model/limits.ts';

/** Memory sizes for one shard. */
export interface MemoryPlan {
  /** Arena pages become resident on first use and are never returned to the OS. */
  readonly arenaBytes: number;
  /** Limit of V8's old generation. A worker that exceeds it is terminated and replaced. */
  readonly oldHeapMib: number;
  /** Limit of V8's young generation, which is three times the semi-space size. */
  readonly youngHeapMib: number;
  readonly heap: HeapPlan;
  /** Size of each ring buffer between shards; a power of two. */
  readonly ringBytes: number;
}

/**
 * Process overhead without shards: Node, the main thread, thread pools and compilation. Measured at 65 MiB with a warm
 * compile cache, 85 MiB with a cold one and 100 MiB at peak. The rest allows for memory that the allocator retains.
 */
const PROCESS_BYTES = 114 * MIB;
/**
 * Overhead of an idle shard thread. Measured at 26 MiB (warm compile cache) to 35 MiB (cold), including 10 MiB of heap.
 */
const THREAD_BYTES = 24 * MIB;
/**
 * Allowance for a shard's pool thread. It uses 20 MiB during compaction, but pool threads start on demand and rarely
 * all run at once.
 */
const POOL_THREAD_BYTES = 12 * MIB;
/** The part of the heap that is the young generation. */
const YOUNG_HEAP_BYTES = 12 * MIB;
/**
 * An arena that can spare this much gives it to the young generation. Fewer of the requests that wait for the disk then
 * survive a collection.
 */
const YOUNG_EXTRA_BYTES = 36 * MIB;
/** Minimum heap that a shard needs for topic metadata. */
const HEAP_BYTES_MIN = 64 * MIB;
/** Minimum arena that fits the journal's buffers and one maximum-size frame. */
const ARENA_BYTES_MIN = 32 * MIB;
/** An arena is a WebAssembly memory, which is limited to 4 GiB. Any surplus is left to the page cache. */
const ARENA_BYTES_MAX = 4 * GIB - MIB;
/** Fraction of a shard's memory that goes to its heap. The rest goes to its arena. */
const HEAP_SHARE = 0.4;
/**
 * V8 ends a thread whose old generation reaches its limit, so state is planned for this fraction of it. The rest takes
 * garbage, peaks and the reserves of a full account.
 */
const PLANNED_SHARE = 0.8;
/** The allowances above are peaks that do not coincide, so the limits of the old generations overlap this much of them. */
const PROCESS_OVERLAP_BYTES = 14 * MIB;
const THREAD_OVERLAP_BYTES = 15 * MIB;
/** Old generation of an idle shard. */
const IDLE_HEAP_BYTES = 20 * MIB;
/** What an idle shard needs in addition on a cluster node. */
const CLUSTER_HEAP_BYTES = 8 * MIB;
/** Fixed words per block in an arena's block table. Each shard adds one more (runtime/memory/arena-memory.ts). */
const TABLE_WORDS = 2;
const WORD_BYTES = 4;

/** The number of rings grows quadratically with the shard count, so large nodes use smaller rings. */
const ringBytesOf = (shards: number): number => (shards <= 8 ? MIB : 256 * KIB);
/** Each ordered pair of shards has a request ring and a reply ring. */
const allRings = (shards: number): number => 2 * shards * (shards - 1) * ringBytesOf(shards);
/** Bytes of memory needed per arena byte, including the block table. */
const withTable = (shards: number): number => 1 + (WORD_BYTES * (TABLE_WORDS + shards)) / BLOCK_BYTES;
/** Overhead that is subtracted before memory is divided among the shards. */
const fixedBytes = (shards: number): number =>
  PROCESS_BYTES + shards * (THREAD_BYTES + POOL_THREAD_BYTES) + allRings(shards);

/** Minimum memory for this many shards, in bytes, rounded up to a whole MiB. */
export function minimumMemory(shards: number): number {
  const share = HEAP_BYTES_MIN + ARENA_BYTES_MIN * withTable(shards);
  return Math.ceil((fixedBytes(shards) + shards * share) / MIB) * MIB;
}

/** With less, a shard has little room for state, and its young generation is too small for the requests in flight. */
const DEFAULT_SHARD_BYTES = GIB;
/** There are no more queue coordinators, and every further shard adds to the rings and to the links between nodes. */
const DEFAULT_SHARDS_MAX = 16;

/** The default of the `memory` setting on a machine with `availableBytes`. The rest is left to the page cache. */
export function defaultMemory(availableBytes: number, shards: number): number {
  const share = Math.floor(availableBytes / (shards === 1 ? 4 : 2) / MIB) * MIB;
  return Math.max(minimumMemory(shards), Math.min(shards * DEFAULT_SHARD_BYTES, share));
}

/**
 * The default of the `shards` setting. The count of cores includes hyperthreads, and the kernel, the disk threads and the
 * garbage collector need cores too. A container may see all cores of a large host, but little of its memory.
 * @param memory the most that the node may take.
 */
export const defaultShards = (cores: number, memory: number): number =>
  Math.max(1, Math.floor(Math.min(DEFAULT_SHARDS_MAX, cores / 2, memory / DEFAULT_SHARD_BYTES)));

export const CONNECTIONS_MAX = 1_000_000;
const CONNECTIONS_PER_GIB = 20_000;

/** The default of `limits.connections`. The heap account refuses connections at about the same number. */
export const defaultConnections = (memory: number): number =>
  Math.min(CONNECTIONS_MAX, CONNECTIONS_PER_GIB * Math.max(1, Math.floor(memory / GIB)));

/** Incoming frames may use half of an arena, so that clients cannot starve the log of memory. */
export const frameBudgetOf = (arenaBytes: number): number => arenaBytes / 2;

/** The arena must hold a request, its copy in the log and the previous batch at the same time, beside the journal's data. */
const BATCHES_PER_ARENA = 4;

/** Largest batch that a shard can handle. */
export const batchLimitOf = (arenaBytes: number): number =>
  Math.min(BATCH_BYTES_MAX, Math.floor(Math.max(arenaBytes, ARENA_BYTES_MIN) / BATCHES_PER_ARENA / MIB) * MIB);

/** @param memory at least {@link minimumMemory}. */
export function planMemory(memory: number, shards: number, clustered = false): MemoryPlan {
  const share = (memory - fixedBytes(shards)) / shards;
  const heap = Math.max(HEAP_BYTES_MIN, share * HEAP_SHARE);
  const arenaIn = (bytes: number): number =>
    Math.min(ARENA_BYTES_MAX, Math.floor(bytes / withTable(shards) / MIB) * MIB);
  const extra = batchLimitOf(arenaIn(share - heap - YOUNG_EXTRA_BYTES)) === BATCH_BYTES_MAX ? YOUNG_EXTRA_BYTES : 0;
  const wanted = heap - YOUNG_HEAP_BYTES;
  const spare = Math.max(0, share - heap - extra - (BATCHES_PER_ARENA * BATCH_BYTES_MAX + MIB) * withTable(shards));
  const headroom = Math.min(spare, wanted / PLANNED_SHARE - wanted);
  const oldBytes = wanted + headroom + THREAD_OVERLAP_BYTES + PROCESS_OVERLAP_BYTES / shards;
  const heapBytes = Math.floor(Math.min(wanted, PLANNED_SHARE * oldBytes));
  return {
    arenaBytes: arenaIn(share - heap - extra - headroom),
    oldHeapMib: Math.floor(oldBytes / MIB),
    youngHeapMib: (YOUNG_HEAP_BYTES + extra) / MIB,
    heap: { heapBytes, accountBytes: heapBytes - IDLE_HEAP_BYTES - (clustered ? CLUSTER_HEAP_BYTES : 0) },
    ringBytes: ringBytesOf(shards),
  };
}

/** The least memory, in steps of 64 MiB, that gives each shard a heap account of this size. */
export function memoryFor(accountBytes: number, shards: number, clustered: boolean): number {
  const step = 64 * MIB;
  let memory = Math.ceil(minimumMemory(shards) / step) * step;
  while (planMemory(memory, shards, clustered).heap.accountBytes < accountBytes) memory += step;
  return memory;
}

/** Memory that is chosen for a data folder leaves room for clients beside its state. */
export const ROOM_FACTOR = 1.25;

/** The state of the fullest shard, given that of each in MiB. For another number of shards, it is assumed to spread evenly. */
export const stateBytesOf = (sizes: readonly number[], shards: number): number =>
  MIB * (sizes.length === shards ? Math.max(...sizes) : sizes.reduce((sum, each) => sum + each, 0) / shards);
