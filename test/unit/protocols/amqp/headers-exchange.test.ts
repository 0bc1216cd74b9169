/** The index of a headers exchange finds what trying every binding finds, at a cost that the other bindings do not raise. */
import { deepStrictEqual } from 'node:assert';
import test from 'ava';
import fc from 'fast-check';
import { type Binding, createMatcher, type Matcher, trieNodesOf } from '../../../../src/protocols/amqp/matchers.ts';
import { withTable } from '../../../../src/protocols/amqp/properties.ts';
import { type Field, integerField, tableField, textField } from '../../../../src/protocols/amqp/table.ts';
import { lookupsIn } from '../../../support/lookups.ts';
import { seedOf } from '../../../support/seeds.ts';

/** Null is a void field. */
type Values = Readonly<Record<string, string | number | null>>;

function fieldOf(value: Values[string]): Field {
  if (value === null) return { type: 'V', bytes: new Uint8Array() };
  return typeof value === 'string' ? textField(value) : integerField(value);
}

const fieldsOf = (values: Values) => new Map(Object.entries(values).map(([name, value]) => [name, fieldOf(value)]));

const bindingOf = (mode: string, values: Values): Binding => ({
  source: 'reports',
  destinationType: 'queue',
  destination: 'inbox',
  routingKey: '',
  args: tableField(fieldsOf({ ...values, 'x-match': mode })).bytes,
});

function matching(matcher: Matcher, values: Values): Set<Binding> {
  const found = new Set<Binding>();
  matcher.match([''], withTable([], fieldsOf(values)), (binding) => found.add(binding));
  return found;
}

function matches(mode: string, wanted: Values, given: Values): boolean {
  const results = Object.entries(wanted)
    .filter(([name]) => mode.endsWith('-with-x') || !name.startsWith('x-'))
    .map(([name, value]) => (value === null ? name in given : given[name] === value));
  return mode.startsWith('any') ? results.includes(true) : !results.includes(false);
}

test('indexed bindings match as trying them all does, also after additions and removals', (t) => {
  const values = fc.dictionary(fc.constantFrom('a', 'aS', 'b', 'x-a'), fc.constantFrom('', 'S', '1', 1, null));
  const modes = fc.constantFrom('all', 'any', 'all-with-x', 'any-with-x');
  const steps = fc.array(fc.tuple(modes, values, fc.option(fc.nat(), { freq: 2 })), { size: 'medium', maxLength: 30 });
  const property = fc.property(steps, fc.array(values, { minLength: 3, maxLength: 3 }), (changes, messages) => {
    const matcher = createMatcher('headers');
    const all: { binding: Binding; mode: string; wanted: Values }[] = [];
    for (const [mode, wanted, removal] of changes) {
      const binding = bindingOf(mode, wanted);
      all.push({ binding, mode, wanted });
      matcher.add(binding);
      if (removal !== null) for (const gone of all.splice(removal % all.length, 1)) matcher.delete(gone.binding);
      for (const given of messages) {
        const found = matching(matcher, given);
        const expected = all.map((one) => matches(one.mode, one.wanted, given));
        deepStrictEqual(
          [all.map((one) => found.has(one.binding)), found.size],
          [expected, expected.filter(Boolean).length],
        );
      }
    }
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: 200 }));
});

/** For each kind, the binding with a number, and the headers that only number 7 matches. */
const CROWDS: Record<string, [mode: string, wanted: (n: number) => Values, given: Values]> = {
  'share one value': ['all', (n) => ({ format: 'pdf', user: n }), { format: 'pdf', user: 7 }],
  'combine few values': ['all', (n) => ({ a: n % 40, b: Math.floor(n / 40) }), { a: 7, b: 0 }],
  'each ask for another header': ['all-with-x', (n) => ({ [`x-${n}`]: null }), { 'x-7': 'yes' }],
  'ask for any of two values': ['any', (n) => ({ from: n, to: n }), { from: 7, to: -1 }],
};

for (const [kind, [mode, wanted, given]] of Object.entries(CROWDS))
  test(`a message costs the same lookups with 200 and 2,000 bindings that ${kind}`, (t) => {
    const [few = 0, many = 0] = [200, 2_000].map((count) => {
      const matcher = createMatcher('headers');
      for (let n = 0; n < count; n++) matcher.add(bindingOf(mode, wanted(n)));
      return lookupsIn(() => t.is(matching(matcher, given).size, 1));
    });
    t.true(many <= few, `${many} lookups against ${few}`);
  });

test('a binding is charged for a trie node for each of its conditions', (t) => {
  const binding = bindingOf('any', { a: 1, b: 2, c: null, 'x-ignored': 1 });
  t.deepEqual([trieNodesOf('headers', binding), trieNodesOf('direct', binding)], [3, 1]);
});
