/** Queues and MQTT sessions whose next message is only in a store that fails. */

import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import amqplib from 'amqplib';
import anyTest from 'ava';
import mqtt from 'mqtt';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startFolder } from '../../support/object-stores.ts';
import { offloaded, range, startBroker } from '../../support/remote/harness.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const server = await startFolder();
const port = await freePorts(2);
const { node, client, stop } = await startBroker({
  ...server.settings,
  // With several shards, an AMQP virtual host has secondaries, which route behind its primary.
  shards: shardsOr(3),
  ...{ 'mqtt.enabled': true, 'mqtt.port': port, 'amqp.enabled': true, 'amqp.port': port + 1 },
});
anyTest.after.always(() => stop().finally(server.stop));
const admin = client.admin();

/** Creates the topics NAME-old, which is tiered, and NAME-new. */
async function createTopics(name: string): Promise<[string, string]> {
  // With keepUnconsumed, which is the default for these protocols, unfinished messages stay on the local disk.
  const tiered = { tiered: true, localRetentionMs: 1, keepUnconsumed: false };
  const topics: [string, string] = [`${name}-old`, `${name}-new`];
  for (const topic of topics) {
    const settings = { mqttPrefix: topic, amqpExchange: topic, ...(topic === topics[0] && tiered) };
    await admin.createTopic(topic, { settings });
  }
  return topics;
}

const texts = (prefix: string, from: number, to: number) => range(from, to).map((number) => `${prefix}${number}`);
const send = (topic: string, values: string[]) =>
  client.producer().sendBatch(values.map((value) => ({ topic, key: 'k', value })));

async function take(queue: string, topics: string[], count: number): Promise<string[]> {
  await using worker = client.queue({ queue, topics });
  const taken: string[] = [];
  while (taken.length < count) {
    const messages = await worker.receive();
    taken.push(...messages.map(({ value }) => String(value)));
    await Promise.all(messages.map((message) => message.ack()));
  }
  return taken;
}

/**
 * Waits until the topic's records are in the store only, and makes that fail. Returns a function that repairs it.
 * @param end how the node restarts, which empties its cache. After a kill, it has to route the last records again.
 */
async function breakTier(topic: string, end: 'stop' | 'kill' = 'stop'): Promise<() => void> {
  await offloaded(client, topic, 0);
  await node[end]();
  const tier = join(server.folder, 'tier');
  const folder = join(tier, readdirSync(tier).find((name) => name.startsWith(`${topic}-0-`)) as string);
  renameSync(folder, `${folder}.away`);
  writeFileSync(folder, '');
  await node.start();
  return () => {
    rmSync(folder);
    renameSync(`${folder}.away`, folder);
  };
}

