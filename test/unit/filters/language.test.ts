/** The filter language: its truth table, errors and limits. */
import test from 'ava';
import fc from 'fast-check';
import { compileFilter, headerSetFilter, tagFilter } from '../../../src/filter/filter.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { seedOf } from '../../support/seeds.ts';

const SAMPLE = { tag: 'paid', n: '10', price: '2.50', name: "o'neil", ok: 'true', big: '9007199254740993', 'a-b': 'x' };

function matches(expression: string, headers: Record<string, string> = SAMPLE): boolean {
  const filter = compileFilter(expression);
  if (!filter.ok) throw new Error(filter.fault.message);
  return filter.value({ headers: Object.entries(headers).map(([name, value]) => textHeader(name, value)) });
}

/** Kleene's logic as numbers: 0 is false, 0.5 unknown and 1 true. */
const truthOf = (expression: string): number =>
  (1 + Number(matches(expression)) - Number(matches(`NOT (${expression})`))) / 2;

const TABLE = new Map([
  [
    1,
    [
      "TAGS = 'paid'",
      'n > 9',
      'n >= 1e1',
      'price = 2.5',
      'price < n',
      'n between -1 and 10',
      'n IN (1, 10)',
      "name = 'o''neil'",
      "name CONTAINS 'ne'",
      "name NOT STARTSWITH 'n'",
      "name ENDSWITH 'il'",
      'ok = TRUE',
      'constructor IS NULL',
      'big > 9007199254740992',
      `"a-b" <> 'y'`,
      'TRUE OR TRUE AND FALSE',
      "n > '9'",
      "tag BETWEEN 'pa' AND 'pb'",
      "'a' < tag",
      'n = 10L',
      'n = /* ten */ 10 -- exactly\n',
      '-n < - 9',
      '(n) >= +(10)',
      '(n > 1) = TRUE',
      'ok',
    ],
  ],
  [
    0,
    [
      "tag = 'PAID'",
      "price = '2.5'",
      'n <= 9',
      'n != 10',
      'n NOT BETWEEN 1 AND 10',
      "tag NOT IN ('paid')",
      '__proto__ IS NOT NULL',
      'NOT FALSE AND FALSE',
      'NOT ok',
    ],
  ],
  [0.5, ['missing = 1', "missing NOT IN ('a')", 'name > 1', 'n = NULL', 'n = TRUE', "missing CONTAINS ''"]],
]);
const ROWS = [...TABLE].flatMap(([truth, expressions]) => expressions.map((text) => ({ text, truth })));
type Row = (typeof ROWS)[number];

test('predicates are true, false or unknown', (t) => {
  for (const { text, truth } of ROWS) t.is(truthOf(text), truth, text);
});

test('AND, OR and NOT follow three-valued logic', (t) => {
  const { row } = fc.letrec<{ row: Row }>((tie) => {
    const joined = (word: string, combine: typeof Math.min) =>
      fc
        .tuple(tie('row'), tie('row'))
        .map(([a, b]) => ({ text: `(${a.text}) ${word} (${b.text})`, truth: combine(a.truth, b.truth) }));
    const negated = tie('row').map(({ text, truth }) => ({ text: `NOT (${text})`, truth: 1 - truth }));
    return {
      row: fc.oneof(
        { maxDepth: 5 },
        fc.constantFrom(...ROWS),
        joined('AND', Math.min),
        joined('OR', Math.max),
        negated,
      ),
    };
  });
  fc.assert(
    fc.property(row, ({ text, truth }) => t.is(truthOf(text), truth)),
    { seed: seedOf(1), numRuns: 300 },
  );
});

test('an invalid or oversized expression is rejected with its position', (t) => {
  const cases = [
    ['n >', /position 4: expected a name or a value, got the end/],
    ["n = 'a", /position 5: the quote is not closed/],
    ["'a'", /position 4: expected an operator/],
    ['n = 1 /* open', /position 7: the comment is not closed/],
    ['- '.repeat(50_000), /more than 32 levels/],
    ['a-b = 1', /position 2: .*double quotes/],
    ['n = 1 n', /position 7: expected AND, OR/],
    ['('.repeat(100_000), /position 34: more than 32 levels/],
    [Array(2_049).fill('n=1').join(' OR '), /more than 2048 conditions/],
    [`n IN (${Array(20_001).fill(1)})`, /more than 20000 list values/],
    [' '.repeat(200_000), /the limit is 131072/],
  ] as const;
  for (const [expression, message] of cases) t.throws(() => matches(expression), { message });
});

test('a mutated expression either evaluates or names a position', (t) => {
  fc.assert(
    fc.property(fc.constantFrom(...ROWS), fc.nat(25), fc.string({ maxLength: 3 }), ({ text }, at, noise) => {
      const expression = text.slice(0, at) + noise + text.slice(at + 1);
      const filter = compileFilter(expression);
      if (filter.ok) t.true([0, 0.5, 1].includes(truthOf(expression)));
      else t.regex(filter.fault.message, /^invalid filter at position \d+: /);
    }),
    { seed: seedOf(2), numRuns: 2_000 },
  );
});

test('tags and header sets match exactly, whatever their characters', (t) => {
  t.deepEqual(
    ['*', 'new || paid', 'pai'].map((tags) => matches(tagFilter(tags))),
    [true, true, false],
  );
  const values = Array.from({ length: 500 }, (_, index) => String(index).padStart(256, 'x'));
  t.true(matches(headerSetFilter('stream', values), { stream: values[499] as string }));
  fc.assert(
    fc.property(fc.string(), fc.string(), (name, value) => {
      const filter = headerSetFilter(name, [value]);
      return matches(filter, { [name]: value }) && !matches(filter, { [name]: `${value}'` });
    }),
    { seed: seedOf(3) },
  );
});
