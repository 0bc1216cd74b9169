/**
 * The memory that shards share: rings for each ordered pair, and an arena, a doorbell and an incarnation counter for
 * each shard. The main thread owns it, so it outlives any worker.
 */
import type { NodeId } from '../../src/model/ids.ts';
import { createDoorbells, Doorbell } from '../transport/doorbell.ts';
import type { LinkEnds } from '../transport/link.ts';
import { createRing, RingReader, RingWriter, resetRing } from '../transport/ring.ts';
import { type ArenaMemory, createArena, resetArena, type SharedMemory } from './arena-memory.ts';

interface LaneMemory {
  readonly requests: SharedArrayBuffer;
  readonly replies: SharedArrayBuffer;
}

export interface NodeMemory {
  readonly node: NodeId;
  readonly shards: number;
  /** Indexed by sender, then receiver; null where they are equal. */
  readonly lanes: readonly (readonly (LaneMemory | null)[])[];
  readonly arenas: readonly ArenaMemory[];
  readonly bells: SharedArrayBuffer;
  /** The last actor incarnation issued on each shard, so that a replacement worker never reuses one. */
  readonly incarnations: SharedArrayBuffer;
}

export interface CreatedMemory {
  readonly memory: NodeMemory;
  /** The arenas' WebAssembly memories, indexed by shard. */
  readonly lendable: readonly SharedMemory[];
}

export function createNodeMemory(node: NodeId, shards: number, arenaBytes: number, ringBytes: number): CreatedMemory {
  const all = Array.from({ length: shards }, (_, shard) => shard);
  const lane = (): LaneMemory => ({ requests: createRing(ringBytes), replies: createRing(ringBytes) });
  const arenas = all.map(() => createArena(arenaBytes, shards));
  const memory: NodeMemory = {
    node,
    shards,
    lanes: all.map((from) => all.map((to) => (from === to ? null : lane()))),
    arenas: arenas.map(({ pages, table }) => ({ pages, table })),
    bells: createDoorbells(shards),
    incarnations: new SharedArrayBuffer(shards * 4),
  };
  return { memory, lendable: arenas.map((arena) => arena.memory) };
}

/** Omits the rings that `shard` does not use. With many shards there are thousands, and posting them is slow. */
export function memoryOf(memory: NodeMemory, shard: number): NodeMemory {
  const lanes = memory.lanes.map((row, from) =>
    from === shard ? row : row.map((lane, to) => (to === shard ? lane : null)),
  );
  return { ...memory, lanes };
}

/** Resets a dead shard's rings and arena. No other shard may still be using them. */
export function resetShardMemory(memory: NodeMemory, shard: number): void {
  for (let other = 0; other < memory.shards; other++) {
    for (const lane of [memory.lanes[shard]?.[other], memory.lanes[other]?.[shard]]) {
      if (!lane) continue;
      resetRing(lane.requests);
      resetRing(lane.replies);
    }
  }
  resetArena(memory.arenas[shard] as ArenaMemory);
}

/** Returns shard `from`'s ends of the rings that it shares with shard `to`. */
export function linkEnds(memory: NodeMemory, from: number, to: number): LinkEnds | null {
  const out = memory.lanes[from]?.[to];
  const back = memory.lanes[to]?.[from];
  if (!out || !back) return null;
  const bell = new Doorbell(memory.bells, to);
  return {
    requestsOut: new RingWriter(out.requests),
    repliesOut: new RingWriter(out.replies),
    requestsIn: new RingReader(back.requests),
    repliesIn: new RingReader(back.replies),
    ring: () => bell.ring(),
  };
}

/** Skips 0, which is the wildcard in addresses. */
export function nextIncarnation(memory: NodeMemory, shard: number): number {
  const words = new Int32Array(memory.incarnations);
  const next = (Atomics.add(words, shard, 1) + 1) >>> 0;
  return next === 0 ? nextIncarnation(memory, shard) : next;
}
