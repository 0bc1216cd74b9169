/** Runs a few seeds of the cluster simulation. `npm run simulate:cluster` runs many more. */
import test from 'ava';
import { simulateCluster } from '../../../src/testing/simulation/simulate.ts';
import { sized } from '../../support/long.ts';

test('a cluster loses, repeats and reorders nothing under faults', (t) => {
  for (let seed = 1; seed <= sized(1, 3); seed++) {
    const { violations, acked } = simulateCluster({ seed });
    t.deepEqual(violations, [], `npm run simulate:cluster -- --from ${seed} --trace`);
    t.true(acked > 0);
  }
});
