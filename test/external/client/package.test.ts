/** Packs `callboard-client`, installs it into an empty project, and uses it from Node and from a page in Chromium. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { build } from 'rolldown';
import * as source from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { embedded, valuesIn } from '../../support/client/embedded.ts';
import { brokenLinks } from '../../support/docs/links.ts';
import { freePort } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { launchChromium } from '../../support/portal/browser.ts';
import { root } from '../../support/source.ts';

const run = promisify(execFile);
const CODECS = ['gzip', 'snappy', 'lz4', 'zstd'] as const;
const LONG_TEXT = 'é and more '.repeat(30_000);
const login = { user: 'admin', password: 'a-long-password' };
/** The system's Node, which is often the oldest that the package supports. */
const PATH = process.env.PATH?.split(delimiter)
  .filter((one) => !one.includes('node_modules'))
  .join(delimiter);

let folder: string;
let broker: Awaited<ReturnType<typeof embedded>>;
let wsPort: number;
const installed = (...path: string[]): string => join(folder, 'node_modules', 'callboard-client', ...path);

test.before(async () => {
  folder = mkdtempSync(join(tmpdir(), 'callboard-client-test-'));
  await run(process.execPath, [join(root, 'bin', 'tools', 'pack-client.ts'), '--pack-destination', folder]);
  const [tarball] = readdirSync(folder);
  writeFileSync(join(folder, 'package.json'), '{ "private": true }\n');
  await run('npm', ['install', '--offline', '--no-audit', '--no-fund', `./${tarball}`], { cwd: folder });
  wsPort = await freePort();
  const access = {
    'auth.enabled': true,
    'admin.password': login.password,
    'native.wsOrigins': ['http://allowed.test'],
  };
  broker = await embedded({ ...access, 'topics.partitions': 1, 'native.wsPort': wsPort }, login);
  await broker.client.access().addUser('page', { password: login.password, admin: true });
  for (const compression of CODECS)
    await broker.client.producer({ compression }).send({ topic: 'codecs', value: LONG_TEXT });
});
test.after.always(async () => {
  await broker?.stop();
  if (folder !== undefined) rmSync(folder, { recursive: true, force: true });
});

test.serial('the README has no dead links', (t) => {
  t.deepEqual(brokenLinks(installed(), ['README.md']), []);
});

/** Runs in Node and in the page, so it must not refer to anything outside itself. */
async function exercise(library: typeof source, server: string, options: source.ConnectOptions, topic: string) {
  const client = await library.connect(server, options);
  const reader = client.reader({ topic: 'codecs' });
  const texts: string[] = [];
  while (texts.length < 4) for (const message of await reader.poll()) texts.push(message.text() ?? '');
  for (const compression of ['none', 'gzip', 'snappy'] as const)
    await client.producer({ compression }).send({ topic, key: 'k', value: texts[0], headers: { codec: compression } });
  const consumed: unknown[] = [];
  const consumer = client.consumer({ group: `${topic}-group`, topics: topic, from: 'begin' });
  await consumer.run(async (message) => {
    if (consumed.push(message.header('codec')) === 3) await consumer.close();
  });
  const [job] = await client.queue({ queue: topic, topics: topic }).receive();
  await job?.ack();
  const refusal = await (async () => client.producer({ compression: 'lz4' }))().catch((error) => error);
  await client.close();
  const lengths = new Set([...texts, job?.text()].map((text) => text?.length));
  return { lengths: [...lengths], consumed, refusal: refusal instanceof library.CallboardError && refusal.code };
}
const EXPECTED = { lengths: [LONG_TEXT.length], consumed: ['none', 'gzip', 'snappy'], refusal: 'UNSUPPORTED_HERE' };

test.serial('the package installs alone, in less than 3 MiB', (t) => {
  t.deepEqual(
    readdirSync(join(folder, 'node_modules')).filter((name) => !name.startsWith('.')),
    ['callboard-client'],
  );
  const files = readdirSync(installed(), { recursive: true, encoding: 'utf8' });
  t.true(files.reduce((sum, file) => sum + 512 * statSync(installed(file)).blocks, 0) < 3 * MIB);
});

