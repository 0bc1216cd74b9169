/** Sends numbered messages with all five protocols through a deployment's published addresses, and reads them back. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect as connectPlain } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { type Client, connect } from '../../../../src/client/index.ts';
import { Remoting } from '../../../support/rocketmq-wire.ts';
import { type Handler, ignore } from '../../../support/stock-clients/client.ts';
import { PROTOCOLS, type Protocol, STOCK_CLIENTS } from '../../../support/stock-clients/index.ts';
import { type Address, type Deployment, say, waitFor } from './deployment.ts';

export const ACCOUNT = { user: 'app', password: 'a-test-password', signingKey: 'a-test-signing-key' };
const { user, password } = ACCOUNT;
const SEND_MS_MAX = 15_000;

interface Sender {
  /** Resolves when the broker has acknowledged the message. */
  send(value: string): Promise<unknown>;
  close(): unknown;
}

export const connectNative = ({ host, port }: Address, { ca }: Deployment, login = { user, password }) =>
  connect({ server: `${host}:${port}`, ...login, ...(ca && { tls: { ca } }) });

/** Each protocol writes to the topic of its name, except that AMQP writes to a queue. */
async function openStock(protocol: Protocol, { host, port }: Address, { ca }: Deployment) {
  const failure = Promise.withResolvers<never>();
  failure.promise.catch(ignore);
  const client = await STOCK_CLIENTS[protocol]({
    addresses: [`${host}:${port}`],
    tls: ca ? { ca } : undefined,
    login: ACCOUNT,
    topic: protocol === 'amqp' ? '' : protocol,
    group: 'load',
    timeoutMs: 5_000,
    onError: failure.reject,
    mqtt: { protocolVersion: 4 },
  });
  const send = (value: string) =>
    Promise.race([client.send({ key: value, payload: Buffer.from(value) }), failure.promise]);
  return { ...client, send };
}

/** Also declares the queue. */
async function consumeQueue(deployment: Deployment, onMessage: Handler): Promise<Sender> {
  const client = await openStock('amqp', deployment.addresses('amqp')[0] as Address, deployment);
  await client.consume(onMessage);
  return client;
}

async function openRemoting(address: Address, { ca }: Deployment): Promise<Remoting> {
  const socket = ca ? connectTls({ ...address, ca }) : connectPlain(address);
  await once(socket, ca ? 'secureConnect' : 'connect');
  return Object.assign(new Remoting(socket), { login: { user, secret: ACCOUNT.signingKey } });
}

/** Asks for the topic's route and sends to the broker in it, as RocketMQ's clients do. */
async function openRocketmq(address: Address, deployment: Deployment): Promise<Sender> {
  const nameServer = await openRemoting(address, deployment);
  const route = await nameServer.request(105, { topic: 'rocketmq' }).finally(() => nameServer.socket.destroy());
  const [, host = '', port] = String(route.body).match(/"?0"?:"([^"]+):(\d+)"/) ?? [];
  assert.ok(deployment.isPublished({ host, port: Number(port) }), `the route is ${route.body}`);
  const broker = await openRemoting({ host, port: Number(port) }, deployment);
  return {
    send: async (value) => assert.equal((await broker.send('rocketmq', value)).code, 0),
    close: () => broker.socket.destroy(),
  };
}

const open = (protocol: Protocol, address: Address, deployment: Deployment): Promise<Sender> =>
  protocol === 'rocketmq' ? openRocketmq(address, deployment) : openStock(protocol, address, deployment);

function inTime<T>(promise: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(reject, SEND_MS_MAX, new Error('timed out'));
    promise.then(resolve, reject).finally(() => clearTimeout(timer));
  });
}

export class Load {
  readonly #deployment: Deployment;
  readonly #acknowledged = new Map(PROTOCOLS.map((name) => [name, [] as string[]]));
  readonly #lastErrors = new Map<string, unknown>();
  readonly #running: Promise<unknown>;
  #isStopped = false;

  constructor(deployment: Deployment) {
    this.#deployment = deployment;
    this.#running = Promise.all(PROTOCOLS.map((name) => this.#send(name)));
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
      if (name === 'amqp') await consumeQueue(this.#deployment, ({ payload }) => missing.delete(String(payload)));
      else
        void (async () => {
          for await (const message of client.reader({ topic: name })) missing.delete(String(message.text()));
        })();
      await waitFor(name, () => missing.size === 0 || Promise.reject(`these are lost: ${[...missing]}`));
      say(`${name}: all ${values.length} acknowledged messages were read back`);
    }
  }

  /** After a failure it connects to the next address. The failed message may or may not be stored. */
  async #send(name: Protocol): Promise<void> {
    if (name === 'amqp') await (await waitFor('the queue', () => consumeQueue(this.#deployment, ignore))).close();
    const addresses = this.#deployment.addresses(name);
    for (let turn = 0, number = 0; !this.#isStopped; await sleep(300)) {
      let sender: Sender | undefined;
      try {
        sender = await inTime(open(name, addresses[turn++ % addresses.length] as Address, this.#deployment));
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
