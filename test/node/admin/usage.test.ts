/** Who uses what, with the clients of every protocol on a node with two shards. */

import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import amqplib, { type GetMessage } from 'amqplib';
import test from 'ava';
import kafkajs from 'kafkajs';
import mqtt from 'mqtt';
import { id } from '../../../src/model/ids.ts';
import { api, as, eventually, lists, rows, secure, timesOf } from '../../support/admin/usage.ts';
import { apiClient, basic } from '../../support/http.ts';
import { ShareMember } from '../../support/kafka/share-member.ts';
import { bodiesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

/** An administrator, and a topic of the same name. */
async function team(user: string) {
  await secure.access.addUser(user, { password: PASSWORD, signingKey: PASSWORD, admin: true });
  await secure.admin.admin().createTopic(user);
  return { user, password: PASSWORD };
}

const uses = (user: string, ...expected: string[]) =>
  lists(
    `/usage/${user}/topics`,
    expected.map((row) => `${user} ${row}`),
  );
/** A backlog is its kind and name, and the waiting, retried and dead-lettered messages. */
const backlogs = (user: string, ...expected: unknown[][]) =>
  eventually(async () => (await api(`GET /usage/${user}`)).backlogs.map(Object.values), expected);

/** The tests take turns, because the port serves only eight scrapes at once, and they would share one result. */
let latestScrape = Promise.resolve('');

/** The produced and the consumed amount, from the metrics. */
async function counted(user: string, protocol: string, unit = 'messages'): Promise<number[]> {
  latestScrape = latestScrape.then(api.metrics);
  const text = await latestScrape;
  return ['produced', 'consumed'].map((role) =>
    Number(
      new RegExp(`user_${role}_${unit}_total{user="${user}",protocol="${protocol}".*} (\\d+)`).exec(text)?.[1] ?? 0,
    ),
  );
}

test('Kafka: a producer, and a consumer with the lag of its group', async (t) => {
  const { user: username, password } = await team('k');
  const sasl = { mechanism: 'plain', username, password } as const;
  const kafka = new kafkajs.Kafka({ brokers: [`127.0.0.1:${secure.kafkaPort}`], clientId: 'till', sasl, logLevel: 0 });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'tills', maxWaitTimeInMs: 50 })];
  t.teardown(() => Promise.all([producer.disconnect(), consumer.disconnect()]).then());
  await producer.connect();
  await producer.send({ topic: 'k', messages: [{ value: 'a' }, { value: 'b' }] });
  await producer.send({ topic: 'k', acks: 0, messages: [{ value: 'c' }] });
  const got = [];
  await consumer.subscribe({ topic: 'k', fromBeginning: true });
  await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => void got.push(message) });
  await until(() => got.length === 3);
  await consumer.commitOffsets([{ topic: 'k', partition: 0, offset: '1' }]);
  await uses('k', 'consume k kafka tills', 'produce k kafka');
  await backlogs('k', ['group', 'tills', 2, 0, 0]);
  t.deepEqual(await counted('k', 'kafka'), [3, 3]);
  t.like(await api('GET /usage/k'), { topics: 1, clients: [{ protocol: 'kafka', clientIds: ['till'] }], missing: [] });
});

test('Kafka: a share consumer', async (t) => {
  await team('s');
  await api('POST /queues', { name: 's', topics: ['s'] });
  await api.send('s', ['a', 'b']);
  const [wire, member] = [await secure.kafkaAs('s'), new ShareMember('s')];
  t.teardown(() => wire.end());
  await until(async () => (await member.heartbeat(wire))?.assignment?.topicPartitions.length);
  const leased = (await member.fetch(wire, 0))?.at(-1)?.lastOffset ?? -1;
  await uses('s', 'consume s kafka s');
  t.deepEqual(await counted('s', 'kafka'), [0, leased + 1]);
});

test('native: delayed, half and queued messages, with retries and dead letters', async (t) => {
  const client = await secure.open(await team('n'));
  await client.producer().sendBatch(['a', 'b'].map((value) => ({ topic: 'n', value })));
  await client.schedule({ topic: 'n', value: 'later' }, { delayMs: 3_600_000 });
  await client.halfMessages({ group: 'n', check: () => 'unknown' }).prepare({ topic: 'n', value: 'half' });
  const worker = client.queue({ queue: 'packing', topics: 'n', prefetch: 1 });
  const next = () => until(async () => (await worker.receive({ messagesMax: 1, waitMs: 1_000 }))[0]);
  await (await next()).nack({ delayMs: 3_600_000 });
  await (await next()).reject('broken');
  await uses('n', 'consume n native packing', 'produce n native');
  await backlogs('n', ['queue', 'packing', 1, 1, 1]);
  t.deepEqual(await counted('n', 'native'), [4, 2]);
  await worker.close();
  await api('DELETE /queues/packing');
  await backlogs('n');
});

