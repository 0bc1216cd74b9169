/** Interceptors, routes, events and administration on a real node with two shards. */

import test from 'ava';
import kafkajs from 'kafkajs';
import mqtt from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import type { BatchProducer } from '../../../src/records/batch.ts';
import { append, batch, newTopic } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { callboard, freePort, TestNode } from '../../support/node.ts';
import { numbers, PROBE, read, readTexts } from '../../support/plugins.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const mqttPort = await freePort();
const node = await TestNode.start({
  shards: shardsOr(2),
  flags: [
    '--plugins',
    PROBE,
    '--topics-partitions',
    '1',
    '--plugin-deadline-ms',
    '60s',
    '--mqtt-port',
    String(mqttPort),
  ],
});
const client = await connect({ server: node.server });
const producer = client.producer();

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

test.serial('an interceptor rewrites large and compressed batches in order, on its topics only', async (t) => {
  for (const compression of ['none', 'gzip'] as const) {
    const topic = `probe.${compression}`;
    await client.admin().createTopic(topic, { partitions: 2 });
    const values = numbers(40).map((number) => number + 'x'.repeat(100_000));
    const messages = values.map((value, index) => ({ topic, value, partition: index % 2, timestamp: index }));
    await client.producer({ compression, batchBytes: 1_000_000 }).sendBatch(messages);
    for (const stored of await read(client, topic, 40)) {
      t.is(stored.timestamp, 2 * stored.offset + stored.partition);
      t.true(stored.text() === values[stored.timestamp]?.toUpperCase());
    }
  }
  await producer.send({ topic: 'other', value: 'bad' });
  t.deepEqual(await readTexts(client, 'other', 1), ['bad']);
});

test.serial('a rejection gives its reason, and the producer can continue', async (t) => {
  const topic = 'probe.reject';
  await producer.send({ topic, value: 'a' });
  await t.throwsAsync(producer.send({ topic, value: 'bad' }), {
    code: 'REJECTED_RECORD',
    message: /bad is not allowed/,
  });
  await t.throwsAsync(producer.send({ topic, headers: { to: 'other' } }), { message: /routesTo allows routed\*/ });
  await producer.send({ topic, value: 'b' });
  t.deepEqual(await readTexts(client, topic, 2), ['A', 'B']);
});

test.serial('delayed messages are rewritten or rejected when they are scheduled', async (t) => {
  const schedule = (value: string) => client.schedule({ topic: 'probe.delayed', value }, { delayMs: 1 });
  await Promise.all([schedule('a'), t.throwsAsync(schedule('bad'), { code: 'REJECTED_RECORD' })]);
  t.deepEqual(await readTexts(client, 'probe.delayed', 1), ['A']);
});

test.serial('a retried batch is stored once, and a corrupt one is not repaired by rewriting', async (t) => {
  const wire = await Wire.connect(node.kafkaPort);
  t.teardown(() => wire.end());
  const topic = await newTopic(wire, 1, 'probe.retry');
  const records = batch({
    values: ['a', 'b'],
    producer: { producerId: 900, producerEpoch: 0, baseSequence: 0 } as BatchProducer,
  });
  for (let attempt = 0; attempt < 2; attempt++)
    t.like(await append(wire, topic, records), { errorCode: 0, baseOffset: 0 });
  t.like(await append(wire, topic, batch().with(-2, 65)), { errorCode: 2 });
  const rejected = await append(wire, topic, batch({ values: ['c', 'bad'] }));
  t.like(rejected, { errorCode: 87, recordErrors: [{ batchIndex: 1 }] });
  const failed = await append(wire, topic, batch({ values: ['throw', 'c', 'throw'] }));
  t.like(failed, { errorCode: 87, recordErrors: [{ batchIndex: 0 }, { batchIndex: 2 }] });
  t.like(await append(wire, topic, batch()), { baseOffset: 2 });
});

