/** Tests the CLI's help, usage errors, exit codes and signal handling, and the `start` and `config` commands. */

import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { print } from '../../../src/cli/command.ts';
import { type Console, cli } from '../../../src/cli/index.ts';
import { fileUrlOf } from '../../../src/model/manual/manual-file.ts';
import { fakeNode, testConsole, testDependencies } from '../../support/console.ts';
import { freePort } from '../../support/node.ts';
import { until } from '../../support/until.ts';

/** A port on which nothing listens. */
async function deadServer(): Promise<string> {
  return `127.0.0.1:${await freePort()}`;
}

test('help lists commands, examples, exit codes and global options', async (t) => {
  const console = testConsole();
  t.is(await cli(['--help'], testDependencies(), console), 0);
  for (const word of ['start', 'pub', 'sub', 'topic', 'group', 'log', 'status', 'config', 'Quick start', 'Exit codes'])
    t.true(console.out().includes(word), word);
  const sub = testConsole();
  t.is(await cli(['sub', '--help'], testDependencies(), sub), 0);
  for (const word of ['Examples:', '--from <position>', '15min', '--json', '--server'])
    t.true(sub.out().includes(word), word);
  t.regex(sub.out(), /\(repeatable\)\n/, 'an empty list is not shown as a default');
  const nested = testConsole();
  t.is(await cli(['topic', 'create', '--help'], testDependencies(), nested), 0);
  t.regex(nested.out(), /--partitions <number>[\s\S]*callboard topic create orders --partitions 8/);
});

test('the version is printed', async (t) => {
  const console = testConsole();
  t.is(await cli(['--version'], testDependencies(), console), 0);
  t.is(console.out(), '1.2.3\n');
});

