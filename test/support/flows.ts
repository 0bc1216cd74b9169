/** One sender and its readers in each protocol, for tests and benchmarks of what a message costs from socket to socket. */
import { strictEqual } from 'node:assert';
import { crc32c } from '@node-rs/crc32';
import amqp from 'amqplib';
import type { Client } from '../../src/client/index.ts';
import { batchesIn, readNextOffset } from '../../src/records/batch.ts';
import { BatchBuilder } from '../../src/records/batch-builder.ts';
import { append, fetched, leaderPortOf, newTopic } from './kafka/requests.ts';
import { Wire as KafkaWire } from './kafka/wire.ts';
import { Wire as MqttWire } from './mqtt-wire.ts';
import { Remoting } from './rocketmq-wire.ts';

export interface FlowSite {
  readonly ports: Readonly<Record<'kafka' | 'mqtt' | 'amqp' | 'rocketmq', number>>;
  connect(): Promise<Client>;
  defer(close: () => unknown): void;
}

interface FlowOptions {
  /** For the topic, queue or exchange. */
  readonly name: string;
  readonly value: Buffer;
  readonly readers?: number;
  /** Gets what a reader has received: the value, or for Kafka and RocketMQ the bytes around it too. */
  readonly received?: (bytes: Uint8Array) => void;
}

/** Resolves to the function that sends the value once, and waits for its confirmation. Several calls may be in flight. */
type Protocol = (site: FlowSite, options: Required<FlowOptions>) => Promise<() => Promise<unknown>>;

/** Runs a reader's loop until the site is closed. Call it after its connection has been opened. */
function keepReading({ defer }: Pick<FlowSite, 'defer'>, read: () => Promise<unknown>): void {
  let isOpen = true;
  defer(() => {
    isOpen = false;
  });
  void (async () => {
    while (isOpen) await read();
  })().catch((error) => {
    if (isOpen) throw error;
  });
}

/** For clients that handle one request at a time. */
function pooled<T>(open: () => Promise<T>, use: (one: T) => Promise<unknown>): () => Promise<void> {
  const idle: T[] = [];
  return async () => {
    const one = idle.pop() ?? (await open());
    await use(one);
    idle.push(one);
  };
}

const kafka: Protocol = async ({ ports, defer }, { name, value, readers, received }) => {
  let port = ports.kafka;
  const open = async (): Promise<KafkaWire> => {
    const wire = await KafkaWire.connect(port);
    defer(() => wire.end());
    return wire;
  };
  const first = await open();
  port = await leaderPortOf(await newTopic(first, 1, name), first);
  for (let count = 0; count < readers; count++) {
    const wire = await open();
    let fetchOffset = 0;
    keepReading({ defer }, async () => {
      const { parts } = await fetched(wire, name, [{ partition: 0, fetchOffset }], { maxWaitMs: 30_000 });
      for (const batch of batchesIn(parts[0]?.records ?? new Uint8Array(0))) {
        fetchOffset = readNextOffset(batch);
        received(batch);
      }
    });
  }
  const builder = new BatchBuilder();
  builder.add(Date.now(), null, value);
  const batch = builder.finish(crc32c);
  return pooled(open, async (wire) => strictEqual((await append(wire, name, batch))?.errorCode, 0));
};

const mqtt: Protocol = async ({ ports, defer }, { name, value, readers, received }) => {
  const open = async (): Promise<MqttWire> => {
    const wire = await MqttWire.connect(ports.mqtt, { keepalive: 0 });
    defer(() => wire.socket.destroy());
    return wire;
  };
  for (let count = 0; count < readers; count++) {
    const wire = await open();
    await wire.subscribe(name);
    keepReading({ defer }, async () => {
      const packet = await wire.next('publish').catch((error) => (wire.socket.closed ? Promise.reject(error) : null));
      if (packet === null) return;
      wire.ack('puback', packet);
      received(packet.payload as Buffer);
    });
  }
  return pooled(open, async (wire) => strictEqual(await wire.publish(name, value), 0));
};

const amqpFanOut: Protocol = async ({ ports, defer }, { name, value, readers, received }) => {
  const open = async (): Promise<amqp.ConfirmChannel> => {
    const connection = await amqp.connect(
      { hostname: '127.0.0.1', port: ports.amqp, frameMax: 131_072 },
      { noDelay: true },
    );
    defer(() => connection.close());
    return connection.createConfirmChannel();
  };
  const sender = await open();
  await sender.assertExchange(name, 'fanout');
  for (let count = 0; count < readers; count++) {
    const channel = await open();
    const { queue } = await channel.assertQueue(`${name}-${count}`);
    await channel.bindQueue(queue, name, '');
    await channel.consume(queue, (message) => {
      if (message === null) return;
      channel.ack(message);
      received(message.content);
    });
  }
  return () =>
    new Promise((resolve, reject) =>
      sender.publish(name, '', value, { persistent: true }, (error) => (error ? reject(error) : resolve(null))),
    );
};

const rocketmq: Protocol = async ({ ports, connect, defer }, { name, value, readers, received }) => {
  const open = async (): Promise<Remoting> => {
    const remoting = await Remoting.open(ports.rocketmq);
    defer(() => remoting.socket.destroy());
    return remoting;
  };
  await (await connect()).admin().createTopic(name, { partitions: 1 });
  for (let count = 0; count < readers; count++) {
    const remoting = await open();
    let offset = 0;
    keepReading({ defer }, async () => {
      const { body } = await remoting.pull(name, offset);
      const bytes = Buffer.from(body.buffer, body.byteOffset, body.length);
      for (let at = 0; at < bytes.length; at += bytes.readInt32BE(at), offset++)
        received(bytes.subarray(at, at + bytes.readInt32BE(at)));
    });
  }
  const sender = await open();
  return async () => strictEqual((await sender.send(name, value)).code, 0);
};

const native: Protocol = async ({ connect, defer }, { name, value, readers, received }) => {
  const client = await connect();
  await client.admin().createTopic(name, { partitions: 1 });
  for (let count = 0; count < readers; count++) {
    const queue = (await connect()).queue({ queue: `${name}-${count}`, topics: name, from: 'begin' });
    keepReading({ defer }, () => queue.run((message) => received(message.value as Uint8Array), { concurrency: 50 }));
  }
  const producer = client.producer();
  return () => producer.send({ topic: name, value });
};

export const PROTOCOLS = { Kafka: kafka, MQTT: mqtt, AMQP: amqpFanOut, RocketMQ: rocketmq, 'native queue': native };

/** Resolves to a function that sends one message, and waits until the readers have had as many as were sent up to it. */
export async function openFlow(
  site: FlowSite,
  protocol: keyof typeof PROTOCOLS,
  { readers = 1, received = () => {}, ...options }: FlowOptions,
): Promise<() => Promise<unknown>> {
  const waiting: (() => void)[] = [];
  let deliveries = 0;
  const send = await PROTOCOLS[protocol](site, {
    ...options,
    readers,
    received(bytes) {
      received(bytes);
      if (++deliveries % readers === 0) waiting.shift()?.();
    },
  });
  return () => Promise.all([new Promise<void>((resolve) => waiting.push(resolve)), send()]);
}
