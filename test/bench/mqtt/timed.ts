/** The MQTT workloads that measure a time. They use MQTT 3.1.1, which every broker speaks. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Packet } from 'mqtt-packet';
import { type ConnectOptions, Wire } from '../../support/mqtt-wire.ts';

const RETAIN_WINDOW = 5_000;

const open = (port: number, options: ConnectOptions = {}): Promise<Wire> =>
  Wire.connect(port, { protocolVersion: 4, ...options });

/** From the publisher's write to the subscriber's read, at QoS 0 and about 1,000 messages per second. In ms. */
export async function medianLatency(port: number, seconds: number): Promise<number> {
  const name = randomUUID();
  const [publisher, subscriber] = [await open(port), await open(port)];
  await subscriber.subscribe(name, { qos: 0 });
  const packet = Buffer.concat([Buffer.of(0x30, 0x8a, 0x01, 0, name.length), Buffer.from(name), Buffer.alloc(100)]);
  const times: number[] = [];
  let receivedAt = 0;
  subscriber.socket.prependListener('data', () => {
    receivedAt = performance.now();
  });
  for (const end = performance.now() + 1_000 * seconds; performance.now() < end; await sleep(1)) {
    const sentAt = performance.now();
    publisher.socket.write(packet);
    await subscriber.next('publish');
    times.push(receivedAt - sentAt);
  }
  await Promise.all([publisher.disconnect(), subscriber.disconnect()]);
  return times.sort((a, b) => a - b)[times.length >> 1] as number;
}

/** From the first SUBSCRIBE of a persistent session to its last SUBACK, in ms. */
export async function subscribeAll(port: number, count: number): Promise<number> {
  const clientId = randomUUID();
  const hub = await open(port, { clientId, clean: false });
  const packets = Array.from(
    { length: count },
    (_, index): Packet => ({
      cmd: 'subscribe',
      messageId: index + 1,
      subscriptions: [{ topic: `${clientId}/${index}/state`, qos: 1 }],
    }),
  );
  hub.send(...packets);
  const startedAt = performance.now();
  for (const _ of packets) await hub.next('suback');
  const ms = performance.now() - startedAt;
  // A clean session removes the persistent one.
  await (await open(port, { clientId })).disconnect();
  return ms;
}

export async function retainAndDeliver(port: number, count: number): Promise<{ retainMs: number; deliverMs: number }> {
  const publisher = await open(port);
  const startedAt = performance.now();
  for (let first = 0; first < count; first += RETAIN_WINDOW) {
    const messages = Array.from({ length: Math.min(RETAIN_WINDOW, count - first) }, (_, index) =>
      publisher.message(`fleet/${(first + index) >> 3}/${index % 8}`, 'on', { retain: true, messageId: index + 1 }),
    );
    publisher.send(...messages);
    for (const _ of messages) await publisher.next('puback');
  }
  const retainedAt = performance.now();
  const subscriber = await open(port);
  await subscriber.subscribe('fleet/#', { qos: 0 });
  for (let left = count; left > 0; left--) await subscriber.next('publish');
  await Promise.all([publisher.disconnect(), subscriber.disconnect()]);
  return { retainMs: retainedAt - startedAt, deliverMs: performance.now() - retainedAt };
}
