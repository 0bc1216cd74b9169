/** A stock client of each protocol, configured only from what the creation of an app returns. */
import { connect as connectAmqp } from 'amqplib';
import kafkajs from 'kafkajs';
import { connectAsync as connectMqtt } from 'mqtt';
import { FilterExpression, Producer, SimpleConsumer } from 'rocketmq-client-nodejs';
import { connect } from '../../../src/client/index.ts';
import type { AppDetails, AppSecrets } from '../../../src/model/app.ts';
import { ignoreLateStreamErrors } from '../rocketmq-client.ts';

export type Created = AppDetails & Required<AppSecrets>;

export interface AppClient {
  /** Resolves once the broker has acknowledged the message. */
  send(value: Buffer): Promise<unknown>;
  consume(onMessage: (value: string) => void, onError: (error: Error) => void): Promise<unknown>;
  /** The names that the protocol can list. */
  names?(): Promise<string[]>;
  close(): Promise<unknown>;
}

/** @param owner the app whose names the client uses. */
type Open = (app: Created, owner: string) => Promise<AppClient>;

const ignore = (): void => {};
const settingOf = ({ connections }: Created, protocol: string, key: string): string =>
  connections.find((one) => one.protocol === protocol)?.settings[key] as string;

export const CLIENTS: Readonly<Record<string, Open>> = {
  async native(app, owner) {
    const client = await connect({
      server: settingOf(app, 'native', 'server'),
      user: app.name,
      password: app.password,
    });
    const producer = client.producer({ lingerMs: 0, onError: ignore });
    const topic = `${owner}.native`;
    return {
      send: (value) => producer.send({ topic, value }),
      async consume(onMessage, onError) {
        const consumer = client.consumer({ group: `${app.name}.native`, topics: topic, from: 'begin', onError });
        consumer.run(({ value }) => onMessage(String(value))).catch(onError);
      },
      names: async () => (await client.call({ call: 'topics' })).topics.map(({ name }) => name),
      close: () => client.close(),
    };
  },

  async kafka(app, owner) {
    const mechanism = settingOf(app, 'kafka', 'sasl.mechanism').toLowerCase() as 'scram-sha-256';
    const client = new kafkajs.Kafka({
      brokers: [settingOf(app, 'kafka', 'bootstrap.servers')],
      sasl: { mechanism, username: app.name, password: app.password },
      connectionTimeout: 10_000,
      logLevel: kafkajs.logLevel.NOTHING,
    });
    const producer = client.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
    const consumer = client.consumer({ groupId: `${app.name}.kafka`, maxWaitTimeInMs: 500 });
    const admin = client.admin();
    const topic = `${owner}.kafka`;
    await Promise.all([producer.connect(), admin.connect()]);
    return {
      send: (value) => producer.send({ topic, messages: [{ value }] }),
      async consume(onMessage, onError) {
        consumer.on('consumer.crash', ({ payload }) => onError(payload.error));
        await consumer.connect();
        await consumer.subscribe({ topic, fromBeginning: true });
        await consumer.run({ eachMessage: async ({ message }) => onMessage(String(message.value)) });
      },
      names: async () => [
        ...(await admin.listTopics()),
        ...(await admin.listGroups()).groups.map(({ groupId }) => groupId),
      ],
      close: () => Promise.all([producer, consumer, admin].map((one) => one.disconnect())),
    };
  },

  async mqtt(app, owner) {
    const client = await connectMqtt(settingOf(app, 'mqtt', 'url'), {
      protocolVersion: 5,
      username: app.name,
      password: app.password,
      clientId: `${app.name}.${crypto.randomUUID()}`,
      reconnectPeriod: 0,
    });
    (client.stream as import('node:net').Socket).setNoDelay();
    return {
      send: (value) => client.publishAsync(`${owner}/events`, value, { qos: 1 }),
      consume: (onMessage, onError) =>
        client
          .on('error', onError)
          .on('message', (_, value) => onMessage(String(value)))
          .subscribeAsync(`${owner}/#`, { qos: 1 }),
      close: () => client.endAsync(true),
    };
  },

  async amqp(app, owner) {
    const url = Object.assign(new URL(settingOf(app, 'amqp', 'url')), {
      username: app.name,
      password: app.password,
      pathname: `/${owner}`,
    });
    const connection = await connectAmqp(url.href, { noDelay: true });
    let refusal: Error | undefined;
    const publisher = (await connection.createConfirmChannel()).on('error', (error) => {
      refusal = error;
    });
    return {
      send: (value) =>
        new Promise<void>((resolve, reject) =>
          publisher.sendToQueue('work', value, { persistent: true }, (error) => (error ? reject(error) : resolve())),
        ).catch((error) => Promise.reject(refusal ?? error)),
      async consume(onMessage, onError) {
        const channel = (await connection.on('error', onError).createChannel()).on('error', onError);
        await channel.assertQueue('work');
        await channel.consume('work', (message) => {
          onMessage(String(message?.content));
          if (message) channel.ack(message);
        });
      },
      close: () => connection.close(),
    };
  },

  async rocketmq(app, owner) {
    const options = {
      endpoints: settingOf(app, 'rocketmq_grpc', 'endpoints'),
      namespace: '',
      sessionCredentials: { accessKey: app.name, accessSecret: app.signingKey },
      requestTimeout: 15_000,
      logger: { info: ignore, warn: ignore, error: ignore },
    };
    const topic = `${owner}%rocketmq`;
    const producer = new Producer({ ...options, topic: `${app.name}%rocketmq` });
    ignoreLateStreamErrors(producer);
    await producer.startup();
    let isOpen = true;
    let receiving: Promise<unknown> | undefined;
    return {
      send: (body) => producer.send({ topic, body }),
      async consume(onMessage, onError) {
        const subscriptions = new Map([[`${app.name}%rocketmq`, '*']]);
        const consumer = new SimpleConsumer({
          ...options,
          consumerGroup: `${app.name}%rocketmq`,
          subscriptions,
          awaitDuration: 1_000,
        });
        ignoreLateStreamErrors(consumer);
        await consumer.startup();
        const receive = async (): Promise<void> => {
          if (owner !== app.name) await consumer.subscribe(topic, FilterExpression.SUB_ALL);
          while (isOpen) {
            const messages = await consumer.receive(32, 60_000);
            for (const { body } of messages) onMessage(String(body));
            await Promise.all(messages.map((message) => consumer.ack(message)));
          }
        };
        receiving = receive()
          .catch(onError)
          .then(() => consumer.shutdown());
      },
      async close() {
        isOpen = false;
        await receiving;
        await producer.shutdown();
      },
    };
  },
};
