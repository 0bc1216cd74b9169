/** `plugin new` and `plugin test`, in a folder in which nothing is installed. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { BIN } from '../../support/node.ts';

function inFolder(t: ExecutionContext) {
  const cwd = mkdtempSync(join(tmpdir(), 'my [plugins] '));
  t.teardown(() => rmSync(cwd, { recursive: true }));
  const plugin = (...args: string[]) =>
    spawnSync(process.execPath, [BIN, 'plugin', ...args], { cwd, encoding: 'utf8' });
  return { cwd, plugin };
}

test('the test of a new plugin passes, and fails once the plugin is wrong', (t) => {
  const { cwd, plugin } = inFolder(t);
  writeFileSync(join(cwd, 'package.json'), '{ "type": "commonjs" }');
  t.deepEqual(JSON.parse(plugin('new', 'visits', '--json').stdout), { files: ['visits.ts', 'visits.test.ts'] });
  const passed = plugin('test');
  t.is(passed.status, 0, passed.stdout + passed.stderr);
  t.regex(passed.stdout, /pass 1/);

  const file = join(cwd, 'visits.ts');
  writeFileSync(file, readFileSync(file, 'utf8').replace('count++', 'count--'));
  const failed = plugin('test', 'visits.test.ts');
  t.is(failed.status, 1);
  t.regex(failed.stdout, /count: -2/);
});

test('a bad name, an existing file and a missing test are refused', (t) => {
  const { cwd, plugin } = inFolder(t);
  t.regex(plugin('test').stderr, /no test files/);
  t.regex(plugin('new', '../up').stderr, /the name must be/);
  writeFileSync(join(cwd, 'mine.test.ts'), 'mine');
  t.regex(plugin('new', 'mine.ts').stderr, /mine\.test\.ts exists already/);
  t.deepEqual(readdirSync(cwd), ['mine.test.ts']);
});
