/**
 * A real client of each protocol behind one interface. Each has its own group, session or queue, so it receives every
 * message of the topic. Native and Kafka clients discover the other nodes; the rest reconnect to their own node.
 */
import { setServers } from 'node:dns/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ChannelModel, type ConfirmChannel, connect as connectAmqp } from 'amqplib';
import kafkajs from 'kafkajs';
import { connectAsync as connectMqtt } from 'mqtt';
import { connect, type Message as NativeMessage } from '../../../src/client/index.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { ignoreLateStreamErrors } from '../rocketmq-client.ts';
import { PASSWORD } from '../secure-node.ts';
import { JOBS_TOPIC, PARTITIONS, type Protocol, TOPIC } from './cluster.ts';

export interface Message {
  /** MQTT: the topic name after the prefix. AMQP: the routing key. RocketMQ: the message group. */
  readonly key: string;
  readonly payload: Buffer;
  readonly headers: Record<string, string>;
}

export interface ProtocolClient {
  /** Resolves once the broker has acknowledged the message. */
  send(message: Message): Promise<unknown>;
  close(): Promise<unknown>;
}

export interface ClientOptions {
  readonly node: TestNode;
  /** The connection timeout, half of Kafka's session timeout, and the request timeout and invisible time of RocketMQ. */
  readonly timeoutMs: number;
  /** A worker takes a few messages of the topic for jobs at a time, and may hold them for minutes. */
  readonly isWorker?: boolean;
  /** The message is acknowledged once the result has resolved. */
  onMessage(message: Message): unknown;
  onError(error: Error): void;
  /** RocketMQ delivers such a message again once its invisible time has passed. */
  onAckFailed?(id: string): void;
}

const RETRY_MS = 200;
const JOB_MS_MAX = 600_000;
const PACKET_ID_NOT_FOUND = 0x92;

// gRPC needs a host name for TLS, and would ask the machine's DNS servers for the TXT records of localhost.
setServers([]);
// gRPC reads this variable when it loads, and would then ignore the authority of the test cluster.
delete process.env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH;
const { Producer, SimpleConsumer } = await import('rocketmq-client-nodejs');

const ignore = (): void => {};
const asText = (headers: object = {}): Record<string, string> =>
  Object.fromEntries(Object.entries(headers).map(([name, value]) => [name, String(value)]));

/** The client's topic, and the name of its group, session or queue. */
export const namesOf = (protocol: Protocol, { node, isWorker }: Pick<ClientOptions, 'node' | 'isWorker'>) =>
  isWorker
    ? { topic: JOBS_TOPIC, name: `${protocol}-worker-${node.id}` }
    : { topic: TOPIC, name: `${protocol}-${node.id}` };

async function native(given: ClientOptions): Promise<ProtocolClient> {
  const { node, timeoutMs, onMessage, onError } = given;
  const { topic, name } = namesOf('native', given);
  const connectTimeoutMs = Math.max(10_000, timeoutMs);
  const client = await connect({
    server: `tls://${node.server}`,
    user: 'native',
    password: PASSWORD,
    connectTimeoutMs,
  });
  const producer = client.producer();
  const handle = async ({ key, value, headers }: NativeMessage): Promise<void> => {
    await onMessage({
      key: String(key),
      payload: Buffer.from(value ?? []),
      headers: Object.fromEntries(headers.map((header) => [header.key, String(header.value)])),
    });
  };
  if (given.isWorker)
    client.queue({ queue: name, topics: topic, onError }).run(handle, { concurrency: PARTITIONS }).catch(onError);
  else client.consumer({ group: name, topics: topic, from: 'begin', onError }).run(handle).catch(onError);
  return {
    send: ({ key, payload, headers }) => producer.send({ topic, key, value: payload, headers }),
    close: () => client.close(),
  };
}

