/**
 * Every way to write, store and read keeps to its app's limits. Each way has an app of its own, so they all run at once:
 * on one node, and with TEST_LONG on three nodes with three shards each. A slow machine only lowers the rates.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import amqplib from 'amqplib';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import type { AppLimits } from '../../../src/model/budgets/app.ts';
import { THROTTLE_MS_MAX } from '../../../src/model/budgets/quota.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { adminOf } from '../../bench/neighbours.ts';
import { CLIENTS, type Created } from '../../support/apps/clients.ts';
import { BACKLOG, connectorsOf, fill, MESSAGE_BYTES, READS, type Tenant, WRITES } from '../../support/apps/ways.ts';
import { apiClient, basic } from '../../support/http.ts';
import { Wire as KafkaWire } from '../../support/kafka/wire.ts';
import { sized } from '../../support/long.ts';
import { type MqttNode, Wire as MqttWire, startMqttNode } from '../../support/mqtt-wire.ts';
import { Remoting } from '../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startCluster, type TestCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const NODES = sized(1, 3);
const RATE = 64 * KIB;
const RATE_MAX = 1.5 * RATE;
/** The limit on stored bytes, and what each reader reads. */
const TOTAL = MIB;
/** The margin that docs/reference/apps.md states is the produce rate times this. */
const MARGIN_SECONDS = 10;
const TIMEOUT = { timeoutMs: sized(120_000, 240_000) };
/** Kafka and MQTT clients show only the code. */
const FULL = /storedBytesMax|policy|Quota exceeded/;

let cluster: TestCluster;
let remote: MqttNode;
let admin: Tenant['admin'];
/** By user. */
const closers = new Map<string, (() => unknown)[]>();
const closings: Promise<unknown>[] = [];
/** Only this many apps are created at a time, because logins take most of the CPU time. */
const setUps: Promise<unknown>[] = new Array(6).fill(Promise.resolve());

function closing<T>(user: string, resource: T, close: (resource: T) => unknown): T {
  closers.set(user, [...(closers.get(user) ?? []), () => close(resource)]);
  return resource;
}

/** Does not wait, because a paused connection cannot be closed in order. */
function closeAllOf(user: string): void {
  closings.push(Promise.allSettled((closers.get(user) ?? []).splice(0).map(async (close) => close())));
}

const portOf = (node: number, protocol: 'kafka' | 'mqtt' | 'amqp' | 'rocketmq'): number =>
  cluster.node(node).settings[`${protocol}.port`] as number;
const native = async (node: number, user: string, password: string) =>
  closing(user, await connect({ server: cluster.node(node).server, user, password, discover: false }), (client) =>
    client.close({ signal: AbortSignal.abort() }),
  );
const mqtt = async (node: number, username: string, password: string, options = {}) =>
  closing(
    username,
    await MqttWire.connect(portOf(node, 'mqtt'), {
      clientId: '',
      username,
      password: Buffer.from(password),
      ...options,
    }),
    ({ socket }) => socket.destroy(),
  );

