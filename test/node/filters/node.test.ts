/** Filters, transactional messages and lookups, through the client, CLI and API of a real node. */

import { spawnSync } from 'node:child_process';
import { copyFile, rm, stat, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { type Admin, type Client, connect, type FindOptions } from '../../../src/client/index.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { framed } from '../../support/filters/framed.ts';
import { indexFiles, range, START, sendOrders, valuesFound } from '../../support/filters/orders.ts';
import { apiClient } from '../../support/http.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

let node: TestNode;
let client: Client;
let admin: Admin;
let api: ReturnType<typeof apiClient>;
const INDEXED = { partitions: 1, settings: { keyIndex: true, segmentBytes: MIB } };

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

const found = async (options: FindOptions): Promise<number[]> => (await valuesFound(client, options)).map(Number);
const filesOf = (topic: string): Promise<string[]> => indexFiles(client, node.data, topic);
const indexedTo = (topic: string, end: number): Promise<unknown> =>
  until('the index', async () => (await filesOf(topic)).some((file) => Number(basename(file).split('-')[1]) >= end), {
    retryErrors: true,
  });

async function run(line: string, ...more: string[]): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: node.server });
  const code = await cli([...line.split(' '), ...more], testDependencies(), console);
  return code === 0 ? console.out() : `${code} ${console.err()}`;
}

test.before(async () => {
  node = await TestNode.start({
    shards: shardsOr(2),
    flags: ['--scheduler-check-after-ms', '10', '--scheduler-check-interval-ms', '50'],
  });
  client = await connect({ server: node.server });
  admin = client.admin();
  api = apiClient(`http://127.0.0.1:${node.adminPort}`);
  for (const topic of ['orders', 'other', 'damaged', 'expiring']) {
    await admin.createTopic(topic, INDEXED);
    await sendOrders(client, topic, topic === 'other' ? range(5_000, 10_000) : range(0, 5_000));
  }
  await admin.createTopic('plain', { partitions: 1 });
  await sendOrders(client, 'plain', range(0, 5_000), { compression: 'gzip' });
  await node.stop();
  await node.startAgain();
});

test.serial('another producer decides for a killed one, also after a crash of the node', async (t) => {
  const topic = 'payments';
  t.is(
    spawnSync(process.execPath, [
      join(import.meta.dirname, '../../support/filters/killed-producer.ts'),
      node.server,
      topic,
    ]).signal,
    'SIGKILL',
  );
  await indexedTo('orders', 5_000);
  await node.kill();
  await node.startAgain();
  t.deepEqual(await valuesFound(client, { topic }), []);
  const siblings = [1, 2].map(() =>
    client.halfMessages({
      group: topic,
      pollMs: 20,
      check: ({ key }) => (String(key) === 'A-17' ? 'commit' : 'rollback'),
    }),
  );
  t.is(await run(`sub ${topic} -o beginning -n 1 -f %s`), 'paid');
  await Promise.all(siblings.map((sibling) => sibling.close()));
  t.deepEqual(await admin.scheduled.count({ topic }), []);
  t.deepEqual(await valuesFound(client, { topic }), ['paid']);
});

test('the first decision wins, and repeating it changes nothing', async (t) => {
  const producer = client.halfMessages({ group: 'decisions', check: () => 'unknown' });
  const prepare = (value: string) =>
    producer.prepare({ topic: 'decisions', partition: 0, value }, { checkAfterMs: 600_000 });
  const [dropped, kept, last] = [await prepare('dropped'), await prepare('kept'), await prepare('last')];
  await Promise.all([dropped.rollback(), kept.commit(), kept.commit()]);
  await t.throwsAsync(dropped.commit(), { code: 'ALREADY_DECIDED' });
  await t.throwsAsync(kept.rollback(), { code: 'ALREADY_DECIDED' });
  await last.commit();
  t.is(await run('sub decisions -o beginning -n 2 -f %s,'), 'kept,last,');
});

