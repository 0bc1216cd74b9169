/** Tests the launcher: its choice of files and Node binary, the thread pool size and the compile cache location. */
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import { needs } from '../../support/optional.ts';
import { root } from '../../support/source.ts';

/** Stub of the module resolver, which the launcher imports first. */
const NEARBY = 'export const installModuleResolver = () => {};';

/** Creates a temporary clone or installed package that contains the launcher and the given files. */
function layout(t: ExecutionContext, below: string, files: Readonly<Record<string, string>>): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-bin-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const home = join(folder, below);
  const always = {
    'package.json': '{ "type": "module" }',
    'runtime/module-resolver.ts': NEARBY,
    'dist/runtime/module-resolver.js': NEARBY,
  };
  for (const [path, content] of Object.entries({ ...always, ...files })) {
    mkdirSync(dirname(join(home, path)), { recursive: true });
    writeFileSync(join(home, path), content);
  }
  mkdirSync(join(home, 'bin'), { recursive: true });
  for (const name of ['callboard.js', 'compile-cache.js', 'package.json'])
    copyFileSync(join(root, 'bin', name), join(home, 'bin', name));
  return home;
}

interface Ended {
  readonly code: number | null;
  readonly out: string;
  readonly err: string;
}

async function run(node: string, home: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): Promise<Ended> {
  const { UV_THREADPOOL_SIZE: _, ...inherited } = process.env;
  const child = spawn(node, [join(home, 'bin', 'callboard.js'), ...args], { env: { ...inherited, ...env } });
  const [out, err, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
  return { code, out, err };
}

const shown = (what: string): string => `
const threads = process.env.UV_THREADPOOL_SIZE ?? 'default';
console.log('${what}', process.argv.slice(2).join(' '), threads, Object.keys(process.env).includes('CALLBOARD_NODE_CHOSEN'));
`;
const SOURCE = `const typed: string = 'x';\n${shown('source')}`;
const BUILT = shown('built');

/** Finds a Node on the PATH that is too old to run TypeScript. */
function oldNode(): string | undefined {
  const folders = (process.env.PATH ?? '').split(delimiter).filter((one) => !one.includes('node_modules'));
  const isOld = (path: string) =>
    String(spawnSync(path, ['-p', 'String(!process.features.typescript)']).stdout) === 'true\n';
  return folders.map((one) => join(one, 'node')).find((path) => existsSync(path) && isOld(path));
}

test('a clone runs its sources, an installed package the built files', async (t) => {
  const clone = layout(t, '', { 'src/main.ts': SOURCE, 'dist/src/main.js': BUILT });
  t.is((await run(process.execPath, clone, ['status', '--json'])).out, 'source status --json default false\n');
  const installed = layout(t, 'node_modules/callboard', { 'src/main.ts': SOURCE, 'dist/src/main.js': BUILT });
  t.is((await run(process.execPath, installed, ['status'])).out, 'built status default false\n');
});

test('start enlarges the libuv thread pool unless UV_THREADPOOL_SIZE is set', async (t) => {
  const clone = layout(t, '', { 'src/main.ts': SOURCE });
  t.regex((await run(process.execPath, clone, ['start'])).out, /^source start ([8-9]|[1-6]\d) /);
  t.regex((await run(process.execPath, clone, ['start'], { UV_THREADPOOL_SIZE: '5' })).out, /^source start 5 /);
});

test('the compile cache is used only in a directory that other users cannot write to', async (t) => {
  const main = "console.log(process.getBuiltinModule('node:module').getCompileCacheDir());";
  const clone = realpathSync(layout(t, '', { 'src/main.ts': main }));
  const cacheIn = async (parent: string): Promise<string> =>
    (await run(process.execPath, clone, [], { XDG_CACHE_HOME: parent, NODE_COMPILE_CACHE: undefined })).out;
  const cache = join(clone, 'callboard');
  t.true((await cacheIn(clone)).startsWith(cache));
  t.is(statSync(cache).mode & 0o777, 0o700);
  for (const [folder, mode] of [
    [cache, 0o1777],
    [clone, 0o770],
  ] as const) {
    chmodSync(folder, mode);
    t.is(await cacheIn(clone), 'undefined\n', folder);
    chmodSync(folder, 0o700);
  }
  t.is(await cacheIn(join(clone, 'package.json')), 'undefined\n', 'the directory cannot be created');
});

test('a missing build or package is named in the error', async (t) => {
  const { code, err } = await run(process.execPath, layout(t, 'node_modules/callboard', {}), ['status']);
  t.is(code, 1);
  t.regex(err, /main\.js is missing: the package was packed without its build/);
  const broken = await run(process.execPath, layout(t, '', { 'src/main.ts': "import 'nowhere-to-be-found';" }), []);
  t.is(broken.code, 1);
  t.regex(broken.err, /nowhere-to-be-found/);
});

/** A script that runs this Node without its support for TypeScript, for machines that have no old one. */
function imitateOldNode(t: ExecutionContext): string {
  const script = `#!/bin/sh\nexec "${process.execPath}" --no-experimental-strip-types "$@"\n`;
  const path = join(layout(t, '', { node: script }), 'node');
  chmodSync(path, 0o755);
  return path;
}

needs('posix')('an old Node runs an installed package, and relaunches a clone with the bundled Node', async (t) => {
  const old = oldNode() ?? imitateOldNode(t);
  const installed = layout(t, 'node_modules/callboard', { 'dist/src/main.js': BUILT });
  const version = (await run(old, layout(t, '', { 'src/main.ts': '' }), ['start'])).err;
  t.regex(version, /does not run TypeScript\.\nRun "npm ci" first.*\n.*install Node 26 yourself/);
  t.regex((await run(old, installed, ['status'])).out, /^built status/);
  t.regex((await run(old, installed, ['start'])).out, /^built start/);
  const clone = layout(t, '', { 'src/main.ts': `${SOURCE}process.exitCode = 7;` });
  const own = `node-${process.platform === 'darwin' ? 'bin-darwin' : process.platform}-${process.arch}`;
  mkdirSync(join(clone, 'node_modules', own, 'bin'), { recursive: true });
  symlinkSync(process.execPath, join(clone, 'node_modules', own, 'bin', 'node'));
  const chosen = await run(old, clone, ['start']);
  t.regex(chosen.out, /^source start \d+ false\n$/);
  t.is(chosen.code, 7);
  const waiting = "process.once('SIGINT', () => process.exit(8)); console.log('up'); setInterval(() => {}, 1_000);";
  writeFileSync(join(clone, 'src', 'main.ts'), waiting);
  const child = spawn(old, [join(clone, 'bin', 'callboard.js'), 'start'], { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(child.stdout, 'data');
  child.kill('SIGINT');
  t.deepEqual(await once(child, 'exit'), [8, null], 'the signal is forwarded to the child');
});
