/** Bridges and file sinks keep their promises while one node of three is killed and the other side is down for 30 s. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../../src/client/index.ts';
import { startConnectorCluster } from '../../../support/connectors/harness.ts';
import {
  duckdb,
  folderFor,
  readUntil,
  startMosquitto,
  startRabbitmq,
  watch,
} from '../../../support/connectors/peers.ts';
import { startSeaweed } from '../../../support/object-stores.ts';
import { needs } from '../../../support/optional.ts';
import { NOTICES_FAILURES } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const OUTAGE_MS = 30_000;
const PATIENT = { timeoutMs: 120_000, retryErrors: true };
const backoff = '100ms..2s';

const startThree = (t: ExecutionContext, connectors: Record<string, object>) =>
  startConnectorCluster(t, connectors, { ...NOTICES_FAILURES, 'topics.partitions': 3 });

/** Sends numbers until it is stopped, and returns those that were acknowledged. */
function keepSending(send: (value: string) => Promise<unknown>): () => Promise<string[]> {
  const acknowledged: string[] = [];
  let next = 0;
  const timer = setInterval(() => {
    const value = String(next++);
    void Promise.allSettled([send(value).then(() => acknowledged.push(value))]);
  }, 10);
  return async () => {
    clearInterval(timer);
    await sleep(2_000);
    return [...acknowledged];
  };
}

/** Kills the node that runs the connector's source, or else leads one of its partitions, in the middle of the traffic. */
async function killAndCutOff(
  { cluster, status }: Awaited<ReturnType<typeof startThree>>,
  name: string,
  outage: { begin(): unknown; end(): unknown },
): Promise<void> {
  await sleep(3_000);
  const { nodes } = await status(name, (found) => found.nodes.some(({ partitions }) => partitions > 0));
  await cluster.kill(nodes.find(({ partitions }) => partitions > 0)?.node ?? 1);
  await sleep(6_000);
  await outage.begin();
  await sleep(OUTAGE_MS);
  await outage.end();
  await sleep(5_000);
}

const lacking = (wanted: readonly string[], present: readonly string[]): string[] => {
  const found = new Set(present);
  return wanted.filter((value) => !found.has(value));
};

async function storedAll(client: Client, topic: string, values: readonly string[]): Promise<number> {
  const waiting = new Set(values);
  return (await readUntil(client, topic, (all) => waiting.delete(`${all.at(-1)?.text()}`) && waiting.size === 0))
    .length;
}

needs('mosquitto').serial('an MQTT bridge loses nothing in either direction', async (t) => {
  const mosquitto = await startMosquitto(t);
  const url = `mqtt://127.0.0.1:${mosquitto.port}`;
  const there = await watch(t, mosquitto.port, 'up/#', {
    clean: false,
    clientId: 'watcher',
    properties: { sessionExpiryInterval: 600 },
  });
  await there.client.publishAsync('down/ready', 'ready', { qos: 1, retain: true });
  const three = await startThree(t, {
    out: { from: { topic: 'up' }, to: { mqtt: { url } }, backoff },
    in: { from: { mqtt: { url, topics: 'down/#' } }, to: { topic: 'down' }, backoff },
  });
  await storedAll(three.client, 'down', ['ready']);
  const producer = three.client.producer();
  const stopUp = keepSending((value) => producer.send({ topic: 'up', key: value, value }));
  const stopDown = keepSending(async (value) =>
    there.client.connected ? there.client.publishAsync('down/n', value, { qos: 1 }) : Promise.reject(),
  );
  await killAndCutOff(three, 'in', { begin: () => mosquitto.stop('SIGTERM'), end: () => mosquitto.start() });
  const [up, down] = await Promise.all([stopUp(), stopDown()]);
  await until(
    () =>
      lacking(
        up,
        there.packets.map(({ payload }) => `${payload}`),
      ),
    { ...PATIENT, accept: ({ length }) => length === 0 },
  );
  t.log(
    `up: ${up.length} sent, ${there.packets.length} arrived; down: ${down.length} sent, ${await storedAll(three.client, 'down', down)} arrived`,
  );
  t.true(up.length > 1_000 && down.length > 100);
});

