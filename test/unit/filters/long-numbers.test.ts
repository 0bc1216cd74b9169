/** A long literal is compared by its digits. */
import test from 'ava';
import fc from 'fast-check';
import { compileFilter } from '../../../src/filter/filter.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { seedOf } from '../../support/seeds.ts';

const spell = (unscaled: bigint, scale: number): string[] => [
  `${unscaled}e-${scale}`,
  `${unscaled}0`.replace(new RegExp(`\\d{${scale + 1}}$`), '.$&'),
];

test('fields and headers compare with a long literal as whole numbers do', (t) => {
  const cases = fc.tuple(fc.bigInt(10n ** 17n, 10n ** 30n), fc.constantFrom(1n, -1n), fc.bigInt(-1n, 1n), fc.nat(15));
  for (const [size, sign, step, scale] of fc.sample(cases, { seed: seedOf(67), numRuns: 100 }))
    for (const literal of spell(size * sign, scale))
      for (const number of spell(size * sign + step, scale))
        for (const [text, expected] of Object.entries({
          [`$.n = ${literal}`]: step === 0n,
          [`${literal} < n`]: step > 0n,
          [`-$.n >= -(${literal})`]: step <= 0n,
          [`$.n IN (1, ${literal}, -1e40)`]: step === 0n,
          [`n NOT BETWEEN ${literal} AND 1e40`]: step < 0n,
        })) {
          const filter = compileFilter(text);
          const message = { headers: [textHeader('n', number)], value: Buffer.from(`{"n":${number}}`) };
          t.is(filter.ok && filter.value(message), expected, `${text} for ${number}`);
        }
});
