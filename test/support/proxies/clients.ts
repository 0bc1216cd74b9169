/** Clients at the addresses of the guide, each of which keeps sending numbers to itself. */
import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { amqp } from '../stock-clients/amqp.ts';
import type { ClientOptions, Handler, StockClient } from '../stock-clients/client.ts';
import { kafka } from '../stock-clients/kafka.ts';
import { mqtt } from '../stock-clients/mqtt.ts';
import { native } from '../stock-clients/native.ts';
import { until } from '../until.ts';
import type { Scenario } from './run.ts';
import { LOGIN, NAME, type Site } from './site.ts';

type Sender = Pick<StockClient, 'send' | 'consume'>;
type Open = (options: Omit<ClientOptions, 'addresses'>) => Promise<Sender>;

/** What a client adds to its requests in order to pass for another one. */
export const FORGED = { 'x-forwarded-for': '198.51.100.1', forwarded: 'for=198.51.100.1', 'x-real-ip': '198.51.100.1' };
const PAUSE_MS = 100;

/** Runs Echo.java or echo.py. */
const program =
  ([command = '', ...args]: readonly string[], caFile: string): Open =>
  async ({ topic, onError }) => {
    const child = spawn(command, [...args, `${NAME}:9092`, topic, caFile, LOGIN.user, LOGIN.password], {
      stdio: ['pipe', 'pipe', process.env.VERBOSE ? 'inherit' : 'ignore'],
    });
    let sending = Promise.withResolvers<void>();
    let handler: Handler | undefined;
    createInterface(child.stdout).on('line', (line) => {
      const [event, value = ''] = line.split(' ');
      if (event === 'received') handler?.({ key: '', payload: Buffer.from(value), headers: {} });
      else if (event === 'sent') sending.resolve();
      else if (event === 'failed') sending.reject(new Error(line));
      else onError(new Error(line));
    });
    return {
      consume: async (onMessage) => (handler = onMessage),
      send({ payload }) {
        sending = Promise.withResolvers();
        child.stdin.write(`${payload}\n`);
        return sending.promise;
      },
    };
  };

export function clientsOf({ full }: Scenario, { caFile }: Site): Record<string, Open> {
  const stock =
    (open: typeof native, address: string, more: Partial<ClientOptions> = {}): Open =>
    (options) =>
      open({ ...options, addresses: [address], ...more });
  const overWebSocket = { protocol: 'wss', path: '/mqtt', wsOptions: { headers: FORGED } } as const;
  const here = (file: string): string => join(import.meta.dirname, file);
  const java = ['java', '-Xmx256m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp'];
  return {
    native: stock(native, `tls://${NAME}:7625`),
    'native-ws': stock(native, `wss://${NAME}/broker`),
    mqtt: stock(mqtt, `${NAME}:8883`),
    'mqtt-ws': stock(mqtt, `${NAME}:443`, { mqtt: overWebSocket }),
    amqp: stock(amqp, `${NAME}:5671`),
    ...(full
      ? {
          java: program([...java, full.kafkaJars, here('Echo.java')], caFile),
          librdkafka: program([full.python, here('echo.py')], caFile),
        }
      : { kafkajs: stock(kafka, `${NAME}:9092`, { kafka: { mechanism: 'plain' } }) }),
  };
}

export class Traffic {
  readonly name: string;
  readonly acknowledged: number[] = [];
  readonly received = new Set<number>();
  readonly failedSends: string[] = [];
  readonly errors: string[] = [];
  /** The number of the latest message. */
  sent = 0;

  constructor(name: string) {
    this.name = name;
  }

  async start(open: Open, ca: string): Promise<void> {
    const { name } = this;
    const onError = ({ message }: Error): void => void this.errors.push(message);
    const client = await open({
      tls: { ca },
      login: LOGIN,
      topic: name,
      group: name,
      timeoutMs: 30_000,
      reconnects: true,
      onError,
    });
    await client.consume(({ payload }) => this.received.add(Number(String(payload))));
    void this.#keepSending(client);
  }

  /** Waits for a message that is sent after this call. */
  async roundTrip(): Promise<void> {
    const { sent } = this;
    await until(`a round trip of ${this.name}`, () => Math.max(...this.received) > sent, { timeoutMs: 90_000 });
  }

  /** Kafka's consumers begin at the end of a topic, so the messages before their first one do not count. */
  get missing(): number[] {
    const first = Math.min(...this.received);
    return this.acknowledged.filter((number) => number > first && !this.received.has(number));
  }

  async #keepSending(client: Sender): Promise<never> {
    for (; ; await sleep(PAUSE_MS)) {
      const number = ++this.sent;
      await client.send({ payload: Buffer.from(String(number)) }).then(
        () => this.acknowledged.push(number),
        ({ message }) => this.failedSends.push(message),
      );
    }
  }
}
