/** Subscription patterns: RE2 syntax, agreement with JavaScript's RegExp, and bounded matching cost. */
import test from 'ava';
import fc from 'fast-check';
import { Topics } from '../../../src/core/group/groups.ts';
import { Pattern } from '../../../src/core/group/pattern.ts';
import { id } from '../../../src/model/ids.ts';
import { PATTERNS_PER_GROUP_MAX } from '../../../src/model/limits.ts';
import { MachineWorld } from '../../support/group/machine-world.ts';
import { sized } from '../../support/long.ts';

const compiled = (text: string): Pattern => {
  const pattern = Pattern.compile(text);
  if (!pattern.ok) throw new Error(pattern.fault.message);
  return pattern.value;
};

const NAMES = [
  'orders',
  'orders.eu',
  'Orders',
  'o',
  'order-1',
  'order-22',
  'payments_2024',
  '',
  '.',
  '__proto__',
  'a-b',
];

for (const text of [
  ...['orders', 'orders.*', 'order-[0-9]+', '(orders|payments).*', '[^o].*', '.*[._-].*', '\\w+', '\\d', '[\\w.]+'],
  ...['^orders$', 'order(s|-[0-9]{1,2})', 'o{0,1}r?d*', '(?:or)(?:der)s?', '[a-z]{2,}', '[]a]', '[a-]+-b', '$^', ''],
  ...['(a|b|)*', '(o|r|d|e|s)+?', 'x{3}', '__.+__', '[a-z&&b]', 'or.ers'],
])
  test(`/${text}/ matches the same names as RegExp`, (t) => {
    const pattern = Pattern.compile(text);
    const reference = new RegExp(`^(?:${text.replace('[]a]', '[\\]a]')})$`);
    for (const name of NAMES) t.is(pattern.ok && pattern.value.matches(name), reference.test(name), name);
  });

test('the i flag ignores case', (t) => {
  t.true(compiled('(?i)ORD[e-z]+').matches('orders'));
  t.false(compiled('ORD[e-z]+').matches('orders'));
});

test('quoted sections, as produced by Pattern.quote in Java, match literally', (t) => {
  const quoted = compiled('\\Qorders.\\E.*');
  t.deepEqual(
    ['orders.eu', 'orders.', 'orders-eu', 'Qorders.E'].map((name) => quoted.matches(name)),
    [true, true, false, false],
  );
  t.true(compiled('\\Qa|(b\\E+').matches('a|(bb'));
  t.true(compiled('\\Qto the end.*').matches('to the end.*'));
  t.false(Pattern.compile('\\\\Q(').ok, 'an escaped backslash does not start a quoted section');
});

const atom = fc.constantFrom('a', 'b', '.', '[ab]', '[^a]', '\\w', '-', '\\.', '(a|b)', '(?:ab)', '(a*)', '(b|)');
const piece = fc
  .tuple(atom, fc.constantFrom('', '', '*', '+', '?', '{2}', '{1,3}', '{0,}', '{1,1000}'))
  .map(([of, times]) => of + times);
const expression = fc
  .array(
    fc.oneof(
      { weight: 4, arbitrary: piece },
      { weight: 1, arbitrary: fc.constantFrom('|', '|', '\\b', '\\B', '^', '$') },
    ),
    { maxLength: 8 },
  )
  .map((parts) => parts.join(''));
const name = fc.string({ unit: fc.constantFrom('a', 'b', '.', '-'), maxLength: 12 });

test('random patterns match the same names as RegExp', (t) => {
  fc.assert(
    fc.property(expression, fc.array(name, { minLength: 5, maxLength: 20 }), (text, names) => {
      const pattern = compiled(text);
      const reference = new RegExp(`^(?:${text})$`);
      for (const each of names)
        if (pattern.matches(each) !== reference.test(each)) throw new Error(`/${text}/ and ${each}`);
    }),
    { numRuns: sized(125, 500) },
  );
  t.pass();
});

for (const text of [
  ...[
    '(a)\\1',
    '(?=a)b',
    '(?<!a)b',
    '(?>a)',
    'a**',
    '*a',
    '(a',
    'a)',
    '[a',
    '[z-a]',
    'a{3,2}',
    'a{1001}',
    '\\p{Nope}',
    '(?x)a',
    '(?i-)a',
    '\\x{110000}',
    '[a-\\d]',
    '\\',
  ],
  ...['a{1000}{1000}', '((a{100}){100}){100}', `${'('.repeat(60)}a${')'.repeat(60)}`, 'a'.repeat(1_001), '[[:nope:]]'],
])
  test(`/${text.slice(0, 30)}/ is refused`, (t) => {
    const pattern = Pattern.compile(text);
    t.is(pattern.ok ? 'taken' : pattern.fault.code, 'INVALID_PATTERN');
  });

