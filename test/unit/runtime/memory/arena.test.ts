/** Arena allocation and reference counting, within and across shards. */
import test from 'ava';
import fc from 'fast-check';
import { Arena } from '../../../../runtime/memory/arena.ts';
import { ArenaMap } from '../../../../runtime/memory/arena-map.ts';
import { createArena, resetArena } from '../../../../runtime/memory/arena-memory.ts';
import type { KernelArenaRef } from '../../../../runtime/memory/arena-ref.ts';
import { BLOCK_BYTES, KIB, MIB } from '../../../../src/model/limits.ts';
import { sized } from '../../../support/long.ts';

test('references of a block or more start on a page and are exactly as long as asked for', (t) => {
  const arena = new Arena(0, createArena(MIB));
  for (const length of [BLOCK_BYTES, BLOCK_BYTES + 1, 70_000]) {
    const arenaRef = arena.allocate(length);
    t.is(arenaRef?.bytes.length, length);
    t.is((arenaRef?.bytes.byteOffset ?? 1) % BLOCK_BYTES, 0);
  }
});

test('a reference that must leave spare memory is refused without waking those who wait', (t) => {
  const arena = new Arena(0, createArena(MIB));
  const held = [];
  for (
    let arenaRef = arena.allocate(64 * KIB, 256 * KIB);
    arenaRef !== null;
    arenaRef = arena.allocate(64 * KIB, 256 * KIB)
  )
    held.push(arenaRef);
  let wakes = 0;
  arena.onSpace = () => wakes++;
  arena.awaitSpace();
  t.is(arena.allocate(64 * KIB, 256 * KIB), null);
  t.is(wakes, 0);
  held[0]?.release();
  t.not(arena.allocate(64 * KIB, 256 * KIB), null, 'a gap beside the spare memory is used');
  t.not(arena.allocate(256 * KIB), null);
  t.is(arena.allocate(64 * KIB), null);
});

test('live references never overlap, and releasing them frees their memory', (t) => {
  const step = fc.oneof(
    fc.record({ arenaRef: fc.oneof(fc.integer({ min: 1, max: 3_000 }), fc.integer({ min: 4_096, max: 300_000 })) }),
    fc.record({ release: fc.nat() }),
  );
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200 }), (steps) => {
      const arena = new Arena(0, createArena(MIB));
      const held: { arenaRef: NonNullable<ReturnType<Arena['allocate']>>; mark: number }[] = [];
      let mark = 0;
      for (const one of steps) {
        if ('arenaRef' in one) {
          const arenaRef = arena.allocate(one.arenaRef);
          if (arenaRef === null) continue;
          mark = (mark + 1) % 251;
          arenaRef.bytes.fill(mark);
          held.push({ arenaRef, mark });
        } else if (held.length > 0) {
          const [gone] = held.splice(one.release % held.length, 1);
          gone?.arenaRef.release();
        }
        for (const other of held) t.true(other.arenaRef.bytes.every((byte) => byte === other.mark));
      }
      for (const { arenaRef } of held) arenaRef.release();
      t.true(arena.bytesAllocated <= 16 * BLOCK_BYTES, 'at most the slab for small references is left');
    }),
    { numRuns: sized(8, 30) },
  );
});

test('a full arena returns null and notifies once when space is freed', (t) => {
  const arena = new Arena(0, createArena(64 * KIB));
  let notifications = 0;
  arena.onSpace = () => {
    notifications += 1;
  };
  const arenaRef = arena.allocate(64 * KIB);
  t.is(arena.allocate(BLOCK_BYTES), null);
  arena.awaitSpace();
  t.is(notifications, 0);
  arenaRef?.release();
  t.is(notifications, 1);
  arena.allocate(64 * KIB)?.release();
  t.is(notifications, 1);
});

test('a slot stays allocated until its last reference is released', (t) => {
  const arena = new Arena(0, createArena(64 * KIB));
  const first = arena.allocate(64 * KIB);
  const second = first?.retain();
  first?.release();
  t.is(arena.allocate(BLOCK_BYTES), null);
  second?.release();
  t.truthy(arena.allocate(BLOCK_BYTES));
});

test('a double release throws', (t) => {
  const arenaRef = new Arena(0, createArena(64 * KIB)).allocate(BLOCK_BYTES);
  arenaRef?.release();
  t.throws(() => arenaRef?.release(), { message: /twice/ });
});

/** Two shards that see each other's arenas. */
function pair(): { arenas: Arena[]; maps: ArenaMap[]; memories: ReturnType<typeof createArena>[]; rung: number[] } {
  const memories = [createArena(256 * KIB, 2), createArena(256 * KIB, 2)];
  const arenas = memories.map((memory, index) => new Arena(index, memory));
  const rung: number[] = [];
  const maps = arenas.map((arena) => new ArenaMap(arena, memories, (owner) => rung.push(owner)));
  return { arenas, maps, memories, rung };
}

