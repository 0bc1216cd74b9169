/** Added plugins on one node: their folder, options and persistence, and what an operator sees of a failing consumer. */
import { copyFileSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { example, fixture, read, readTexts } from '../../support/plugins.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const root = mkdtempSync(join(tmpdir(), 'callboard-added-'));
const folder = join(root, 'plugins');
mkdirSync(join(folder, 'lib'), { recursive: true });
const write = (name: string, text: string): void => writeFileSync(join(folder, name), text);
let node: RunningNode | undefined;
let client: Client;

async function stop(): Promise<void> {
  await client?.close();
  await node?.stop();
}

async function restart(): Promise<void> {
  await stop();
  node = await startNode({
    ...{ engine: 'memory', 'topics.engine': 'local', data: join(root, 'data'), 'topics.partitions': 2 },
    ...{ 'plugin.folder': folder, 'plugin.deadlineMs': 60_000, 'log.level': 'error' },
  });
  client = await connect({ server: node.native });
}

const statusOf = async (name: string) => (await client.admin().listPlugins()).find((plugin) => plugin.name === name);
const metrics = async () => (await fetch(`http://127.0.0.1:${node?.admin.port}/metrics`)).text();

test.after.always(async () => {
  await stop();
  rmSync(root, { recursive: true });
});

test.serial('only a loadable file in the folder can be added, with valid options', async (t) => {
  await restart();
  copyFileSync(fixture('origin'), join(folder, 'origin.ts'));
  symlinkSync(fixture('origin'), join(folder, 'link.ts'));
  for (const [file, message] of [
    ['absent.ts', /node 1: cannot load .*absent\.ts: the file does not exist/],
    ['../origin.ts', /directly in plugin\.folder/],
    [fixture('origin'), /directly in plugin\.folder/],
    ['link.ts', /links to a file outside/],
    ['origin.ts', /must have required property 'topics'/],
  ] as const)
    await t.throwsAsync(client.admin().addPlugin(file), { code: 'INVALID_PLUGIN', message });
  t.deepEqual(await client.admin().listPlugins(), []);
});

test.serial(
  'an added interceptor survives a restart, and holds back its topics while its file is missing',
  async (t) => {
    const send = (value: string) =>
      client.producer({ deliveryTimeoutMs: 2_000 }).send({ topic: 'b', partition: 0, value });
    await client.admin().addPlugin('origin.ts', { topics: ['a'] });
    t.like(await client.admin().addPlugin('origin.ts', { topics: ['b'] }), [{ state: 'running', intercepts: ['b'] }]);
    await restart();
    await client.producer().send({ topic: 'b', partition: 0, value: 'first' });
    renameSync(join(folder, 'origin.ts'), join(folder, 'moved.ts'));
    await restart();
    await t.throwsAsync(send('held back'));
    t.regex((await statusOf('origin'))?.lastError ?? '', /origin\.ts: the file does not exist/);
    t.deepEqual(await client.admin().changePlugin('origin', 'remove'), []);
    await client.producer().send({ topic: 'b', partition: 0, value: 'last' });
    const origin = { protocol: 'native', user: 'ANONYMOUS', clientId: 'callboard-client', address: '127.0.0.1' };
    t.deepEqual(await readTexts(client, 'b', 2), [JSON.stringify({ sent: 'first', ...origin }), 'last']);
  },
);

test.serial(
  'a record that keeps failing stalls only its partition, which the status, tree and metrics show',
  async (t) => {
    write('lib/parse.ts', 'export const parse = (text: string | null): unknown => JSON.parse(String(text));');
    write(
      'stuck.ts',
      `import { parse } from './lib/parse.js';
    export default { name: 'stuck', consume: { topics: 'in', async handle(messages, { publish }) {
      for (const message of messages) await publish({ topic: 'out', value: String(parse(message.text())) });
    } } };`,
    );
    await client.admin().addPlugin('stuck.ts');
    await client.producer().send({ topic: 'in', partition: 0, value: 'not JSON' });
    await until(async () => (await statusOf('stuck'))?.stalled?.length);
    await client.producer().send({ topic: 'in', partition: 1, value: '1' });
    t.deepEqual(await readTexts(client, 'out', 1), ['1']);
    t.regex((await statusOf('stuck'))?.stalled?.join() ?? '', /^in\/0 offset 0: SyntaxError/);
    await until(async () => /plugin_failing\{.*plugin="stuck".*\} 1/.test(await metrics()));
    const actors = async () => (await client.admin().clusterTree())[0]?.shards[0]?.actors ?? [];
    await until(async () => (await actors()).some(({ name, crashes }) => name === 'plugin/stuck' && crashes > 0));
    await client.admin().changePlugin('stuck', 'disable');
    await until(async () => /plugin_failing\{.*plugin="stuck".*\} 0/.test(await metrics()));
    await client.admin().changePlugin('stuck', 'remove');
    await until(async () => !(await metrics()).includes('plugin="stuck"'));
  },
);

test.serial('a record that ends the process becomes a dead letter, which can be redriven', async (t) => {
  const source = (fatal: string) =>
    `export default { name: 'fragile', consume: { topics: 'jobs', retry: { deliveriesMax: 1 }, exactlyOnce: true,
      handle(messages, { publish }) {
        for (const { value } of messages) String(value) === '${fatal}' ? process.exit(3) : publish({ topic: 'done', partition: 0, value });
      } } };`;
  write('fragile.ts', source('b'));
  await client.producer().sendBatch([...'abc'].map((value) => ({ topic: 'jobs', partition: 0, value })));
  await client.admin().addPlugin('fragile.ts');
  t.deepEqual(await readTexts(client, 'done', 2), ['a', 'c']);
  const letters = await client.admin().deadLetters.list('plugin.fragile');
  t.like(letters, [{ origin: { topic: 'jobs', offset: 1 }, error: 'its process ended with exit code 3' }]);
  write('fragile.ts', source('none'));
  await client.admin().changePlugin('fragile', 'reload');
  t.is(await client.admin().deadLetters.redrive('plugin.fragile'), 1);
  t.deepEqual(await readTexts(client, 'done', 3), ['a', 'c', 'b']);
  await client.admin().changePlugin('fragile', 'remove');
});

test.serial(
  "a store survives a restart, and a message that the output's schema refuses becomes a dead letter",
  async (t) => {
    copyFileSync(example('device-stats'), join(folder, 'device-stats.ts'));
    const admin = `http://127.0.0.1:${node?.admin.port}`;
    const post = async (method: string, path: string, body: object) => {
      const headers = { 'content-type': 'application/json' };
      const response = await fetch(admin + path, { method, headers, body: JSON.stringify(body) });
      t.true(response.ok, await response.text());
    };
    const send = (temp: number) =>
      client.producer().send({ topic: 'readings', key: 'a', value: JSON.stringify({ temp }) });
    await post('POST', '/api/v1/plugins', { file: 'device-stats.ts' });
    await send(10);
    await read(client, 'readings.stats', 1);
    const schema = JSON.stringify({ type: 'object', properties: { mean: { maximum: 100 } } });
    await post('POST', '/registry/subjects/readings.stats-value/versions', { schemaType: 'JSON', schema });
    await post('PUT', '/api/v1/topics/readings.stats/schema', { value: ['readings.stats-value'] });
    await restart();
    await send(1_000);
    await send(20);
    t.is((await readTexts(client, 'readings.stats', 2))[1], '{"count":2,"mean":15}');
    t.regex(
      (await read(client, 'plugin.device-stats.dlq', 1))[0]?.header('dlq.error') ?? '',
      /^cannot publish: .*mean/,
    );
  },
);
