/** A closed-loop MQTT 3.1.1 load on raw sockets, because a client library would use more CPU than the broker. */
import { randomUUID } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { generate } from 'mqtt-packet';
import { Wire } from '../../support/mqtt-wire.ts';

export interface Load {
  readonly pairs: number;
  readonly qos: 0 | 1;
  /** Messages per publisher between sending and delivery. */
  readonly window: number;
  readonly seconds: number;
}

const PAYLOAD_BYTES = 100;
const PUBACK_BYTES = 4;

/** Every PUBLISH of a pair has the same size, so its streams need no parsing. */
async function startPair(port: number, { qos, window }: Load) {
  const topic = `bench/${randomUUID().slice(0, 8)}`;
  const [publisher, subscriber] = [
    await Wire.connect(port, { protocolVersion: 4 }),
    await Wire.connect(port, { protocolVersion: 4 }),
  ];
  await subscriber.subscribe(topic, { qos });
  const packet = generate(publisher.message(topic, Buffer.alloc(PAYLOAD_BYTES), { qos }));
  const idAt = packet.length - PAYLOAD_BYTES - 2;
  const pair = { delivered: 0, sockets: [publisher.socket, subscriber.socket] };
  let sent = 0;
  let ackBytes = 0;
  let rest: Buffer = Buffer.alloc(0);
  const fill = (): void => {
    const count =
      window - sent + (qos === 0 ? pair.delivered : Math.min(pair.delivered, Math.floor(ackBytes / PUBACK_BYTES)));
    if (count <= 0) return;
    const bytes = Buffer.alloc(count * packet.length, packet);
    for (let index = 0; qos === 1 && index < count; index++)
      bytes.writeUInt16BE(1 + ((sent + index) % 0xffff), index * packet.length + idAt);
    sent += count;
    publisher.socket.write(bytes);
  };
  publisher.socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
    ackBytes += chunk.length;
    fill();
  });
  subscriber.socket.removeAllListeners('data').on('data', (chunk: Buffer) => {
    const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
    const count = Math.floor(bytes.length / packet.length);
    if (bytes[0] !== packet[0]) throw new Error(`expected a PUBLISH with QoS ${qos}, got the header ${bytes[0]}`);
    rest = bytes.subarray(count * packet.length);
    if (qos === 1) {
      const acks = Buffer.allocUnsafe(count * PUBACK_BYTES);
      for (let index = 0; index < count; index++)
        acks.writeUInt32BE(0x4002_0000 + bytes.readUInt16BE(index * packet.length + idAt), index * PUBACK_BYTES);
      subscriber.socket.write(acks);
    }
    pair.delivered += count;
    fill();
  });
  fill();
  return pair;
}

/** Returns the messages delivered per second. */
export async function measureRate(port: number, load: Load): Promise<number> {
  const pairs = await Promise.all(Array.from({ length: load.pairs }, () => startPair(port, load)));
  const total = (): number => pairs.reduce((sum, { delivered }) => sum + delivered, 0);
  await sleep(200);
  const [before, startedAt] = [total(), performance.now()];
  await sleep(load.seconds * 1_000);
  const rate = (1_000 * (total() - before)) / (performance.now() - startedAt);
  for (const { sockets } of pairs) for (const socket of sockets) socket.destroy();
  return rate;
}

/** Leaves offline sessions behind, each with ten filters of its own. */
export async function createSessions(port: number, first: number, end: number): Promise<void> {
  let next = first;
  const work = async (): Promise<void> => {
    while (next < end) {
      const clientId = `device-${next++}`;
      const subscriptions = Array.from({ length: 10 }, (_, index) => ({
        topic: `fleet/${clientId}/channel${index}`,
        qos: 1 as const,
      }));
      const wire = new Wire(port, 4);
      wire.send({ cmd: 'connect', clientId, clean: false }, { cmd: 'subscribe', messageId: 1, subscriptions });
      await wire.next('connack');
      if ((await wire.next('suback')).granted.some((code) => code !== 1))
        throw new Error(`${clientId} was refused a subscription`);
      // A reset leaves no TIME_WAIT entry, of which there would be more than there are ports.
      wire.socket.resetAndDestroy();
    }
  };
  await Promise.all(Array.from({ length: 200 }, work));
}
