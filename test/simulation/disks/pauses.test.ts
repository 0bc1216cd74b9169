/** A node whose disk pauses says so, and afterwards finishes what it has read from clients that have left. */
import test from 'ava';
import type { QoS } from 'mqtt-packet';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { batch, produceRequest } from '../../support/kafka/requests.ts';
import { contentsOf } from '../amqp/client.ts';
import { Client as RocketClient } from '../rocketmq/client.ts';
import { Client as KafkaClient } from '../transactions/client.ts';
import { openQueue } from './amqp-operations.ts';
import { MqttClient, mqttPair } from './mqtt-operations.ts';
import { Site } from './site.ts';

const site = new Site();
const BODIES = ['1', '2', '3', '4', '5'];

async function whilePaused(...steps: (() => unknown)[]): Promise<void> {
  const endsAt = site.now + 15_000;
  const effect = { kind: 'hang', lasts: () => site.now < endsAt } as const;
  const rule = site.cluster.world.disk('n1').faults.add({ operations: ['write', 'sync'], effect });
  for (const step of steps) {
    await step();
    await site.sleep(100);
  }
  await site.sleep(endsAt - site.now + 1_000);
  rule.remove();
}

for (const declares of [false, true])
  test.serial(
    `the messages of a closed AMQP socket are stored${declares ? ', also behind declarations' : ''}`,
    async (t) => {
      const { channel, queue } = await site.finish(openQueue(site));
      const send = (body: string) => () => {
        if (declares) channel.send('queue.declare', { queue: site.newName(), durable: true, noWait: true });
        channel.publish('', queue, body);
      };
      await whilePaused(...BODIES.map(send), () => channel.close());
      t.deepEqual(await site.finish(contentsOf(site.run, queue)), BODIES);
    },
  );

for (const ending of ['DISCONNECT', 'DISCONNECT and a new connection', 'a closed socket'])
  test.serial(`after ${ending}, an MQTT client's messages and will have their usual fate`, async (t) => {
    const { topic, subscriber } = await site.finish(mqttPair(site, false));
    const clientId = site.newName();
    const device = await site.finish(
      MqttClient.connect(site, false, { clientId, will: { topic, payload: Buffer.from('will') } }),
    );
    await whilePaused(
      () => device.publish(topic, 0, { payload: 'first' }),
      () => device.link.send({ cmd: 'unsubscribe', messageId: 9, unsubscriptions: ['commands'] }),
      () => device.publish(topic, 0, { payload: 'last' }),
      () => ending.includes('DISCONNECT') && device.link.send({ cmd: 'disconnect' }),
      () => device.link.connection.close(),
      () => ending.includes('new') && site.cluster.spawn(MqttClient.connect(site, false, { clientId })),
    );
    await site.sleep(20_000);
    t.deepEqual(subscriber.payloads, ['first', 'last', ...(ending.includes('DISCONNECT') ? [] : ['will'])]);
  });

for (const isPersistent of [true, false])
  for (const clean of [true, false])
    test.serial(
      `a replaced connection of a ${isPersistent ? 'persistent' : 'clean'} session finishes its messages before its will and its successor's (clean start: ${clean})`,
      async (t) => {
        const { topic, subscriber } = await site.finish(mqttPair(site, false));
        const clientId = site.newName();
        const will = { topic, payload: Buffer.from('will') };
        const device = await site.finish(MqttClient.connect(site, isPersistent, { clientId, will }));
        function* reconnect() {
          (yield* MqttClient.connect(site, isPersistent, { clientId, clean })).publish(topic, 1, { payload: 'next' });
        }
        const send = (payload: string, index: number) => () => {
          device.publish(topic, (index % 3) as QoS, { payload });
          if (index === 3) device.subscribe('commands');
        };
        await whilePaused(
          ...BODIES.map(send),
          () => device.link.connection.close(),
          () => site.cluster.spawn(reconnect()),
        );
        t.deepEqual(subscriber.payloads, [...BODIES, 'will', 'next']);
      },
    );

test.serial('the requests of closed Kafka and RocketMQ sockets are stored', async (t) => {
  const { name: topic } = await site.finish(site.run.createTopic(site.newName()));
  const [kafka, rocket] = [new KafkaClient(site.run, 'kafka'), new RocketClient(site.run, 'rocket')];
  // Both clients close their sockets after three seconds without a response.
  const send = (body: string) => () => {
    site.cluster.spawn(
      kafka.send('n1', produce, 9, produceRequest(topic, batch({ values: [body], time: site.run.now }), 0, 0)),
    );
    site.cluster.spawn(rocket.send(topic, body));
  };
  await whilePaused(...BODIES.map(send));
  t.is((await site.finish(rocket.pull(topic, 5)))?.next, 10);
});

test.serial('the status and the metrics show a slow disk, a hanging one, and the recovery', async (t) => {
  const { topic, publisher } = await site.finish(mqttPair(site, false));
  const storage = async () =>
    (await site.finish(site.cluster.call(site.cluster.client('operator'), { call: 'node' }))).storage;
  await site.sleep(2_000);
  site.diskMs = 40;
  publisher.publish(topic, 0);
  await site.sleep(3_000);
  t.like(await storage(), { writeMs: 41, stallMs: undefined });
  t.is(site.node.gauge('disk_write_seconds').toFixed(2), '0.04');
  site.diskMs = 0;
  await whilePaused(
    () => publisher.publish(topic, 0),
    () => site.sleep(7_000),
    async () => t.true(((await storage()).stallMs ?? 0) >= 5_000 && site.node.gauge('disk_stall_seconds') >= 5),
  );
  await site.sleep(2_000);
  t.like(await storage(), { stallMs: undefined });
});
