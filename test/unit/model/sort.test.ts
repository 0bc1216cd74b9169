/** The selection of a list's first page. */
import { deepStrictEqual } from 'node:assert';
import test from 'ava';
import fc from 'fast-check';
import { firstOf } from '../../../src/base/sort.ts';
import { seedOf } from '../../support/seeds.ts';

test('the first items are those of a stable sort', (t) => {
  const compare = (a: { key: number }, b: { key: number }): number => a.key - b.key;
  const property = fc.property(fc.array(fc.nat(9), { size: 'medium' }), fc.nat(12), (keys, count) => {
    const items = keys.map((key, index) => ({ key, index }));
    deepStrictEqual(firstOf(items, count, compare), items.toSorted(compare).slice(0, count));
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1) }));
});

test('a page of 50 takes fewer than two comparisons for each of 10,000 shuffled items', (t) => {
  let comparisons = 0;
  const items = Array.from({ length: 10_000 }, (_, index) => (index * 7_919) % 10_000);
  t.is(firstOf(items, 50, (a, b) => ++comparisons && a - b).at(-1), 49);
  t.true(comparisons < 2 * items.length, `${comparisons} comparisons`);
});
