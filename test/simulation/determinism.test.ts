/** The simulation of one node is deterministic. */

import { execFileSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { simulate } from './simulation.ts';

const RUN = fileURLToPath(new URL('run.ts', import.meta.url));

test('a seed gives the same digest in another process', (t) => {
  const printed = execFileSync(process.execPath, [RUN, '--from', '4', '--seeds', '1', '--digests'], {
    encoding: 'utf8',
  });
  t.true(printed.includes(`4 ${simulate({ seed: 4 }).digest}\n`), printed);
});
