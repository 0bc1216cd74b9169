/** A deleted topic is invisible while it is kept, and comes back with the consumers of every protocol where they were. */
import { crc32 } from 'node:zlib';
import amqp from 'amqplib';
import anyTest from 'ava';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import mqtt from 'mqtt';
import { connect, type ReceivedMessage } from '../../../src/client/index.ts';
import type { PartitionIndex } from '../../../src/model/ids.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { recordsIn, runCli, site } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const node = await site({ 'mqtt.port': 0, 'amqp.port': 0 });
const { admin, client, send } = node;
const kafka = new Kafka({ brokers: node.from, logLevel: logLevel.NOTHING });
const kafkaAdmin = kafka.admin();
await kafkaAdmin.connect();
anyTest.after.always(async () => {
  await kafkaAdmin.disconnect();
  await node.stop();
});

const portOf = (name: string) => node.node.listeners?.find((listener) => listener.name === name)?.port;
const run = (words: string) => runCli([...words.split(' '), '--server', node.server]);
const entryOf = async (name: string) => (await admin.undo.list()).find(({ subject }) => subject === name);
const undo = async (name: string) => admin.undo.apply((await entryOf(name))?.id ?? 'none');
const valuesIn = async (topic: string) => (await recordsIn(client, topic)).map((record) => record.split(':')[1]);
async function commit(group: string, topic: string, offset: number) {
  const topics = [
    { name: topic, topicId: '', partitions: [{ partitionIndex: 0, committedOffset: offset, committedMetadata: '' }] },
  ];
  const wire = await Wire.connect(node.kafkaPort);
  const request = { groupId: group, generationIdOrMemberEpoch: -1, memberId: '', topics };
  await wire.request(offsetCommit, 5, request).finally(() => wire.end());
}
const committed = async (groupId: string) =>
  (await kafkaAdmin.fetchOffsets({ groupId })).map(({ topic, partitions }) => `${topic} ${partitions[0]?.offset}`);

/** Takes and acknowledges messages of a native queue. */
async function take(queue: string, topics: string, count: number): Promise<string[]> {
  const worker = client.queue({ queue, topics });
  const values: string[] = [];
  while (values.length < count)
    for (const message of await worker.receive({ messagesMax: count - values.length })) {
      values.push(String(message.value));
      await message.ack();
    }
  await worker.close();
  return values;
}

test('groups, queues, delayed and repeating messages are hidden, and continue where they were', async (t) => {
  await admin.createTopic('orders');
  await admin.queues.declare('shipping', { topics: 'orders' });
  await admin.queues.declare('urgent', { topics: 'orders', settings: { priorityMax: 2 } });
  await send('orders', 'a', 'b', 'c');
  await Promise.all([take('shipping', 'orders', 1), take('urgent', 'orders', 2), commit('billing', 'orders', 2)]);
  await client.schedule({ topic: 'orders', value: 'later' }, { delayMs: '1h' });
  await client.schedule({ topic: 'orders', value: 'tick' }, { name: 'hourly', everyMs: 3_600_000 });
  const { id } = (await admin.describeTopic('orders')).topic;
  await client.schedule({ topic: 'orders', value: 'due' }, { delayMs: 1_000 });
  const dueAt = Date.now() + 1_000;
  const { text } = await run('topic delete orders --yes');

  t.deepEqual(await kafkaAdmin.listTopics(), []);
  const byId = await client.call({
    call: 'offsets',
    parts: [{ topic: id, partition: 0 as PartitionIndex, at: 'end' }],
  });
  t.like(byId.parts[0], { fault: { code: 'UNKNOWN_TOPIC' } });
  t.deepEqual(await committed('billing'), []);
  t.deepEqual((await admin.describeGroup('billing')).partitions, []);
  for (const queue of await admin.queues.list()) t.like(queue, { ready: 0, topics: [] });
  t.deepEqual([await admin.scheduled.count(), await admin.repeats.list()], [[], []]);
  t.like(await entryOf('orders'), { action: 'topic delete', messages: 3 });

  await until('the delayed message to be due', () => Date.now() > dueAt + 100);
  t.is((await run(/callboard (undo apply \w+)/.exec(text)?.[1] ?? text)).code, 0);
  t.deepEqual(await take('shipping', 'orders', 3), ['b', 'c', 'due']);
  t.deepEqual(await take('urgent', 'orders', 2), ['c', 'due']);
  t.deepEqual(await committed('billing'), ['orders 2']);
  t.like(await admin.scheduled.count(), [{ topic: 'orders', messages: 1 }]);
  t.like(await admin.repeats.list(), [{ name: 'hourly' }]);
  t.deepEqual(await admin.undo.list(), []);
});