test('arbitrary text compiles or is rejected, without throwing', (t) => {
  fc.assert(
    fc.property(
      fc.oneof(fc.string(), fc.string({ unit: fc.constantFrom(...'ab()[]{}*+?|^$\\-,12.:ipPxL') })),
      (text) => {
        const pattern = Pattern.compile(text);
        if (pattern.ok) pattern.value.matches('abab-12');
      },
    ),
    { numRuns: sized(1250, 5_000) },
  );
  t.pass();
});

test('patterns that cause catastrophic backtracking stay within the work budget', (t) => {
  for (const text of ['(a+)+b', '(a|a)*b', '(a|aa)+b', '(.*a){20}b', '(a?){100}a{100}b']) {
    const pattern = compiled(text);
    t.false(pattern.matches('a'.repeat(249)), text);
    t.false(pattern.overBudget, text);
  }
});

/** Long pseudo-random names, which drive some patterns into ever new DFA states. */
function longNames(count: number): Topics {
  const topics = new Topics();
  let state = 1;
  const letter = (): string => {
    state = (state * 48_271) % 2_147_483_647;
    return state % 2 === 0 ? 'a' : 'b';
  };
  for (let n = 1; n <= count; n++)
    topics.put({ id: id(n), name: Array.from({ length: 240 }, letter).join(''), partitions: 1 });
  return topics;
}

test('patterns with exploding DFA states are rejected, while others handle long names', (t) => {
  const topics = longNames(300);
  for (const text of ['(a|b)*a(a|b){150}', '(.*a.{100}){3}b', '((.?){30}){20}x']) {
    const found = topics.tryMatching(text);
    t.is(found.ok ? 'taken' : found.fault.code, 'INVALID_PATTERN', text);
  }
  for (const text of ['[ab]+', '.*(aba|bab).*', '(ab|ba|aa|bb){1,120}', '.*']) {
    const found = topics.tryMatching(text);
    t.is(found.ok ? found.value.size : found.fault.message, 300, text);
  }
});

test('the number of distinct patterns per group is limited', (t) => {
  const world = new MachineWorld();
  const code = (member: string, pattern: string) => world.beat({ member, epoch: 0, pattern })?.code;
  for (let n = 0; n < PATTERNS_PER_GROUP_MAX; n++) t.is(code(`m${n}`, `orders-${n}`), undefined);
  t.is(code('more', 'payments'), 'INVALID_REQUEST');
  t.is(code('more', 'orders-0'), undefined);
  t.is(
    world.beat({ member: 'more', epoch: world.group?.members.get('more')?.epoch ?? 0, pattern: 'payments' })?.code,
    'INVALID_REQUEST',
  );
});

test('cached matches follow topic creation and deletion', (t) => {
  const topics = new Topics();
  topics.put({ id: id(1), name: 'orders.eu', partitions: 1 });
  const names = (): string[] => [...topics.matching('orders\\..*').values()].map((topic) => topic.name);
  t.deepEqual(names(), ['orders.eu']);
  topics.put({ id: id(2), name: 'orders.us', partitions: 1 });
  topics.put({ id: id(3), name: 'payments', partitions: 1 });
  t.deepEqual(names(), ['orders.eu', 'orders.us']);
  topics.drop(id(1));
  t.deepEqual(names(), ['orders.us']);
});

for (const [text, matching, other] of [
  ['[[:alpha:]]+', 'Orders', 'orders1'],
  ['[[:^digit:]7]+', 'a7', 'a8'],
  ['[[:punct:]]+', '._-', 'a'],
  ['\\p{L}+\\pN', 'ab1', 'a-1'],
  ['\\P{Lu}\\p{^Ll}', 'aA', 'aa'],
  ['[\\p{Latin}\\p{Greek}]+', 'ab', 'a1'],
  ['.*\\beu\\b.*', 'orders.eu-1', 'orders_eu'],
  ['a\\B.', 'ab', 'a-'],
  ['(?i:ord)ers', 'ORDers', 'ORDERS'],
  ['a(?i)b(?-i)c', 'aBc', 'aBC'],
  ['((?i)a)b', 'Ab', 'AB'],
  ['(?i)[^a]', 'b', 'A'],
  ['(?smU)^a+$', 'aa', 'A'],
  ['[a-z]{1,1000}-\\d{1,1000}', 'orders-12', 'orders-'],
  ['.(?s).', 'a\n', '\na'],
  ['a{1000}|b', 'b', 'a'],
  ['\\x61\\x{62}\\143[\\x30-\\x39]', 'abc5', 'abcd'],
  ['(?P<first>a)(?<second>b)', 'ab', 'a'],
] as const)
  test(`RE2 syntax: /${text}/`, (t) => {
    const pattern = compiled(text);
    t.true(pattern.matches(matching));
    t.false(pattern.matches(other));
  });
