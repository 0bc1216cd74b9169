/** The queue protocols and backups on a mirrored topic. */

import { once } from 'node:events';
import amqplib from 'amqplib';
import test from 'ava';
import { connectAsync } from 'mqtt';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { backup, temporaryFolder } from '../../support/backup/support.ts';
import { caughtUp, recordsIn, site } from '../../support/mirror/support.ts';
import { bodiesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { until } from '../../support/until.ts';

const NO_PERMISSION = 16;

async function sites(t: { teardown(run: () => Promise<void>): void }, options = {}) {
  const [old, own] = [await site(), await site(options)];
  t.teardown(() => own.stop().then(old.stop));
  return { old, own };
}

test.serial(
  'MQTT, AMQP, RocketMQ and queues read a mirrored topic across its gaps, and cannot write to it',
  async (t) => {
    const [mqttPort, amqpPort] = [await freePorts(), await freePorts()];
    const listeners = { 'mqtt.enabled': true, 'mqtt.port': mqttPort, 'amqp.enabled': true, 'amqp.port': amqpPort };
    const { old, own } = await sites(t, {
      ...listeners,
      'rocketmq.enabled': true,
      'rocketmq.port': await freePorts(),
      'rocketmq.grpcPort': await freePorts(),
    });
    for (const name of ['sensors', 'jobs']) await old.admin.createTopic(name, { partitions: 3 });
    await own.mirrors.create('old', { from: old.from });
    await own.admin.alterTopic('sensors', { settings: { mqttPrefix: 'sensors' } });
    await own.admin.alterTopic('jobs', { settings: { amqpExchange: 'jobs' } });
    const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, { protocolVersion: 5, reconnectPeriod: 0 });
    const connection = await amqplib.connect(`amqp://127.0.0.1:${amqpPort}`);
    const channel = await connection.createConfirmChannel();
    await channel.assertExchange('jobs', 'fanout');
    await channel.bindQueue((await channel.assertQueue('work')).queue, 'jobs', '');
    await device.subscribeAsync('sensors/#', { qos: 1 });
    const delivered = once(device as never, 'message');

    const producer = old.client.transactionalProducer({ transactionalId: 'tx' });
    const both = (value: string) => ['sensors', 'jobs'].map((topic) => ({ topic, partition: 1, key: 'a', value }));
    await t.throwsAsync(
      producer.transaction(async (tx) => {
        await tx.sendBatch(both('aborted'));
        throw new Error('declined');
      }),
    );
    await producer.transaction((tx) => tx.sendBatch(both('kept')));
    t.is((await delivered).slice(0, 2).join(), 'sensors/a,kept');
    t.is(String((await until(async () => (await channel.get('work')) || null)).content), 'kept');
    for await (const { value } of own.client.queue({ queue: 'native', topics: 'jobs', from: 'begin' })) {
      t.is(String(value), 'kept');
      break;
    }

    const rocket = await Remoting.open(portOf(own.node));
    t.deepEqual(bodiesOf(await rocket.pull('jobs', 0, { queueId: 1 })), ['kept']);

    // The second plain send takes the path for a topic that the connection knows.
    for (const properties of [{}, {}, { DELAY: '1' }, { TRAN_MSG: 'true', PGROUP: 'jobs', UNIQ_KEY: 'k' }]) {
      const { code, remark } = await rocket.send('jobs', 'x', properties as Record<string, string>, {
        f: 'TRAN_MSG' in properties ? 4 : 0,
      });
      t.is(code, NO_PERMISSION, JSON.stringify(properties));
      t.regex(remark, /read-only/);
    }
    rocket.socket.destroy();
    await t.throwsAsync(device.publishAsync('sensors/a', 'x', { qos: 1 }));
    channel.on('error', (error) => t.log(error.message));
    channel.publish('jobs', '', Buffer.from('x'));
    await t.throwsAsync(channel.waitForConfirms());
    await Promise.all([device.endAsync(true), connection.close()]);
    for (const topic of ['sensors', 'jobs']) t.deepEqual(await recordsIn(own.client, topic), ['2:kept']);
  },
);

test.serial('a restored backup continues its mirror', async (t) => {
  const { old, own } = await sites(t);
  const restored = await site();
  t.teardown(restored.stop);
  for (const value of 'abc') await old.send('orders', value);
  await old.trim('orders', 1);
  await own.mirrors.create('old', { from: old.from });
  await until(async () => (await recordsIn(own.client, 'orders')).join() === '1:b,2:c');
  const folder = temporaryFolder(t);
  t.like(await backup(['create', '--to', folder, '--server', own.server]), { code: 0 });
  await old.send('orders', 'd');
  t.like(await backup(['restore', '--from', folder, '--server', restored.server]), { code: 0 });
  await caughtUp(restored.client, 'old');
  t.deepEqual(await recordsIn(restored.client, 'orders'), ['1:b', '2:c', '3:d']);
});

test.serial('a rate limit spreads the copy over time', async (t) => {
  const { old, own } = await sites(t);
  for (let count = 0; count < 20; count++) await old.send('orders', 'x'.repeat(10_000));
  const { lagRecords } = await own.mirrors.create('old', { from: old.from, bytesPerSecond: 1_024 });
  await until(async () => (await recordsIn(own.client, 'orders')).length > 0);
  t.true((await own.mirrors.status('old')).lagRecords !== 0 && lagRecords !== 0);
  await own.mirrors.alter('old', { bytesPerSecond: 0 });
  await caughtUp(own.client, 'old');
});
