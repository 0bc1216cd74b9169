/** The named tasks of the npm scripts. */
import { spawnSync } from 'node:child_process';
import { globSync } from 'node:fs';
import test from 'ava';
import { FAMILIES } from '../../../bin/tools/tasks.ts';
import { root } from '../../support/source.ts';

const run = (...args: string[]) =>
  spawnSync(process.execPath, ['bin/tools/run.ts', ...args], { cwd: root, encoding: 'utf8' });

test('every file of a task exists', (t) => {
  const steps = Object.values(FAMILIES).flatMap(({ unnamed, named }) => [unnamed, ...Object.values(named)].flat());
  for (const path of new Set(steps.flatMap(({ args }) => args.filter((word) => /^\w+\//.test(word)))))
    t.not(globSync(path, { cwd: root }).length, 0, path);
});

test('a task gets its options, and its exit code is passed on', (t) => {
  t.regex(run('bench', 'small', '--help').stdout, /^Usage: npm run bench -- small/);
  t.not(run('bench', 'small', '--unknown').status, 0);
});

test('an unknown task is refused with the known ones', (t) => {
  const { status, stderr } = run('test:long', 'constructor');
  t.is(status, 2);
  t.regex(stderr, /no task "constructor".*crashes/s);
});