test('a queue of two topics goes on with the other, and gets the messages back in their order', async (t) => {
  await Promise.all([admin.createTopic('left'), admin.createTopic('right')]);
  await admin.queues.declare('both', { topics: ['left', 'right'], settings: { priorityMax: 1 } });
  for (const n of [1, 2]) for (const topic of ['left', 'right']) await send(topic, `${topic}${n}`);
  t.is((await admin.queues.describe('both')).ready, 4);
  await kafkaAdmin.deleteTopics({ topics: ['left'] });
  t.deepEqual(await take('both', 'right', 1), ['right1']);
  await undo('left');
  await send('left', 'left3');
  t.deepEqual(await take('both', 'right', 4), ['left1', 'left2', 'right2', 'left3']);
});

test('jobs keep their states and ids', async (t) => {
  const jobs = client.jobs('mails');
  await jobs.add('welcome', 1, { id: 'waiting' });
  await jobs.add('welcome', 2, { id: 'delayed', delayMs: '1h' });
  await admin.deleteTopic('mails');
  t.like(await admin.queues.messages.counts('mails'), { waiting: 0, delayed: 0 });
  await undo('mails');
  await jobs.add('welcome', 3, { id: 'waiting' });
  t.like(await jobs.counts(), { waiting: 1, delayed: 1 });
});

test('an empty topic, a forgotten one and one that promises erasure are not kept', async (t) => {
  await admin.createTopic('empty');
  await admin.createTopic('memory', { settings: { engine: 'memory' } });
  await admin.createTopic('secret', { settings: { eraseWithinMs: 60_000 } });
  for (const name of ['memory', 'secret', 'secret.dlq', 'later.dlq', 'forgotten']) await send(name, 'a');
  await admin.queues.declare('forgetful', { topics: 'forgotten', settings: { priorityMax: 1 } });
  for (const name of ['empty', 'memory', 'secret', 'secret.dlq', 'later.dlq', 'forgotten'])
    await admin.deleteTopic(name);
  t.deepEqual(
    (await admin.undo.list()).map(({ subject }) => subject),
    ['forgotten', 'later.dlq'],
  );
  await admin.createTopic('later', { settings: { eraseWithinMs: 60_000 } });
  const { id } = (await entryOf('forgotten')) ?? { id: '' };
  await admin.undo.forget(id);
  t.deepEqual(await admin.undo.list(), []);
  await t.throwsAsync(admin.undo.apply(id), { code: 'UNKNOWN_UNDO' });
});

