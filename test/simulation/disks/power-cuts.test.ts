/** Queues and their state through crashes, power cuts and stops, with both durabilities in one journal. */
import test from 'ava';
import { sized } from '../../support/long.ts';
import { Channel, contentsOf } from '../amqp/client.ts';
import { openQueue, takeDelivery } from './amqp-operations.ts';
import { MqttClient } from './mqtt-operations.ts';
import { INTERVAL, Site } from './site.ts';

const ROUNDS = sized(8, 100);

/** Publishes four messages to a new queue, and acknowledges the first two. */
function* halfConsumed(site: Site, exchange = '') {
  const { channel, queue } = yield* openQueue(site, 'confirm.select');
  if (exchange !== '') yield* channel.call('queue.bind', { queue, exchange, routingKey: queue });
  yield* channel.call('basic.consume', { queue });
  for (const body of 'abcd') channel.publish(exchange, queue, body);
  yield* channel.confirms();
  yield* takeDelivery(channel);
  yield* takeDelivery(channel);
  yield* site.cluster.sleep(70);
  return { channel, queue };
}

test.serial('a crash loses no interval message or ack, and neither does a power cut after its recovery', async (t) => {
  const site = new Site(INTERVAL);
  for (let round = 0; round < ROUNDS; round++) {
    const { queue } = await site.finish(halfConsumed(site));
    site.restart('process');
    site.restart('power');
    t.deepEqual(await site.finish(contentsOf(site.run, queue)), ['c', 'd']);
  }
});

test.serial('a power cut keeps the messages and acks of an fsync topic beside interval ones', async (t) => {
  const site = new Site(INTERVAL);
  await site.finish(site.run.createTopic('orders', 1, { durability: 'fsync', amqpExchange: 'amq.topic' }));
  for (let round = 0; round < ROUNDS; round++) {
    await site.finish(halfConsumed(site));
    const { queue } = await site.finish(halfConsumed(site, 'amq.topic'));
    site.restart('power');
    t.deepEqual(await site.finish(contentsOf(site.run, queue)), ['c', 'd']);
  }
});

test.serial('a power cut keeps the interval acks of a channel that has been closed', async (t) => {
  const site = new Site(INTERVAL);
  for (let round = 0; round < ROUNDS; round++) {
    const { channel, queue } = await site.finish(halfConsumed(site));
    await site.finish(channel.call('channel.close'));
    site.restart('power');
    t.deepEqual(await site.finish(contentsOf(site.run, queue)), ['c', 'd']);
  }
});

test.serial('whether a power cut takes the records or the state of a queue, it gets the later messages', async (t) => {
  const site = new Site(INTERVAL, { shards: 3 });
  for (let round = 0; round < ROUNDS; round++) {
    const { channel: earlier, queue } = await site.finish(halfConsumed(site));
    await site.sleep(1_000);
    const delay = site.delayJournal(round % 3, 5_000);
    for (const body of 'ef') earlier.publish('', queue, body);
    for (const _ of 'cdef') await site.finish(takeDelivery(earlier));
    await site.sleep(900);
    delay.remove();
    site.restart('power');
    const channel = await site.finish(Channel.open(site.run, 'publisher', 'confirm.select'));
    for (const body of 'vwxyz') channel.publish('', queue, body);
    await site.finish(channel.confirms());
    t.regex((await site.finish(contentsOf(site.run, queue))).join(''), /^c?d?e?f?vwxyz$/);
  }
});

test.serial('a retained value survives a power cut at any point before or after its copy', async (t) => {
  const site = new Site({}, { shards: 2 });
  for (const pauseMs of [0, 100, 2_020, 2_100, 13_000]) {
    const publisher = await site.finish(MqttClient.connect(site));
    for (const payload of ['older', `${pauseMs}`]) publisher.publish('state', 1, { payload, retain: true });
    await site.finish(publisher.answered());
    await site.sleep(pauseMs);
    site.restart('power');
    const subscriber = await site.finish(MqttClient.connect(site));
    await site.finish(subscriber.subscribe('state').next('publish'));
    t.deepEqual(subscriber.payloads, [`${pauseMs}`]);
  }
});

for (const durability of ['fsync', 'interval'] as const)
  test.serial(
    `a node whose disk is too slow for a flush stops in time, and keeps its ${durability} records`,
    async (t) => {
      const site = new Site({ 'topics.durability': durability, 'topics.flushIntervalMs': 3_600_000 });
      const { channel, queue } = await site.finish(openQueue(site, 'confirm.select'));
      channel.publish('', queue, 'kept');
      await site.finish(channel.confirms());
      channel.close();
      const effect = { kind: 'slow', ms: 5_000 } as const;
      const path = (name: string) => name.startsWith('partitions');
      const rule = site.cluster.world
        .disk('n1')
        .faults.add({ operations: ['write', 'sync', 'syncFolder'], effect, path });
      let isClean: boolean | undefined;
      site.node.stop((result) => {
        isClean = result;
      }, 20_000);
      site.cluster.runUntil(() => isClean !== undefined, 15_000, 'the stop');
      t.true(isClean);
      rule.remove();
      site.restart('power');
      t.deepEqual(await site.finish(contentsOf(site.run, queue)), ['kept']);
    },
  );