async function kafka(given: ClientOptions): Promise<ProtocolClient> {
  const { node, timeoutMs, onMessage, onError } = given;
  const { topic, name } = namesOf('kafka', given);
  const client = new kafkajs.Kafka({
    brokers: [node.broker],
    ssl: true,
    sasl: { mechanism: 'scram-sha-256', username: 'kafka', password: PASSWORD },
    connectionTimeout: timeoutMs,
    retry: { initialRetryTime: RETRY_MS, maxRetryTime: 1_000, retries: 20 },
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const producer = client.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  const consumer = client.consumer({
    groupId: name,
    maxWaitTimeInMs: 500,
    heartbeatInterval: 1_000,
    sessionTimeout: 2 * timeoutMs,
  });
  const consume = () =>
    consumer.run({
      eachMessage: async ({ message: { key, value, headers } }) =>
        void (await onMessage({ key: String(key), payload: value as Buffer, headers: asText(headers) })),
    });
  consumer.on('consumer.crash', ({ payload: { error, restart } }) => {
    onError(error);
    // kafkajs takes a connection that breaks during SCRAM for a failed login, and leaves the restart to the application.
    if (!restart && /authentication failed: .*connect(ion|ed)/i.test(error.message))
      sleep(RETRY_MS).then(consume).catch(onError);
  });
  await Promise.all([producer.connect(), consumer.connect()]);
  await consumer.subscribe({ topic, fromBeginning: true });
  await consume();
  return {
    send: ({ key, payload, headers }) => producer.send({ topic, messages: [{ key, value: payload, headers }] }),
    close: () => Promise.all([producer.disconnect(), consumer.disconnect()]),
  };
}

async function mqtt(given: ClientOptions): Promise<ProtocolClient> {
  const { node, timeoutMs, onMessage, onError } = given;
  const { topic, name } = namesOf('mqtt', given);
  const client = await connectMqtt(`mqtts://127.0.0.1:${node.settings['mqtt.port']}`, {
    protocolVersion: 5,
    username: 'mqtt',
    password: PASSWORD,
    clientId: name,
    clean: false,
    properties: { sessionExpiryInterval: 3_600 },
    // The client reads no PINGRESP while it handles a message.
    ...(given.isWorker && { keepalive: 0 }),
    // The lower bound is the default of MQTT.js.
    connectTimeout: Math.max(30_000, timeoutMs),
    resubscribe: false,
    reconnectPeriod: RETRY_MS,
    reconnectOnConnackError: true,
  });
  client.on('error', onError).on('offline', () => onError(new Error('the connection was closed')));
  client.handleMessage = async (packet, acknowledge) => {
    await onMessage({
      key: packet.topic.slice(topic.length + 1),
      payload: packet.payload as Buffer,
      headers: asText(packet.properties?.userProperties),
    });
    acknowledge();
  };
  await client.subscribeAsync(`${topic}/#`, { qos: 1 });
  return {
    send: ({ key, payload, headers }) =>
      client
        .publishAsync(`${topic}/${key}`, payload, { qos: 2, properties: { userProperties: headers } })
        .catch((error) => {
          // MQTT 5, 3.7.2.1: this answer to a repeated PUBREL is not an error. The PUBREC has acknowledged the message.
          if (error.code !== PACKET_ID_NOT_FOUND) throw error;
        }),
    close: () => client.endAsync(),
  };
}

async function amqp(given: ClientOptions): Promise<ProtocolClient> {
  const { node, onMessage, onError } = given;
  const { topic, name: queue } = namesOf('amqp', given);
  let publisher: ConfirmChannel;
  async function setup(model: ChannelModel): Promise<void> {
    const channel = (await model.createConfirmChannel()).on('error', onError);
    await channel.assertExchange(topic, 'topic');
    await channel.assertQueue(queue, given.isWorker ? { arguments: { 'x-queue-type': 'quorum' } } : {});
    await channel.bindQueue(queue, topic, '#');
    await channel.prefetch(given.isWorker ? 1 : 200);
    await channel.consume(queue, async (message) => {
      if (message === null) return onError(new Error('the broker cancelled the consumer'));
      await onMessage({
        key: message.fields.routingKey,
        payload: message.content,
        headers: asText(message.properties.headers),
      });
      try {
        channel.ack(message);
      } catch (error) {
        onError(error as Error);
      }
    });
    publisher = channel;
  }
  const connection = await connectAmqp(`amqps://amqp:${PASSWORD}@127.0.0.1:${node.settings['amqp.port']}`, {
    noDelay: true,
    recovery: { initialDelay: RETRY_MS, maxDelay: RETRY_MS, initialMaxRetries: 0, setup },
  });
  connection.on('error', onError).on('disconnect', onError);
  return {
    send: ({ key, payload, headers }) =>
      new Promise<void>((resolve, reject) =>
        publisher.publish(topic, key, payload, { headers, persistent: true }, (error) =>
          error ? reject(error) : resolve(),
        ),
      ),
    close: () => connection.close(),
  };
}

async function rocketmq(given: ClientOptions): Promise<ProtocolClient> {
  const { node, timeoutMs, onMessage, onError } = given;
  const { topic, name } = namesOf('rocketmq', given);
  const options = {
    endpoints: `localhost:${node.settings['rocketmq.grpcPort']}`,
    namespace: '',
    sslEnabled: true,
    sessionCredentials: { accessKey: 'rocketmq', accessSecret: PASSWORD },
    requestTimeout: timeoutMs,
    logger: { info: ignore, warn: ignore, error: ignore },
  };
  const producer = new Producer({ ...options, topic });
  const consumer = new SimpleConsumer({
    ...options,
    consumerGroup: name,
    subscriptions: new Map([[topic, '*']]),
    awaitDuration: 1_000,
  });
  for (const client of [producer, consumer]) ignoreLateStreamErrors(client);
  await Promise.all([producer.startup(), consumer.startup()]);
  let isOpen = true;
  async function receive(): Promise<void> {
    while (isOpen)
      try {
        const messages = await consumer.receive(256, given.isWorker ? JOB_MS_MAX : timeoutMs);
        for (const { messageGroup, body, properties } of messages)
          await onMessage({ key: String(messageGroup), payload: body, headers: Object.fromEntries(properties) });
        await Promise.all(
          messages.map((message) =>
            consumer.ack(message).catch((error) => {
              given.onAckFailed?.(String(message.properties.get('id')));
              throw error;
            }),
          ),
        );
      } catch (error) {
        onError(error as Error);
        await sleep(RETRY_MS);
      }
  }
  const receiving = receive();
  return {
    send: ({ key, payload, headers }) =>
      producer.send({ topic, messageGroup: key, body: payload, properties: new Map(Object.entries(headers)) }),
    async close() {
      isOpen = false;
      await receiving;
      await Promise.all([producer.shutdown(), consumer.shutdown()]);
    },
  };
}

export const CLIENTS: Record<Protocol, (options: ClientOptions) => Promise<ProtocolClient>> = {
  native,
  kafka,
  mqtt,
  amqp,
  rocketmq,
};
