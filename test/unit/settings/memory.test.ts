/** Tests that the memory plan stays within the setting and gives each part its minimum. */
import test from 'ava';
import fc from 'fast-check';
import { createArena } from '../../../runtime/memory/arena-memory.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import { minimumMemory, planMemory } from '../../../src/settings/memory.ts';

test('for any setting, the parts fit in the total and meet their minimums', (t) => {
  const anything = fc.record({ shards: fc.integer({ min: 1, max: 64 }), more: fc.integer({ min: 0, max: 2 ** 40 }) });
  fc.assert(
    fc.property(anything, ({ shards, more }) => {
      const memory = minimumMemory(shards) + more;
      const { arenaBytes, oldHeapMib, youngHeapMib, ringBytes } = planMemory(memory, shards);
      const table = (4 * (2 + shards) * arenaBytes) / 4_096;
      const shared = shards * (arenaBytes + table + (oldHeapMib + youngHeapMib) * MIB);
      const rings = 2 * shards * (shards - 1) * ringBytes;
      t.true(shared + rings + 100 * MIB + shards * 20 * MIB < memory, 'memory is left for Node itself');
      t.true(arenaBytes >= 31 * MIB && oldHeapMib >= 52, `${arenaBytes} ${oldHeapMib}`);
      const isMost = arenaBytes === 4 * GIB - MIB;
      t.true(isMost || shared > 0.9 * (memory - minimumMemory(shards)), 'surplus memory goes to the shards');
    }),
  );
});

test('the arena size stays allocatable for very large memory settings', (t) => {
  for (const memory of [8 * GIB, 1024 * GIB]) {
    const { arenaBytes } = planMemory(memory, 1);
    t.true(arenaBytes > 3 * GIB);
    t.is(createArena(arenaBytes).pages.byteLength, arenaBytes);
  }
});