test.serial('it works with import and require, over TCP and WebSocket, and exports what callboard does', async (t) => {
  const cases = [
    ['mjs', "import * as library from 'callboard-client';", broker.server],
    ['cjs', "const library = require('callboard-client');", `ws://127.0.0.1:${wsPort}`],
  ];
  for (const [kind, load, server] of cases) {
    const call = `(${exercise})(library, ...${JSON.stringify([server, login, kind])})`;
    writeFileSync(
      join(folder, `use.${kind}`),
      `${load}\n${call}.then((result) => console.log(JSON.stringify([result, Object.keys(library).sort()])));`,
    );
    const { stdout, stderr } = await run('node', [`use.${kind}`], { cwd: folder, env: { PATH } });
    t.deepEqual([JSON.parse(stdout), stderr], [[EXPECTED, Object.keys(source)], '']);
    t.deepEqual(await valuesIn(broker.client, kind as string), [LONG_TEXT, LONG_TEXT, LONG_TEXT]);
  }
});

test.serial('a program that uses it can be bundled in both module formats', async (t) => {
  for (const [format, kind] of [
    ['esm', 'mjs'],
    ['cjs', 'cjs'],
  ] as const) {
    const [input, file] = [join(folder, 'app.mjs'), join(folder, `bundled.${kind}`)];
    const call = `(${exercise})(library, ...${JSON.stringify([`ws://127.0.0.1:${wsPort}`, login, `bundled-${kind}`])})`;
    writeFileSync(
      input,
      `import * as library from 'callboard-client';\n${call}.then((result) => console.log(JSON.stringify(result)));`,
    );
    // Like esbuild, which has this condition, gives an ES module no `require`, and fails on a missing package.
    await build({
      input,
      platform: 'node',
      resolve: { conditionNames: ['module', 'node', 'import'] },
      onwarn: ({ code, message }) => void t.not(code, 'UNRESOLVED_IMPORT', message),
      output: { file, format, polyfillRequire: false, codeSplitting: false },
    });
    t.deepEqual(JSON.parse((await run('node', [file], { cwd: folder, env: { PATH } })).stdout), EXPECTED);
  }
});

test.serial('its types compile in ES module and CommonJS projects', async (t) => {
  const program = `import { connect, type Sent } from 'callboard-client';
    export const send = async (): Promise<Sent> => (await connect('host:1')).producer().send({ topic: 'a', value: 'b' });
    export const isTyped: 0 extends 1 & Sent ? never : true = true;`;
  for (const name of ['typed.mts', 'typed.cts']) writeFileSync(join(folder, name), program);
  const flags = ['--noEmit', '--strict', '--module', 'node16', '--typeRoots', join(root, 'node_modules', '@types')];
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  await t.notThrowsAsync(run(process.execPath, [compiler, ...flags, 'typed.mts', 'typed.cts'], { cwd: folder }));
});

needs('chromium').serial('a page logs in, produces and consumes, unless its origin is not allowed', async (t) => {
  const pages = createServer(({ url }, response) => {
    const isScript = url === '/browser.mjs';
    response.setHeader('content-type', isScript ? 'text/javascript' : 'text/html');
    response.end(isScript ? readFileSync(installed('browser.mjs')) : '<!doctype html>');
  }).listen(0, '127.0.0.1');
  await once(pages, 'listening');
  const browser = await launchChromium(
    `--host-resolver-rules=MAP *.test 127.0.0.1:${(pages.address() as AddressInfo).port}`,
  );
  t.teardown(() => browser.close().finally(() => pages.close()));
  const page = await browser.newPage();
  const inPage = async (origin: string, options: source.ConnectOptions): Promise<unknown> => {
    await page.goto(origin);
    const given = JSON.stringify([`ws://127.0.0.1:${wsPort}/broker?from=page`, options, 'page']);
    return page.evaluate(
      `import('/browser.mjs').then((library) => (${exercise})(library, ...${given})).catch((error) => error.code ?? error.stack)`,
    );
  };
  const scram = { ...login, user: 'page', mechanism: 'SCRAM-SHA-256' } as const;
  t.deepEqual(await inPage('http://allowed.test', scram), EXPECTED);
  t.deepEqual(await valuesIn(broker.client, 'page'), [LONG_TEXT, LONG_TEXT, LONG_TEXT]);
  t.is(await inPage('http://allowed.test', { ...login, password: 'wrong' }), 'AUTHENTICATION_FAILED');
  t.is(await inPage('http://other.test', { ...login, connectTimeoutMs: 1_000 }), 'DISCONNECTED');
});
