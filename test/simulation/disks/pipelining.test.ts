/** Packets that share their writes have the results that they would have one after the other. */

import test from 'ava';
import type { QoS } from 'mqtt-packet';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Method } from '../../../src/protocols/amqp/methods.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';
import { Channel, contentsOf, lengthOf } from '../amqp/client.ts';
import { Link } from '../mqtt/client.ts';
import { MqttClient, mqttPair } from './mqtt-operations.ts';
import { PATIENCE_MS, Site } from './site.ts';

const site = new Site({}, { shards: 2 });
site.diskMs = 20;

for (const isPersistent of [true, false])
  test.serial(
    `a ${isPersistent ? 'persistent' : 'clean'} session that mixes QoS levels keeps its order, and does not fall behind`,
    async (t) => {
      const { topic, subscriber, publisher } = await site.finish(mqttPair(site, isPersistent));
      const payloads = Array.from({ length: 200 }, (_, index) => String(index));
      for (const payload of payloads) {
        publisher.publish(topic, site.run.random.below(3) as QoS, { payload, retain: site.run.random.chance(0.2) });
        if (site.run.random.chance(0.1)) publisher.subscribe(site.newName());
        await site.sleep(10);
      }
      await site.sleep(400);
      t.deepEqual(subscriber.payloads, payloads);
    },
  );

/** Sends a seeded series of messages and subscriptions, and returns the messages that the client itself gets. */
function* mqttHistory(seed: number, isPipelined: boolean) {
  const random = new SeededRandom(seed);
  const prefix = site.newName();
  const client = yield* MqttClient.connect(site, seed % 2 === 0);
  for (let index = 0; index < 40; index++) {
    const name = `${prefix}/${random.chance(0.8) ? index >> 1 : random.below(20)}`;
    if (index % 2 === 1) client.subscribe(name, random.below(2) as QoS);
    else client.publish(name, (1 + random.below(2)) as QoS, { payload: `${index}`, retain: random.chance(0.5) });
    if (!isPipelined) yield* client.answered();
  }
  for (let index = 0; index < 20; index++) client.publish(`${prefix}/${index}`, 1, { payload: `last ${index}` });
  yield* client.answered();
  yield* site.cluster.sleep(200);
  const messages = client.received.filter((packet) => packet.cmd === 'publish');
  return Object.groupBy(
    messages.map(({ topic, payload, qos, retain }) => [topic.slice(prefix.length), `${payload}`, qos, retain] as const),
    ([name]) => name,
  );
}

test.serial('pipelined MQTT messages and subscriptions give the deliveries of a client that waits', async (t) => {
  for (const seed of seedsUpTo(sized(6, 200)))
    t.deepEqual(
      await site.finish(mqttHistory(seed, true)),
      await site.finish(mqttHistory(seed, false)),
      `seed ${seed}`,
    );
});

test.serial('a subscription gets the response to a later request that has passed it', async (t) => {
  const server: Link = new Link(site.run, { clientId: 'server', keepalive: 0 }, (packet) => {
    if (packet.cmd === 'publish') server.send({ ...packet, topic: `${packet.payload}/response` });
  });
  await site.finish(server.subscribe('requests', 0));
  const client = await site.finish(MqttClient.connect(site));
  const names = Array.from({ length: 20 }, () => site.newName());
  for (const name of names) {
    client.publish(`${name}/state`, 1);
    client.subscribe(`${name}/#`).publish('requests', 1, { payload: name });
  }
  await site.sleep(400);
  t.deepEqual(client.payloads, names);
});

/** Sends a seeded series of declarations and messages, which may contain an error, and returns all that a client can see. */
function* amqpHistory(seed: number, isPipelined: boolean) {
  const random = new SeededRandom(seed);
  const prefix = site.newName();
  const channel = yield* Channel.open(site.run, prefix);
  const [queues, exchanges] = [[`${prefix}q0`], [`${prefix}x0`]];
  const pick = (names: readonly string[]) =>
    random.chance(0.01) ? 'missing' : (names[random.below(names.length)] as string);
  const add = (names: string[], name: string) => names[names.push(name) - 1] as string;
  const declareQueue = (number: number) =>
    channel.send('queue.declare', { queue: add(queues, `${prefix}q${number}`), durable: true });
  const declareExchange = (number: number) =>
    channel.send('exchange.declare', {
      exchange: add(exchanges, `${prefix}x${number}`),
      type: ['direct', 'topic', 'fanout'][number % 3] as string,
    });
  /** Returns the number of replies. */
  const step = (index: number): number => {
    const kind = index < 2 ? index : random.below(9);
    const routingKey = ['a', 'b', '#'][random.below(3)] as string;
    if (kind === 0 || kind === 2) declareQueue(index < 2 ? 0 : random.below(4));
    else if (kind === 1) declareExchange(index < 2 ? 0 : random.below(4));
    else if (kind === 3 || kind === 4)
      channel.send('queue.bind', { queue: pick(queues), exchange: pick(exchanges), routingKey });
    else if (kind === 5 && seed % 2)
      channel.send('exchange.bind', { destination: pick(exchanges), exchange: pick(exchanges), routingKey });
    else {
      const target =
        kind === 6 ? { routingKey: `${prefix}q${random.below(4)}` } : { exchange: pick(exchanges), routingKey };
      channel.send('basic.publish', target, String(index));
      return 0;
    }
    return 1;
  };
  const replies: Method[] = [];
  const steps = Array.from({ length: 40 }, (_, index) => index);
  for (const run of isPipelined ? [steps] : steps.map((index) => [index])) {
    const count = run.reduce((sum, index) => sum + step(index), 1);
    replies.push(
      ...(yield* channel.pipeline(count, () => channel.send('channel.flow', { active: true }), PATIENCE_MS)),
    );
  }
  const contents: (string[] | null)[] = [];
  for (const number of [0, 1, 2, 3]) {
    const length = yield* lengthOf(yield* Channel.open(site.run, 'reader'), `${prefix}q${number}`);
    contents.push(length === null ? null : yield* contentsOf(site.run, `${prefix}q${number}`));
  }
  const seen = replies.filter(({ name }) => name !== 'channel.flow-ok');
  return { replies: JSON.stringify(seen, null, 1).replaceAll(prefix, ''), error: channel.error, contents };
}

test.serial(
  'pipelined AMQP declarations and messages give the replies and queues of a client that waits',
  async (t) => {
    for (const seed of seedsUpTo(sized(12, 150)))
      t.deepEqual(
        await site.finish(amqpHistory(seed, true)),
        await site.finish(amqpHistory(seed, false)),
        `seed ${seed}`,
      );
  },
);
