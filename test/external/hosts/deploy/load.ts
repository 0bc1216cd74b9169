/** Sends numbered messages with all five protocols through a deployment's published addresses, and reads them back. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectPlain } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { connect as connectAmqp } from 'amqplib';
import kafkajs from 'kafkajs';
import { connectAsync as connectMqtt } from 'mqtt';
import { type Client, connect } from '../../../../src/client/index.ts';
import { Remoting } from '../../../support/rocketmq-wire.ts';
import { type Address, type Deployment, type Listener, say, waitFor } from './deployment.ts';

export const ACCOUNT = { user: 'app', password: 'a-test-password', signingKey: 'a-test-signing-key' };
const { user, password } = ACCOUNT;
const SEND_MS_MAX = 15_000;
const ignore = (): void => {};

interface Sender {
  /** Resolves when the broker has acknowledged the message. */
  send(value: string): Promise<unknown>;
  close(): unknown;
}
type Open = (address: Address, deployment: Deployment) => Promise<Sender>;

export const connectNative = ({ host, port }: Address, { ca }: Deployment, login = { user, password }) =>
  connect({ server: `${host}:${port}`, ...login, ...(ca && { tls: { ca } }) });

const native: Open = async (address, deployment) => {
  const client = await connectNative(address, deployment);
  const producer = client.producer();
  return { send: (value) => producer.send({ topic: 'native', value }), close: () => client.close() };
};

const kafka: Open = async ({ host, port }, { ca }) => {
  const producer = new kafkajs.Kafka({
    brokers: [`${host}:${port}`],
    ssl: ca ? { ca } : false,
    sasl: { mechanism: 'scram-sha-256', username: user, password },
    connectionTimeout: 5_000,
    logLevel: kafkajs.logLevel.NOTHING,
  }).producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  return {
    send: (value) => producer.send({ topic: 'kafka', messages: [{ key: value, value }] }),
    close: () => producer.disconnect(),
  };
};

const mqtt: Open = async (address, { ca }) => {
  const options = { username: user, password, reconnectPeriod: 0, ...(ca && { ca }) };
  const client = await connectMqtt(`${ca ? 'mqtts' : 'mqtt'}://${address.host}:${address.port}`, options, false);
  const closed = new Promise((_resolve, reject) =>
    client.on('error', reject).on('close', () => reject(new Error('closed'))),
  );
  closed.catch(ignore);
  return {
    send: (value) => Promise.race([client.publishAsync('readings', value, { qos: 1 }), closed]),
    close: () => client.end(true),
  };
};

async function openQueue({ host, port }: Address, { ca }: Deployment) {
  const connection = await connectAmqp(`${ca ? 'amqps' : 'amqp'}://${user}:${password}@${host}:${port}`, { ca });
  const channel = (await connection.on('error', ignore).createConfirmChannel()).on('error', ignore);
  await channel.assertQueue('jobs', { durable: true });
  return { connection, channel };
}

const amqp: Open = async (address, deployment) => {
  const { connection, channel } = await openQueue(address, deployment);
  const send = (value: string) =>
    new Promise((resolve, reject) => {
      channel.sendToQueue('jobs', Buffer.from(value), { persistent: true }, (error) =>
        error ? reject(error) : resolve(0),
      );
    });
  return { send, close: () => connection.close() };
};

async function openRemoting(address: Address, { ca }: Deployment): Promise<Remoting> {
  const socket = ca ? connectTls({ ...address, ca }) : connectPlain(address);
  await once(socket, ca ? 'secureConnect' : 'connect');
  return Object.assign(new Remoting(socket), { login: { user, secret: ACCOUNT.signingKey } });
}

/** Asks for the topic's route and sends to the broker in it, as RocketMQ's clients do. */
const rocketmq: Open = async (address, deployment) => {
  const nameServer = await openRemoting(address, deployment);
  const route = await nameServer.request(105, { topic: 'rocketmq' }).finally(() => nameServer.socket.destroy());
  const [, host = '', port] = String(route.body).match(/"?0"?:"([^"]+):(\d+)"/) ?? [];
  assert.ok(deployment.isPublished({ host, port: Number(port) }), `the route is ${route.body}`);
  const broker = await openRemoting({ host, port: Number(port) }, deployment);
  return {
    send: async (value) => assert.equal((await broker.send('rocketmq', value)).code, 0),
    close: () => broker.socket.destroy(),
  };
};

const SENDERS = { native, kafka, mqtt, amqp, rocketmq };

function inTime<T>(promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(reject, SEND_MS_MAX, new Error('timed out'));
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

export class Load {
  readonly #deployment: Deployment;
  readonly #acknowledged = new Map(Object.keys(SENDERS).map((name) => [name, [] as string[]]));
  readonly #lastErrors = new Map<string, unknown>();
  readonly #running: Promise<unknown>;
  #isStopped = false;

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    this.#running = Promise.all(Object.entries(SENDERS).map(([name, open]) => this.#send(name as Listener, open)));
  }

  /** Waits until every protocol has had further messages acknowledged. */
  async progress(): Promise<void> {
    const goals = [...this.#acknowledged].map(([name, values]) => ({ name, values, goal: values.length + 20 }));
    for (const { name, values, goal } of goals)
      await waitFor(name, () => values.length >= goal || Promise.reject(this.#lastErrors.get(name)));
  }

  async stopAndVerify(client: Client): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    for (const [name, values] of this.#acknowledged) {
      const missing = new Set(values);
      if (name === 'amqp') {
        const { channel } = await openQueue(this.#deployment.addresses('amqp')[0] as Address, this.#deployment);
        await channel.consume('jobs', (message) => missing.delete(String(message?.content)), { noAck: true });
      } else
        void (async () => {
          for await (const message of client.reader({ topic: name })) missing.delete(String(message.text()));
        })();
      await waitFor(name, () => missing.size === 0 || Promise.reject(`these are lost: ${[...missing]}`));
      say(`${name}: all ${values.length} acknowledged messages were read back`);
    }
  }

  /** After a failure it connects to the next address. The failed message may or may not be stored. */
  async #send(name: Listener, open: Open): Promise<void> {
    const addresses = this.#deployment.addresses(name);
    for (let turn = 0, number = 0; !this.#isStopped; await sleep(300)) {
      let sender: Sender | undefined;
      try {
        sender = await inTime(open(addresses[turn++ % addresses.length] as Address, this.#deployment));
        for (; !this.#isStopped; await sleep(100)) {
          const value = String(number++);
          await inTime(sender.send(value));
          this.#acknowledged.get(name)?.push(value);
        }
      } catch (error) {
        if (String(error) !== String(this.#lastErrors.get(name))) say(`  ${name} reconnects after ${error}`);
        this.#lastErrors.set(name, error);
      }
      Promise.resolve(sender?.close()).catch(ignore);
    }
  }
}