test('releasing a reference on another shard wakes the waiting owner', (t) => {
  const { arenas, maps, rung } = pair();
  const [owner] = arenas as [Arena, Arena];
  const [here, there] = maps as [ArenaMap, ArenaMap];
  const arenaRef = owner.allocate(256 * KIB);
  if (arenaRef === null) return t.fail();
  arenaRef.bytes.fill(42);
  const adopted = there.adopt(here.describe(arenaRef, arenaRef.bytes.subarray(100, 5_100), 1));
  t.is(adopted?.bytes.length, 5_000);
  t.true(adopted?.bytes.every((byte) => byte === 42));
  t.is(there.foreignHolds(0), 1);
  let notifications = 0;
  owner.onSpace = () => {
    notifications += 1;
  };
  t.is(owner.allocate(BLOCK_BYTES), null);
  owner.awaitSpace();
  adopted?.release();
  t.is(there.foreignHolds(0), 0);
  t.deepEqual(rung, [0]);
  owner.collect();
  t.is(notifications, 1);
  t.is(owner.bytesAllocated, 0);
});

test('a descriptor is invalid after its arena is reset', (t) => {
  const { arenas, maps, memories } = pair();
  const [owner] = arenas as [Arena, Arena];
  const [here, there] = maps as [ArenaMap, ArenaMap];
  const arenaRef = owner.allocate(BLOCK_BYTES);
  if (arenaRef === null) return t.fail();
  const descriptor = here.describe(arenaRef, arenaRef.bytes, 1);
  resetArena(memories[0] as ReturnType<typeof createArena>);
  t.is(there.adopt(descriptor), null);
  const replacement = new Arena(0, memories[0] as ReturnType<typeof createArena>);
  t.is(replacement.incarnation, owner.incarnation + 1);
  t.truthy(replacement.allocate(256 * KIB), 'all of it is free again');
});

test('releasing a reference from before a reset does not affect new references', (t) => {
  const { arenas, maps, memories } = pair();
  const [owner] = arenas as [Arena, Arena];
  const [here, there] = maps as [ArenaMap, ArenaMap];
  const arenaRef = owner.allocate(BLOCK_BYTES);
  if (arenaRef === null) return t.fail();
  const late = there.adopt(here.describe(arenaRef, arenaRef.bytes, 1));
  resetArena(memories[0] as ReturnType<typeof createArena>);
  const replacement = new Arena(0, memories[0] as ReturnType<typeof createArena>);
  const fresh = replacement.allocate(BLOCK_BYTES);
  late?.release();
  replacement.collect();
  t.is(replacement.bytesAllocated, BLOCK_BYTES, 'the new holder keeps its slot');
  fresh?.release();
  t.is(replacement.bytesAllocated, 0);
});

test('the owner reclaims all references of a dead shard and keeps its own', (t) => {
  const { arenas, maps } = pair();
  const [owner] = arenas as [Arena, Arena];
  const [here, there] = maps as [ArenaMap, ArenaMap];
  const [unread, adopted, shared, passedBack] = [1, 2, 3, 4].map(() => owner.allocate(BLOCK_BYTES)) as KernelArenaRef[];
  if (!unread || !adopted || !shared || !passedBack) return t.fail();
  here.describe(unread, unread.bytes, 1);
  there.adopt(here.describe(adopted, adopted.bytes, 1))?.retain();
  const kept = shared.retain();
  there.adopt(here.describe(shared, shared.bytes, 1));
  const back = there.adopt(here.describe(passedBack, passedBack.bytes, 1)) as KernelArenaRef;
  const home = here.adopt(there.describe(back, back.bytes, 0));
  t.is(owner.bytesAllocated, 4 * BLOCK_BYTES);
  owner.reclaimFrom(1);
  t.is(owner.bytesAllocated, 2 * BLOCK_BYTES, 'two are still held at home');
  kept.release();
  home?.release();
  t.is(owner.bytesAllocated, 0);
  owner.reclaimFrom(1);
  t.is(owner.bytesAllocated, 0);
});

test('an unused slab does not block a large allocation', (t) => {
  const arena = new Arena(0, createArena(64 * BLOCK_BYTES));
  const before = arena.allocate(24 * BLOCK_BYTES);
  const small = arena.allocate(100);
  before?.release();
  small?.release();
  t.is(arena.allocate(32 * BLOCK_BYTES), null, 'the slab splits the free space');
  let notifications = 0;
  arena.onSpace = () => notifications++;
  arena.awaitSpace();
  t.is(notifications, 1);
  const long = arena.allocate(64 * BLOCK_BYTES);
  t.truthy(long);
  t.is(arena.allocate(100), null);
  arena.awaitSpace();
  long?.release();
  t.is(notifications, 2);
});