test('an undecided message gets exactly 15 check-backs, and can still be committed', async (t) => {
  const attempts: number[] = [];
  const producer = client.halfMessages({
    group: 'undecided',
    pollMs: 20,
    check: ({ attempt }) => {
      attempts.push(attempt);
      throw new Error('the database is down');
    },
  });
  const half = await producer.prepare({ topic: 'undecided', value: 'x' });
  await until('the last check-back', () => attempts.length >= 15);
  await producer.close();
  t.deepEqual(attempts, range(1, 16));
  t.like(await admin.scheduled.count({ topic: 'undecided' }), [{ messages: 1 }]);
  await half.commit();
  t.is(await run('sub undecided -o beginning -n 1 -f %s'), 'x');
});

test('the bytes of a fetch fall with the share that matches', async (t) => {
  const { topic } = await client.call({ call: 'describeTopic', name: 'orders' });
  const add = [{ topic: topic.id, partition: id<PartitionIndex>(0), offset: id<Offset>(0), bytesMax: 8 * MIB }];
  async function fetched(filter: string): Promise<number> {
    const { parts } = await client.call({
      call: 'fetch',
      session: 0,
      add,
      drop: [],
      bytesMin: 1,
      bytesMax: 8 * MIB,
      waitMs: 0,
      filter,
    });
    return parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
  }
  t.is(Math.round((100 * (await fetched("TAGS = 'paid'"))) / (await fetched(''))), 10);
  t.true((await fetched('n < 0')) < 1_000);
  await t.throwsAsync(fetched('n <'), { message: /position 4/ });
});

test('sub filters as a reader, group member and queue worker', async (t) => {
  for (const source of ['orders -e', 'plain -e', 'orders -e -g filtered', 'plain -n 2 -q filtered-queue'])
    t.is(await run(`sub ${source} --tag paid -f %o, --filter`, 'n BETWEEN 4001 AND 4025'), '4010,4020,', source);
  t.like(await api('GET /groups/filtered'), { partitions: [{ committed: 5_000 }] });
  t.regex(await run('sub plain -q filtered-queue --tag new'), /has a different filter/);
  t.regex(await run('sub orders --filter', 'n = '), /^2 .*position 5/);
  await t.throwsAsync(admin.queues.alter('filtered-queue', { filter: 'n = ' }), { message: /position 5/ });
});

test('a group refuses a member whose filter differs from that of the live members', async (t) => {
  const member = (tags?: string[]) =>
    client.consumer({
      group: 'one-filter',
      topics: 'orders',
      from: 'begin',
      filter: tags && { tags, headers: { n: ['20', '21'] } },
    });
  const first = member(['paid']);
  t.like(await first[Symbol.asyncIterator]().next(), { value: { offset: 20 } });
  for (const tags of [['new'], undefined])
    await t.throwsAsync(
      member(tags).run(() => {}),
      { message: /different filter/ },
    );
  await first.close();
  t.like(await member(['new'])[Symbol.asyncIterator]().next(), { value: { offset: 21 } });
});

test('filters and lookups skip aborted transactions', async (t) => {
  const producer = client.transactionalProducer({ transactionalId: 'aborting' });
  const message = (value: string) => ({ topic: 'aborting', key: 'k', value, headers: { tag: 'paid' } });
  await t.throwsAsync(
    producer.transaction(async (tx) => {
      await tx.send(message('aborted'));
      throw new Error('abort');
    }),
  );
  await producer.transaction((tx) => tx.send(message('committed')));
  t.is(await run('sub aborting -o beginning -n 1 --tag paid -f %s'), 'committed');
  t.deepEqual(await valuesFound(client, { topic: 'aborting', key: 'k' }), ['committed']);
});

test('lookups give the same results with and without an index', async (t) => {
  for (const topic of ['orders', 'plain']) {
    t.deepEqual(await found({ topic, key: 'k17' }), range(17, 5_000, 1_000));
    t.deepEqual(await found({ topic, key: 'k17', since: START + 1_017, limit: 2 }), [1_017, 2_017]);
    t.deepEqual(await found({ topic, key: 'o4999' }), [4_999]);
    t.deepEqual(await found({ topic, key: 'all' }), range(0, 5_000));
    t.deepEqual(await found({ topic, messageId: 'm42' }), [42]);
    t.deepEqual(await found({ topic, key: 'm42' }), []);
    t.deepEqual(await found({ topic, since: START + 7, until: new Date(START + 9) }), [7, 8, 9]);
  }
});

