/** Permission patterns become rules that never cover more, and JSON survives the way through a field table. */
import test from 'ava';
import fc from 'fast-check';
import { isPattern, type NameSet, translate } from '../../../src/admin/rabbitmq/patterns.ts';
import { safePattern } from '../../../src/model/safe-pattern.ts';
import { tableFromJson, tableToJson } from '../../../src/protocols/amqp/json.ts';
import { seedOf } from '../../support/seeds.ts';

const shown = (sets: readonly NameSet[]): string =>
  sets.map(({ name, prefix }) => name + (prefix ? '*' : '')).join(' ');

test('common patterns become names and prefixes', (t) => {
  const cases: [pattern: string, allowed: string, excepted: string, isExact: boolean][] = [
    ['.*', '*', '', true],
    ['^.+$', '*', '', true],
    ['', '', '', true],
    ['^$', '', '', true],
    ['^(amq\\.gen.*|amq\\.default)$', 'amq.gen* amq.default', '', true],
    ['^app[._-]', 'app.* app_* app-*', '', true],
    ['^jobs?$|^log-.+', 'job jobs log-*', 'log-', true],
    ['^(?!amq\\.|secret$).*', '*', 'amq.* secret', true],
    ['^app.events$', 'app.events', '', false],
    ['orders.*', 'orders*', '', false],
    ['^a-.*-b$|^c', 'c*', '', false],
    ['^café', 'café*', '', true],
    ['^café?', '', '', false],
    ['^caf[eé]$', '', '', false],
    ['(?i)^app', '', '', false],
    ['^q\\d+', '', '', false],
  ];
  for (const [pattern, ...expected] of cases) {
    const { allowed, excepted, isExact } = translate(pattern);
    t.deepEqual([shown(allowed), shown(excepted), isExact], expected, pattern);
  }
});

const PIECES = [
  'a',
  'b',
  '\\.',
  '.',
  '.*',
  '.+',
  '^',
  '^',
  '$',
  '|',
  '(',
  '(?:',
  ')',
  '?',
  '*',
  '+',
  '{2}',
  '[ab]',
  '[^a]',
  '\\w',
  '^(?!',
];
const patterns = fc.array(fc.constantFrom(...PIECES), { minLength: 1, maxLength: 7 }).map((pieces) => pieces.join(''));
const namesUpTo = (length: number): string[] =>
  length === 0 ? [] : [...'ab.'].flatMap((char) => [char, ...namesUpTo(length - 1).map((rest) => char + rest)]);

test('rules cover only names that the pattern matches, and all of them if they claim to be exact', (t) => {
  const names = namesUpTo(4);
  const agrees = (pattern: string): boolean => {
    const { allowed, excepted, isExact } = translate(pattern);
    const expression = new RegExp(pattern);
    return names.every((name) => {
      const covers = (set: NameSet): boolean => (set.prefix ? name.startsWith(set.name) : name === set.name);
      const isCovered = allowed.some(covers) && !excepted.some(covers);
      return isCovered === expression.test(name) || (!isCovered && !isExact);
    });
  };
  t.notThrows(() => fc.assert(fc.property(patterns.filter(isPattern), agrees), { seed: seedOf(1), numRuns: 20_000 }));
});

test('patterns that could backtrack for long are refused, and any text gets an answer', (t) => {
  for (const pattern of [
    '^[a-z]+(-[a-z]+)*\\.dlq$',
    '^(\\w+\\.)+zz$',
    '^(a|b)*zz',
    '(?i)\\A[[:alpha:]]+\\z',
    '.*',
    '^(a|b)\\..*\\.dlq$',
    '^(?!amq\\.).*',
  ])
    t.true(safePattern(pattern).ok, pattern);
  for (const pattern of ['(a+)+$', '(\\w+a)+$', '(a|)*b', '(a[a-z]*)*$', '(a|a)*b', '.*.*.*.*x', '(a)\\1', '('])
    t.false(safePattern(pattern).ok, pattern);
  const answers = (text: string): boolean => typeof safePattern(text).ok === typeof translate(text).isExact;
  fc.assert(fc.property(fc.oneof(patterns, fc.string()), answers), { seed: seedOf(1), numRuns: 2_000 });
});

test('a JSON object is the same after a field table', (t) => {
  const tables = fc.dictionary(fc.string(), fc.jsonValue({ maxDepth: 3 })).map((table) => JSON.stringify(table));
  const survives = (text: string): boolean => JSON.stringify(tableToJson(tableFromJson(JSON.parse(text)))) === text;
  t.notThrows(() => fc.assert(fc.property(tables, survives), { seed: seedOf(1), numRuns: 500 }));
});