test('the records, delayed messages and consumers of a topic that has taken the name are carried over', async (t) => {
  await admin.createTopic('prices', { partitions: 5, settings: { cleanup: 'compact' } });
  const partitionOf = (key: string) => crc32(key) % 5;
  const keys = [...'abcdefghij'];
  await client
    .producer()
    .sendBatch(keys.map((key) => ({ topic: 'prices', key, value: 'old', partition: partitionOf(key) })));
  await admin.deleteTopic('prices');

  await admin.createTopic('prices');
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await producer.connect();
  const messages = keys.map((key) => ({ key, value: 'new', timestamp: '1000', headers: { from: key } }));
  await producer.send({ topic: 'prices', messages, compression: 1 });
  await producer.disconnect();
  await admin.queues.declare('newcomer', { topics: 'prices' });
  await take('newcomer', 'prices', 4);
  await commit('latecomer', 'prices', 7);
  await client.schedule({ topic: 'prices', key: 'c', value: 'later' }, { delayMs: '1h' });
  await client.schedule({ topic: 'prices', key: 'c', value: 'tick' }, { name: 'refresh', everyMs: 3_600_000 });

  const { id } = (await entryOf('prices')) ?? { id: '' };
  const { impact } = await admin.undo.apply(id, { dryRun: true });
  t.like(impact.effects, [
    { name: 'newcomer', repeated: 4 },
    { name: 'latecomer', repeated: 7 },
  ]);
  await Promise.all([admin.undo.apply(id), admin.undo.apply(id)]);
  const found: ReceivedMessage[] = [];
  for await (const message of client.find({ topic: 'prices', since: 0 })) found.push(message);
  for (const key of keys) {
    const own = found.filter((message) => String(message.key) === key).sort((a, b) => a.offset - b.offset);
    t.deepEqual(
      own.map(({ partition, value }) => `${partition} ${value}`),
      [`${partitionOf(key)} old`, `${partitionOf(key)} new`],
    );
    t.like(own[1], { timestamp: 1_000, headers: [{ key: 'from' }] });
  }
  t.is((await admin.queues.describe('newcomer')).ready, 10);
  const lags = (await admin.describeGroup('latecomer')).partitions.map(({ end, committed }) => end - committed);
  t.is(
    lags.reduce((sum, lag) => sum + lag),
    10,
  );
  await until('the delayed message to move', async () =>
    (await admin.scheduled.count()).some(
      ({ topic, partition }) => topic === 'prices' && partition === partitionOf('c'),
    ),
  );
  t.like(await admin.repeats.list({ topic: 'prices' }), [{ name: 'refresh' }]);
});

test('two deletions of a name are undone newest first, and the leader epoch never goes back', async (t) => {
  const epochs: number[] = [];
  async function noteEpoch() {
    const wire = await Wire.connect(node.kafkaPort);
    const reply = await wire
      .request(metadata, 9, { topics: [{ name: 'twice', topicId: '' }] })
      .finally(() => wire.end());
    epochs.push(reply?.topics[0]?.partitions[0]?.leaderEpoch ?? Number.NaN);
  }
  const deletions: string[] = [];
  for (const value of ['a', 'b', 'c']) {
    await admin.createTopic('twice');
    await send('twice', value);
    await noteEpoch();
    if (value !== 'c') deletions.push(/undo apply \w+/.exec((await run('topic delete twice --yes')).text)?.[0] ?? '');
  }
  const [first = '', second = ''] = deletions;
  t.regex((await run(first)).text, new RegExp(`deleted again.*${second}`));
  for (const deletion of deletions.reverse()) {
    t.is((await run(deletion)).code, 0);
    await noteEpoch();
  }
  t.deepEqual(await valuesIn('twice'), ['a', 'b', 'c']);
  t.true(epochs.every(Number.isInteger));
  // librdkafka ignores metadata with a lower epoch, even for another topic id.
  t.deepEqual(
    epochs,
    epochs.toSorted((one, other) => one - other),
  );
});