needs('rabbitmq').serial('an AMQP shovel loses nothing in either direction', async (t) => {
  const rabbitmq = await startRabbitmq(folderFor(t));
  t.teardown(rabbitmq.stop);
  const { url, server } = rabbitmq;
  const open = async () => (await connectAmqp(url)).on('error', () => {}).createConfirmChannel();
  let channel = await open();
  for (const queue of ['up', 'down']) await channel.assertQueue(queue);
  const three = await startThree(t, {
    out: { from: { topic: 'up' }, to: { amqp: { url, queue: 'up' } }, backoff },
    in: { from: { amqp: { url, queue: 'down' } }, to: { topic: 'down' }, backoff },
  });
  const producer = three.client.producer();
  const stopUp = keepSending((value) => producer.send({ topic: 'up', key: value, value }));
  const stopDown = keepSending(
    (value) =>
      new Promise((resolve, reject) =>
        channel.sendToQueue('down', Buffer.from(value), { persistent: true }, (error) =>
          error ? reject(error) : resolve(null),
        ),
      ),
  );
  await until(async () => (await channel.checkQueue('down')).consumerCount > 0);
  await killAndCutOff(three, 'in', {
    begin: () => server.stop(),
    async end() {
      await server.start();
      channel = await until(open, PATIENT);
    },
  });
  const [up, down] = await Promise.all([stopUp(), stopDown()]);
  const arrived: string[] = [];
  await channel.consume('up', (message) => arrived.push(`${message?.content}`), { noAck: true });
  await until(() => lacking(up, arrived), { ...PATIENT, accept: ({ length }) => length === 0 });
  t.log(
    `up: ${up.length} sent, ${arrived.length} arrived; down: ${down.length} sent, ${await storedAll(three.client, 'down', down)} arrived`,
  );
  t.true(up.length > 1_000 && down.length > 100);
});

needs('weed', 'duckdb').serial(
  'each record is in exactly one Parquet file, also after a frozen node wakes up',
  async (t) => {
    const seaweed = await startSeaweed();
    t.teardown(seaweed.stop);
    const {
      'remote.endpoint': endpoint,
      'remote.accessKey': accessKey,
      'remote.secretKey': secretKey,
    } = seaweed.settings;
    const files = { url: 's3://test/prefix/lake', endpoint, accessKey, secretKey, intervalMs: 500 };
    const three = await startThree(t, { lake: { from: { topic: 'events' }, to: { files }, backoff } });
    const { cluster, client } = three;
    const producer = client.producer();
    const stop = keepSending((value) =>
      producer.send({ topic: 'events', key: value, value, timestamp: (Number(value) % 2) * 3_600_000 }),
    );
    await until(async () => (await seaweed.store.list('lake')).length > 0);
    cluster.pause(2);
    await sleep(8_000);
    await cluster.heal();
    await killAndCutOff(three, 'lake', {
      begin: () => seaweed.signal('SIGSTOP'),
      end: () => seaweed.signal('SIGCONT'),
    });
    const sent = await stop();
    const folder = folderFor(t);
    const copied = new Set<string>();
    const read = async (): Promise<string[]> => {
      for (const name of await seaweed.store.list('lake')) {
        if (copied.has(name)) continue;
        mkdirSync(dirname(join(folder, name)), { recursive: true });
        writeFileSync(join(folder, name), await seaweed.store.get(`lake/${name}`));
        copied.add(name);
      }
      return (await duckdb(`SELECT _value FROM '${folder}/events/*/*/*.parquet'`)).map(({ _value }) => `${_value}`);
    };
    const stored = await until(read, { ...PATIENT, accept: (values) => lacking(sent, values).length === 0 });
    t.log(`${sent.length} sent, ${stored.length} stored in ${copied.size} files`);
    t.is(new Set(stored).size, stored.length);
  },
);
