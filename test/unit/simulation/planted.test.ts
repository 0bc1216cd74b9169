/** Keeps the planted bugs in step with the sources. `npm run simulate:planted` checks that they are caught. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { PLANTED_BUGS, readSeeds } from '../../simulation/planted/all.ts';

const ROOT = join(import.meta.dirname, '../../..');

test('the snippet of every planted bug occurs exactly once, and its test exists', (t) => {
  const stale = PLANTED_BUGS.filter(
    (bug) =>
      readFileSync(join(ROOT, bug.file), 'utf8').split(bug.old).length !== 2 ||
      (bug.test !== undefined && !existsSync(join(ROOT, bug.test))),
  );
  t.deepEqual(
    stale.map(({ name, file }) => `${name} in ${file}`),
    [],
  );
});

test('planted bugs have distinct names, and every recorded seed belongs to one', (t) => {
  const names = PLANTED_BUGS.map(({ name }) => name);
  t.deepEqual(names, [...new Set(names)]);
  t.deepEqual(
    Object.keys(readSeeds()).filter((name) => !names.includes(name)),
    [],
  );
});