test('native: the retries and dead letters of a group', async (t) => {
  const client = await secure.open(await team('g'));
  await api.send('g', ['poison']);
  const retry = { deliveriesMax: 3, backoff: { type: 'fixed', delayMs: 1 } } as const;
  const consumer = client.consumer({ group: 'picky', topics: ['g'], from: 'begin', retry, onError: () => {} });
  const running = consumer.run(() => Promise.reject(new Error('failed')));
  await t.notThrowsAsync(backlogs('g', ['group', 'picky', 0, 2, 1]));
  await Promise.all([consumer.close(), running]);
});

test('native: jobs, and a duplicate, whose record is stored too', async (t) => {
  const jobs = (await secure.open(await team('j'))).jobs<{ mail: (to: string) => string }>('mails');
  for (const id of ['a', 'a']) await jobs.add('mail', 'x', { id });
  await jobs.add('mail', 'y');
  const working = jobs.work({ mail: ({ data }) => data });
  await lists('/topics/mails/usage', ['j consume mails native mails', 'j produce mails native']);
  t.is((await counted('j', 'native'))[0], 3);
  await Promise.all([jobs.close(), working]);
});

test('a consumer that waits on an empty topic uses it', async (t) => {
  const client = await secure.open(await team('idle'));
  const { topic } = await client.admin().describeTopic('idle');
  const fetch = { call: 'fetch', session: 0, drop: [], bytesMin: 1, bytesMax: 1_000, waitMs: 200 } as const;
  const { parts } = await client.call({
    ...fetch,
    add: [{ topic: topic.id, partition: id(0), offset: id(0), bytesMax: 1_000 }],
  });
  t.deepEqual(parts, []);
  await uses('idle', 'consume idle native');
});

for (const protocolVersion of [4, 5] as const)
  test(`MQTT level ${protocolVersion}: every QoS, a mapped topic and an offline session`, async (t) => {
    const { user, password } = await team(`m${protocolVersion}`);
    await api(`PATCH /topics/${user}`, { settings: { mqttPrefix: `${user}/mapped` } });
    const options = {
      username: user,
      password,
      protocolVersion,
      clean: false,
      properties: { sessionExpiryInterval: 600 },
    };
    const open = (name: string) =>
      mqtt.connectAsync(`mqtt://127.0.0.1:${portOf(secure.node, 'mqtt')}`, { ...options, clientId: user + name });
    const [publisher, subscriber] = [await open('p'), await open('s')];
    t.teardown(() => publisher.endAsync());
    let received = 0;
    await subscriber.on('message', () => received++).subscribeAsync(`${user}/#`, { qos: 1 });
    for (const qos of [0, 0, 1, 2] as const) await publisher.publishAsync(`${user}/plain`, 'ab', { qos });
    await publisher.publishAsync(`${user}/mapped/x`, 'ab', { qos: 1 });
    await until(() => received === 5);
    await uses(user, ...[user, 'mqtt'].flatMap((topic) => [`consume ${topic} mqtt`, `produce ${topic} mqtt`]));
    t.deepEqual(
      [await counted(user, 'mqtt'), await counted(user, 'mqtt', 'bytes')],
      [
        [5, 5],
        [10, 10],
      ],
    );
    await subscriber.endAsync();
    await publisher.publishAsync(`${user}/plain`, 'waits', { qos: 1 });
    await backlogs(user, ['mqtt', '', 1, 0, 0]);
  });

test('AMQP: a queue with a requeued message and a dead letter', async (t) => {
  await team('a');
  const connection = await amqplib.connect(`amqp://a:${PASSWORD}@127.0.0.1:${portOf(secure.node, 'amqp')}`);
  t.teardown(() => connection.close());
  const channel = await connection.createConfirmChannel();
  const { queue: temporary } = await channel.assertQueue('', { exclusive: true });
  await channel.assertQueue('invoices', { deadLetterExchange: '', deadLetterRoutingKey: temporary });
  for (const text of ['a', 'b', 'c']) channel.sendToQueue('invoices', Buffer.from(text));
  await channel.waitForConfirms();
  for (const requeue of [true, false]) channel.reject((await channel.get('invoices')) as GetMessage, requeue);
  await new Promise((resolve) => channel.consume(temporary, resolve, { noAck: true }));
  await uses('a', 'consume amqp amqp invoices', 'produce amqp amqp');
  await backlogs('a', ['amqp', 'invoices', 2, 1, 1]);
  t.deepEqual(await counted('a', 'amqp'), [3, 3]);
});

test("an app's backlog includes its queues that have never had a consumer", async (t) => {
  const { password } = await api('POST /apps', { name: 'shop' });
  for (const name of ['shop.packing', 'shopping']) await api('POST /queues', { name, topics: ['shop.orders'] });
  await api.send('shop.orders', ['a', 'b']);
  const connection = await amqplib.connect(`amqp://shop:${password}@127.0.0.1:${portOf(secure.node, 'amqp')}/shop`);
  t.teardown(() => connection.close());
  const channel = await connection.createChannel();
  for (const name of ['mails', '']) await channel.assertQueue(name);
  channel.sendToQueue('mails', Buffer.from('a'));
  await backlogs('shop', ['amqp', '/shop/mails', 1, 0, 0], ['queue', 'shop.packing', 2, 0, 0]);
  const shop = apiClient(api.url, basic('shop', password));
  const own = await until(() => shop('GET /usage/shop'), { accept: ({ lastAt }) => lastAt !== null });
  t.like(own, { topics: 1, connections: 1, quotas: { produceRate: 10 * 2 ** 20, requestPercentage: null } });
});

