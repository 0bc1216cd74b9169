/** A client of each protocol that creates a topic, sends headers to it and collects the headers that it receives. */

import { connect as connectAmqp } from 'amqplib';
import kafkajs from 'kafkajs';
import { connectAsync } from 'mqtt';
import { Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import type { Admin } from '../../../src/client/index.ts';
import { ignore } from '../../../src/client/wait.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { apiClient } from '../http.ts';
import { messagesOf, Remoting } from '../rocketmq-wire.ts';

type Headers = Record<string, unknown> | undefined;

interface Peer {
  send(headers: Record<string, string>): Promise<unknown>;
  received(): Headers[] | Promise<Headers[]>;
  close(): Promise<void>;
}

export const PEER_PORTS = {
  'mqtt.port': 0,
  'amqp.port': 0,
  'rocketmq.port': 0,
  'rocketmq.grpcPort': await freePorts(),
};

export const PEERS: Record<string, (target: { port: number; topic: string; admin: Admin }) => Promise<Peer>> = {
  async kafka({ port, topic, admin }) {
    await admin.createTopic(topic);
    const kafka = new kafkajs.Kafka({ brokers: [`127.0.0.1:${port}`], logLevel: kafkajs.logLevel.NOTHING });
    const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'peer', maxWaitTimeInMs: 200 })];
    const received: Headers[] = [];
    await producer.connect();
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void received.push(message.headers) });
    return {
      send: (headers) => producer.send({ topic, messages: [{ value: 'hello', headers }] }),
      received: () => received,
      close: () => producer.disconnect().then(() => consumer.disconnect()),
    };
  },

  async mqtt({ port, topic, admin }) {
    await admin.createTopic(topic, { settings: { mqttPrefix: 'traced' } });
    const client = await connectAsync(`mqtt://127.0.0.1:${port}`, { protocolVersion: 5 });
    const received: Headers[] = [];
    client.on('message', (_name, _payload, { properties }) => received.push(properties?.userProperties));
    await client.subscribeAsync('traced/#', { qos: 1 });
    return {
      send: (userProperties) => client.publishAsync('traced/a', 'hello', { qos: 1, properties: { userProperties } }),
      received: () => received,
      close: () => client.endAsync(),
    };
  },

  async amqp({ port, topic, admin }) {
    await admin.createTopic(topic, { settings: { amqpExchange: 'amq.fanout' } });
    const connection = await connectAmqp({ hostname: '127.0.0.1', port });
    const channel = await connection.createChannel();
    const received: Headers[] = [];
    await channel.assertQueue(topic);
    await channel.bindQueue(topic, 'amq.fanout', '');
    await channel.consume(topic, (message) => received.push(message?.properties.headers), { noAck: true });
    return {
      send: async (headers) => channel.publish('amq.fanout', 'a', Buffer.from('hello'), { headers }),
      received: () => received,
      close: () => connection.close(),
    };
  },

  async rocketmq({ port, topic, admin }) {
    await admin.createTopic(topic);
    const wire = await Remoting.open(port);
    return {
      send: (properties) => wire.send(topic, 'hello', properties),
      received: async () => messagesOf(await wire.pull(topic)).map(({ properties }) => Object.fromEntries(properties)),
      close: async () => void wire.socket.destroy(),
    };
  },

  async 'rocketmq-grpc'({ topic, admin }) {
    await admin.createTopic(topic);
    const options = {
      endpoints: `127.0.0.1:${PEER_PORTS['rocketmq.grpcPort']}`,
      namespace: '',
      requestTimeout: 60_000,
      logger: { info: ignore, warn: ignore, error: ignore },
    };
    const producer = new Producer(options);
    const consumer = new SimpleConsumer({
      ...options,
      consumerGroup: 'grpc-peer',
      subscriptions: new Map([[topic, '*']]),
      awaitDuration: 1_000,
    });
    await Promise.all([producer.startup(), consumer.startup()]);
    const received: Headers[] = [];
    return {
      send: (headers) =>
        producer.send({ topic, body: Buffer.from('hello'), properties: new Map(Object.entries(headers)) }),
      async received() {
        for (const { properties } of await consumer.receive(8, 600_000)) received.push(Object.fromEntries(properties));
        return received;
      },
      close: () => producer.shutdown().then(() => consumer.shutdown()),
    };
  },

  async http({ port, topic, admin }) {
    await admin.createTopic(topic);
    const api = apiClient(`http://127.0.0.1:${port}`);
    const path = `/topics/${topic}/messages`;
    return {
      send: (headers) =>
        api(`POST ${path}`, {
          messages: [{ value: 'hello', headers: Object.entries(headers).map(([key, value]) => ({ key, value })) }],
        }),
      async received() {
        const items: { offset: number; headers: { key: string; value: string }[] }[] = (await api(`GET ${path}`)).items;
        return items
          .sort((a, b) => a.offset - b.offset)
          .map(({ headers }) => Object.fromEntries(headers.map(({ key, value }) => [key, value])));
      },
      close: async () => undefined,
    };
  },
};
