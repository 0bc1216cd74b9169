/** The routes with which an operator finds and repairs a stuck group or dead letters. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { Kafka } from 'kafkajs';
import { startConnectors } from '../../support/connectors/harness.ts';
import { folderFor } from '../../support/connectors/peers.ts';
import { apiClient, basic } from '../../support/http.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { responseCheck } from '../../support/openapi.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const secure = await secureNode({ 'tls.except': 'admin,kafka' });
const url = `http://127.0.0.1:${secure.node.admin.port}`;
const api = apiClient(url, basic('admin', PASSWORD));
const differences = await responseCheck(url);
const client = secure.admin;
test.after.always(() => secure.stop());

/** Creates a queue whose dead-letter topic has a record for each error. */
async function plant(name: string, errors: readonly string[], partitions = 1): Promise<void> {
  await client.admin().createTopic(name, { partitions: 1 });
  await client.admin().createTopic(`${name}.dlq`, { partitions });
  await api('POST /queues', { name, topics: [name] });
  const letters = errors.map((error, index) => ({
    topic: `${name}.dlq`,
    partition: index % partitions,
    value: String(index),
    headers: { 'dlq.queue': name, 'dlq.reason': 'rejected', 'dlq.error': error },
  }));
  await client.producer().sendBatch(letters);
}

async function readAll(name: string, query: Record<string, string>): Promise<string[]> {
  const values: string[] = [];
  for (let cursor = {}; ; ) {
    const page = await api(`GET /dead-letters/${name}/messages?${new URLSearchParams({ ...query, ...cursor })}`);
    values.push(...page.items.map(({ value }: { value: string }) => value));
    if (page.cursor === undefined) return values;
    cursor = { cursor: page.cursor };
  }
}

test('dead letters are counted, read, redriven and discarded by cause', async (t) => {
  const errorOf = (index: number) => (index % 5 < 3 ? `order ${index} not found` : index % 5 < 4 ? 'timeout' : 'bad');
  await plant('work', [...Array(500).keys()].map(errorOf), 2);
  const found = await api('GET /dead-letters/work/causes');
  t.like(found, { count: 500, countMax: 500, causes: [{ cause: 'rejected: order # not found', count: 300 }] });
  t.deepEqual(differences('GET /dead-letters/:name/causes', 200, found), []);
  t.is(new Set(await readAll('work', { limit: '77' })).size, 500);
  t.is((await readAll('work', { limit: '50', cause: 'rejected: timeout' })).length, 100);
  t.like(await api('POST /dead-letters/work/redrive', { cause: 'rejected: timeout', dryRun: true }), { count: 100 });
  t.like(await api('POST /dead-letters/work/redrive', { cause: 'rejected: timeout' }), { count: 100 });
  t.like(await api('POST /dead-letters/work/discard', { cause: 'rejected: order # not found' }), { count: 300 });
  t.like(await api('GET /dead-letters/work/causes'), { count: 100, causes: [{ cause: 'rejected: bad' }] });

  await api('POST /users', { name: 'stranger', password: PASSWORD });
  const stranger = apiClient(url, basic('stranger', PASSWORD));
  for (const route of ['causes', 'messages'])
    t.is((await stranger.attempt(`GET /dead-letters/work/${route}`)).status, 403);
  t.is((await stranger.attempt('POST /dead-letters/work/resend', { id: '0:2' })).status, 403);
});

test('a count of many dead letters says how many it has examined, and the pages reach the rest', async (t) => {
  await plant('flood', [...Array(10_500).fill('common'), 'rare']);
  t.like(await api('GET /dead-letters/flood/causes'), { count: 10_000, countMax: 10_501 });
  t.deepEqual(await api('GET /dead-letters/flood/messages?cause=rejected:+rare'), { items: [], cursor: '0:10000' });
  t.deepEqual(await readAll('flood', { cause: 'rejected: rare' }), ['10500']);
});

test('a changed copy replaces its dead letter, and keeps the bytes that were not changed', async (t) => {
  await plant('binary', []);
  const [key, signature] = [Buffer.of(255, 0, 1), Buffer.of(0, 200)];
  await client.producer().send({ topic: 'binary.dlq', key, value: 'old', headers: { signature } });
  const value = '{"id":12345678901234567891}';
  t.like(await api('POST /dead-letters/binary/resend', { id: '0:0', value }), { topic: 'binary.retry', offset: 0 });
  t.like((await api('GET /topics/binary.retry/messages')).items, [
    { key: key.toString('base64'), value, headers: [{ key: 'signature', value: signature.toString('base64') }] },
  ]);
  t.is((await api.attempt('POST /dead-letters/binary/resend', { id: '0:0', value })).status, 404);
  t.like(await api('POST /dead-letters/binary/redrive', {}), { count: 0 });
});

