/** A producer and a consumer for each protocol. All know every host, and move on when their connection ends. */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { type ClientOptions, ignore, type StockClient } from '../../support/stock-clients/client.ts';
import { STOCK_CLIENTS } from '../../support/stock-clients/index.ts';
import { until } from '../../support/until.ts';

export const TOPIC = 'events';
export const PARTITIONS = 6;
const HEARTBEAT_SECONDS = 2;
const CONNECT_MS_MAX = 2_000;
const PORTS = { amqp: 5672, mqtt: 1883 };

/** The numbers that one protocol has carried. */
export class Ledger {
  readonly acknowledged = new Set<number>();
  readonly received = new Set<number>();
  readonly errors: string[] = [];
  /** The longest wait for the acknowledgement of a message, or for any, since it was last reset. */
  gapMs = 0;
  readonly sentAt: number[] = [];
  #lastAt = performance.now();

  acknowledge(number: number): void {
    this.acknowledged.add(number);
    this.gapMs = Math.max(this.gapMs, performance.now() - Math.min(this.#lastAt, this.sentAt[number] as number));
    this.#lastAt = performance.now();
  }

  get undelivered(): number[] {
    return [...this.acknowledged].filter((number) => !this.received.has(number));
  }
}

type Send = (number: number) => void;
type Start = (hosts: readonly string[], ledger: Ledger) => Promise<Send>;

/** Uses librdkafka, whose idempotent producer must store each number once and in order. */
const kafka: Start = async (hosts, ledger) => {
  const command = [`${import.meta.dirname}/kafka.py`, hosts.join(), TOPIC, String(PARTITIONS)];
  const child = spawn('python3', command, { stdio: ['pipe', 'pipe', 'inherit'] });
  child.on('exit', (code) => ledger.errors.push(`the client exited with ${code}`)).stdin.on('error', ignore);
  createInterface(child.stdout).on('line', (line) => {
    const [event, value] = line.split(' ');
    if (event === 'acknowledged') ledger.acknowledge(Number(value));
    else if (event === 'received') ledger.received.add(Number(value));
    else ledger.errors.push(line);
  });
  return (number) => child.stdin.write(`${number}\n`);
};

/** On a busy machine, even a healthy host can miss the short timeouts. */
const insist = <T>(what: string, call: () => Promise<T>) =>
  until(what, call, { retryErrors: true, accept: () => true });

const open = (
  protocol: keyof typeof PORTS,
  hosts: readonly string[],
  names: Pick<ClientOptions, 'topic' | 'group' | 'login'>,
) =>
  insist(`a connection for ${protocol}`, () =>
    STOCK_CLIENTS[protocol]({
      ...names,
      addresses: hosts.map((host) => `${host}:${PORTS[protocol]}`),
      timeoutMs: CONNECT_MS_MAX,
      reconnects: true,
      onError: ignore,
      amqp: { heartbeat: HEARTBEAT_SECONDS },
      mqtt: { protocolVersion: 4, keepalive: HEARTBEAT_SECONDS, connectTimeout: CONNECT_MS_MAX },
    }),
  );

async function record(producer: StockClient, consumer: StockClient, ledger: Ledger): Promise<Send> {
  await insist('a subscription', () => consumer.consume(({ payload }) => ledger.received.add(Number(payload))));
  return (number) =>
    producer.send({ payload: Buffer.from(String(number)) }).then(() => ledger.acknowledge(number), ignore);
}

const amqp: Start = async (hosts, ledger) => {
  const client = await open('amqp', hosts, { topic: '', group: 'jobs', login: { user: 'worker', password: '' } });
  return record(client, client, ledger);
};

const mqtt: Start = async (hosts, ledger) => {
  const publisher = await open('mqtt', hosts, { topic: 'readings', group: 'publisher' });
  const subscriber = await open('mqtt', hosts.toReversed(), { topic: 'readings', group: 'subscriber' });
  return record(publisher, subscriber, ledger);
};

export const CLIENTS = { kafka, amqp, mqtt };
