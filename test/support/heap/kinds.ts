/** Every kind of state that clients can make a node keep, with real clients: how to add some, and how to get it back. */
import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import amqplib from 'amqplib';
import mqtt, { type IClientOptions } from 'mqtt';
import { type Client, connect } from '../../../src/client/index.ts';
import { id } from '../../../src/model/ids.ts';
import { until } from '../until.ts';
import type { Site } from './site.ts';

export interface Kind {
  /** Adds about a quarter of a MiB. It throws the node's refusal, and remembers only what was acknowledged. */
  add(): Promise<unknown>;
  /** Gives what exists more work, once the node is full. */
  load?(): Promise<unknown>;
  check(): Promise<unknown>;
  readonly added: readonly unknown[];
}

/** A topic with one partition and one record, which exists from the start. */
export const BASE = 'base';
const range = (length: number) => Array.from({ length }, (_, index) => index);
const BACKLOG = range(30).map(String);
const DAY_MS = 86_400_000;

let names = 0;
const newName = (prefix: string) => `${prefix}-${names++}-`.padEnd(40, 'x');

/** Waits for all, so that no acknowledgement is missed, and then throws the first error. */
async function times(count: number, work: (index: number) => Promise<unknown>): Promise<void> {
  for (const result of await Promise.allSettled(range(count).map(work)))
    if (result.status === 'rejected') throw result.reason;
}

async function each<T>(items: readonly T[], width: number, work: (item: T) => Promise<unknown>): Promise<void> {
  const rest = items.values();
  await times(width, async () => {
    for (const item of rest) await work(item);
  });
}

/** A kind whose items have only a name. */
function named(prefix: string, count: number, add: (name: string) => Promise<unknown>) {
  const added: string[] = [];
  const addOne = async () => {
    const name = newName(prefix);
    await add(name);
    added.push(name);
  };
  return { added, add: () => times(count, addOne) };
}

function hasAll(found: Iterable<unknown>, expected: readonly unknown[]): void {
  const set = new Set(found);
  deepStrictEqual(
    expected.filter((one) => !set.has(one)),
    [],
  );
}

/** @param impatient gives up soon after a refusal that clients retry. */
export function nativeKinds(site: Site, client: Client, impatient: Client): Record<string, Kind> {
  const admin = client.admin();
  const written: (readonly [topic: string, partition: number])[] = [];
  const runs: string[] = [];
  const send = async (places: typeof written, value: string, deliveryTimeoutMs: number, sent?: typeof written) => {
    await using producer = client.producer({ deliveryTimeoutMs });
    await each(places, places.length, async ([topic, partition]) => {
      await producer.send({ topic, partition, value });
      sent?.push([topic, partition]);
    });
  };
  const readAll = async (topic: string, partitions: number[], expected: readonly string[]) => {
    const missing = new Set(expected);
    for await (const message of client.reader({ topic, partitions, from: 'begin' }))
      if (missing.delete(`${message.partition} ${message.text()}`) && missing.size === 0) return;
  };
  const registry = `${site.adminUrl}/registry/subjects`;
  const deduplicated = (id: string) => ({ topic: 'once', value: 'x', deduplication: { id, windowMs: DAY_MS } });
  const producer = client.producer();
  const open = async (through: Client, id: string) => {
    await using transactional = through.transactionalProducer({ transactionalId: id.padEnd(900, 'x') });
    await transactional.open();
  };
  const connections: Client[] = [];
  return {
    partitions: {
      added: written,
      async add() {
        const topic = newName('wide');
        await admin.createTopic(topic, { partitions: 16 });
        await send(
          range(16).map((partition) => [topic, partition]),
          'first',
          5_000,
          written,
        );
      },
      check: () =>
        each([...Map.groupBy(written, ([topic]) => topic)], 8, async ([topic, places]) => {
          const partitions = places.map(([, partition]) => partition);
          await readAll(
            topic,
            partitions,
            partitions.map((partition) => `${partition} first`),
          );
        }),
    },
    producers: {
      added: runs,
      async add() {
        const run = newName('run');
        await send([[BASE, 0], ...written.slice(-500)], run, 120_000);
        runs.push(`0 ${run}`);
      },
      check: () => readAll(BASE, [0], ['0 first', ...runs]),
    },
    topics: {
      ...named('unused', 10, (name) => admin.createTopic(name, { partitions: 2 })),
      async check() {
        hasAll(
          (await admin.listTopics()).map(({ name }) => name),
          this.added,
        );
      },
    },
    schemas: {
      ...named('subject', 1, async (name) => {
        const schema = JSON.stringify({ type: 'object', title: name, description: 'é€'.repeat(25_000) });
        const response = await fetch(`${registry}/${name}/versions`, {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ schemaType: 'JSON', schema }),
        });
        if (!response.ok) throw new Error(await response.text());
      }),
      async check() {
        hasAll((await (await fetch(registry)).json()) as string[], this.added);
      },
    },
    groups: {
      ...named('group', 100, async (name) => {
        const { id: topic } = await producer.topic(BASE);
        const offsets = [{ topic, partition: id<never>(0), offset: id<never>(1) }];
        const { parts } = await impatient.call({ call: 'commit', group: name, member: '', epoch: -1, offsets });
        if (parts[0]?.fault) throw parts[0].fault;
      }),
      check() {
        return each(this.added as string[], 100, async (group) =>
          equal((await client.call({ call: 'committed', group })).parts[0]?.offset, 1),
        );
      },
    },
    transactions: {
      ...named('transaction', 50, (name) => open(impatient, name)),
      // Idle ids make room for new ones, so an id need only be usable again.
      check() {
        return each(this.added.slice(-20) as string[], 20, (name) => open(client, name));
      },
    },
    delayed: {
      ...named('delayed', 3_000, (value) => client.schedule({ topic: 'later', value }, { delayMs: DAY_MS })),
      async check() {
        const [counted] = await admin.scheduled.count({ topic: 'later' });
        equal(counted?.messages ?? 0, this.added.length);
      },
    },
    deduplication: {
      ...named('id', 1_000, (id) => producer.send(deduplicated(id))),
      check() {
        return each(this.added as string[], 1_000, async (id) => ok((await producer.send(deduplicated(id))).duplicate));
      },
    },
    priorityQueues: {
      ...named('urgent', 10, (name) =>
        admin.queues.declare(name, { topics: 'jobs', from: 'end', settings: { priorityMax: 3 } }),
      ),
      load: () => producer.sendBatch(BACKLOG.map((value) => ({ topic: 'jobs', value }))),
      check() {
        return each(this.added as string[], 20, async (queue) => {
          const values: unknown[] = [];
          await using worker = client.queue({ queue, topics: 'jobs', prefetch: BACKLOG.length });
          for await (const message of worker) {
            void message.ack();
            if (values.push(message.text()) === BACKLOG.length) break;
          }
          deepStrictEqual(values, BACKLOG);
        });
      },
    },
    connections: {
      added: connections,
      add: () =>
        times(25, async () => connections.push(await connect({ server: site.server, connectTimeoutMs: 5_000 }))),
      load: () =>
        each(connections.splice(0), 50, async (one) =>
          one
            .admin()
            .node()
            .then(() => one.close()),
        ),
      check: async () => (await connect({ server: site.server })).close(),
    },
  };
}

