/** Runs a few seeds of the cluster simulation. `npm run simulate:cluster` runs many more. */

import test from 'ava';
import { simulateCluster } from '../../src/testing/simulation/simulate.ts';
import { LONG } from '../support/long.ts';

test('a cluster loses, repeats and reorders nothing under faults, and a seed reproduces its run', (t) => {
  const results = (LONG ? [1, 2, 3, 1] : [1, 1]).map((seed) => simulateCluster({ seed }));
  for (const { seed, violations, acked } of results) {
    t.deepEqual(violations, [], `npm run simulate:cluster -- --from ${seed} --trace`);
    t.true(acked > 0);
  }
  t.deepEqual(results.at(-1), results[0]);
});
