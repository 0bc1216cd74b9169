/** Runs a few simulation seeds and checks determinism. `npm run simulate` runs many more. */

import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { CI, LONG } from '../support/long.ts';
import { needs } from '../support/optional.ts';
import { simulate } from './simulation.ts';

const RUN = fileURLToPath(new URL('run.ts', import.meta.url));
const SEEDS = LONG ? [1, 2, 3, 9] : CI ? [1, 9] : [9];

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

needs('ci')('a seed gives the same digest in another process', (t) => {
  const printed = execFileSync(process.execPath, [RUN, '--from', '4', '--seeds', '1', '--digests'], {
    encoding: 'utf8',
  });
  t.true(printed.includes(`4 ${simulate({ seed: 4 }).digest}\n`), printed);
});
