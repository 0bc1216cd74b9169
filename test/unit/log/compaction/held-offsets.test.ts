/** The bitmap of the offsets that erasure must keep. */
import test from 'ava';
import fc from 'fast-check';
import {
  bitsOf,
  byWindow,
  hold,
  holdsAll,
  isHeld,
  noneHeld,
} from '../../../../src/core/log/compaction/held-offsets.ts';

const BASE = 2 ** 40;
const offset = fc.integer({ min: BASE, max: BASE + 80 });
const span = fc.tuple(offset, offset).map(([a, b]) => ({ log: 64, from: Math.min(a, b), before: Math.max(a, b) + 1 }));

test('exactly the marked offsets of a range are held, and all offsets outside it', (t) => {
  fc.assert(
    fc.property(span, fc.array(span, { maxLength: 4 }), (range, marked) => {
      const held = noneHeld(range);
      for (const { from, before } of marked) hold(held, from, before);
      const offsets = Array.from({ length: 90 }, (_, index) => BASE - 4 + index);
      const expected = offsets.map(
        (one) =>
          one < range.from || one >= range.before || marked.some(({ from, before }) => from <= one && one < before),
      );
      t.deepEqual(
        offsets.map((one) => isHeld(held, 64, one)),
        expected,
      );
      t.is(holdsAll(held), !expected.includes(false));
      t.true(isHeld(held, 65, range.from));
    }),
  );
});

test('the bits of a part change only with its own offsets', (t) => {
  fc.assert(
    fc.property(span, offset, (part, marked) => {
      const held = noneHeld({ log: 64, from: BASE, before: BASE + 81 });
      hold(held, marked);
      t.is(
        bitsOf(held, part).some((byte) => byte !== 0),
        part.from <= marked && marked < part.before,
      );
    }),
  );
});

test('a long range is split at the ends of windows', (t) => {
  t.deepEqual(
    [...byWindow({ log: 64, from: 5, before: 2 ** 23 + 1 })].map(({ from, before }) => [from, before]),
    [
      [5, 2 ** 22],
      [2 ** 22, 2 ** 23],
      [2 ** 23, 2 ** 23 + 1],
    ],
  );
});
