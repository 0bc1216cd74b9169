/** Runs a few seeds of the simulation of one node. `npm run simulate` runs many more. */
import test from 'ava';
import { simulate } from '../../simulation/simulation.ts';
import { LONG } from '../../support/long.ts';

const SEEDS = LONG ? [1, 2, 3, 9] : [1, 9];

test('under random faults, no acknowledged record is lost and no read is rolled back', (t) => {
  let faults = 0;
  for (const seed of SEEDS) {
    const result = simulate({ seed });
    t.deepEqual(result.violations, [], `node test/simulation/run.ts --from ${seed} --trace`);
    t.true(result.simulatedMs >= 180_000);
    faults += Object.values(result.faults).reduce((sum, count) => sum + count, 0);
    t.true(result.acked > 500, `seed ${seed}: only ${result.acked} operations were acknowledged`);
  }
  t.true(faults > 12.5 * SEEDS.length, `only ${faults} faults were injected`);
});