test('a keyed connector accepts a changed copy, also at the second attempt', async (t) => {
  const { node, admin, producer, readAll, deadLetters, status } = await startConnectors(t, {
    c: { from: { topic: 'in' }, map: '{ "total": amount * 2 }', to: { topic: { name: 'out', keyed: true } } },
  });
  const own = apiClient(`http://127.0.0.1:${node.admin.port}`);
  await admin.createTopic('in');
  await producer.send({ topic: 'in', key: 'a', value: '{"amount":"many"}' });
  await deadLetters('c', 1);
  t.like((await own('GET /connectors')).items, [{ unresolved: 1 }]);
  const dlq = (...args: string[]) => callboard(['dlq', ...args], { server: `${node.native.host}:${node.native.port}` });
  const [{ cause }] = JSON.parse((await dlq('causes', 'plugin.connector-c', '--json')).stdout).causes;
  const listed = await dlq('list', 'plugin.connector-c', '--cause', cause, '--limit', '1', '--json');
  t.like(JSON.parse(listed.stdout), [{ id: '0:0' }]);
  t.regex(listed.stderr, /raise --limit/);
  await own('POST /dead-letters/plugin.connector-c/resend', { id: '0:0', value: '{"amount":"few"}' });
  const [, second] = await deadLetters('c', 2);
  t.is(second?.header('dlq.edited'), 'true');
  await own('POST /dead-letters/plugin.connector-c/resend', { id: `0:${second?.offset}`, value: '{"amount":2}' });
  await status('c', ({ written }) => written === 1);
  const written = (await readAll('out')).map((one) => [one.text(), one.header('dlq.edited')]);
  t.deepEqual(written, [['{"total":4}', undefined]]);
  t.like(await own('GET /connectors/c'), { unresolved: 0 });
});

test("a group's description has each member's address and user, and the time when an offset moved", async (t) => {
  await client.admin().createTopic('orders', { partitions: 1 });
  await api.send('orders', ['a', 'b']);
  const before = Date.now();
  await api('POST /groups/billing/commit', { topic: 'orders', cursor: '0:1' });
  await using consumer = client.consumer({ group: 'billing', topics: ['orders'] });
  await consumer[Symbol.asyncIterator]().next();
  const group = await until(() => api('GET /groups/billing'), { accept: ({ members }) => members[0]?.user });
  t.like(group.members, [{ host: '127.0.0.1', user: 'admin' }]);
  t.true(group.partitions[0].movedAt >= before - 1_000);
});

test('a Kafka group with any name shows its user and lag, and can be reset and deleted', async (t) => {
  const groupId = 'team:billing <b>/é';
  const route = `/groups/${encodeURIComponent(groupId)}`;
  await client.admin().createTopic('bills', { partitions: 1 });
  await api.send('bills', ['a', 'b']);
  const sasl = { mechanism: 'plain', username: 'admin', password: PASSWORD } as const;
  const kafka = new Kafka({ brokers: [`127.0.0.1:${portOf(secure.node, 'kafka')}`], sasl, logLevel: 0 });
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 50 });
  await consumer.subscribe({ topic: 'bills', fromBeginning: true });
  await consumer.run({ eachMessage: async () => {} });
  const group = await until(() => api(`GET ${route}`), { accept: ({ partitions }) => partitions[0]?.committed === 2 });
  t.like(group.members, [{ user: 'admin' }]);
  await consumer.disconnect();
  await api(`POST ${route}/reset`, { topic: 'bills', to: 'begin' });
  t.like((await api('GET /groups?search=team')).items, [{ group: groupId, lag: { messages: 2 }, topics: ['bills'] }]);
  await api(`DELETE ${route}`);
  t.is((await api.attempt(`GET ${route}`)).status, 404);
});

test("the group of a removed connector has no owner, and is not part of the overview's lag", async (t) => {
  const config = join(folderFor(t), 'callboard.yaml');
  writeFileSync(config, 'connectors: { former: { from: { topic: in }, to: { topic: out } } }');
  const node = await TestNode.start({ flags: ['--config', config] });
  t.teardown(() => node.dispose());
  const own = apiClient(`http://127.0.0.1:${node.adminPort}`);
  const group = (
    accept: (found: { lagHistory: { values: number[] }; partitions: { committed: number }[] }) => boolean,
  ) => until(() => own('GET /groups/plugin.connector-former'), { accept, retryErrors: true });
  await own('POST /topics', { name: 'in', partitions: 1 });
  await own.send('in', [1]);
  await group(({ partitions }) => partitions.some(({ committed }) => committed === 1));
  writeFileSync(config, 'connectors: {}');
  await own('POST /connectors/reload');
  await own.send('in', [2, 3]);
  t.like(await group(({ lagHistory }) => lagHistory.values.at(-1) === 2), { owner: undefined, isOwnerRemoved: true });
  t.is((await own('GET /overview')).current.lag, 0);
});
