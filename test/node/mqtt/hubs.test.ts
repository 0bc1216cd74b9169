/** What hubs and fleets do at scale: many retained messages, many subscriptions, and large messages. */
import test from 'ava';
import type { Packet } from 'mqtt-packet';
import { MIB } from '../../../src/model/limits.ts';
import { persistent, startMqttNode, type Wire } from '../../support/mqtt-wire.ts';

const node = await startMqttNode({ 'mqtt.queuedMessagesMax': 5, 'mqtt.inflightMax': 2 });
test.after.always(() => node.stop());

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

async function publishAll(wire: Wire, names: readonly string[], retain: boolean): Promise<void> {
  wire.send(...names.map((name, index) => wire.message(name, 'on', { retain, messageId: index + 1 })));
  for (const _ of names) await wire.next('puback');
}

test('retained messages all arrive beyond the queue limit, a flood and a reconnect [MQTT-3.3.1-9]', async (t) => {
  const publisher = await node.connect();
  const names = range(300).map((index) => `fleet/${index}`);
  await publishAll(publisher, names, true);
  const first = await node.subscriber('fleet/#', persistent('dashboard'));
  await publishAll(
    publisher,
    range(100).map((index) => `fleet/live/${index}`),
    false,
  );
  await first.disconnect();
  const second = await node.connect(persistent('dashboard'));
  t.deepEqual((await second.take(names.length)).sort(), names.map((name) => `${name}=on`).sort());
  t.deepEqual(
    await second.take(5),
    range(5).map((index) => `fleet/live/${index}=on`),
  );
  await second.disconnect();

  // The limit drops the oldest message again.
  await publishAll(
    publisher,
    range(100).map((index) => `fleet/later/${index}`),
    false,
  );
  const third = await node.connect(persistent('dashboard'));
  while ((await third.take())[0] !== 'fleet/later/99=on');
});

test('pipelined SUBSCRIBEs and UNSUBSCRIBEs are acknowledged in order, each with its own result', async (t) => {
  const hub = await node.connect(persistent('hub'));
  const subscribe = (messageId: number, topic: string): Packet => ({
    cmd: 'subscribe',
    messageId,
    subscriptions: [{ topic, qos: 0 }],
    properties: { subscriptionIdentifier: messageId },
  });
  hub.send(
    ...range(500).flatMap((index) => [subscribe(index + 1, `home/${index}`), hub.message('unrelated', '', { qos: 0 })]),
    { cmd: 'unsubscribe', messageId: 501, unsubscriptions: ['home/7', 'none'] },
    { cmd: 'unsubscribe', messageId: 502, unsubscriptions: ['home/7'] },
    hub.message('home/late', 'before', { qos: 0 }),
    subscribe(503, 'home/late'),
    ...['home/7', 'home/8', 'home/late'].map((name) => hub.message(name, 'after', { qos: 0 })),
  );
  for (const index of range(500)) t.like(await hub.next('suback'), { messageId: index + 1, granted: [0] });
  t.like(await hub.next('unsuback'), { messageId: 501, granted: [0, 0x11] });
  t.like(await hub.next('unsuback'), { messageId: 502, granted: [0x11] });
  t.like(await hub.next('suback'), { messageId: 503 });
  t.like(await hub.next('publish'), { topic: 'home/8', properties: { subscriptionIdentifier: 9 } });
  t.deepEqual(await hub.take(), ['home/late=after']);
});

test('a QoS 2 message may be as large as CONNACK announces', async (t) => {
  const reader = await node.subscriber('firmware');
  const device = await node.connect(persistent('uploader'));
  const payload = Buffer.alloc((device.connack.properties?.maximumPacketSize as number) - 100, 'firmware');
  t.true(payload.length > 8 * MIB);
  for (let round = 0; round < 2; round++) {
    t.is(await device.publish('firmware', payload, { qos: 2 }), 0);
    t.true(payload.equals((await reader.next('publish')).payload as Buffer));
  }
});