test('the CLI and the API find messages', async (t) => {
  t.like(JSON.parse(await run('find orders --id m42 --since 1h --json')), { offset: 42, key: 'k42' });
  t.regex(await run('find orders'), /^2 .*no condition/);
  t.regex(await run('find absent --key a'), /^\d .*absent/);
  const page = await api('GET /topics/orders/lookup?key=k17&limit=4');
  t.like(await api(`GET /topics/orders/lookup?key=k17&cursor=${page.cursor}`), {
    items: [{ offset: 4_017 }],
    more: false,
  });
});

test('a missing, damaged or foreign index is not trusted, and is rebuilt', async (t) => {
  const topic = 'damaged';
  await Promise.all([indexedTo(topic, 5_000), indexedTo('other', 5_000)]);
  const [foreign = ''] = await filesOf('other');
  const harms = [
    (file: string) => rm(file),
    (file: string) => writeFile(file, ''),
    (file: string) => rm(file).then(() => copyFile(foreign, join(dirname(file), basename(foreign)))),
  ];
  for (const harm of harms) {
    for (const file of await filesOf(topic)) await harm(file);
    t.deepEqual(await found({ topic, key: 'o17' }), [17]);
    await until(
      'the rebuild',
      async () => {
        const [file = ''] = await filesOf(topic);
        return basename(file) !== basename(foreign) && (await stat(file)).size > 0;
      },
      { retryErrors: true },
    );
  }
});

test('lookups follow appends and retention, and turning the index off deletes it', async (t) => {
  const topic = 'expiring';
  await indexedTo(topic, 5_000);
  await admin.alterTopic(topic, { settings: { retentionBytes: 3 * MIB } });
  await sendOrders(client, topic, range(5_000, 10_000));
  await indexedTo(topic, 9_000);
  await sendOrders(client, topic, range(10_000, 10_020));
  const begin = async (): Promise<number> => (await admin.offsets(topic, 'begin'))[0]?.offset ?? 0;
  await until('retention', async () => (await begin()) > 17, { retryErrors: true });
  const first = await begin();
  t.deepEqual(
    await found({ topic, key: 'k17' }),
    range(17, 10_020, 1_000).filter((n) => n >= first),
  );
  await run(`topic alter ${topic} --set keyIndex=false`);
  await until('the deletion', async () => (await filesOf(topic)).length === 0, { retryErrors: true });
});

test('readers, queues and the search filter on fields of JSON and of registered schemas', async (t) => {
  const register = async (subject: string, schemaType: string, schema: string): Promise<number> => {
    const url = `http://127.0.0.1:${node.adminPort}/registry/subjects/${subject}/versions`;
    const response = await fetch(url, { method: 'POST', body: JSON.stringify({ schemaType, schema }) });
    return ((await response.json()) as { id: number }).id;
  };
  const avro = await register('a', 'AVRO', '{"type":"record","name":"R","fields":[{"name":"temp","type":"int"}]}');
  const proto = await register('p', 'PROTOBUF', 'syntax = "proto3"; message R { int32 temp = 1; }');
  const values = [20, 40].flatMap((temp) => [
    Buffer.from('not JSON'),
    framed(1_000, Buffer.of(temp)),
    Buffer.from(JSON.stringify({ temp })),
    framed(avro, Buffer.of(2 * temp)),
    framed(proto, Buffer.of(0, 8, temp)),
  ]);
  const [topic, filter] = ['readings', '$.temp > 30'];
  await admin.createTopic(topic, { partitions: 1 });
  const producer = client.producer({ compression: 'gzip' });
  await Promise.all(values.map((value) => producer.send({ topic, value })));

  const offsets: number[] = [];
  const worker = client.queue({ queue: 'hot', topics: topic, filter });
  for await (const message of worker) {
    await message.ack();
    if (offsets.push(message.offset) === 3) break;
  }
  t.deepEqual(offsets, [7, 8, 9]);
  t.is((await admin.queues.describe('hot')).settings.filter, filter);
  t.is(await run(`sub ${topic} -o beginning -n 3 -f %o,`, '--filter', filter), '7,8,9,');
  const url = `http://127.0.0.1:${node.adminPort}/api/v1/topics/${topic}/messages?${new URLSearchParams({ filter })}`;
  const { items } = (await (await fetch(url)).json()) as { items: { offset: number }[] };
  t.deepEqual(
    items.map(({ offset }) => offset),
    [7, 8, 9],
  );
});
