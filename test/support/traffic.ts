/** Numbered messages that stock clients send and receive while a test kills a node. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../src/client/index.ts';
import type { Settings } from '../../src/settings/settings.ts';
import { freePort } from './node.ts';
import { addressOf, type Protocol, STOCK_CLIENTS } from './stock-clients/index.ts';
import { until } from './until.ts';

/** The topic that the example plugin `counter` consumes. It is also an MQTT prefix and an AMQP exchange. */
export const TOPIC = 'clicks';
const SEND_INTERVAL_MS = 100;
const PROGRESS_MESSAGES = 5;
const CLIENT_TIMEOUT_MS = 60_000;
/** A message or a group member that a kill has cut off is held for this long. A lease that ends early only causes a repeat. */
export const LEASE_MS = 6_000;
/** Longer than the clients' leases, sessions and rebalances. */
const WAIT_MS_MAX = 120_000;

/** The settings that a node needs for the stock clients. */
export const allProtocols = async (): Promise<Partial<Settings>> => ({
  'mqtt.port': await freePort(),
  'amqp.port': await freePort(),
  'rocketmq.port': await freePort(),
  'rocketmq.grpcPort': await freePort(),
  'groups.initialRebalanceMs': 0,
});

export const createTopic = (client: Client, partitions: number) =>
  client.admin().createTopic(TOPIC, { partitions, settings: { mqttPrefix: TOPIC, amqpExchange: TOPIC } });

/** Appends an end marker to each partition, and returns all values up to and including the markers. */
export async function readTopic(client: Client, partitions: number): Promise<string[]> {
  const marker = { topic: TOPIC, key: 'end', value: crypto.randomUUID() };
  await client.producer().sendBatch(Array.from({ length: partitions }, (_, partition) => ({ ...marker, partition })));
  const values: string[] = [];
  let open = partitions;
  for await (const message of client.reader({ topic: TOPIC, from: 'begin' })) {
    values.push(String(message.text()));
    if (message.text() === marker.value && --open === 0) break;
  }
  return values;
}

export type Peer = Awaited<ReturnType<typeof connectPeer>>;

/** Connects a stock client to the first of the nodes. Its group, session or queue is named after its role. */
export async function connectPeer(protocol: Protocol, role: string, nodes: readonly Partial<Settings>[]) {
  const received = new Set<string>();
  let lastError: Error | undefined;
  const client = await STOCK_CLIENTS[protocol]({
    addresses: nodes.map((settings) => addressOf(protocol, settings)),
    topic: TOPIC,
    group: `${protocol}-${role}`,
    timeoutMs: CLIENT_TIMEOUT_MS,
    reconnects: true,
    kafka: { sessionMs: LEASE_MS },
    rocketmq: { invisibleMs: LEASE_MS },
    onError(error) {
      lastError = error;
    },
  });
  return {
    startWriter: () => new Writer(protocol, (value) => client.send({ key: value, payload: Buffer.from(value) })),
    consume: () => client.consume(({ payload }) => received.add(String(payload))),
    untilReceived: (values: readonly string[]) =>
      until(`deliveries to ${protocol}`, () => ({ missing: values.filter((one) => !received.has(one)), lastError }), {
        accept: ({ missing }) => missing.length === 0,
        timeoutMs: WAIT_MS_MAX,
      }),
    close: client.close,
  };
}

/** Sends one value after another until it is stopped. A value that fails is not sent again, and may or may not be stored. */
export class Writer {
  readonly acknowledged: string[] = [];
  readonly #name: string;
  readonly #running: Promise<void>;
  #lastError: unknown;
  #isStopped = false;

  constructor(name: string, send: (value: string) => Promise<unknown>) {
    this.#name = name;
    this.#running = this.#run(send);
  }

  /** Waits until further values have been acknowledged. */
  async progress(): Promise<void> {
    const goal = this.acknowledged.length + PROGRESS_MESSAGES;
    const read = () => ({ missing: goal - this.acknowledged.length, lastError: this.#lastError });
    await until(`acknowledgements for ${this.#name}`, read, {
      accept: ({ missing }) => missing <= 0,
      timeoutMs: WAIT_MS_MAX,
    });
  }

  /** Resolves once the last send has ended. */
  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#running;
  }

  async #run(send: (value: string) => Promise<unknown>): Promise<void> {
    for (let number = 0; !this.#isStopped; await sleep(SEND_INTERVAL_MS)) {
      const value = `${this.#name}-${number++}`;
      try {
        await send(value);
        this.acknowledged.push(value);
      } catch (error) {
        this.#lastError = error;
      }
    }
  }
}
