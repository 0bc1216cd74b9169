/** Every test is in a stage, every stage runs, and a test uses only what its stage has. */

import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { parse } from 'yaml';
import { isAbout, QUICK_STAGES, queuesOf, ROOT, STAGES, stageOf, testFiles } from '../../../bin/tools/stages.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { takeSlots } from '../../support/slots.ts';
import { tree } from '../../support/source.ts';

const names = STAGES.map(({ name }) => name);
const read = (path: string) => readFileSync(join(ROOT, path), 'utf8');
const run = (args: string[], env = {}) =>
  spawnSync(process.execPath, ['bin/tools/test.ts', ...args], {
    cwd: ROOT,
    encoding: 'utf8',
    env: { ...process.env, ...env },
  });

test('every test file is in a stage', (t) => {
  const files = testFiles();
  t.true(files.includes('test/unit/project/stages.test.ts'));
  t.deepEqual(
    files.filter((file) => stageOf(file) === undefined),
    [],
  );
  const misnamed = tree('test/').filter(
    (path) => /(?<!\.test)\.ts$/.test(path) && /^(test|needs\(.*\))(\.serial)?\(/m.test(read(path)),
  );
  t.deepEqual(misnamed, [], 'these files declare tests, but their names do not end in .test.ts');
});

test('a file that AVA would not run has no stage', (t) => {
  const stray = ['src/a.test.ts', 'test/a.test.ts', 'test/support/a.test.ts', 'test/units/a.test.ts'];
  const misnamed = ['test/unit/a.test.js', 'test/unit/a.spec.ts', 'test/unit/_old/a.test.ts'];
  for (const file of [...stray, ...misnamed]) t.is(stageOf(file), undefined, file);
});

test('every stage has a command, and runs in CI or on its schedule', (t) => {
  const { scripts } = JSON.parse(read('package.json'));
  for (const name of names) t.is(scripts[`test:${name}`], `node bin/tools/test.ts ${name}`);
  const inCi = ['quick', ...names.filter((name) => name !== 'slow' && !QUICK_STAGES.includes(name)), 'hosts'].sort();
  t.deepEqual(/^every_change=\((.*)\)$/m.exec(read('.ci/run'))?.[1]?.split(' ').sort(), inCi);
  t.deepEqual(parse(read('.github/workflows/ci.yml')).jobs.test.strategy.matrix.stage.sort(), inCi);
  const slow = parse(read('.github/workflows/slow.yml'));
  t.is(slow.on.schedule.length, 1);
  t.is(slow.jobs.test.with.stage, 'slow');
});

test('a subject matches whole words of folders and files', (t) => {
  const file = 'test/node/access/mqtt-rights.test.ts';
  for (const subject of [
    'access',
    'MQTT',
    'mqtt-rights',
    'access/mqtt',
    'test/node/',
    'test/**/mqtt-*',
    join(ROOT, file),
    file,
    `./${file}`,
  ])
    t.true(isAbout(file, subject), subject);
  for (const subject of ['right', 'test', 'mqtt/access', 'test/unit', 'test/no', ''])
    t.false(isAbout(file, subject), subject);
});

test('a subject runs in its stage, and a failure sets the exit code', (t) => {
  const passed = run(['subject', 'group/hash']);
  t.is(passed.status, 0, passed.stderr);
  t.regex(passed.stderr, /unit +passed in \d+ s/);
  t.regex(read('test-times.tsv'), /^[\d.]+\t[\d.]+\ttest\/unit\/group\/hash.test.ts$/m);
  const failed = run(['unit', 'group/hash', '--match', 'no such title']);
  t.is(failed.status, 1);
  t.regex(failed.stderr, /unit +FAILED/);
});

test('stages share one queue, except for the slow tests of clusters', (t) => {
  const perCore = (...folders: string[]) =>
    queuesOf(folders.map((folder) => `test/${folder}/a.test.ts`)).map(({ filesPerCore }) => filesPerCore);
  t.deepEqual(perCore('cluster'), [0.5]);
  t.deepEqual(perCore('simulation'), [1]);
  t.deepEqual(perCore('cluster', 'node', 'external', 'simulation'), [2]);
  t.deepEqual(perCore('slow', 'slow/cluster'), [1, 0.5]);
});

test('a selection that would run nothing is refused', (t) => {
  for (const [{ status, stderr }, message] of [
    [run(['subject']), /Name a subject/],
    [run(['unit,nodes']), /There is no stage "nodes"/],
    [run(['unit', 'mqtt', 'mqqt']), /No test file in unit matches "mqqt"/],
    [run(['unit', 'mqtt', '--serial', 'mqqt']), /matches "mqqt"/],
    [run(['unit', 'mqtt', '--grep', 'will']), /Unknown option '--grep'/],
    [run(['quick'], { TEST_SLOW: '1' }), /TEST_SLOW does not select tests/],
  ] as const) {
    t.is(status, 2);
    t.regex(stderr, message);
  }
});

test('a unit test cannot start nodes or ask for an outside program', async (t) => {
  await t.throwsAsync(TestNode.start({ data: 'unused' }), { message: /stages.test.ts cannot use a real node/ });
  t.throws(() => takeSlots(3), { message: /cannot use a real/ });
  t.throws(() => needs('postgres'), { message: /cannot use an outside program; move it to .*test\/external/ });
});
