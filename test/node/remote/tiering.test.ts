/** Tiered topics and the remote engine on a real node, and one suite for all engines. */

import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { statusText } from '../../../src/cli/commands/status.ts';
import { MIB } from '../../../src/model/limits.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { forgetUndo } from '../../support/forget-undo.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { type StoreServer, startFolder } from '../../support/object-stores.ts';
import { checkEngine } from '../../support/remote/engine-suite.ts';
import {
  type Broker,
  contentOf,
  describe,
  fill,
  numbered,
  offloaded,
  range,
  readThrough,
  startBroker,
  TIERED,
} from '../../support/remote/harness.ts';
import { until } from '../../support/until.ts';

let server: StoreServer;
let broker: Broker;
test.before(async () => {
  server = await startFolder();
  broker = await startBroker({ ...server.settings, 'remote.backlogBytesMax': 4 * MIB, 'alerts.intervalMs': 500 });
});
test.after.always(() => broker.stop().finally(server.stop));

const REMOTE = { engine: 'remote', segmentBytes: MIB } as const;

const folderOf = (topic: string): string =>
  join(
    server.folder,
    'tier',
    readdirSync(join(server.folder, 'tier')).find((name) => name.startsWith(`${topic}-0-`)) as string,
  );

async function offload(topic: string, settings: object = TIERED) {
  const created = await broker.client.admin().createTopic(topic, { settings });
  await fill(broker.client, topic, 0, 100);
  await offloaded(broker.client, topic);
  return created;
}

/** Puts a file in the place of a topic's folder. Returns a function that undoes it. */
function breakStore(topic: string): () => void {
  const folder = folderOf(topic);
  renameSync(folder, `${folder}.away`);
  writeFileSync(folder, '');
  return () => {
    rmSync(folder);
    renameSync(`${folder}.away`, folder);
  };
}

async function post(topic: string, value: string): Promise<void> {
  const producer = broker.kafka.producer({ retry: { retries: 0 } });
  await producer.connect();
  await producer.send({ topic, messages: [{ value }] }).finally(() => producer.disconnect());
}

for (const [name, settings] of Object.entries({
  memory: { engine: 'memory' },
  local: {},
  tiered: TIERED,
  remote: REMOTE,
} as const))
  test.serial(`the ${name} engine reads, seeks and deletes records`, (t) => checkEngine(t, broker, name, settings));

test.serial('settings that would lose tiered records are rejected', async (t) => {
  const admin = broker.client.admin();
  await admin.createTopic('fixed', { settings: TIERED });
  await t.throwsAsync(admin.alterTopic('fixed', { settings: { tiered: false } }), {
    message: /cannot be switched off/,
  });
  await t.throwsAsync(admin.alterTopic('fixed', { settings: { cleanup: 'compact' } }), { message: /compaction/ });
  t.like(await admin.createTopic('shown', { settings: REMOTE }), { remoteEngine: true, settings: { engine: 'local' } });
});

test.serial('ListOffsets finds the first local offset, the last tiered one and the first to be uploaded', async (t) => {
  const wire = await Wire.connect(Number(broker.node.broker.split(':')[1]));
  t.teardown(() => wire.end());
  const at = async (timestamp: number) => {
    const topics = [{ name: 'bounds', partitions: [{ partitionIndex: 0, timestamp }] }];
    const response = await wire.request(listOffsets, 11, { replicaId: -1, isolationLevel: 0, topics });
    return response?.topics[0]?.partitions[0]?.offset;
  };
  const bounds = () => Promise.all([-2, -4, -5, -6].map(at));
  await broker.client.admin().createTopic('bounds', { settings: { tiered: true, localRetentionMs: 1_000 } });
  t.deepEqual(await bounds(), [0, 0, -1, 0]);
  await fill(broker.client, 'bounds', 0, 5);
  await offloaded(broker.client, 'bounds', 0);
  t.deepEqual(await bounds(), [0, 5, 4, 5]);
});

test.serial('aborted transactions stay hidden in the tier, from any offset', async (t) => {
  const { client, kafka } = broker;
  const topic = 'transactions';
  await client.admin().createTopic(topic, { settings: { segmentBytes: MIB } });
  const producer = kafka.producer({ transactionalId: topic, idempotent: true });
  await producer.connect();
  for (const number of range(0, 4)) {
    const transaction = await producer.transaction();
    await transaction.send({ topic, messages: [{ ...numbered(topic, number), timestamp: String(Date.now()) }] });
    await (number % 2 === 0 ? transaction.abort() : transaction.commit());
  }
  await producer.disconnect();
  await fill(client, topic, 4, 100);
  await client.admin().alterTopic(topic, { settings: TIERED });
  await offloaded(client, topic);
  for (const offset of [0, 1, 2]) t.deepEqual(await readThrough(client, topic, 4, offset), [1, 3, 4]);
});

