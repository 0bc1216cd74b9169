/** The index of retained messages against a map, with so few open blocks that most operations pack and unpack. */
import { deepStrictEqual } from 'node:assert';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { type Retained, RetainedIndex, unpack } from '../../../src/core/routing/retained-index.ts';
import { id } from '../../../src/model/ids.ts';
import { filterMatches, isFilter } from '../../../src/model/mqtt/topics.ts';
import { seedOf } from '../../support/seeds.ts';

/** `-` sorts before the slash and `0` right after it. The two emoji share their first UTF-16 unit. */
const LEVELS = ['a', 'a-', 'a0', 'b', '', '$s', '😀', '😁'];
const byName = (a: Retained, b: Retained): number => (a.name < b.name ? -1 : 1);

function entryOf(name: string, random: SeededRandom): Retained {
  return {
    name,
    qos: random.below(3),
    expiresAt: random.chance(0.02) ? 1 + random.below(100) : Number.POSITIVE_INFINITY,
    topic: id(random.chance(0.01) ? 2 : 1),
    log: id(random.below(200)),
    offset: random.below(2) * 2 ** 40 + random.below(1_000) - 1,
    sourceLog: id(random.below(200)),
    sourceOffset: random.below(1_000) - 500,
    user: [undefined, 'alice', 'bob'][random.below(3)],
    ...(random.chance(0.05) && { bytes: 1 + random.below(2 ** 28) }),
  };
}

test('the index agrees with a map after any changes, and frees all its memory', (t) => {
  const random = new SeededRandom(seedOf(1883));
  const path = (levels: readonly string[]): string =>
    Array.from({ length: 1 + random.below(3) }, () => levels[random.below(levels.length)]).join('/');
  const index = new RetainedIndex(2);
  const stored = new Map<string, Retained>();
  const where = (keep: (entry: Retained) => boolean): Retained[] => [...stored.values()].filter(keep).sort(byName);
  for (let step = 0; step < 3_000; step++) {
    const entry = entryOf(path(LEVELS) || 'a', random);
    deepStrictEqual(index.get(entry.name), stored.get(entry.name));
    if (random.chance(step < 2_000 ? 0.8 : 0.1)) index.set(stored.set(entry.name, entry).get(entry.name) as Retained);
    else if (stored.delete(entry.name)) index.delete(entry.name);
    const filter = path([...LEVELS, '+', '+', '+', '#', '#']);
    if (step % 5 > 0 || !isFilter(filter)) continue;
    const found: Retained[] = [];
    Array.from(index.match(filter, (one) => found.push(one)));
    deepStrictEqual(
      found.sort(byName),
      where(({ name }) => filterMatches(filter, name)),
      filter,
    );
    if (step % 100 > 0) continue;
    deepStrictEqual(
      [...index.stale(50, (topic) => topic === 1)],
      where((one) => one.expiresAt < 50 || one.topic === 2),
    );
    const sums = new Map<number, number>();
    for (const { sourceLog, bytes } of stored.values())
      if (bytes) sums.set(sourceLog, (sums.get(sourceLog) ?? 0) + bytes);
    deepStrictEqual(index.bytesBySource, sums);
    const asUtf8 = [...index.packed()].map((block) => ({ ...block, text: Buffer.from(block.text).toString() }));
    deepStrictEqual(
      asUtf8.flatMap(unpack),
      where(() => true),
    );
  }
  t.is(index.size, stored.size);
  for (const name of stored.keys()) index.delete(name);
  t.deepEqual([index.size, index.bytes, index.bytesBySource.size], [0, 0, 0]);
});

test('an entry of a fleet takes less than 35 bytes', (t) => {
  const index = new RetainedIndex(4);
  const place = {
    qos: 1,
    expiresAt: Number.POSITIVE_INFINITY,
    topic: id(1),
    log: id(70),
    sourceLog: id(71),
  } as Retained;
  for (let offset = 0; offset < 20_000; offset++)
    index.set({ ...place, name: `fleet/eu-west/${offset >> 3}/s${offset % 8}`, offset, sourceOffset: offset });
  t.true(index.bytes / index.size < 35, String(index.bytes / index.size));
});

for (const filter of ['#', 'a/+', 'a/+/#'])
  test(`a search for ${filter} pauses after each block, and finds each lasting name once while others change`, (t) => {
    const random = new SeededRandom(seedOf(7));
    const index = new RetainedIndex(2);
    const lasting = Array.from({ length: 1_000 }, (_, number) => `a/${number}`).sort();
    for (const name of lasting) index.set(entryOf(name, random));
    const found: string[] = [];
    let seen = 0;
    for (const _ of index.match(filter, ({ name }) => found.push(name))) {
      t.true(found.length - seen <= 64);
      seen = found.length;
      for (let left = 50; left > 0; left--) index.set(entryOf(`a/${random.below(1_000)}x`, random));
      for (let left = 50; left > 0; left--) index.delete(`a/${random.below(1_000)}x`);
    }
    t.deepEqual(
      found.filter((name) => !name.endsWith('x')),
      lasting,
    );
  });

test('few blocks of long names stay open', (t) => {
  const random = new SeededRandom(seedOf(7));
  const index = new RetainedIndex();
  for (let number = 0; number < 3_000; number++) index.set(entryOf(`${'x'.repeat(2_000)}${number}`, random));
  t.true(index.bytes < 6e6, String(index.bytes));
});
