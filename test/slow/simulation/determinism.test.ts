/** The cluster simulation is deterministic. */
import test from 'ava';
import { simulateCluster } from '../../../src/testing/simulation/simulate.ts';

test('a seed reproduces its run', (t) => {
  t.deepEqual(simulateCluster({ seed: 1 }), simulateCluster({ seed: 1 }));
});