test.serial('without the store, a tiered topic keeps its segments and refuses writes at the bound', async (t) => {
  await offload('outage', REMOTE);
  await broker.client.admin().createTopic('bounded', { settings: TIERED });
  await fill(broker.client, 'bounded', 0, 1);
  await until('the first upload', () => readdirSync(folderOf('bounded')).some((name) => name.endsWith('.index')), {
    retryErrors: true,
  });
  const repairs = [breakStore('outage'), breakStore('bounded')];
  await t.throwsAsync(post('outage', 'never acknowledged'));
  await fill(broker.client, 'bounded', 1, 120);
  await post('bounded', 'x'.repeat(MIB / 2));
  await t.throwsAsync(post('bounded', 'too much'));
  t.true((await describe(broker.client, 'bounded')).bytes > 4 * MIB);
  const firing = async () =>
    JSON.stringify(Object(await (await fetch(`${broker.node.adminUrl}/api/v1/alerts`)).json()).items);
  await until('the alert', async () => /store-failing.*cannot update the tier of/.test(await firing()));
  t.regex(
    statusText(await broker.client.admin().node(), Date.now()),
    /^store +FAILING for .* tier of \w+, partition 0/m,
  );
  for (const repair of repairs) repair();
  await until('the alert to clear', async () => !/store-failing/.test(await firing()));
  await offloaded(broker.client, 'bounded');
  t.deepEqual(await readThrough(broker.client, 'bounded', 119), range(0, 120));
  await until('writes to resume', () => post('outage', 'again'), { accept: () => true, retryErrors: true });
});

test.serial("a consumer's other topics go on while the store fails, and its tiered topic follows", async (t) => {
  const { client, kafka } = broker;
  await offload('history', { ...TIERED, localRetentionMs: 1_000 });
  await offloaded(client, 'history', 0);
  await client.admin().createTopic('live');
  const repair = breakStore('history');
  const topics = ['history', 'live'];
  const [viaKafka, viaNative] = [[], []] as [string[], string[]];
  const consumer = kafka.consumer({
    groupId: 'kafka',
    maxWaitTimeInMs: 200,
    retry: { retries: 0, restartOnFailure: async () => false },
  });
  t.teardown(() => consumer.disconnect());
  await consumer.subscribe({ topics, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ topic }) => void viaKafka.push(topic) });
  await using native = client.consumer({ topics, group: 'native', from: 'beginning' });
  const reading = (async () => {
    for await (const { topic } of native) if (viaNative.push(topic) === 102) break;
  })();
  const received = (topic: string, count: number) =>
    until(`${count} messages of ${topic}`, async () => {
      return [viaKafka, viaNative].every((seen) => seen.filter((name) => name === topic).length === count);
    });
  const problem = async () => (await client.admin().node()).storeProblem?.error ?? '';
  for (const count of [1, 2]) {
    await fill(client, 'live', count - 1, count);
    await received('live', count);
    await until('the failed read', async () => /read offset 0 of the tier of history/.test(await problem()));
  }
  repair();
  await received('history', 100);
  await reading;
  t.is(viaKafka.length, 102);
});

test.serial('a corrupt object is not served', async (t) => {
  await offload('corrupt');
  for (const name of readdirSync(folderOf('corrupt')).filter((name) => name.endsWith('.data'))) {
    const path = join(folderOf('corrupt'), name);
    writeFileSync(path, readFileSync(path).fill(7, 500, 501));
  }
  const error = await t.throwsAsync(readThrough(broker.client, 'corrupt', 99), { code: 'DATA_DAMAGED' });
  t.regex(Object(error).hint, /remote.url/);
});

test.serial('a key or an id finds the same messages in the archive as in the topic', async (t) => {
  const { client, node, archive } = broker;
  const topic = 'searched';
  await client.admin().createTopic(topic, { settings: { archive: true, keyIndex: true } });
  const contents = [
    { key: 'A-17' },
    { headers: { keys: 'B  A-17 订单', 'message-id': 'm 1' } },
    { key: '', headers: { 'message-id': 'A-17' } },
    { key: 'B A-17' },
  ];
  await client.producer().sendBatch(contents.map((content) => ({ topic, value: 'order', ...content })));
  const offsetsIn = (items: { offset: number }[]) => items.map(({ offset }) => offset);
  const get = async (path: string) =>
    offsetsIn(Object(await (await fetch(`${node.adminUrl}/api/v1/${path}`)).json()).items);
  await until('the upload', async () => (await get(`archives/${topic}/messages`)).length === 4, { retryErrors: true });
  const expected = {
    'key=A-17': [0, 1],
    'key=订单': [1],
    'key=': [2],
    'key=B+A-17': [3],
    'messageId=A-17': [2],
    'messageId=m': [],
    'key=A-17&messageId=m+1': [1],
  };
  for (const [query, offsets] of Object.entries(expected))
    for (const route of [`topics/${topic}/lookup`, `archives/${topic}/messages`])
      t.deepEqual(await get(`${route}?${query}`), offsets, `${route}?${query}`);
  t.deepEqual(offsetsIn(JSON.parse(String(await archive('find', topic, '--id', 'm 1', '--json')))), [1]);
  const restore = ['restore', topic, '--id', 'm 1', '--into', 'found'];
  t.regex(String(await archive(...restore, '--dry-run')), /Would restore 1 message /);
  await t.throwsAsync(broker.client.admin().describeTopic('found'), { code: 'UNKNOWN_TOPIC' });
  t.regex(String(await archive(...restore)), /Restored 1 message /);
});