test.serial('only committed transactions are visible and routed', async (t) => {
  const kafka = new kafkajs.Kafka({ brokers: [node.kafka], logLevel: 0 });
  const writer = kafka.producer({ transactionalId: 'writer', idempotent: true, maxInFlightRequests: 1 });
  await writer.connect();
  t.teardown(() => writer.disconnect());
  for (const end of ['abort', 'commit'] as const) {
    const transaction = await writer.transaction();
    await transaction.send({ topic: 'probe.txn', messages: [{ value: end, headers: { to: 'routed.txn' } }] });
    await transaction[end]();
  }
  for (const topic of ['probe.txn', 'routed.txn']) t.deepEqual(await readTexts(client, topic, 1), ['COMMIT']);
});

test.serial('MQTT publishes of every QoS, delayed ones and wills are intercepted one by one', async (t) => {
  const will = { topic: 'a', payload: 'will' };
  const session = { clientId: 'device', clean: false, properties: { sessionExpiryInterval: 60 } };
  const device = await mqtt.connectAsync(`mqtt://127.0.0.1:${mqttPort}`, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    will,
    ...session,
  });
  t.teardown(() => device.end(true));
  device.publish('a', 'echo');
  for (const qos of [1, 2] as const)
    await Promise.all([
      t.throwsAsync(device.publishAsync('a', 'bad', { qos }), { code: 0x99 }),
      device.publishAsync('a', `qos ${qos}`, { qos }),
    ]);
  await device.publishAsync('$delayed/1/a', 'late', { qos: 1 });
  await read(client, 'mqtt', /late/i);
  device.stream.destroy();
  t.deepEqual(await readTexts(client, 'mqtt', /will/i), ['from the plugin', 'ECHO', 'QOS 1', 'QOS 2', 'LATE', 'WILL']);
});

test.serial('an interceptor can publish to the topic that it intercepts', async (t) => {
  await producer.send({ topic: 'probe.echo', value: 'echo' });
  t.deepEqual(await readTexts(client, 'probe.echo', 2), ['from the plugin', 'ECHO']);
});

test.serial('a plugin receives events', async (t) => {
  await client.admin().createTopic('brief');
  await client.admin().deleteTopic('brief');
  const observed = await readTexts(client, 'observed', /topicDeleted brief/);
  t.true(observed.includes('topicCreated brief'));
  t.regex(observed.join(), /clientConnected native 127\.0\.0\.1:\d+/);
  t.regex((await readTexts(client, 'observed', /^mqttDisconnected/)).join(), /mqttConnected .*mqttDisconnected/);
});

test.serial('metrics include those that the plugin reports', async (t) => {
  const scrape = async (): Promise<string> => (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`)).text();
  await until(async () =>
    /callboard_plugin_counter_total\{plugin="probe",name="records_intercepted".*\} [1-9]/.test(await scrape()),
  );
  t.regex(await scrape(), /callboard_plugin_up\{plugin="probe".*\} 1/);
});

test.serial('records are routed exactly once and in order across a reload and a crash', async (t) => {
  const values = numbers(3_000);
  const send = (from: number) =>
    producer.sendBatch(
      values.slice(from, from + 1_000).map((value) => ({ topic: 'probe.once', value, headers: { to: 'routed.once' } })),
    );
  await producer.send({ topic: 'probe.once', value: 'forged', headers: { 'callboard-route': 'probe:routed.once:0' } });
  await Promise.all([send(0), client.admin().changePlugin('probe', 'reload')]);
  await send(1_000);
  await node.kill();
  await node.startAgain();
  await send(2_000);
  t.deepEqual(await readTexts(client, 'routed.once', /^2999$/), values);
});

test.serial('a disabled plugin stays disabled across a restart until it is enabled', async (t) => {
  t.regex((await callboard(['plugin', 'disable', 'probe'], node)).stdout, /probe +1 +disabled/);
  t.is(await node.stop(), 0);
  await node.startAgain();
  await producer.send({ topic: 'probe.off', value: 'off' });
  t.like(await client.admin().changePlugin('probe', 'enable'), [{ state: 'running' }]);
  await producer.send({ topic: 'probe.off', value: 'on' });
  t.deepEqual(await readTexts(client, 'probe.off', 2), ['off', 'ON']);
  await t.throwsAsync(client.admin().changePlugin('prob', 'disable'), {
    code: 'UNKNOWN_PLUGIN',
    message: /loaded: probe/,
  });
});