test("an indexed queue's other topics go on while the store fails, and its tiered topic follows in order", async (t) => {
  const topics = await createTopics('all');
  const [old, live] = topics;
  const got = { mqtt: [] as string[], amqp: [] as string[], native: [] as string[] };
  // The backlog is several times as large as the window of the native queue.
  await admin.queues.declare('ranked', { topics, settings: { priorityMax: 3, unackedMax: 200 } });

  /** Runs the three consumers until each has received this many messages in all. */
  async function consumeUpTo(count: number, meanwhile?: () => Promise<unknown>): Promise<void> {
    const session = mqtt.connect(`mqtt://127.0.0.1:${port}`, { clientId: 'meter', clean: false });
    session.on('message', (_, value) => got.mqtt.push(String(value)));
    const subscribe = () => session.subscribeAsync([`${old}/#`, `${live}/#`], { qos: 1 });
    await subscribe();
    const connection = await amqplib.connect(`amqp://127.0.0.1:${port + 1}`);
    const channel = await connection.createChannel();
    await channel.assertQueue('audit');
    for (const topic of topics) {
      await channel.assertExchange(topic, 'topic');
      await channel.bindQueue('audit', topic, '#');
    }
    await channel.prefetch(50);
    for (const _ of [1, 2])
      await channel.consume('audit', (message) => {
        got.amqp.push(String(message?.content));
        if (message) channel.ack(message);
      });
    await meanwhile?.();
    got.native.push(...(await take('ranked', topics, count)));
    await until(() => got.mqtt.length >= count && got.amqp.length >= count);
    // These requests follow the acks, and are answered once those are stored.
    await Promise.all([subscribe(), channel.assertQueue(`after-${count}`)]);
    await Promise.all([session.endAsync(), connection.close()]);
  }

  await consumeUpTo(0);
  await send(old, texts('old', 0, 700));
  await send(live, ['new0']);
  const repair = await breakTier(old);
  await consumeUpTo(2, async () => {
    await send(old, texts('old', 700, 710));
    await send(live, ['new1']);
  });
  t.deepEqual(Object.values(got), Array(3).fill(['new0', 'new1']));
  t.like(await admin.queues.describe('ranked'), { ready: 710 });

  await node.kill();
  await node.start();
  for (const list of Object.values(got)) list.length = 0;
  await consumeUpTo(711, async () => {
    await send(live, ['new2']);
    await until(() => got.mqtt.includes('new2') && got.amqp.includes('new2'));
    repair();
  });
  // Two AMQP consumers get their shares one after the other.
  got.amqp.sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));
  for (const list of Object.values(got))
    t.deepEqual(
      list.filter((text) => text !== 'new2'),
      texts('old', 0, 710),
    );
});

test('a length limit drops the oldest messages, although they wait for the store', async (t) => {
  const topics = await createTopics('limit');
  const [old, live] = topics;
  await admin.queues.declare('latest', { topics, settings: { lengthMax: 100, overflow: 'drop-head' } });
  await send(old, texts('old', 0, 90));
  await send(live, ['first']);
  const repair = await breakTier(old);
  t.deepEqual(await take('latest', topics, 1), ['first']);
  await send(live, texts('new', 0, 60));
  await until(async () => (await admin.queues.describe('latest')).ready === 100);
  repair();
  await until(async () => (await admin.queues.describe('latest')).totals.deadLettered === 50);
  t.deepEqual((await take('latest', topics, 100)).sort(), [...texts('new', 0, 60), ...texts('old', 50, 90)].sort());
});

test('a topic that cannot be routed holds up neither the requests nor the other topics of the queues', async (t) => {
  const topics = await createTopics('routing');
  const [old, live] = topics;
  await admin.queues.declare('ranks', { topics, settings: { priorityMax: 3 } });
  await send(old, texts('old', 0, 5));
  const repair = await breakTier(old, 'kill');
  const session = await mqtt.connectAsync(`mqtt://127.0.0.1:${port}`);
  t.teardown(() => session.endAsync(true));
  await session.subscribeAsync(`${live}/#`, { qos: 1 });
  await send(live, ['new']);
  t.deepEqual(await take('ranks', topics, 1), ['new']);
  repair();
  t.deepEqual(await take('ranks', topics, 5), texts('old', 0, 5));
});

test('an MQTT message that is in no log does not wait for the store', async (t) => {
  const [old] = await createTopics('qos');
  const connect = () => mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, { clientId: 'display', clean: false });
  const first = await connect();
  await first.subscribeAsync({ [`${old}/#`]: { qos: 1 }, 'clock/#': { qos: 0 } });
  await first.endAsync();
  await send(old, texts('old', 0, 5));
  t.teardown(await breakTier(old));
  const session = await connect();
  t.teardown(() => session.endAsync(true));
  const got: string[] = [];
  session.on('message', (_, value) => got.push(String(value)));
  for (const value of ['tick', 'tock']) {
    await session.publishAsync('clock/now', value, { qos: 0 });
    await until(() => got.includes(value));
  }
  t.deepEqual(got, ['tick', 'tock']);
});