test.serial('a search of an unreachable archive points to the store, and not to the disk', async (t) => {
  await broker.client.admin().createTopic('lost', { settings: { archive: true } });
  await fill(broker.client, 'lost', 0, 1);
  const get = async (path: string) => Object(await (await fetch(`${broker.node.adminUrl}/api/v1/${path}`)).json());
  await until('the upload', async () => (await get('archives?search=lost')).items[0]?.bytes);
  const folder = join(server.folder, 'archive');
  renameSync(folder, `${folder}.away`);
  t.teardown(() => renameSync(`${folder}.away`, folder));
  t.regex((await get('archives/lost/messages')).error.hint, /reach the store at remote.url/);
});

test.serial('retention and topic deletion remove objects', async (t) => {
  await offload('expiring');
  const folder = folderOf('expiring');
  await broker.client.admin().alterTopic('expiring', { settings: { retentionMs: 1_000 } });
  await forgetUndo(broker.client);
  await until('retention', () => readdirSync(folder).length === 0, { retryErrors: true });
  t.like(await describe(broker.client, 'expiring'), { begin: 100, end: 100 });
  writeFileSync(join(folder, '.999-0123456789abcdef.data.0123456789ab.tmp'), 'interrupted');
  await broker.client.admin().deleteTopic('expiring');
  await until('the folder to go', () => !existsSync(folder), { retryErrors: true });
});

test.serial("the remote engine survives the loss of a partition's files", async (t) => {
  const { client, node, data } = broker;
  const { partitions } = await offload('cache', REMOTE);
  await node.stop();
  rmSync(join(data, 'partitions', String(partitions[0])), { recursive: true });
  await node.start();
  await fill(client, 'cache', 100, 110);
  await node.kill();
  await node.start();
  t.deepEqual(await readThrough(client, 'cache', 109), range(0, 110));
  t.like(await describe(client, 'cache'), { begin: 0, end: 110 });
});

test.serial('a moved data folder starts, and a copy only once its owner file is deleted', async (t) => {
  const { client, node, data } = broker;
  await offload('copied');
  await node.stop();
  const moved = `${data}.moved`;
  renameSync(data, moved);
  t.teardown(() => rmSync(moved, { recursive: true }));
  node.settings = { ...node.settings, data: moved };
  await node.start();
  await node.stop();

  cpSync(moved, data, { recursive: true, filter: (path) => !/lock\.\d+$/.test(path) });
  node.settings = { ...node.settings, data };
  await t.throwsAsync(node.start(), { message: /is a copy of a data folder/ });
  rmSync(join(data, 'remote.owner'));
  await node.start();
  t.deepEqual(await readThrough(client, 'copied', 99), range(0, 100));
});

test.serial('an upload that a clean stop interrupts is not logged as a failure', async (t) => {
  const { client, node } = broker;
  const topic = 'interrupted';
  await client.admin().createTopic(topic, { partitions: 4, settings: REMOTE });
  const producer = client.producer({ selector: 'round-robin' });
  const sends = range(0, 200).map((number) => producer.send({ topic, value: contentOf(number) }));
  await Promise.race(sends);
  node.log = '';
  await node.stop();
  const { log } = node;
  await node.start();
  const stored = await Promise.all(sends);
  t.notRegex(log, /upload failed/);
  t.is(Math.max(...stored.map(({ offset }) => offset)), 49);
});

test.serial(
  'a shortened retention hides uploaded records, and deletes their objects only once it is final',
  async (t) => {
    const admin = broker.client.admin();
    const begin = async () => (await admin.offsets('hidden', 'begin'))[0]?.offset ?? 0;
    const objects = () => readdirSync(folderOf('hidden')).filter((name) => name.endsWith('.data')).length;
    const shorten = async () => {
      await admin.alterTopic('hidden', { settings: { retentionBytes: 2 * MIB } });
      await until('the start to advance', async () => (await begin()) > 0);
      return (await admin.undo.list()).find(({ subject }) => subject === 'hidden')?.id as string;
    };
    await offload('hidden');
    await fill(broker.client, 'hidden', 100, 200);
    await offloaded(broker.client, 'hidden');
    await admin.undo.apply(await shorten());
    t.deepEqual(await readThrough(broker.client, 'hidden', 199), range(0, 200));
    const before = objects();
    await admin.undo.forget(await shorten());
    await until('objects to be deleted', () => objects() < before);
    t.true((await begin()) > 0);
  },
);