test('running producers, consumers, workers and tables carry on through a deletion and its undo', async (t) => {
  const other = await connect({ server: node.server });
  const idempotent = kafka.producer({ idempotent: true, createPartitioner: Partitioners.DefaultPartitioner });
  t.teardown(() => Promise.all([other.close(), idempotent.disconnect()]));
  await admin.createTopic('clicks', { settings: { cleanup: 'compact' } });
  await idempotent.connect();
  const producer = other.producer({ lingerMs: 0 });
  const sent: string[] = [];
  const sendBoth = async (value: string) => {
    await producer.send({ topic: 'clicks', key: value, value });
    await idempotent.send({ topic: 'clicks', messages: [{ key: `k${value}`, value: `k${value}` }] });
    sent.push(value, `k${value}`);
  };
  await sendBoth('1');
  const seen = { consumer: new Set<string>(), worker: new Set<string>() };
  const note = (by: Set<string>) => (message: { value: unknown }) => void by.add(String(message.value));
  const running = [
    other.consumer({ group: 'counter', topics: 'clicks', from: 'begin' }).run(note(seen.consumer)),
    other.queue({ queue: 'clicker', topics: 'clicks' }).run(note(seen.worker)),
  ];
  const table = await other.table('clicks');
  const allSee = (value: string) =>
    Promise.race([
      ...running,
      until(`all to see ${value}`, () => seen.consumer.has(value) && seen.worker.has(value) && table.has(value)),
    ]);
  await allSee('k1');

  await admin.deleteTopic('clicks');
  await undo('clicks');
  await sendBoth('2');
  await allSee('k2');
  await admin.deleteTopic('clicks');
  await admin.createTopic('clicks', { settings: { cleanup: 'compact' } });
  await sendBoth('3');
  await allSee('k3');
  let isUndone = false;
  const sending = (async () => {
    for (let n = 4; !isUndone; n++) await sendBoth(String(n));
  })();
  await undo('clicks').finally(() => (isUndone = true));
  await sending;
  await sendBoth('last');
  t.deepEqual(await valuesIn('clicks'), sent);
  for (const value of sent) await allSee(value);
});

test('clients that know a topic by its former id go on with the one that has its name', async (t) => {
  const other = await connect({ server: node.server });
  t.teardown(() => other.close());
  const message = (value: string) => ({ topic: 'parcels', value });
  const [producer, writer] = [other.producer(), other.transactionalProducer({ transactionalId: 'packer' })];
  await producer.send(message('first'));
  await admin.queues.declare('packing', { topics: 'parcels', settings: { priorityMax: 2 } });
  const readerThat = (wait: boolean) => other.reader({ topic: 'parcels', wait, onError() {} });
  const [waiting, plain] = [readerThat(true), readerThat(false)];
  const read: string[] = [];
  const reads = (value: string) =>
    until(`the reader to get ${value}`, async () => {
      read.push(...(await waiting.poll({ waitMs: 100 })).map((one) => String(one.value)));
      return read.includes(value);
    });
  await Promise.all([reads('first'), plain.poll()]);

  await admin.deleteTopic('parcels');
  await t.throwsAsync(plain.poll({ waitMs: 30_000 }), { message: 'topic parcels was deleted' });
  await t.throwsAsync(other.enqueue('packing', message('lost')), { message: /topic "?parcels"? does not exist/ });
  await producer.send(message('second'));
  await reads('second');
  const users = [await connect({ server: node.server }), await connect({ server: node.server })] as const;
  t.teardown(() => Promise.all(users.map((user) => user.close())));
  for (const user of users) await user.reader({ topic: 'parcels' }).poll();
  await writer.transaction((tx) => tx.send(message('third')));

  await undo('parcels');
  await writer.transaction((tx) => tx.send(message('fourth')));
  await users[0].enqueue('packing', message('fifth'));
  t.is(String((await users[1].reader({ topic: 'parcels' }).poll({ waitMs: 30_000 }))[0]?.value), 'first');
  await reads('fifth');
  t.deepEqual(await valuesIn('parcels'), ['first', 'second', 'third', 'fourth', 'fifth']);
  t.deepEqual(
    read.filter((value) => value === 'first'),
    ['first'],
  );
});

test('the dry run of an undo names the size of the copy, which is not compressed', async (t) => {
  await send('pages', 'old');
  await admin.deleteTopic('pages');
  await send('pages', 'small');
  const producer = client.producer({ compression: 'gzip' });
  for (let sent = 0; sent < 63; sent++) await producer.send({ topic: 'pages', value: 'x'.repeat(160_000) });
  const { text } = await run(`undo apply ${(await entryOf('pages'))?.id} --dry-run`);
  t.regex(text, /Copying them takes about 10 MiB/);
});