test('invalid arguments exit with 2 and describe the accepted values', async (t) => {
  const wrong: [string[], RegExp][] = [
    [['topci'], /^callboard: unknown command 'topci'\n\(Did you mean topic\?\)\nSee "callboard --help"\.\n$/],
    [['topic', 'create'], /missing required argument 'names'\nSee "callboard topic create --help"\./],
    [['pub', 'orders', 'x', '--acks', 'some'], /Allowed choices are all, leader, none/],
    [['pub', 'orders', 'x', '--header', 'nonsense'], /"nonsense" is not a valid header\nWrite it as name=value/],
    [['pub', 'orders', 'x', '--timeout', 'soon'], /not a valid duration/],
    [['pub', 'orders', 'x', '--timeout', '30'], /not a valid duration/],
    [['pub', 'orders', 'x', '--delay', '30'], /not a valid duration/],
    [['ban', 'add', '192.0.2.1', '--for', '30'], /not a valid duration/],
    [['ban', 'add', '192.0.2.1', '--for', '0'], /must be longer than 0/],
    [['cluster', 'throttle', '50'], /not a valid rate/],
    [['app', 'create', 'shop', '--produce-rate', '50'], /must be a size/],
    [['queue', 'alter', 'work', '--set', 'backoff=1s..60'], /not a valid delay/],
    [['actor', 'set', 'cart', 'a', '[12345678901234567891]'], /would become 12345678901234567000/],
    [['actor', 'set', 'cart', 'a', '1e400'], /would become Infinity/],
    [['pub', 'orders', '--file', '/does/not/exist'], /cannot be read/],
    [['sub', 'orders', '--from', 'yesterday'], /"yesterday" is not a valid position/],
    [['sub', 'orders', '--count', '0'], /integer of at least 1/],
    [['topic', 'create', 'x', '--set', 'colour=1'], /unknown topic setting "colour"\nKnown settings: engine, /],
    [
      ['topic', 'create', 'x', '--set', 'retention_ms=1'],
      /"retention_ms"; did you mean retentionMs\?\nKnown settings: engine, /,
    ],
    [
      ['topic', 'create', 'x', '--set', 'segmentBytes=3parsecs'],
      /segmentBytes cannot be "3parsecs"; it must be .* 64KiB/,
    ],
    [['topic', 'alter', 'x'], /nothing to change/],
    [['group', 'reset', 'g', '--topic', 'x'], /required option '--to/],
    [['status', '--server', 'a b'], /not a valid server address\nWrite it as host:port/],
  ];
  for (const [argv, message] of wrong) {
    const console = testConsole();
    t.is(await cli(argv, testDependencies(), console), 2, argv.join(' '));
    t.regex(console.err(), message, argv.join(' '));
    t.is(console.out(), '', argv.join(' '));
  }
});

test('an unreachable node exits with 3, with its address and a hint', async (t) => {
  const server = await deadServer();
  const console = testConsole('', { CALLBOARD_SERVER: server });
  t.is(await cli(['status', '--timeout', '300ms'], testDependencies(), console), 3);
  t.true(console.err().startsWith(`callboard: no node answers at ${server}: `), console.err());
  t.regex(console.err(), /Start one with "callboard start"/);
  const manual = fileUrlOf('docs/guides/troubleshooting.md#a-client-cannot-connect').href;
  t.true(console.err().endsWith(`\nManual: ${manual}\n`), console.err());
  const json = testConsole();
  t.is(await cli(['topic', 'list', '--timeout', '300ms', '--server', server, '--json'], testDependencies(), json), 3);
  t.like(JSON.parse(json.err()).error, { code: 'DISCONNECTED', manual });
  const joined = testConsole();
  t.is(await cli(['status', '--timeout', '300ms', `--server=${server}`], testDependencies(), joined), 3);
  t.true(joined.err().startsWith(`callboard: no node answers at ${server}: `), joined.err());
});

test("a refusal of the admin API leads to that node's manual, if the node has one", async (t) => {
  let error = {};
  const server = createServer((_request, response) => response.writeHead(403).end(JSON.stringify({ error })));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const cases = [
    [{ code: 'BANNED', manual: '//elsewhere' }, `http://${host}/prefix/docs/guides/security.html#bans`],
    [{ code: 'BANNED' }, fileUrlOf('docs/guides/security.md#bans')],
    [{ code: 'INVALID_REQUEST' }, fileUrlOf('docs/guides/export-apply.md')],
  ] as const;
  for (const [fields, url] of cases) {
    error = { message: 'refused', ...fields };
    const console = testConsole();
    t.is(await cli(['export', '--admin', `http://ann:secret@${host}/prefix/`], testDependencies(), console), 4);
    t.is(console.err(), `callboard: refused\nManual: ${url}\n`);
  }
});

test('a failed start leads to the section that its error cites, or else to the common causes', async (t) => {
  const cases = [
    ['see docs/guides/tls.md#transports.', 'docs/guides/tls.md#transports'],
    ['see docs/guides/of-a-plugin.md.', 'docs/guides/troubleshooting.md#a-node-does-not-start'],
  ] as const;
  for (const [message, section] of cases) {
    const console = testConsole();
    t.is(
      await cli(['start'], { ...testDependencies(), startNode: () => Promise.reject(new Error(message)) }, console),
      1,
    );
    t.is(console.err(), `callboard: ${message}\nManual: ${fileUrlOf(section)}\n`);
  }
});

test('if the output cites the manual, only standard error on a terminal says where that is', async (t) => {
  const [script, console] = [testConsole(), testConsole()];
  Object.assign(console.errors, { isTTY: true });
  for (const one of [script, console])
    print({ console: one } as never, false, null, () => 'slow; see docs/guides/slow-disks.md');
  await until(() => console.err() !== '');
  t.is(script.err(), '');
  t.is(console.out(), 'slow; see docs/guides/slow-disks.md\n');
  t.is(console.err(), `Manual: ${fileUrlOf('docs/guides/slow-disks.md')}\n`);
});

test('an interrupt ends a command that is waiting for the node', async (t) => {
  const server = await deadServer();
  const console = testConsole('one\n', { CALLBOARD_SERVER: server });
  const running = cli(['pub', 'orders'], testDependencies(), console);
  await until(console.interruptible);
  console.interrupt();
  t.is(await running, 130);
  t.deepEqual(console.exits, []);
});

test('start prints a banner and stops the node gracefully on an interrupt', async (t) => {
  const node = fakeNode();
  const started: unknown[] = [];
  const console = testConsole();
  const running = cli(
    ['start', '--native-port', '7700', '--insecure', '--config', 'mine.yaml'],
    testDependencies(node, started),
    console,
  );
  await until(() => console.out().includes('Try in another terminal'));
  t.deepEqual(started, [{ settings: { 'native.port': '7700', insecure: true }, config: 'mine.yaml' }]);
  t.regex(console.out(), /^Callboard 1\.2\.3: one node, 2 shards, Node \d+/);
  t.regex(console.out(), /clients {2}127\.0\.0\.1:7700/);
  t.regex(console.out(), /admin {4}http:\/\/127\.0\.0\.1:7680/);
  t.regex(console.out(), /manual {3}http:\/\/127\.0\.0\.1:7680\/docs\/\n/);
  t.regex(console.out(), /data {5}\/srv\/callboard \(written directly\)/);
  t.regex(console.out(), /an ack {3}means that the record is on disk, fsynced/);
  t.regex(console.out(), /npx callboard pub orders "hello" --server 127\.0\.0\.1:7700/);
  t.is(node.stops(), 0);
  console.interrupt();
  t.is(await running, 0);
  t.is(node.stops(), 1);
  t.regex(console.err(), /Stopping: [\s\S]*Stopped\./);
});

test('the banner formats IPv6 addresses so that --server accepts them', async (t) => {
  const node = { ...fakeNode(), native: { host: '::1', port: 7625 }, admin: { host: '::1', port: 7680 } };
  const console = testConsole();
  const running = cli(['start'], testDependencies(node), console);
  await until(() => console.out().includes('Try in another terminal'));
  t.regex(console.out(), /pub orders "hello" --server \[::1\]:7625\n/);
  t.regex(console.out(), /http:\/\/\[::1\]:7680 /);
  console.interrupt();
  t.is(await running, 0);
});

test('the banner suggests loopback for a node that listens on all addresses', async (t) => {
  const node = { ...fakeNode(), native: { host: '0.0.0.0', port: 7625 }, tls: ['native'] };
  const console = testConsole();
  const running = cli(['start'], testDependencies(node), console);
  await until(() => console.out().includes('Try in another terminal'));
  t.regex(console.out(), /pub orders "hello" --server tls:\/\/127\.0\.0\.1:7625\n/);
  console.interrupt();
  t.is(await running, 0);
});

test('a second interrupt exits immediately', async (t) => {
  const node = { ...fakeNode(), stop: () => new Promise<void>(() => undefined) };
  const console = testConsole();
  const running = cli(['start', '--json'], testDependencies(node), console);
  await until(() => console.out() !== '');
  t.is(JSON.parse(console.out()).native.port, 7700);
  console.interrupt();
  console.interrupt();
  t.deepEqual(console.exits, [130]);
  t.is(await Promise.race([running, sleep(20, 'still stopping')]), 'still stopping');
});

test('start fails if the node crashes or cannot start', async (t) => {
  const node = fakeNode();
  const console = testConsole();
  const running = cli(['start'], testDependencies(node), console);
  await until(() => console.out() !== '');
  node.fail(new Error('shard 1 crashed too often'));
  t.is(await running, 1);
  t.regex(console.err(), /shard 1 crashed too often/);
  const problems = Object.assign(new Error('callboard.yaml:3: shard: unknown setting'), { problems: [] });
  const settings = testConsole();
  const dependencies = { ...testDependencies(), startNode: () => Promise.reject(problems) };
  t.is(await cli(['start'], dependencies, settings), 2);
  t.regex(settings.err(), /callboard\.yaml:3: shard/);
});

test('log verify ignores invalid settings when it is given a folder', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-named-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const wrong = Object.assign(new Error('CALLBOARD_SHARDS: must be a number'), { problems: [] });
  const dependencies = { ...testDependencies(), settingsInForce: () => Promise.reject(wrong) };
  const named = testConsole();
  t.is(await cli(['log', 'verify', folder], dependencies, named), 2);
  t.regex(named.err(), /is not a data folder/);
  const unnamed = testConsole();
  t.is(await cli(['log', 'verify'], dependencies, unnamed), 2);
  t.regex(unnamed.err(), /CALLBOARD_SHARDS/);
});

