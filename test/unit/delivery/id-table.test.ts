/** The table of ids, the timing wheel and the extended entries of an index, against plain models. */
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { DEFERRED_START, numberOfShelf, timedShelf } from '../../../src/core/delivery/deferred.ts';
import { IdTable } from '../../../src/core/delivery/id-table.ts';
import { Block, unpackEntries } from '../../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { id } from '../../../src/model/ids.ts';
import { seedOf } from '../../support/seeds.ts';

test('the table has exactly the pairs that were added and not deleted, and shrinks with them', (t) => {
  const random = new SeededRandom(seedOf(1));
  const table = new IdTable(() => true);
  const hashes = Array.from({ length: 3_000 }, () => 1 + random.below(2 ** 32 - 1));
  const pairs: [number, number][] = [];
  const check = (): void => {
    const model = Map.groupBy(pairs, ([hash]) => hash);
    const wrong = hashes.filter(
      (hash) => `${table.offsetsOf(hash).toSorted()}` !== `${(model.get(hash) ?? []).map(([, at]) => at >>> 0).sort()}`,
    );
    t.deepEqual([wrong, table.size], [[], pairs.length]);
  };
  for (const share of [0.8, 0.5, 0]) {
    for (let step = 0; step < 20_000; step++)
      if (random.chance(share)) {
        const pair: [number, number] = [hashes[random.below(hashes.length)] as number, random.below(2 ** 31) * 5];
        pairs.push(pair);
        table.add(...pair);
      } else if (pairs.length > 0)
        table.delete(...(pairs.splice(random.below(pairs.length), 1)[0] as [number, number]));
    check();
  }
  t.true(table.bytes < 8_000);
});

test('the table refuses to grow without memory, and refuses ids that collide', (t) => {
  const filled = (table: IdTable, hashOf: (n: number) => number): number => {
    for (let n = 1; n < 100_000; n++) if (!table.add(hashOf(n), n)) return n;
    return Number.POSITIVE_INFINITY;
  };
  t.true(filled(new IdTable(() => false), (n) => n) < 10);
  t.true(filled(new IdTable(() => true), () => 7) < 3_000);
});

test('a message leaves the wheel no earlier than it is due, within 8 ms, and after few moves', (t) => {
  const random = new SeededRandom(seedOf(2));
  for (let round = 0; round < 5_000; round++) {
    let now = 1_700_000_000_000 + random.below(2 ** 30);
    const dueAt = now + Math.ceil(2 ** random.between(0, 36));
    let moves = 0;
    for (
      let shelf = timedShelf('delayed', dueAt, now);
      shelf !== undefined;
      shelf = timedShelf('delayed', dueAt, now)
    ) {
      if (numberOfShelf(shelf) <= now || ++moves > 10) return t.fail(`${shelf} for ${dueAt} at ${now}`);
      now = numberOfShelf(shelf);
    }
    if (now >= dueAt + 8) return t.fail(`${dueAt} is released at ${now}`);
  }
  t.pass();
});

test('a block keeps any mix of plain entries, hashes and pasts', (t) => {
  const random = new SeededRandom(seedOf(3));
  const texts = ['', 'timeout', '\ufeffé\n😀', '€'.repeat(1_000)];
  const text = (): string => texts[random.below(texts.length)] as string;
  const entries = Array.from({ length: 500 }, (_, index): IndexEntry => {
    const [deliveries, stalls, leaseId] = [random.below(1e6), random.below(3), random.below(2 ** 31) * 1_000];
    const past = { home: random.below(256) * 2 ** 44, dueAt: leaseId + 5, deliveries, stalls, leaseId };
    return {
      ...{ position: DEFERRED_START + index, log: id(64), logOffset: random.below(1e9), size: 5, expiresAt: 0 },
      ...{ tag: random.below(1e6), transient: false },
      ...(random.chance(0.6) && { idHash: random.below(2) * (2 ** 32 - 1) }),
      ...(random.chance(0.6) && { past: { ...past, error: text(), history: text() } }),
    };
  });
  const block = Block.of(entries);
  for (let shifted = 0; shifted < 50; shifted++) {
    t.deepEqual(unpackEntries(block.stored()).slice(0, 20), entries.slice(shifted, shifted + 20));
    t.true(block.stored().length <= block.storedBytes);
    block.shift();
  }
  t.deepEqual(block.entries(), entries.slice(50));
});