test('an undo that is held up says why, and finishes without its client', async (t) => {
  await send('visits', 'old');
  await admin.deleteTopic('visits');
  await send('visits', 'new');
  const id = (await entryOf('visits'))?.id;
  const [release, written] = [Promise.withResolvers<void>(), Promise.withResolvers()];
  const open = client.transactionalProducer({ transactionalId: 'slow' }).transaction(async (tx) => {
    written.resolve(await tx.send({ topic: 'visits', value: 'late' }));
    await release.promise;
  });
  await written.promise;
  const timedOut = await until('the undo to begin', async () => {
    const { text } = await run(`undo apply ${id} --timeout 1s`);
    return /goes on in the broker/.test(text) && text;
  });
  t.regex(String(timedOut), /\d of \d messages? copied/);
  await until('the reason', async () => /being undone .*held up because/.test((await run('undo list')).text));
  release.resolve();
  await open;
  await until('the undo to finish', async () => (await entryOf('visits')) === undefined);
  t.deepEqual(await valuesIn('visits'), ['old', 'new', 'late']);
});

test('AMQP queues get their messages back, before those that were published meanwhile', async (t) => {
  const url = `amqp://127.0.0.1:${portOf('amqp')}`;
  async function withChannel<T>(use: (channel: amqp.ConfirmChannel) => Promise<T>): Promise<T> {
    const connection = await amqp.connect(url);
    return use(await connection.createConfirmChannel()).finally(() => connection.close());
  }
  const publish = (...values: string[]) =>
    withChannel(async (channel) => {
      await channel.assertQueue('tasks', { durable: true });
      for (const value of values) channel.sendToQueue('tasks', Buffer.from(value), { persistent: true });
      await channel.waitForConfirms();
    });
  const drain = (countMax: number) =>
    withChannel(async (channel) => {
      const values: string[] = [];
      while (values.length < countMax) {
        const got = await channel.get('tasks', { noAck: true });
        if (got === false) break;
        values.push(String(got.content));
      }
      return values;
    });
  await publish('a', 'b', 'c');
  t.deepEqual(await drain(1), ['a']);
  await admin.deleteTopic('amqp');
  t.is((await withChannel((channel) => channel.checkQueue('tasks'))).messageCount, 0);
  await publish('d');
  await undo('amqp');
  await publish('e');
  t.deepEqual(await drain(10), ['b', 'c', 'd', 'e']);
});

test('an MQTT session and the retained messages get through the deletion of their topics', async (t) => {
  const url = `mqtt://127.0.0.1:${portOf('mqtt')}`;
  const open = (clientId: string, received: string[] = []) => {
    const one = mqtt.connect(url, { clientId, clean: false, reconnectPeriod: 50 });
    t.teardown(() => one.endAsync(true));
    return one.on('message', (_, payload) => received.push(String(payload)));
  };
  const subscriber = open('device');
  await subscriber.subscribeAsync('news/#', { qos: 1 });
  await subscriber.endAsync();
  const publisher = open('publisher');
  await publisher.publishAsync('news/1', 'a', { qos: 1 });
  await publisher.publishAsync('state', 'on', { qos: 1, retain: true });
  await until('the retained copy', async () => (await valuesIn('mqtt.retained')).length > 0);
  await admin.deleteTopic('mqtt');
  await admin.deleteTopic('mqtt.retained');
  await publisher.publishAsync('news/1', 'b', { qos: 1 });
  await undo('mqtt.retained');
  await undo('mqtt');
  await publisher.publishAsync('news/1', 'c', { qos: 1 });
  const received: string[] = [];
  const returned = open('device', received);
  await until('the queued messages', () => received.includes('c'));
  await returned.subscribeAsync('state', { qos: 1 });
  await until('the retained message', () => received.includes('on'));
  t.deepEqual(received, ['a', 'b', 'c', 'on']);
});