export async function mqttKinds({ mqttUrl }: Site): Promise<Record<string, Kind>> {
  const open = async (clientId: string, onMessage = (_topic: string, _payload: Buffer): unknown => 0) => {
    const options: IClientOptions = { protocolVersion: 5, clean: false, properties: { sessionExpiryInterval: 86_400 } };
    const device = mqtt.connect(mqttUrl, { ...options, clientId, reconnectPeriod: 0 }).on('message', onMessage);
    await new Promise((resolve, reject) =>
      device
        .on('connect', resolve)
        .on('error', reject)
        .on('close', () => reject(new Error('connection refused'))),
    );
    return Object.assign(device, { [Symbol.asyncDispose]: () => device.endAsync(!device.connected) });
  };
  const publisher = await open('publisher');
  await publisher.subscribeAsync('state/#', { qos: 1, nl: true });
  return {
    sessions: {
      ...named('device', 50, async (name) => {
        await using device = await open(name);
        await device.subscribeAsync(['fleet', ...range(9).map((index) => `${name}/${index}/+`)], { qos: 1 });
      }),
      async load() {
        await times(BACKLOG.length, (index) => publisher.publishAsync('fleet', String(index), { qos: 1 }));
        await publisher.endAsync();
      },
      check() {
        return each(this.added as string[], 50, async (name) => {
          const values: string[] = [];
          await using _ = await open(name, (_topic, payload) => values.push(String(payload)));
          await until(`the backlog of ${name}`, () => values.length >= BACKLOG.length);
          deepStrictEqual(values, BACKLOG);
        });
      },
    },
    retained: {
      ...named('state/device', 500, (name) => publisher.publishAsync(name, 'on', { qos: 1, retain: true })),
      async check() {
        const missing = new Set(this.added);
        await using device = await open('publisher', (topic) => missing.delete(topic));
        await device.subscribeAsync('state/#', { qos: 1 });
        await until('the retained values', () => missing.size, { accept: (size) => size === 0 });
      },
    },
  };
}

export async function amqpKinds({ amqpUrl }: Site): Promise<Record<string, Kind>> {
  const ignore = () => undefined;
  const open = async () => (await amqplib.connect(amqpUrl)).on('error', ignore);
  let connection = await open();
  const withChannel = async (work: (channel: amqplib.ConfirmChannel) => Promise<unknown>) => {
    const channel = (await connection.createConfirmChannel()).on('error', ignore);
    await work(channel);
    await channel.close();
  };
  const publish = (values: string[]) =>
    withChannel((channel) => {
      for (const value of values) channel.publish('amq.topic', 'all', Buffer.from(value));
      return channel.waitForConfirms();
    });
  await publish(['creates the topic']);
  return {
    queues: {
      ...named('queue', 30, (name) =>
        withChannel(async (channel) => {
          await channel.assertQueue(name);
          for (const key of ['all', `${name}.a.*`, `${name}.b.#`]) await channel.bindQueue(name, 'amq.topic', key);
        }),
      ),
      load: () => publish(BACKLOG).then(() => connection.close()),
      async check() {
        connection = await until(open, { retryErrors: true });
        await each(this.added as string[], 50, (name) =>
          withChannel(async (channel) => {
            const values: string[] = [];
            await channel.consume(name, (message) => {
              values.push(String(message?.content));
              if (message !== null) channel.ack(message);
            });
            await until(`the backlog of ${name}`, () => values.length >= BACKLOG.length);
            deepStrictEqual(values, BACKLOG);
          }),
        );
        await connection.close();
      },
    },
  };
}
