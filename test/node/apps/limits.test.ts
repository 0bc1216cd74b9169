/** An app at its limits is refused on every path, can work its way back, and does not affect another app. */
import { once } from 'node:events';
import type { Message } from 'amqplib';
import test from 'ava';
import { markWrites } from '../../../src/admin/apps/storage.ts';
import type { AppContent } from '../../../src/model/budgets/app.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { FLAG } from '../../../src/protocols/rocketmq/frame.ts';
import { appNode } from '../../support/apps/node.ts';
import { append, batch, produceRequest } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { willOf } from '../../support/mqtt-wire.ts';
import { firstValue } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { node, admin, create, stop } = await appNode();
test.after.always(stop);

const storedBytesMax = 64 * KIB;
const LARGE = 'x'.repeat(storedBytesMax);
const HOUR = { delayMs: 3_600_000 };
const untilFull = (name: string, wanted = true) =>
  until(async () => (await admin.http(`GET /apps/${name}`)).full === wanted);
/** Some clients throw a refusal, and some return it. */
const textOf = (attempt: () => Promise<unknown>): Promise<string> => attempt().then(JSON.stringify, String);

async function kafkaAs(user: string, password: string): Promise<Wire> {
  const wire = await Wire.connect(node.kafka?.port ?? 0);
  await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
  await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${user}\0${password}`) });
  return wire;
}

test('every way to add partitions stops at the limit, also for concurrent requests', async (t) => {
  const app = await create('wide', { partitionsMax: 4 });
  const topics = app.client.admin();
  await topics.createTopic('wide.a');
  const created = await Promise.allSettled([1, 2, 3, 4, 5, 6].map((index) => topics.createTopic(`wide.t${index}`)));
  t.is(created.filter(({ status }) => status === 'fulfilled').length, 2);
  const attempts = {
    growth: () => app.client.call({ call: 'alterTopic', name: 'wide.a', partitions: 2, settings: {} }),
    automatic: () => app.client.producer().send({ topic: 'wide.b', value: 'x' }),
    http: () => app.http('POST /topics', { name: 'wide.b' }),
    rocketmq: async () => (await app.rocketmq()).send('wide%b', 'x', {}, { c: 'TBW102' }),
    jobs: () => app.client.jobs('wide.jobs').add('job', 1),
    administrator: () => admin.client.admin().createTopic('wide.b'),
    disguised: () => topics.createTopic('wide.b.dlq', { partitions: 2 }),
  };
  for (const [name, attempt] of Object.entries(attempts))
    t.regex(await textOf(attempt), /app wide would exceed its partitionsMax of 4/, name);
  await admin.client.admin().createTopic('wide2.a', { partitions: 5 });
  await topics.deleteTopic('wide.a');
  await topics.createTopic('wide.b');
  for (const name of ['wide.g.dlq', 'wide.g.retry', '.RETRY.wide.g', '.DLQ.wide.g']) await topics.createTopic(name);
  await t.throwsAsync(topics.createTopic('wide.h.dlq'), { message: /partitionsMax/ });
});

test('an app cannot move its MQTT messages to the shared topic', async (t) => {
  const { http } = await create('mover');
  const message = /stores the MQTT messages of app mover/;
  await t.throwsAsync(http('DELETE /topics/mover.mqtt'), { message });
  await t.throwsAsync(http('PATCH /topics/mover.mqtt', { settings: { mqttPrefix: 'mover/a' } }), { message });
  await http('PATCH /topics/mover.mqtt', { partitions: 2, settings: { retentionMs: 60_000 } });
});

test('a full app is refused on every path, finishes its work, and writes again after a deletion', async (t) => {
  const [app, other] = await Promise.all([create('full', { storedBytesMax }), create('full2', { storedBytesMax })]);
  const { client } = app;
  const record = { topic: 'full.a', value: 'x' };
  const producer = client.producer();
  const jobs = client.jobs('full.jobs');
  const job = await jobs.add('job', 1);
  await producer.send(record);
  const half = await client
    .halfMessages({ group: 'full.h', check: () => 'commit' })
    .prepare({ topic: 'full.half', value: 'half' });
  await producer.send({ topic: 'full.large', value: LARGE });
  await untilFull('full');

  const wire = await kafkaAs('full', app.password);
  t.teardown(() => wire.end());
  const device = await app.mqtt({ clientId: 'full.a', clean: false, properties: { sessionExpiryInterval: 60 } });
  const publish = (name: string, qos: 1 | 2) => {
    device.send(device.message(name, 'x', { qos }));
    return device.next(qos === 1 ? 'puback' : 'pubrec');
  };
  const attempts = {
    native: () => producer.send(record),
    http: () => app.http.send('full.a', ['x']),
    transaction: () =>
      client.transactionalProducer({ transactionalId: 'full.t' }).transaction((one) => one.send(record)),
    delayed: () => client.schedule(record, HOUR),
    half: () => client.halfMessages({ group: 'full.h', check: () => 'commit' }).prepare(record),
    job: () => jobs.add('job', 2),
    uniqueJob: () => jobs.add('job', 2, { id: 'once' }),
    delayedJob: () => jobs.add('job', 2, HOUR),
    mqtt: () => publish('full/a', 1),
    mqttExactlyOnce: () => publish('full/a', 2),
    mqttDelayed: () => publish('$delayed/60/full/a', 1),
    rocketmq: async () => (await app.rocketmq()).send('full%a', 'x'),
    rocketmqDelayed: async () => (await app.rocketmq()).send('full%a', 'x', { TIMER_DELAY_SEC: '60' }),
    kafka: () => append(wire, 'full.a', batch({ values: ['x'] })),
    async repeating() {
      const { id: topic } = (await client.call({ call: 'describeTopic', name: 'full.a' })).topic;
      await client.call({
        call: 'repeat',
        topic,
        name: 'tick',
        everyMs: 60_000,
        catchUpMs: 0,
        batch: batch({ values: ['x'] }),
      });
      return client.call({ call: 'listRepeats', topic });
    },
  };
  for (const [name, attempt] of Object.entries(attempts))
    t.regex(await textOf(attempt), /app full has reached its storedBytesMax of 64KiB/, name);
  await other.http.send('full2.a', ['x']);

  await half.commit();
  t.is(await firstValue(client, 'full.half'), 'half');
  jobs.work(() => 'done').catch(t.log);
  t.is(await job.result(), 'done');
  const retry = { deliveriesMax: 2, backoff: '10ms' };
  const failing = client.consumer({ group: 'full.g', topics: 'full.a', from: 'begin', retry, onError: () => {} });
  failing.run(() => Promise.reject(new Error('failed'))).catch(t.log);
  await until(async () => (await app.http('GET /apps/full')).topics.includes('full.g.dlq'));
  t.is(await firstValue(client, 'full.g.dlq'), 'x');

  const topics = [{ name: 'full.large', partitions: [{ partitionIndex: 0, offset: 1 }] }];
  await wire.request(deleteRecords, 2, { topics, timeoutMs: 30_000 });
  await untilFull('full', false);
  await producer.send(record);
});

test('a refused write that has no response closes its connection or channel, or is counted', async (t) => {
  const app = await create('mute', { storedBytesMax });
  await app.http.send('mute.a', [LARGE]);
  await untilFull('mute');
  const reasonString = 'app mute has reached its storedBytesMax of 64KiB';
  for (const [name, retain] of [
    ['mute/a', false],
    ['mute/a', true],
    ['$delayed/60/mute/a', false],
  ] as const) {
    const device = await app.mqtt();
    await device.publish(name, 'x', { qos: 0, retain });
    t.like(await device.next('disconnect'), { reasonCode: 0x97, properties: { reasonString } });
  }
  const old = await app.mqtt({ protocolVersion: 4 });
  await old.publish('mute/a', 'x', { qos: 0 });
  t.is(await old.closed(), null);

  const kafka = await kafkaAs('mute', app.password);
  t.is(await kafka.request(produce, 9, produceRequest('mute.a', batch(), 0, 0)), null);

  const channel = await (await app.amqp()).createChannel();
  await channel.assertQueue('work');
  channel.sendToQueue('work', Buffer.from('x'));
  t.true(String(await once(channel, 'error')).includes(reasonString));

  const rocketmq = await app.rocketmq();
  rocketmq.flag = FLAG.oneWay;
  const unanswered = rocketmq.send('mute%a', 'x');
  await until(async () => /^callboard_rocketmq_one_way_refused\S* 1$/m.test(await admin.http.metrics()));
  rocketmq.socket.destroy();
  await t.throwsAsync(unanswered, { message: /connection closed/ });
});

test('delayed and transactional messages that were accepted arrive in a full app', async (t) => {
  const { client, http } = await create('owed', { storedBytesMax });
  await client.transactionalProducer({ transactionalId: 'owed.t' }).transaction(async (transaction) => {
    await transaction.send({ topic: 'owed.open', value: 'open' });
    await client.schedule({ topic: 'owed.due', value: 'due' }, { delayMs: 3_000 });
    await http.send('owed.a', [LARGE]);
    await untilFull('owed');
  });
  for (const name of ['open', 'due']) t.is(await firstValue(client, `owed.${name}`), name);
});

test('a full app stores every accepted will, and accepts none from twice its limit on', async (t) => {
  const app = await create('heir', { storedBytesMax });
  await app.http('PATCH /topics/heir.mqtt', { settings: { retentionMs: -1 } });
  const early = await app.mqtt({ will: willOf('heir/early') });
  await app.http.send('heir.a', [LARGE]);
  await untilFull('heir');
  const will = { ...willOf('heir/large'), payload: Buffer.alloc(storedBytesMax / 4) };
  for (let count = 0; count < 4; count++) (await app.mqtt({ will })).socket.destroy();
  const refusal = await until(async () => (await app.mqtt({ will: willOf('heir/late') })).connack, {
    accept: ({ reasonCode }) => reasonCode,
  });
  t.is(refusal.reasonCode, 0x97);
  t.regex(refusal.properties?.reasonString ?? '', /app heir .* reserve for wills/);
  const subscriber = await app.mqtt();
  await subscriber.subscribe('heir/early');
  early.socket.destroy();
  t.deepEqual(await subscriber.take(), ['heir/early=gone']);
});

test('delayed messages count, the reserve for dead letters ends, and a higher limit applies at once', async (t) => {
  const { client, http } = await create('later', { storedBytesMax });
  await client.schedule({ topic: 'later.g.dlq', value: LARGE }, HOUR);
  await untilFull('later');
  await t.throwsAsync(http.send('later.g.dlq', ['x']), { message: /storedBytesMax/ });
  await admin.http('PATCH /apps/later', { storedBytesMax: 2 * storedBytesMax });
  await http.send('later.a', ['x']);
});

// Alone, because a change of any topic or rule would retry the dead letters too.
test.serial("a queue's dead letters wait while their topic is refused, and move once there is room", async (t) => {
  const { client, http } = await create('parker', { storedBytesMax });
  await http.send('parker.a', [LARGE]);
  await http('POST /topics', { name: 'parker.b' });
  await untilFull('parker');
  const settings = { deadLetterTopic: 'parker.b' };
  client
    .queue({ queue: 'parker.q', topics: 'parker.a', settings })
    .run((message) => message.reject())
    .catch(t.log);
  await until(async () => JSON.stringify(await http.attempt('GET /queues/parker.q')).includes('storedBytesMax'));
  await admin.http('PATCH /apps/parker', { storedBytesMax: null });
  t.is(await firstValue(client, 'parker.b'), LARGE);
});

test('a full AMQP app loses only the publishing channel, and gets room by acknowledging', async (t) => {
  const connection = await (await create('rabbit', { storedBytesMax })).amqp();
  const [publisher, consumer] = [await connection.createConfirmChannel(), await connection.createConfirmChannel()];
  await publisher.assertQueue('work');
  publisher.sendToQueue('work', Buffer.from(LARGE));
  await untilFull('rabbit');
  publisher.sendToQueue('work', Buffer.from('x'));
  t.regex(String(await once(publisher, 'error')), /406.*app rabbit has reached its storedBytesMax/);
  const message = await consumer.get('work');
  t.is(message ? message.content.length : 0, LARGE.length);
  consumer.ackAll();
  await untilFull('rabbit', false);
  consumer.sendToQueue('work', Buffer.from('x'));
  await consumer.waitForConfirms();
});

test('MQTT messages count while a session waits for them', async (t) => {
  const app = await create('fleet', { storedBytesMax });
  const session = { clientId: 'fleet.a', clean: false, properties: { sessionExpiryInterval: 600 } };
  const subscriber = await app.mqtt(session);
  await subscriber.subscribe('fleet/#', { qos: 1 });
  subscriber.socket.destroy();
  await (await app.mqtt()).publish('fleet/a', LARGE, { qos: 1 });
  await untilFull('fleet');
  t.is(await firstValue(app.client, 'fleet.mqtt'), LARGE);
  await app.mqtt({ clientId: 'fleet.a' });
  await untilFull('fleet', false);
});

test("an offline session holds another app's messages only while it may read them", async (t) => {
  const sessionOf = (name: string) => ({
    clientId: `${name}.a`,
    clean: false,
    properties: { sessionExpiryInterval: 600 },
  });
  const [curious, removed] = await Promise.all([create('curious'), create('removed')]);
  for (const [name, app] of Object.entries({ curious, removed })) {
    const subscriber = await app.mqtt(sessionOf(name));
    await subscriber.subscribe('+/news', { qos: 1 });
    subscriber.socket.destroy();
  }
  await admin.http('DELETE /apps/removed');
  const publisher = await (await create('press', { storedBytesMax })).mqtt();
  await publisher.publish('press/news', LARGE, { qos: 1 });
  await until(async () => (await admin.http('GET /apps/press')).usage.storedBytes < LARGE.length);
  await untilFull('press', false);
  await admin.http('POST /apps/curious/grants', { access: 'consume', topic: 'press.mqtt' });
  const rule = { effect: 'allow', user: 'curious', address: '*', action: 'read', type: 'mqtt', prefix: false } as const;
  await admin.client.call({ call: 'alterAcls', add: [{ ...rule, name: 'press/#' }], remove: [] });
  await publisher.publish('press/news', 'granted', { qos: 1 });
  t.is(`${(await (await curious.mqtt(sessionOf('curious'))).next('publish')).payload}`, 'granted');
});

const bytesIn = async (app: string, topic: string): Promise<number> =>
  (await admin.http(`GET /apps/${app}`)).contents.find((one: AppContent) => one.topic === topic).bytes;

test('retained messages count for their topic until they are replaced or deleted', async (t) => {
  const app = await create('keeper', { storedBytesMax: 3 * storedBytesMax });
  const device = await app.mqtt();
  const retain = (name: string, payload: string) => device.publish(`keeper/${name}`, payload, { qos: 1, retain: true });
  /** Waits until the topic holds about this many large messages. The originals are reclaimed. */
  const holds = (count: number) =>
    until(async () => Math.round((await bytesIn('keeper', 'keeper.mqtt')) / LARGE.length) === count);
  for (const name of 'ab') await retain(name, LARGE);
  await holds(2);
  await untilFull('keeper', false);
  t.is(await retain('a', ''), 0);
  await holds(1);
  t.is(await retain('b', 'small'), 0);
  await until(async () => (await bytesIn('keeper', 'keeper.mqtt')) < KIB);
});

test("AMQP's dead letters are parked from twice the limit on, and move once there is room", async (t) => {
  const app = await create('dying', { storedBytesMax });
  const channel = await (await app.amqp()).createConfirmChannel();
  await channel.assertQueue('work', { deadLetterExchange: '', deadLetterRoutingKey: 'failed' });
  await channel.assertQueue('failed');
  channel.sendToQueue('work', Buffer.from(LARGE + LARGE));
  await untilFull('dying');
  channel.reject((await channel.get('work')) as Message, false);
  await until(async () => /^callboard_indirect_access_refused\S* [1-9]/m.test(await admin.http.metrics()));
  t.is(await channel.get('failed'), false);
  await admin.http('PATCH /apps/dying', { storedBytesMax: null });
  t.is(((await until(() => channel.get('failed'))) as Message).content.length, 2 * LARGE.length);
});

test('a relocated message counts for its topic, once for all its queues, until it is consumed', async (t) => {
  const app = await create('hoard');
  const channel = await (await app.amqp()).createConfirmChannel();
  await admin.http('PATCH /topics/amqp.hoard', { settings: { retentionBytes: MIB, segmentBytes: MIB } });
  for (const queue of 'abc') await channel.assertQueue(queue).then(() => channel.bindQueue(queue, 'amq.fanout', ''));
  channel.publish('amq.fanout', '', Buffer.from(LARGE));
  const outside = async (): Promise<number> => {
    const { partitions } = await admin.client.call({ call: 'describeTopic', name: 'amqp.hoard' });
    const inTopic = partitions.reduce((sum, one) => sum + ('bytes' in one ? one.bytes : 0), 0);
    return Math.round(((await bytesIn('hoard', 'amqp.hoard')) - inTopic) / LARGE.length);
  };
  await until('the message is relocated', async () => {
    channel.sendToQueue('nowhere', Buffer.alloc(MIB / 2));
    await channel.waitForConfirms();
    return /queue_records_relocated\S* [1-9]/.test(await admin.http.metrics());
  });
  await until(outside, { accept: (count) => count === 1 });
  for (const queue of 'abc')
    t.is(((await channel.get(queue, { noAck: true })) as Message).content.length, LARGE.length);
  await until(outside, { accept: (count) => count === 0 });
});

test('a measurement that lacks a partition starts refusals but does not end them', (t) => {
  const record = { name: 'a', state: 'ready', vhostTopic: 'amqp.a', partitionsMax: null, storedBytesMax: 10 } as const;
  const markAfter = (before: number, storedBytes: number, complete: boolean) =>
    markWrites(
      { record, version: 1, mark: { storedBytes: before, outcomeBytes: 0 } },
      { storedBytes, outcomeBytes: 0, complete, topics: [], contents: [], partitions: 0 },
    )[1]?.json;
  t.is(markAfter(0, 10, false), '{"storedBytes":10,"outcomeBytes":0}');
  t.is(markAfter(10, 9, false), undefined);
  t.is(markAfter(10, 11, true), undefined);
  t.is(markAfter(10, 20, false), '{"storedBytes":20,"outcomeBytes":0}');
  t.is(markAfter(20, 10, false), undefined);
  t.is(markAfter(20, 10, true), '{"storedBytes":10,"outcomeBytes":0}');
  t.is(markAfter(10, 9, true), null);
});
