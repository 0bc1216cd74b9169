/** Runs a few seeds of the cluster simulation. `npm run simulate:cluster` runs many more. */
import test from 'ava';
import { simulateCluster } from '../../src/testing/simulation/simulate.ts';

test('a cluster loses, repeats and reorders nothing under faults, and a seed reproduces its run', (t) => {
  const results = [1, 2, 3, 1].map((seed) => simulateCluster({ seed }));
  for (const { seed, violations, acked } of results) {
    t.deepEqual(violations, [], `npm run simulate:cluster -- --from ${seed} --trace`);
    t.true(acked > 0);
  }
  t.deepEqual(results[3], results[0]);
});