async function tenantOf(app: Created, node: number, fail: Tenant['fail']): Promise<Tenant> {
  const { name, password } = app;
  const http = apiClient(adminOf(cluster, node).url, basic(name, password));
  const { connections } = await until(() => adminOf(cluster, node)(`GET /apps/${name}`), { retryErrors: true });
  return {
    ...{ name, topic: `${name}.t`, http, admin, remote, fail },
    client: await until(() => native(node, name, password), { retryErrors: true }),
    stock: async (protocol) =>
      closing(name, await (CLIENTS[protocol] as (typeof CLIENTS)[string])({ ...app, connections }, name), (one) =>
        one.close(),
      ),
    kafka: () =>
      Promise.all(
        cluster.nodes.map(async (_, index) => {
          const wire = closing(name, await KafkaWire.connect(portOf(index + 1, 'kafka')), (one) => one.end());
          await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
          await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${name}\0${password}`) });
          return wire;
        }),
      ),
    mqtt: (options) => mqtt(node, name, password, options),
    async amqp() {
      const url = `amqp://${name}:${password}@127.0.0.1:${portOf(node, 'amqp')}/${name}`;
      const connection = closing(name, await amqplib.connect(url, { noDelay: true }), (one) => one.close());
      return (await connection.on('error', fail).createConfirmChannel()).on('error', fail);
    },
    async rocketmq() {
      const wire = closing(name, await Remoting.open(portOf(node, 'rocketmq')), ({ socket }) => socket.destroy());
      return Object.assign(wire, { login: { user: name, secret: app.signingKey } });
    },
  };
}

/** Returns the app's connections, which go to each node in turn, and the errors of its work in the background. */
async function createApp(
  t: ExecutionContext,
  name: string,
  limits: Partial<AppLimits>,
  topics: readonly string[],
  count: number,
) {
  // Consumers would otherwise poll until the last test ends.
  t.teardown(() => closeAllOf(name));
  const errors: string[] = [];
  const create = async (): Promise<Tenant[]> => {
    // A busy controller refuses changes for a while.
    const api = async (route: string, body: object) =>
      (await until(() => adminOf(cluster, 1).attempt(route, body), { accept: ({ status }) => status < 500 })).body;
    // A connector may have created its topic.
    const app: Created = await api('POST /apps', { name, adopt: true, ...limits });
    await api(`POST /apps/${name}/grants`, { access: 'consume', topic: 'source' });
    for (const topic of new Set(topics)) await api('POST /topics', { name: `${name}.${topic}`, partitions: 1 });
    const nodes = Array.from({ length: count }, (_, index) => ((name.length + index) % NODES) + 1);
    return Promise.all(nodes.map((node) => tenantOf(app, node, (error) => errors.push(String(error)))));
  };
  const created = (setUps.shift() as Promise<unknown>).then(create);
  setUps.push(Promise.allSettled([created]));
  const tenants = await created;
  return { tenants, first: tenants[0] as Tenant, errors };
}

test.before(async () => {
  const grpcPort = await freePorts(NODES);
  remote = await startMqttNode();
  cluster = await startCluster({
    nodes: NODES,
    settings: (node) => ({
      shards: NODES,
      'auth.enabled': true,
      'admin.password': PASSWORD,
      'topics.partitions': 1,
      'topics.durability': 'interval',
      'groups.initialRebalanceMs': 0,
      'mqtt.port': 0,
      // Slowed subscribers have more than this waiting, and must lose none of it.
      'mqtt.queuedMessagesMax': 1_000,
      'amqp.port': 0,
      'rocketmq.port': 0,
      'rocketmq.grpcPort': grpcPort + node - 1,
      connectors: JSON.stringify(connectorsOf(`mqtt://127.0.0.1:${remote.port}`)),
    }),
  });
  admin = await until(() => native(1, 'admin', PASSWORD), { retryErrors: true });
  await fill(admin, 'source', BACKLOG);
  // The API loads on first use, which on a busy machine can outlast the timeout for the body of a concurrent request.
  await until(() => adminOf(cluster, 1)('GET /apps'), { retryErrors: true });
});

test.after.always(async () => {
  for (const user of closers.keys()) closeAllOf(user);
  await Promise.race([Promise.all(closings), sleep(15_000, 0, { ref: false })]);
  await cluster?.stop();
  await remote?.stop();
});

const perSecond = (bytes: number, startedAt: number): number => (1_000 * bytes) / (performance.now() - startedAt);

for (const [way, { open, start, reserve = 1 }] of Object.entries(WRITES))
  test(`writing through ${way} keeps to the produce rate and the limit on stored bytes`, async (t) => {
    t.timeout(2 * TIMEOUT.timeoutMs);
    const name = `w-${way}`;
    const limits = { produceRate: RATE, storedBytesMax: TOTAL / reserve };
    const topics = way === 'rocketmq-grpc' ? ['rocketmq'] : ['t'];
    const { tenants, first, errors } = await createApp(t, name, limits, topics, open ? Math.max(2, NODES) : 1);
    const stored = async (): Promise<number> => (await adminOf(cluster, 1)(`GET /apps/${name}`)).usage.storedBytes;
    const writers = [];
    for (const tenant of open ? tenants : []) writers.push(await open?.(tenant));
    const startedAt = performance.now();
    let written = 0;
    const bytesMax = TOTAL + MARGIN_SECONDS * RATE;
    for (const refusal of await Promise.all(
      writers.map(async (write) => {
        for (; written <= bytesMax; written += MESSAGE_BYTES) {
          const error = await write?.().then(() => null, String);
          if (error) return error;
        }
        return 'never refused';
      }),
    ))
      t.regex(refusal, FULL);
    if (start) {
      await start(first);
      const slowly = () => sleep(1_000).then(stored);
      written = await until(slowly, { accept: (bytes) => bytes >= TOTAL, ...TIMEOUT });
    }
    const rate = perSecond(written, startedAt);
    t.true(rate <= RATE_MAX, `${rate} bytes per second`);
    // Nothing tells the app that the broker has stopped, so it gets the time in which it would exceed the margin.
    if (start) await sleep(1_000 * (MARGIN_SECONDS + 1));
    const bytes = await stored();
    t.true(
      written >= TOTAL / 2 - MESSAGE_BYTES * writers.length && bytes <= bytesMax,
      `${written} written, ${bytes} stored`,
    );
    t.deepEqual(errors, []);
  });

/** The pause after a refused write. */
const RETRY_MS = 500;
const OVERDRAWING =
  'native kafka amqp mqtt rocketmq rocketmq-delayed job http kafka-reconnecting rocketmq-reconnecting mqtt-reconnecting';

for (const way of OVERDRAWING.split(' '))
  test(`a message through ${way} that takes minutes to pay for holds up the next, until the rate is raised`, async (t) => {
    t.timeout(2 * TIMEOUT.timeoutMs);
    const name = `o-${way}`;
    const { first } = await createApp(t, name, { produceRate: 50 * NODES }, ['t'], 1);
    const write = await WRITES[way]?.open?.(first);
    // Each shard learns of the debt from a write of its own.
    const acceptedMax = way.endsWith('reconnecting') || way === 'http' ? NODES * NODES : 1;
    let accepted = 0;
    const writeOnce = async (): Promise<number> => {
      try {
        await write?.();
      } catch (error) {
        await sleep(RETRY_MS);
        throw error;
      }
      return ++accepted;
    };
    const writing = until(async () => (await writeOnce()) === acceptedMax + 1, {
      retryErrors: true,
      timeoutMs: 2 * TIMEOUT.timeoutMs,
    });
    await until(() => accepted > 0, TIMEOUT);
    await sleep(THROTTLE_MS_MAX + 2_000);
    t.true(accepted <= acceptedMax, `${accepted} accepted`);
    await adminOf(cluster, 1)(`PATCH /apps/${name}`, { produceRate: null });
    await writing;
  });

test('an overdrawn producer without acks is paused instead of refused', async (t) => {
  t.timeout(2 * TIMEOUT.timeoutMs);
  const { first } = await createApp(t, 'unacked', { produceRate: 50 * NODES }, ['t'], 1);
  const { id: topic } = (await admin.call({ call: 'describeTopic', name: first.topic })).topic;
  const end = async () => {
    const [part] = (await admin.call({ call: 'offsets', parts: [{ topic, partition: id(0), at: 'end' }] })).parts;
    return part && 'offset' in part ? Number(part.offset) : 0;
  };
  const producer = first.client.producer({ acks: 'none' });
  const send = () => producer.send({ topic: first.topic, value: Buffer.alloc(MESSAGE_BYTES) });
  await send();
  await until(async () => (await end()) === 1, TIMEOUT);
  await sleep(2_000);
  await send();
  await sleep(THROTTLE_MS_MAX + 5_000);
  t.is(await end(), 1);
  await adminOf(cluster, 1)('PATCH /apps/unacked', { produceRate: null });
  await until(async () => (await end()) === 2, TIMEOUT);
});

test('the messages that a paused MQTT client has sent before it left are stored', async (t) => {
  t.timeout(2 * TIMEOUT.timeoutMs);
  const { first } = await createApp(t, 'gone', { produceRate: 50 * NODES }, [], 1);
  const publisher = await first.mqtt();
  await publisher.publish('gone/large', Buffer.alloc(MESSAGE_BYTES));
  publisher.send(publisher.message('gone/last', 'words', { qos: 0, retain: true }));
  publisher.socket.end();
  const retained = async () => (await adminOf(cluster, 1)('GET /mqtt/retained?filter=gone/last')).items.length;
  t.is(await until(retained, { accept: (count) => count > 0, ...TIMEOUT }), 1);
});

for (const [way, { fills, read }] of Object.entries(READS))
  test(`reading through ${way} keeps to the fetch rate`, async (t) => {
    t.timeout(2 * TIMEOUT.timeoutMs);
    const { first, errors } = await createApp(t, `r-${way}`, { fetchRate: RATE }, [fills ?? 't'], 1);
    if (fills) await fill(admin, `${first.name}.${fills}`);
    let [bytes, startedAt, rate] = [0, 0, 0];
    read(first, (messages) => {
      // The time starts with the first message, so that a slow setup cannot hide a high rate.
      if (bytes === 0) startedAt = performance.now();
      bytes += messages * MESSAGE_BYTES;
      if (bytes >= TOTAL) rate ||= perSecond(bytes, startedAt);
      return bytes < TOTAL;
    }).catch(first.fail);
    await until(() => rate > 0 || errors.length > 0, TIMEOUT);
    t.deepEqual(errors, []);
    t.true(rate <= RATE_MAX, `${rate} bytes per second`);
  });

for (const [kind, filter] of Object.entries({ session: 'slow-session/#', shared: '$share/g/slow-shared/#' }))
  test(`a slowed MQTT subscriber loses no message of QoS 1 beyond the length limit of its ${kind} queue`, async (t) => {
    t.timeout(2 * TIMEOUT.timeoutMs);
    const name = `slow-${kind}`;
    const { first } = await createApp(t, name, { fetchRate: 1_000 }, [], 1);
    const [subscriber, publisher] = [await first.mqtt(), await first.mqtt()];
    await subscriber.subscribe(filter);
    // This takes the app minutes to pay for.
    await publisher.publish(`${name}/large`, Buffer.alloc(256 * KIB));
    await subscriber.take();
    await sleep(2_000);
    const numbers = Array.from({ length: 1_500 }, (_, index) => String(index));
    for (let from = 0; from < numbers.length; from += 20) {
      publisher.send(...numbers.slice(from, from + 20).map((number) => publisher.message(`${name}/a`, number)));
      for (let left = 20; left > 0; left--) await publisher.next('puback');
    }
    await adminOf(cluster, 1)(`PATCH /apps/${name}`, { fetchRate: null });
    t.deepEqual(
      await subscriber.take(numbers.length),
      numbers.map((number) => `${name}/a=${number}`),
    );
  });
