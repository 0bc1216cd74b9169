/** What a light load writes to the device, including the state that its messages cause, but not their later copy in the segments. */
import test from 'ava';
import type { QoS } from 'mqtt-packet';
import { openConsumer } from './amqp-operations.ts';
import { MqttClient, mqttPair } from './mqtt-operations.ts';
import { INTERVAL, Site } from './site.ts';

/** Returns the device's operations and bytes for each message. */
async function wearOf(site: Site, count: number, pauseMs: number, send: () => void) {
  const { device } = site;
  site.diskMs = 5;
  send();
  // A new node writes its reserve of disk space meanwhile.
  await site.sleep(15_000);
  const { operations, bytes } = device;
  for (let sent = 0; sent < count; sent++) {
    send();
    await site.sleep(pauseMs);
  }
  return { operations: (device.operations - operations) / count, bytes: (device.bytes - bytes) / count };
}

const mqttSender =
  (qos: QoS, isPersistent: boolean, retain = false) =>
  async (site: Site) => {
    const { topic, publisher } = await site.finish(mqttPair(site, isPersistent));
    return () => publisher.publish(topic, qos, { retain });
  };

const SENDERS = {
  'MQTT messages to a clean session': mqttSender(1, false),
  'MQTT messages to a persistent session': mqttSender(1, true),
  'MQTT messages of QoS 2 to a clean session': mqttSender(2, false),
  async 'AMQP messages'(site: Site) {
    const { channel, queue } = await site.finish(openConsumer(site));
    return () => {
      for (const { deliveryTag } of channel.deliveries.splice(0)) channel.send('basic.ack', { deliveryTag });
      channel.publish('', queue, 'x'.repeat(100));
    };
  },
};

for (const [name, connect] of Object.entries(SENDERS))
  test.serial(`with interval durability, 50 ${name} per second take 6 operations, and 800 bytes each`, async (t) => {
    const site = new Site(INTERVAL);
    const { operations, bytes } = await wearOf(site, 300, 20, await connect(site));
    t.log({ perSecond: 50 * operations, bytes });
    t.true(50 * operations <= 6 && bytes > 100 && bytes <= 800);
  });

for (const [kind, qos, retain] of [
  ['retained', 1, true],
  ['persistent QoS 2', 2, false],
] as const)
  test.serial(`with interval durability, 50 ${kind} messages per second take 6 operations`, async (t) => {
    const site = new Site(INTERVAL);
    const { operations, bytes } = await wearOf(site, 300, 20, await mqttSender(qos, true, retain)(site));
    t.log({ perSecond: 50 * operations, bytes });
    t.true(50 * operations <= 6 && bytes > 100);
  });

for (const [kind, writesMax] of [
  ['plain', 1.3],
  ['retained', 2.3],
] as const)
  test.serial(`one ${kind} QoS 0 message per second causes at most ${writesMax} durable writes each`, async (t) => {
    const site = new Site({}, { shards: 3 });
    for (let lamp = 0; lamp < 40; lamp++)
      await site.finish((await site.finish(MqttClient.connect(site))).subscribe(`lamps/${lamp}`).answered());
    const { operations } = await wearOf(site, 65, 1_000, await mqttSender(0, false, kind === 'retained')(site));
    t.log({ operations });
    t.true(operations >= 1 && operations <= writesMax);
  });
