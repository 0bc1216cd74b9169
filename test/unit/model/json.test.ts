/** The nesting limit of JSON, and numbers that keep their digits. */
import test from 'ava';
import fc from 'fast-check';
import { JSON_DEPTH_MAX, nestsTooDeep, parseExact, stringifyExact } from '../../../src/base/json.ts';
import { seedOf } from '../../support/seeds.ts';

test('ordinary JSON is parsed and written as by the built-in functions', (t) => {
  const property = fc.property(fc.json(), (text) => {
    t.deepEqual(parseExact(text), JSON.parse(text));
    t.is(stringifyExact(parseExact(text)), JSON.stringify(JSON.parse(text)));
  });
  fc.assert(property, { seed: seedOf(1) });
});

test('numbers keep their digits next to strings that look like them', (t) => {
  const property = fc.property(fc.bigInt(-(2n ** 64n), 2n ** 64n), fc.string(), (number, text) => {
    const json = `{"a":[${number},"${number}",${JSON.stringify(text)}],"__proto__":1.${'0'.repeat(20)}1,"b":1e999}`;
    t.is(stringifyExact(parseExact(json)), json);
  });
  fc.assert(property, { seed: seedOf(1) });
  t.deepEqual(parseExact('[1.7e12, 0.50000000000000000000, -0e5]'), [1.7e12, 0.5, -0]);
});

test('the canonical form ignores the order of members and the spelling of numbers', (t) => {
  const canonical = (text: string) => stringifyExact(parseExact(text), true);
  t.is(canonical('{"b":1.0,"a":92233720368547758070}'), canonical('{"a":9.223372036854775807E19,"b":1}'));
  t.not(canonical('9223372036854775807'), canonical('9223372036854775806'));
});

test('only brackets outside strings count as nesting', (t) => {
  const nested = (depth: number, inner = '') => '['.repeat(depth) + inner + ']'.repeat(depth);
  t.false(nestsTooDeep(nested(JSON_DEPTH_MAX, JSON.stringify('\\"[{'))));
  t.true(nestsTooDeep(nested(JSON_DEPTH_MAX, '"]]\\\\",{}')));
});
