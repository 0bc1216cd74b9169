/** A few seeds of the model test: one node that does not fail, one with spilled indexes, and three nodes. */
import test from 'ava';
import { runModel } from './model.ts';

const MARKS = [
  'completed',
  'failed',
  'cancelled',
  'duplicate',
  'replacing',
  'postponed',
  'kill',
  'deploy',
  'event stalled',
];

test('each job ends in one state, and fails only after its attempts have begun', async (t) => {
  const reached = new Set<string>();
  for (const seed of [10, 18, 19]) {
    t.timeout(300_000);
    const { violations, marks } = await runModel(seed);
    t.deepEqual(violations, [], `npm run simulate:jobs -- --from ${seed} --seeds 1`);
    for (const mark of Object.keys(marks)) reached.add(mark);
  }
  t.deepEqual(
    MARKS.filter((mark) => !reached.has(mark)),
    [],
  );
});
