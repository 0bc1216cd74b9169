import test from 'ava';
import fc from 'fast-check';
import { FilterSummary, LevelHashes } from '../../../src/core/routing/filter-summary.ts';
import { filterMatches } from '../../../src/model/mqtt/topics.ts';
import { seedOf } from '../../support/seeds.ts';

const level = fc.constantFrom('a', 'b', '', 'größe', '$x');
const name = fc.oneof(fc.array(level, { minLength: 1, maxLength: 4 }), fc.constant(new Array(30).fill('a')));
const filter = fc
  .tuple(name, fc.array(fc.boolean()), fc.boolean())
  .map(([levels, isPlus, hasRest]) => [
    ...levels.map((one, at) => (isPlus[at] ? '+' : one)),
    ...(hasRest ? ['#'] : []),
  ]);

const mayMatch = (summary: FilterSummary, text: string): boolean =>
  summary.mayMatch(new LevelHashes().set(text.split('/')));

test('neither a summary nor its copy misses a match', (t) => {
  const property = fc.property(
    fc.array(fc.tuple(filter, fc.boolean()), { size: 'large' }),
    fc.array(name),
    (added, names) => {
      const [summary, copy] = [new FilterSummary(), new FilterSummary(0, -1)];
      const update = () =>
        copy.apply(summary.version, summary.updateAfter(copy.version < 0 ? undefined : copy.version));
      for (const [levels, isSent] of added) {
        summary.add(levels);
        if (isSent) t.true(update());
      }
      t.true(update() && copy.equals(summary));
      for (const text of names.map((levels) => levels.join('/')))
        if (added.some(([levels]) => filterMatches(levels.join('/'), text))) t.true(mayMatch(copy, text), text);
    },
  );
  fc.assert(property, { seed: seedOf(1), numRuns: 300 });
});

test('a copy refuses changes to a version that it does not have', (t) => {
  const [summary, copy] = [new FilterSummary(), new FilterSummary()];
  for (const text of ['a', 'b']) summary.add([text]);
  t.false(copy.apply(summary.version, summary.updateAfter(1)));
  t.is(copy.version, 0);
});

test("the summary of a fleet matches few of another fleet's names", (t) => {
  const devices = Array.from({ length: 8_192 }, (_, index) => index);
  const summary = new FilterSummary(devices.length);
  for (const device of devices) summary.add(['devices', String(device), '+']);
  const wrong = devices.filter((device) => mayMatch(summary, `devices/${devices.length + device}/state`));
  t.true(wrong.length < devices.length / 150, `${wrong.length} wrong answers`);
});

test('the hashes are those that other releases compute', (t) => {
  const summary = new FilterSummary();
  for (const text of ['a/+/größe', 'b/#']) summary.add(text.split('/'));
  t.deepEqual(summary.updateAfter(0), { shapes: [131, 33], after: 0, added: [-528821019, 1855459812] });
});