test('config prints the effective settings and their sources', async (t) => {
  const console = testConsole();
  t.is(await cli(['config'], testDependencies(), console), 0);
  t.is(
    console.out(),
    ['SETTING      VALUE   FROM', 'native.port  7625    default', 'memory       256MiB  callboard.yaml:2', ''].join(
      '\n',
    ),
  );
  const json = testConsole();
  t.is(await cli(['--json', 'config'], testDependencies(), json), 0);
  t.deepEqual(JSON.parse(json.out())[1], { key: 'memory', value: 268435456, from: 'file', where: 'callboard.yaml:2' });
});

test('a closed output pipe is not an error', async (t) => {
  const gone = new Writable({
    write: (_chunk, _encoding, done) => done(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' })),
  });
  const console: Console = { ...testConsole(), output: gone };
  t.is(await cli(['config'], testDependencies(), console), 0);
  // The EPIPE error is emitted after the command has returned.
  await sleep(10);
});

test('an output write error is reported and exits with 1', async (t) => {
  const full = new Writable({
    write: (_chunk, _encoding, done) => done(Object.assign(new Error('ENOSPC: no space left'), { code: 'ENOSPC' })),
  });
  const console = { ...testConsole(), output: full };
  t.is(await cli(['config'], testDependencies(), console), 1);
  t.regex(console.err(), /the output could not be written: ENOSPC: no space left/);
});

test('Ctrl-C at a confirmation prompt exits with 130', async (t) => {
  const input = Object.assign(new PassThrough(), { isTTY: true });
  const plain = testConsole();
  const console = { ...plain, input, errors: Object.assign(plain.errors, { isTTY: true }) };
  const nowhere = ['--server', await deadServer(), '--timeout', '100ms'];
  const running = cli(['topic', 'delete', 'orders', ...nowhere], testDependencies(), console);
  await until(() => plain.err().includes('[y/N]'));
  input.write('\x03');
  t.is(await running, 130);
  t.regex(plain.err(), /callboard: interrupted/);
});
