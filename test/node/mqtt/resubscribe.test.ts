/** A SUBSCRIBE for a filter that is already active, while its retained values keep changing. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import test from 'ava';
import { type Packet, parser } from 'mqtt-packet';
import { startMqttNode } from '../../support/mqtt-wire.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const NAMES = 200;
const SUBSCRIBES = 30;

const node = await startMqttNode({ shards: shardsOr(2), 'mqtt.qos0': 'memory', 'mqtt.queuedMessagesMax': 100_000 });
test.after.always(() => node.stop());

for (const qos of [0, 1] as const)
  test.serial(`QoS ${qos}: a repeated SUBSCRIBE gets every name, and no value older than one received`, async (t) => {
    const filter = `changing/${qos}/#`;
    const [publisher, subscriber] = [await node.connect(), await node.connect()];
    await subscriber.subscribe(filter);
    const last = new Map<string, number>();
    const older: string[] = [];
    const counts = { sent: 0, live: 0, retained: 0, subacks: 0 };
    const onPacket = (packet: Packet): void => {
      if (packet.cmd === 'suback') counts.subacks++;
      if (packet.cmd !== 'publish') return;
      if (packet.qos === 1) subscriber.ack('puback', packet);
      const [value, previous = 0] = [Number(String(packet.payload)), last.get(packet.topic)];
      if (value < previous) older.push(`${packet.topic}: ${value} after ${previous}`);
      last.set(packet.topic, value);
      counts[packet.retain ? 'retained' : 'live']++;
    };
    const packets = parser({ protocolVersion: 5 }).on('packet', onPacket);
    subscriber.socket.on('data', (chunk: Buffer) => packets.parse(chunk));
    const publish = (): void => {
      const options = { qos, retain: true, messageId: 1 + (counts.sent % 60_000) };
      publisher.send(publisher.message(`changing/${qos}/${counts.sent % NAMES}`, String(++counts.sent), options));
    };
    while (counts.sent < NAMES) publish();
    await until(() => counts.live === NAMES);
    for (let asked = 0; counts.subacks < SUBSCRIBES; await nextTurn()) {
      // One value per name is in flight, because the retained store is ahead of the QoS 0 messages in memory.
      if (counts.sent - counts.live < NAMES) publish();
      if (counts.subacks === asked)
        subscriber.send({ cmd: 'subscribe', messageId: ++asked, subscriptions: [{ topic: filter, qos: 1 }] });
    }
    await until(() => counts.live === counts.sent && counts.retained >= NAMES * SUBSCRIBES);
    t.deepEqual(older.slice(0, 5), []);
    t.is(counts.retained, NAMES * SUBSCRIBES);
  });