test('RocketMQ: two users that share a connection', async (t) => {
  await Promise.all([team('r'), team('r2')]);
  const wire = await Remoting.open(portOf(secure.node));
  t.teardown(() => void wire.socket.destroy());
  wire.login = { user: 'r2', secret: PASSWORD };
  await wire.send('r', 'a');
  wire.login = { user: 'r', secret: PASSWORD };
  for (const body of ['b', 'c']) await wire.send('r', body);
  wire.login = { user: 'r2', secret: PASSWORD };
  t.deepEqual(bodiesOf(await wire.pull('r', 0, { consumerGroup: 'pulling' })), ['a', 'b', 'c']);
  await wire.request(15, { consumerGroup: 'pulling', topic: 'r', queueId: 0, commitOffset: 2 });
  t.deepEqual(bodiesOf(await wire.pop('r', { consumerGroup: 'popping', maxMsgNums: 1, initMode: 0 })), ['a']);
  await uses('r', 'produce r rocketmq');
  await backlogs('r2', ['pop', 'popping', 2, 0, 0], ['group', 'pulling', 1, 0, 0]);
  t.deepEqual(
    [await counted('r', 'rocketmq'), await counted('r2', 'rocketmq')],
    [
      [2, 0],
      [1, 4],
    ],
  );
});

test('HTTP: a read counts the messages that it returns, and a peek is no use', async (t) => {
  await team('h');
  await as('h').send('h', ['a', 'b', 'c']);
  await api('GET /topics/h/messages?peek=true');
  await as('h')('GET /topics/h/messages?limit=2');
  await lists('/topics/h/usage', ['h consume h http', 'h produce h http']);
  t.deepEqual(await counted('h', 'http'), [3, 2]);
  t.deepEqual(await rows('/topics/h/usage?role=produce'), ['h produce h http']);
});

test("a user sees its own uses, and others' only without their names", async (t) => {
  await team('private');
  await api('POST /topics', { name: 'common' });
  await secure.addUser('guest', 'write topic common', 'describe topic private');
  const guest = as('guest');
  await t.throwsAsync(guest.send('private', ['denied']));
  await guest.send('common', ['a']);
  await as('private')('POST /groups/private/commit', { topic: 'common', cursor: '0:1' });
  await lists('/topics/common/usage', ['(other) consume common http', 'guest produce common http'], guest);
  await uses('guest', 'produce common http');
  for (const path of ['usage', 'usage/guest', 'usage/guest/topics', 'topics/common/usage'])
    t.notRegex(JSON.stringify(await guest(`GET /${path}`)), /private|admin/);
  t.deepEqual(await rows('/topics/common/usage?search=private', guest), []);
  for (const user of ['private', 'unknown']) t.is((await guest.attempt(`GET /usage/${user}`)).status, 403);

  await secure.access.deleteUser('guest');
  await secure.addUser('guest');
  t.deepEqual(await rows('/usage/guest/topics', guest), []);
  t.true((await rows('/topics/common/usage')).includes('guest produce common http'));
});

test('a topic that is created again starts without uses', async (t) => {
  await api.send('again', ['a']);
  await lists('/topics/again/usage', ['admin produce again http']);
  await api('DELETE /topics/again');
  await api('POST /topics', { name: 'again' });
  await lists('/topics/again/usage', []);
  const { createdAt } = await api('GET /topics/again');
  t.like(await api('GET /topics/again/usage'), { lastProducedAt: null, lastConsumedAt: null, since: createdAt });
});

test('a group without a known user is named', async (t) => {
  for (const topic of ['earlier', 'inherited']) await api.send(topic, ['a']);
  await api('POST /groups/heirs/commit', { topic: 'earlier', cursor: '0:0' });
  await api('POST /groups/heirs/reset', { topic: 'inherited', to: 'begin' });
  await eventually(async () => (await api('GET /topics/inherited/usage')).otherGroups, ['heirs']);
  await secure.addUser('viewer', 'describe topic inherited');
  t.like(await as('viewer')('GET /topics/inherited/usage'), { otherGroups: ['(other)'], lastConsumedAt: null });
});

test('a queue that has had no worker is named', async (t) => {
  await api.send('unworked', ['a']);
  await api('POST /queues', { name: 'idle', topics: ['unworked'] });
  t.like(await api('GET /topics/unworked/usage'), { otherGroups: ['idle'], lastConsumedAt: null });
});

test.serial('a last use outlasts a restart', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-usage-'));
  t.teardown(() => rm(data, { recursive: true }));
  const times = [];
  for (const sends of [true, false]) {
    const node = await startNode({ engine: 'memory', data });
    const local = apiClient(`http://127.0.0.1:${node.admin.port}`);
    if (sends) await local.send('orders', ['a']);
    times.push(await timesOf(local).finally(node.stop));
  }
  t.truthy(times[0]?.lastProducedAt);
  t.deepEqual(times[1], times[0]);
});
