/** `npx callboard` in a clone does only the work that its command needs. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { commandTree } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { root } from '../../support/source.ts';

async function loadedBy(line: string): Promise<string[]> {
  const { signal } = new AbortController();
  const context = {
    dependencies: testDependencies(),
    console: testConsole(),
    signal,
    interrupted: signal,
    setExitCode: () => {},
  };
  return (await commandTree(context, line.split(' '))).commands.map((command) => command.name());
}

test('--version loads no command', async (t) => {
  for (const line of ['--version', '-V', '--json --version']) t.deepEqual(await loadedBy(line), [], line);
});

test('only the named command is loaded, also by its alias or after global options', async (t) => {
  for (const line of ['pub a', 'produce a', '--json pub a', '--profile status --json pub a', '--user --version pub a'])
    t.deepEqual(await loadedBy(line), ['pub'], line);
});

test('help, completion and a mistyped command load every command', async (t) => {
  const all = await loadedBy('--help');
  t.true(all.length > 30);
  for (const line of ['--json --help pub', '--json completion', '--json pbu', '--server', 'ls'])
    t.deepEqual(await loadedBy(line), all, line);
});

/** A clone with the real prepare script, and a stub of the portal's build. */
function cloneFor(t: ExecutionContext): string {
  const clone = mkdtempSync(join(tmpdir(), 'callboard-prepare-'));
  t.teardown(() => rmSync(clone, { recursive: true }));
  for (const folder of ['node_modules/typescript', 'src/portal']) mkdirSync(join(clone, folder), { recursive: true });
  for (const file of ['bin/build.js', 'bin/package.json']) cpSync(join(root, file), join(clone, file));
  writeFileSync(join(clone, 'src/portal/build.js'), "console.log('portal');");
  return clone;
}

const prepare = (clone: string, command: string): string =>
  execFileSync(process.execPath, [join(clone, 'bin/build.js')], {
    env: { ...process.env, npm_lifecycle_event: 'prepare', npm_command: command },
    encoding: 'utf8',
  });

test('the prepare script builds the portal for npm ci, and nothing for npx', (t) => {
  const clone = cloneFor(t);
  t.is(prepare(clone, 'ci'), 'portal\n');
  t.is(prepare(clone, 'exec'), '');
});
