/** A few seeds of `npm run simulate` and `npm run simulate:cluster`. Those commands run many more. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { sized } from '../support/long.ts';
import { CLUSTER_SIMULATIONS, NODE_SIMULATION, type Simulation } from './simulations.ts';

function testSeed(subject: string, { flags, simulate }: Simulation, seed: number): void {
  test.serial(`seed ${seed} of ${subject} passes`, async (t) => {
    // Lets AVA report the previous test.
    await setImmediate();
    t.deepEqual(simulate({ seed }).violations, [], `npm run simulate -- ${flags.join(' ')} --from ${seed} --trace`);
  });
}

for (let seed = 2; seed <= sized(8, 30); seed++) testSeed('one node', NODE_SIMULATION, seed);

// Seed 2 runs on a cluster. cluster/workloads.test.ts runs each workload on a standalone node.
for (const simulation of CLUSTER_SIMULATIONS) testSeed(`the ${simulation.name} workload`, simulation, 2);
