/**
 * Packs the package, installs it into an empty project and runs it, with the documentation's examples, on every
 * available Node version. NODES_TO_TEST lists additional Node binaries, separated by colons.
 */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import anyTest, { type TestFn } from 'ava';
import { brokenLinks } from '../../support/docs/links.ts';
import { SITE } from '../../support/docs/site.ts';
import { tooNewIn } from '../../support/engines.ts';
import { LONG } from '../../support/long.ts';
import { freePort } from '../../support/node.ts';
import { type Installed, run } from '../../support/package/installed.ts';
import { runPluginExamples } from '../../support/plugins/examples.ts';
import { takeSlots } from '../../support/slots.ts';
import { root, tree } from '../../support/source.ts';

const test = anyTest as TestFn<Installed>;

interface Broker {
  readonly server: string;
  readonly adminUrl: string;
  readonly child: ChildProcess;
  /** Resolves to the exit code. */
  readonly ended: Promise<unknown>;
}

/** Runs the installed `callboard start` on free ports. */
async function startBroker(folder: string, node: string, data: string): Promise<Broker> {
  const port = await freePort();
  const adminPort = await freePort();
  const ports = ['--native-port', String(port), '--kafka-port', '0', '--admin-port', String(adminPort)];
  const flags = [...ports, '--data', join(folder, data), '--shards', '2'];
  const bin = join(folder, 'node_modules', 'callboard', 'bin', 'callboard.js');
  const release = await takeSlots(1);
  const child = spawn(node, [bin, 'start', '--json', ...flags], { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  child.once('exit', release);
  const started = once(child.stdout, 'data');
  const ended = once(child, 'exit').then(([code]) => code as unknown);
  await Promise.race([started, ended.then((code) => Promise.reject(new Error(`start ended with ${code}`)))]);
  child.stdout.resume();
  return { server: `127.0.0.1:${port}`, adminUrl: `http://127.0.0.1:${adminPort}`, child, ended };
}

function stop({ child, ended }: Broker): Promise<unknown> {
  child.kill('SIGTERM');
  return ended;
}

/** Returns the first JavaScript code block of a documentation page. */
const exampleIn = (page: string): string =>
  /^```js\n([\s\S]*?)^```/m.exec(readFileSync(join(root, page), 'utf8'))?.[1] ?? '';

const tsc = (cwd: string, args: string): Promise<unknown> =>
  run(process.execPath, [join(root, 'node_modules', 'typescript', 'bin', 'tsc'), '--noEmit', ...args.split(' ')], {
    cwd,
  });

test.serial('an install without our lock file pulls no package that needs a newer Node', (t) => {
  t.deepEqual(tooNewIn(t.context.folder), [], 'narrow a range in package.json, or add the package there to pin it');
});

test.serial('the package contains the manual and the deployment files, and no link leaves it', (t) => {
  const installed = join(t.context.folder, 'node_modules', 'callboard');
  const secrets = /^deploy\/certs\//;
  const shipped = ['README.md', 'CHANGELOG.md', ...tree('docs/'), ...tree('deploy/')].filter(
    (one) => !secrets.test(one),
  );
  t.deepEqual(
    shipped.filter((path) => !existsSync(join(installed, path))),
    [],
  );
  const filesOf = (site: string): string[] => readdirSync(site, { recursive: true, encoding: 'utf8' }).sort();
  t.deepEqual(filesOf(join(installed, 'dist', 'manual')), filesOf(SITE));
  t.deepEqual(
    brokenLinks(
      installed,
      shipped.filter((path) => path.endsWith('.md')),
    ),
    [],
  );
});

test.serial('the broker, the CLI, the portal, the manual, zstd and the client work on every Node', async (t) => {
  const { folder, nodes } = t.context;
  const bin = join(folder, 'node_modules', 'callboard', 'bin', 'callboard.js');
  cpSync(join(root, 'test/support/package/hello.mjs'), join(folder, 'example.js'));
  for (const { path, version } of nodes) {
    const broker = await startBroker(folder, path, version);
    t.teardown(() => stop(broker));
    const options = { cwd: folder, env: { ...process.env, CALLBOARD_SERVER: broker.server }, timeout: 60_000 };
    const cli = async (args: string, node = path): Promise<string> =>
      (await run(node, [bin, ...args.split(' ')], options)).stdout;
    for (const offset of [0, 1]) {
      const { stdout } = await run(path, ['example.js'], options);
      t.regex(stdout, new RegExp(`^stored in partition \\d at offset ${offset}\n\\d/${offset}: hello\n$`), version);
    }
    t.regex(await (await fetch(broker.adminUrl)).text(), /<title>Callboard/, version);
    t.regex(await (await fetch(`${broker.adminUrl}/docs/guides/jobs.md`)).text(), /<h1 id="jobs">/, version);
    t.regex(await (await fetch(`${broker.adminUrl}/api/v1/topics/invoices/messages`)).text(), /"hello"/, version);
    t.regex(await (await fetch(`${broker.adminUrl}/api/v1/openapi.json`)).text(), /"NodeStatus"/, version);
    // A compacted topic makes the broker decompress each batch, in its thread pool.
    await cli('topic create keyed --set cleanup=compact');
    const values = nodes.map((node) => node.version.repeat(100));
    for (const [index, node] of nodes.entries())
      await cli(`pub keyed --key k --compression zstd ${values[index]}`, node.path);
    const lines = await cli(`sub keyed --from beginning --count ${nodes.length} --json`);
    t.deepEqual(
      lines
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line).value),
      values,
    );
    t.is(await stop(broker), 0);
    await t.notThrowsAsync(cli(`log verify ${version}`));
    t.regex(await cli('--version'), /^\d+\.\d+\.\d+\n$/);
  }
});

