/** The search for the topic that stores an MQTT name. */
import test from 'ava';
import fc from 'fast-check';
import { id, type TopicId } from '../../../src/model/ids.ts';
import { type Mapping, mappingOf } from '../../../src/model/mqtt/mapping.ts';
import { seedOf } from '../../support/seeds.ts';

const mappingsOf = (prefixes: readonly string[]): Mapping[] =>
  prefixes
    .toSorted()
    .reverse()
    .map((prefix, index) => ({ topic: id<TopicId>(index), topicName: `t${index}`, prefix }));

test('the search finds the mapping that trying them all finds', (t) => {
  const names = fc.string({ unit: fc.constantFrom('a', 'b', '/', '-'), maxLength: 5 });
  const property = fc.property(fc.array(names, { size: 'medium' }), names, (prefixes, name) => {
    const mappings = mappingsOf(prefixes);
    const expected = mappings.find(({ prefix }) => prefix === '' || `${name}/`.startsWith(`${prefix}/`));
    return mappingOf(mappings, name) === expected;
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: 2_000 }));
});

test('a name looks at few of 1,000 mappings', (t) => {
  const seen = new Set<PropertyKey>();
  const mappings = new Proxy(mappingsOf(['', ...Array.from({ length: 1_000 }, (_, n) => `site/${n}`)]), {
    get: (target, index) => seen.add(index) && Reflect.get(target, index),
  });
  for (const [name, prefix] of [
    ['site/17/a/b', 'site/17'],
    ['site/17x/a/b', ''],
  ] as const) {
    seen.clear();
    t.is(mappingOf(mappings, name)?.prefix, prefix);
    t.true(seen.size <= 25, `${seen.size} mappings`);
  }
});
