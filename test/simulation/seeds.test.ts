/** A few seeds of `npm run simulate` and `npm run simulate:cluster`. Those commands run many more. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import { LONG, sized } from '../support/long.ts';
import { CLUSTER_SIMULATIONS, NODE_SIMULATION, type Simulation } from './simulations.ts';

function testSeed(subject: string, { flags, simulate }: Simulation, seed: number, shards?: number): void {
  const options = [...flags, '--from', seed, ...(shards ? ['--shards', shards] : [])];
  test.serial(`seed ${seed} of ${subject} passes`, async (t) => {
    // Lets AVA report the previous test.
    await setImmediate();
    t.deepEqual(simulate({ seed, shards }).violations, [], `npm run simulate -- ${options.join(' ')} --trace`);
  });
}

for (let seed = 2; seed <= sized(8, 30); seed++) testSeed('one node', NODE_SIMULATION, seed);

// Seed 2 runs on a cluster, whose cost grows with its shards. The full size lets the seed draw up to eight for each node.
for (const simulation of CLUSTER_SIMULATIONS)
  testSeed(`the ${simulation.name} workload`, simulation, 2, LONG ? undefined : 2);
