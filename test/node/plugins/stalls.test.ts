/** The state `stalled` of plugins, keyed actors and connectors. The tests run side by side on one node. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { helpersOf } from '../../support/connectors/harness.ts';
import { runCli } from '../../support/mirror/support.ts';
import { numbers } from '../../support/plugins.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const STALL_MS = 2_000;

/** The status with which each path is answered. A request for any other path waits. */
const answers = new Map<string, number>();
const waiting = new Map<ServerResponse, string>();
const service = createServer(({ url = '' }, response) => {
  waiting.set(response, url);
  if (answers.has(url)) answer(url, answers.get(url));
}).listen(0, '127.0.0.1');
function answer(path: string, status = 200): void {
  answers.set(path, status);
  for (const [response, url] of waiting) if (url === path && waiting.delete(response)) response.writeHead(status).end();
}
await once(service, 'listening');
const url = `http://127.0.0.1:${(service.address() as AddressInfo).port}`;

const folder = mkdtempSync(join(tmpdir(), 'callboard-stalls-'));
const hook = (name: string) => ({ from: { topic: name }, to: { http: `${url}/${name}` }, backoff: '50ms' });
const node = await startNode({
  ...{ engine: 'memory', 'topics.partitions': 1, 'log.level': 'error' },
  ...{ 'plugin.folder': folder, 'plugin.deadlineMs': 120_000, 'plugin.stallMs': STALL_MS },
  connectors: { silent: hook('silent'), down: hook('down') },
});
const client = await connect({ server: node.native });
const { admin, producer, send, status: connector, caughtUp } = helpersOf(client);
test.after.always(async () => {
  service.closeAllConnections();
  service.close();
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const cli = async (...args: string[]) =>
  (await runCli(args, { CALLBOARD_SERVER: `${node.native.host}:${node.native.port}` })).text;
const get = (path: string) => fetch(`http://127.0.0.1:${node.admin.port}${path}`).then((response) => response.text());
const hasMetric = (pattern: RegExp) => until(`${pattern}`, async () => pattern.test(await get('/metrics')));
const statusOf = async (name: string) => (await admin.listPlugins()).find((one) => one.name === name);
const plugin = (name: string, state: string, reason = /^/) =>
  until(`${name} to be ${state}`, () => statusOf(name), {
    accept: (status) => status?.state === state && reason.test(String(status.stalled)),
  });

async function add(name: string, definition: string): Promise<void> {
  const imports = "import { defineActors } from 'callboard/plugin';";
  writeFileSync(join(folder, `${name}.ts`), `${imports}\nexport default ${definition};`);
  await admin.addPlugin(`${name}.ts`);
}

test('a plugin is stalled by a handler that hangs or an open transaction, but not by a slow handler', async (t) => {
  await add(
    'reader',
    `{ name: 'reader', consume: { topics: 'read', batchMax: 1, handle: ([message]) =>
      message.text().startsWith('/') ? fetch('${url}' + message.text()) : new Promise((done) => setTimeout(done, 100)) } }`,
  );
  await send('read', ['/first', ...numbers(24), '/reader']);
  const isWaiting = (path: string) => [...waiting.values()].includes(path);
  await until(() => isWaiting('/first'));
  answer('/first');
  await plugin('reader', 'running');
  while (!isWaiting('/reader')) t.is((await statusOf('reader'))?.state, 'running');
  const hungAt = Date.now();
  const { stalled, stalledSince = 0 } = await plugin('reader', 'stalled');
  t.deepEqual(stalled, ['read/0: waiting for the handler, which got offset 25']);
  t.true(Math.abs(stalledSince - hungAt) < STALL_MS);
  t.regex(await cli('plugin', 'list'), /reader +1 +stalled .*reader on node 1 has been stalled since \d{4}-/s);
  t.like(
    JSON.parse(await get('/api/v1/plugins')).items.find(({ name }: { name: string }) => name === 'reader'),
    { state: 'stalled' },
  );
  await hasMetric(/plugin_failing\{.*"reader".*\} 1/);
  await hasMetric(/plugin_up\{.*"reader".*\} 1/);

  await client.transactionalProducer({ transactionalId: 'open' }).transaction(async (transaction) => {
    await transaction.send({ topic: 'read', value: 'uncommitted' });
    answer('/reader');
    await plugin('reader', 'stalled', /^read\/0: waiting for the end of the open transaction at offset 26$/);
  });
  t.like(await plugin('reader', 'running'), { stalled: [], stalledSince: undefined });
  await hasMetric(/plugin_failing\{.*"reader".*\} 0/);
});

test('keyed actors are stalled while a handler hangs, and not while they are disabled', async (t) => {
  await add(
    'keyed',
    `defineActors({ name: 'keyed', partitions: 1, initial: () => 0, receive: () => fetch('${url}/keyed') })`,
  );
  await client.actors('keyed').send('a', 'hang');
  await plugin('keyed', 'stalled', /^plugin.keyed.repartition\/0: waiting for its actors' handlers$/);
  answer('/keyed');
  await plugin('keyed', 'running');
  await admin.changePlugin('keyed', 'disable');
  await client.actors('keyed').send('a', 'later');
  t.like(await statusOf('keyed'), { state: 'disabled', stalled: [], stalledSince: undefined });
});

test('a partition names the one that has an earlier message with its key', async (t) => {
  await admin.createTopic('grown');
  await producer.send({ topic: 'grown', key: 'k', value: 'old', timestamp: Date.now() - 1_000 });
  await admin.alterTopic('grown', { partitions: 2 });
  await producer.send({ topic: 'grown', partition: 1, key: 'k', value: 'new' });
  await add(
    'ordered',
    `{ name: 'ordered', sink: { topics: 'grown', open: () => ({ keepsKeyOrder: true, write: () => fetch('${url}/ordered') }) } }`,
  );
  const { stalled = [] } = await plugin('ordered', 'stalled', /^(?=.*grown\/0:)(?=.*grown\/1:)/);
  t.deepEqual([...stalled].sort(), [
    'grown/0: waiting for the write of offset 0',
    'grown/1: waiting for grown/0, which may have an earlier message with the key of offset 0',
  ]);
  answer('/ordered');
  t.deepEqual((await plugin('ordered', 'running')).stalled, []);
});

test('the failure of an idle sink ends once it has written again what its target had lost', async (t) => {
  await add(
    'replay',
    `(() => {
      let [stored, isLost] = [0, false];
      const open = () => ({
        offset: stored,
        write(messages, { next, count }) { stored = next; count('written', messages.length); },
        idle() { if (stored > 0 && !isLost) { [stored, isLost] = [1, true]; throw new Error('it has gone back'); } },
      });
      return { name: 'replay', sink: { topics: 'replayed', backoff: '50ms', open } };
    })()`,
  );
  await send('replayed', numbers(3));
  await hasMetric(/plugin_counter_total\{.*"replay".*"written".*\} 5/);
  t.like(await plugin('replay', 'running'), { stalled: [], lastError: 'it has gone back' });
});

test('a write that ends each process at its deadline adds up to a stall', async (t) => {
  await add(
    'late',
    `{ name: 'late', deadlineMs: ${STALL_MS - 500}, sink: { topics: 'late', open: () => ({ write: () => new Promise(() => {}) }) } }`,
  );
  await send('late', ['a']);
  const { stalled } = await until(() => statusOf('late'), {
    accept: (status) => status?.state === 'stalled' && status.restarts > 0,
  });
  t.regex(String(stalled), /^late\/0: waiting for /);
  await admin.changePlugin('late', 'remove');
});

test('a connector is stalled while its target does not answer', async (t) => {
  await send('silent', [{}]);
  const status = await connector('silent', ({ problems }) => /the write/.test(problems.join()));
  t.like(status, {
    state: 'stalled',
    problems: ['silent/0: waiting for the write of offset 0'],
    nodes: [{ state: 'stalled' }],
  });
  t.true(Date.now() - Number(status.stalledSince) >= STALL_MS - 10);
  t.regex(await cli('connector', 'describe', 'silent'), /state +stalled\n.*no progress +since \d{4}-/s);
  await hasMetric(/connector_failing\{.*"silent".*\} 1/);
  answer('/silent');
  t.like(await caughtUp('silent'), { problems: [], stalledSince: undefined });
});

test('a connector whose target fails stays retrying, and says since when', async (t) => {
  answer('/down', 503);
  await send('down', [{}]);
  const first = await connector('down', ({ state }) => state === 'retrying');
  const later = await connector('down', ({ lastErrorAt }) => lastErrorAt > first.lastErrorAt + STALL_MS);
  t.like(later, { state: 'retrying', problems: first.problems });
  t.true(Math.abs(Number(later.stalledSince) - Number(first.stalledSince)) < 100);
  t.like(await admin.pauseConnector('down'), { state: 'paused', problems: [], stalledSince: undefined });
});