test.serial('the embedding example works with import and with require on every Node', async (t) => {
  const { folder, nodes } = t.context;
  const example = exampleIn('docs/start/getting-started.md');
  const required = example.replace(/^import (.*) from (.*);/gm, 'const $1 = require($2);');
  writeFileSync(join(folder, 'embedded.js'), example);
  writeFileSync(join(folder, 'embedded.cjs'), `(async () => {${required}})();`);
  const runs = nodes.flatMap(({ path }) => [
    [path, 'embedded.js'],
    [path, 'embedded.cjs'],
  ]);
  // Like Jest, this cannot require an ES module.
  runs.push([process.execPath, '--no-experimental-require-module', 'embedded.cjs']);
  for (const [node = '', ...args] of runs)
    t.is((await run(node, args, { cwd: folder, timeout: 60_000 })).stdout, 'stored at offset 0\n', `${node} ${args}`);
});

// The slow stage runs the whole file in Jest, on every Node.
test.serial('callboard/testing works where ES modules cannot be required', async (t) => {
  const { folder } = t.context;
  cpSync(join(root, 'test/support/package/testing.cjs'), join(folder, 'testing.cjs'));
  const args = ['--no-experimental-require-module', '--test-skip-pattern=^slow:', 'testing.cjs'];
  t.regex((await run(process.execPath, args, { cwd: folder, timeout: 200_000 })).stdout, /pass 4\n/);
});

test.serial('the plugin examples run as documented, and the sinks survive a crash', async (t) => {
  const { folder, nodes } = t.context;
  // The other plugin tests cover the first, which is this process's own.
  for (const { path } of LONG ? nodes : nodes.slice(-1)) await runPluginExamples(t, folder, path);
});

test.serial('the types compile in ES module and CommonJS projects that install nothing else', async (t) => {
  const { folder } = t.context;
  const program = `import { connect, type Message } from 'callboard'; import { startNode } from 'callboard/node';
    import { definePlugin } from 'callboard/plugin'; import { testPlugin } from 'callboard/testing';
    export const tested = testPlugin(definePlugin({ name: 'typed' }));
    export const published: Promise<import('callboard/plugin').ReceivedMessage[]> = tested.then((one) => one.published);
    export async function read(): Promise<readonly Message[]> {
      const client = await connect({ server: (await startNode({ shards: 1 })).native });
      return client.reader({ topic: 'orders' }).poll();
    }`;
  for (const name of ['typed.mts', 'typed.cts']) writeFileSync(join(folder, name), program);
  await t.notThrowsAsync(tsc(folder, '--strict --lib es2020 --module node16 typed.mts typed.cts'));
  await t.notThrowsAsync(tsc(folder, '--strict --lib es2020 --module commonjs typed.cts'));
});
