/**
 * Two apps fill each budget until they are refused, and a third app can still use it. This runs on one node, and with
 * TEST_LONG on three nodes with three shards each.
 */

import { once } from 'node:events';
import { request } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import amqplib from 'amqplib';
import test from 'ava';
import { connectAsync as connectMqtt } from 'mqtt';
import { type Client, connect } from '../../../src/client/index.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import type { SharedBudgetName } from '../../../src/model/budgets/budgets.ts';
import type { Fault } from '../../../src/model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { apiClient } from '../../support/http.ts';
import { batch } from '../../support/kafka/requests.ts';
import { Wire as KafkaWire } from '../../support/kafka/wire.ts';
import { LONG, sized } from '../../support/long.ts';
import { Wire as MqttWire, persistent } from '../../support/mqtt-wire.ts';
import { grpcStatus, signedHeaders } from '../../support/rocketmq/grpc.ts';
import { Remoting } from '../../support/rocketmq-wire.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { startCluster, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const SHARDS = sized(1, 3);
const GROUP_RESOURCE = 32;
const HOST = '127.0.0.1';

async function startBroker() {
  const settingsOf = (first: number) => ({
    'native.port': first,
    'native.wsPort': first + 1,
    'kafka.port': first + 2,
    'mqtt.port': first + 3,
    'mqtt.wsPort': first + 4,
    'amqp.port': first + 5,
    'rocketmq.port': first + 6,
    'rocketmq.grpcPort': first + 7,
    'admin.port': first + 8,
    shards: SHARDS,
    memory: SHARDS * 256 * MIB,
    'auth.enabled': true,
    'auth.jwtSecret': JWT_SECRET,
    'auth.superusers': 'admin',
    'admin.password': PASSWORD,
    'limits.connections': 120,
    'mqtt.sessionsMax': 16 * 40,
    'mqtt.retainedMax': 100,
    'scheduler.messagesMax': 100_000,
    'topics.partitions': 1,
    'log.level': 'error' as const,
  });
  const first = await freePorts(27);
  const running = LONG
    ? await startCluster({ settings: (node) => settingsOf(first + 9 * (node - 1)) })
    : await startNode({ ...settingsOf(first), engine: 'memory', 'topics.engine': 'local' });
  return { settings: settingsOf(first), stop: () => running.stop() };
}

let broker: Awaited<ReturnType<typeof startBroker>>;
let apps: [App, App, App];
/** All apps may write to this topic, so that their messages meet in one scheduler. */
let common: { topic: TopicId; partition: PartitionIndex };
const closers: (() => unknown)[] = [];

interface App {
  readonly name: string;
  readonly token: string;
  readonly signingKey: string;
  readonly client: Client;
  readonly http: ReturnType<typeof apiClient>;
}

async function logIn(name: string, signingKey = ''): Promise<App> {
  const token = await tokenFor(name);
  const http = apiClient(`http://${HOST}:${broker.settings['admin.port']}`, { authorization: `Bearer ${token}` });
  const client = await until(() => connect({ server: `${HOST}:${broker.settings['native.port']}`, token }));
  return { name, token, signingKey, client, http };
}

async function restart(): Promise<void> {
  await stop();
  broker = await startBroker();
  const admin = await logIn('admin');
  closers.push(() => admin.client.close());
  common = { topic: (await admin.client.admin().createTopic('common')).id, partition: 0 as PartitionIndex };
  const create = async (name: string): Promise<App> => {
    const { signingKey } = await admin.http('POST /apps', { name, produceRate: null });
    await admin.client.access().addRules([rule(name, 'write topic common')]);
    return logIn(name, signingKey);
  };
  apps = [await create('one'), await create('two'), await create('modest')];
}

async function stop(): Promise<void> {
  await Promise.all((apps ?? []).map(({ client }) => client.close({ signal: AbortSignal.abort() })));
  await broker?.stop();
}

const closeAll = () => Promise.allSettled(closers.splice(0).map(async (close) => close()));
test.afterEach.always(async () => void (await closeAll()));
test.after.always(stop);

interface Filler {
  /** Takes `size` more of the budget, or throws. */
  add(app: App, name: string, size: number): Promise<unknown>;
  /** The greedy apps go on with the next size when they are refused. The modest app asks for the last. */
  readonly sizes?: readonly number[];
  /** The number of concurrent calls. */
  readonly width?: number;
  /** Refusals in a row until an app gives up, where it cannot choose the shard. */
  readonly attempts?: number;
  /** The budget is a part of the heap, so the case needs nodes that earlier cases have not filled. */
  readonly needsEmptyHeap?: true;
  /** Gives back what the app has taken. */
  release?(app: App): Promise<unknown>;
  /** What a refused app is told. */
  readonly refusal: RegExp;
}

function check({ parts }: { readonly parts: readonly object[] }): void {
  for (const part of parts as { fault?: Fault }[]) if (part.fault) throw new Error(part.fault.message);
}

/** Extends a name until it belongs to the same coordinator as all others. */
function onOneCoordinator(name: string, coordinator: (name: string) => number): string {
  for (let suffix = 0; ; suffix++) if (coordinator(`${name}-${suffix}`) === coordinator('')) return `${name}-${suffix}`;
}

/** Calls `create` once for each app. */
function perApp<T>(create: (app: App) => Promise<T>): (app: App) => Promise<T> {
  const created = new Map<App, Promise<T>>();
  return (app) => created.get(app) ?? (created.set(app, create(app)).get(app) as Promise<T>);
}

async function mqttOf({ name, token }: App, options = {}): Promise<MqttWire> {
  const login = { clientId: '', username: name, password: Buffer.from(token) };
  const wire = await MqttWire.connect(broker.settings['mqtt.port'], { ...login, ...options });
  closers.push(() => wire.socket.destroy());
  if (wire.connack.reasonCode !== 0) throw new Error(`CONNACK ${wire.connack.reasonCode}`);
  return wire;
}

async function amqpOf({ name, token }: App) {
  const options = { hostname: HOST, port: broker.settings['amqp.port'], username: name, password: token, vhost: name };
  const connection = await amqplib.connect(options, { noDelay: true });
  closers.push(() => connection.close());
  return connection.on('error', () => {});
}

async function kafkaOf({ name, token }: App): Promise<KafkaWire> {
  const wire = await KafkaWire.connect(broker.settings['kafka.port']);
  closers.push(() => wire.end());
  await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
  const response = await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0${name}\0${token}`) });
  if (response?.errorCode !== 0) throw new Error(response?.errorMessage ?? 'closed');
  return wire;
}

async function nativeOf({ token }: App, server: string, connectTimeoutMs = 1_000): Promise<Client> {
  const client = await connect({ server, token, discover: false, connectTimeoutMs });
  closers.push(() => client.close({ signal: AbortSignal.abort() }));
  return client;
}

const connections = (refusal: RegExp, add: Filler['add']): Filler => ({
  add,
  refusal,
  attempts: sized(1, 10),
  release: closeAll,
});
const TOO_MANY = /may have \d+ connections/;

/** Only the greedy apps leave requests pending. The probe fails once the app has its share of such requests in progress. */
const pendingRequests = (method: string, path: string, probe: string, refusal: RegExp): Filler => ({
  refusal,
  async add(app) {
    await ownTopic(app);
    const probeOnce = () => app.http(`GET ${probe.replace('APP', app.name)}`);
    if (app.name === 'modest') return probeOnce();
    const headers = { authorization: `Bearer ${app.token}`, 'content-type': 'application/json' };
    const pending = request(`${app.http.url}/api/v1${path.replace('APP', app.name)}`, {
      method,
      headers,
      agent: false,
    });
    closers.push(() => pending.destroy());
    pending.on('error', () => {});
    if (method === 'GET') pending.end();
    else pending.write('{');
    await once((await once(pending, 'socket'))[0], 'connect');
    return probeOnce();
  },
});

const ownTopic = perApp(({ client, name }) => client.admin().createTopic(`${name}.t`, { partitions: 16 }));
const WIDE = 200;
const wideTopic = perApp(({ client, name }) => client.admin().createTopic(`${name}.wide`, { partitions: WIDE }));
const memoryTopic = perApp(({ client, name }) =>
  client.admin().createTopic(`${name}.cache`, { partitions: SHARDS, settings: { engine: 'memory' } }),
);
/** The case of sessions leaves one coordinator full, and an assigned id could belong to it. */
const publisher = perApp((app) => {
  const ids = indexes(100).map((index) => `${app.name}.publisher-${index}`);
  return mqttOf(app, { clientId: ids.find((id) => coordinatorOfScope(id) !== coordinatorOfScope('')) });
});
const kafka = perApp(kafkaOf);
const amqp = perApp(amqpOf);
const indexes = (count: number) => Array.from({ length: count }, (_, index) => index as PartitionIndex);
const values = (count: number, bytes = 1) => batch({ values: Array(count).fill('v'.repeat(bytes)) });

async function commit(app: App, group: string, partitions: number, metadataChars: number): Promise<void> {
  const { id: topic } = await ownTopic(app);
  const metadata = 'm'.repeat(metadataChars);
  const offsets = indexes(partitions).map((partition) => ({ topic, partition, offset: 0 as Offset, metadata }));
  check(await app.client.call({ call: 'commit', group, member: '', epoch: -1, offsets }));
}

/** A text says why the budget is not filled here. test/unit/model/usage.test.ts fills every budget without a node. */
const FILLERS: Record<SharedBudgetName, Record<string, Filler> | string> = {
  connections: {
    native: connections(TOO_MANY, (app) => nativeOf(app, `${HOST}:${broker.settings['native.port']}`)),
    'native over WebSocket': connections(TOO_MANY, (app) =>
      nativeOf(app, `ws://${HOST}:${broker.settings['native.wsPort']}`),
    ),
    Kafka: connections(/closed/, kafkaOf),
    MQTT: connections(/CONNACK 137/, (app) => mqttOf(app)),
    'MQTT over WebSocket': connections(/Server busy/, async ({ name, token }, clientId) => {
      const options = { username: name, password: token, clientId, protocolVersion: 5, reconnectPeriod: 0 } as const;
      const client = await connectMqtt(`ws://${HOST}:${broker.settings['mqtt.wsPort']}/mqtt`, options);
      closers.push(() => client.endAsync(true));
    }),
    AMQP: connections(/ConnectionClose|may have \d+ connections/, amqpOf),
    RocketMQ: connections(TOO_MANY, async (app) => {
      await ownTopic(app);
      const wire = await Remoting.open(broker.settings['rocketmq.port']);
      closers.push(() => wire.socket.destroy());
      wire.login = { user: app.name, secret: app.signingKey };
      const { code, remark } = await wire.request(105, { topic: `${app.name}%t` });
      if (code === 0) return;
      await wire.closed;
      throw new Error(remark);
    }),
    gRPC: connections(/status 42900/, async ({ name, signingKey }) => {
      const session = connectHttp2(`http://${HOST}:${broker.settings['rocketmq.grpcPort']}`).on('error', () => {});
      closers.push(() => session.destroy());
      const status = await grpcStatus(session, 'Heartbeat', new Uint8Array(), signedHeaders(name, signingKey));
      if (status >= 42_900 || status < 20_000) throw new Error(`status ${status}`);
    }),
  },
  httpRequests: { '': pendingRequests('POST', '/topics', '/login', /may have \d+ HTTP requests/) },
  actorRequests: 'It needs a plugin; see test/node/plugins/http-callers.test.ts.',
  waitingReads: {
    '': pendingRequests(
      'GET',
      '/topics/APP.t/messages?waitMs=20000',
      '/topics/APP.t/messages?waitMs=1',
      /may have \d+ waiting reads/,
    ),
  },
  memoryTopics: {
    '': {
      refusal: /may have \d+ bytes of in-memory topics/,
      sizes: [900 * KIB, 10 * KIB, 500 * KIB],
      attempts: SHARDS,
      release: ({ client, name }) => client.admin().alterTopic(`${name}.cache`, { settings: { retentionBytes: MIB } }),
      async add(app, name, size) {
        const { id: topic } = await memoryTopic(app);
        const partition = (Number(name.split('-').at(-1)) % SHARDS) as PartitionIndex;
        const parts = [{ topic, partition, batch: values(1, size) }];
        check(await app.client.call({ call: 'produce', acks: 'all', timeoutMs: 20_000, parts }));
      },
    },
  },
  metadataPools: {
    schemas: {
      refusal: /may have \d+ characters of metadata for schemas/,
      sizes: [240_000, 20_000, 1_000],
      async add({ http, token }, name, size) {
        const schema = JSON.stringify({ type: 'record', name: 'R', fields: [], doc: name.padEnd(size) });
        const response = await fetch(`${http.url}/registry/subjects/${name}/versions`, {
          method: 'POST',
          headers: { authorization: `Bearer ${token}` },
          body: JSON.stringify({ schema }),
        });
        const text = await response.text();
        if (!response.ok) throw new Error(text);
      },
    },
  },
  definitions: {
    'limited groups': {
      refusal: /may have \d+ group-limits/,
      width: 4,
      async add(app, group) {
        // The limits of a group that does not exist would make room for the next, so the app would never be refused.
        await commit(app, group, 1, 0);
        await app.client.call({ call: 'limitGroup', group, paused: true });
      },
    },
  },
  mqttSessions: {
    '': {
      refusal: /CONNACK 151/,
      add: async (app, name) =>
        (await mqttOf(app, persistent(onOneCoordinator(name, coordinatorOfScope)))).disconnect(),
    },
  },
  retainedMessages: {
    '': {
      refusal: /PUBACK 151/,
      async add(app, name) {
        const reason = await (await publisher(app)).publish(`${app.name}/${name}`, 'v', { qos: 1, retain: true });
        if (reason >= 128) throw new Error(`PUBACK ${reason}`);
      },
    },
  },
  deduplicationIds: {
    '': {
      refusal: /may have \d+ bytes of deduplication ids/,
      sizes: [50, 1],
      add({ client }, name, size) {
        const ids = indexes(size).map((index) => ({ id: `${name}-${index}`.padEnd(250), windowMs: 3_600_000 }));
        return client.call({ call: 'schedule', ...common, batch: values(size), times: Array(size).fill(0), ids });
      },
    },
  },
  delayedMessages: {
    '': {
      refusal: /may have \d+ messages in this scheduler/,
      sizes: [1_000, 20, 1],
      add: ({ client }, _name, size) =>
        client.call({
          call: 'schedule',
          ...common,
          batch: values(size),
          times: Array(size).fill(3_600_000),
          relative: true,
        }),
    },
  },
  senderRecords: 'An app has one sender record for each of its addresses, and a test has one address.',
  repeatingMessages: {
    '': {
      refusal: /may have \d+ bytes of repeating messages/,
      sizes: [60 * KIB, 100],
      width: 4,
      add: ({ client }, name, size) =>
        client.call({ call: 'repeat', ...common, name, batch: values(1, size), everyMs: 3_600_000, catchUpMs: 0 }),
    },
  },
  undecidedMessages: !LONG
    ? 'It takes 19,000 requests, which only the long run has time for.'
    : {
        '': {
          needsEmptyHeap: true,
          refusal: /may have \d+ undecided transactional messages/,
          width: 60,
          add: ({ client, name }) =>
            client.call({
              call: 'prepareMessage',
              ...common,
              group: `${name}.g`,
              batch: values(1),
              checkAfterMs: 3_600_000,
            }),
        },
      },
  // Filling it with connections takes thousands; see test/unit/actors/connection/shares.test.ts.
  connectionMemory: {
    'fetch sessions': {
      needsEmptyHeap: true,
      refusal: /may have \d+ bytes of connection memory/,
      sizes: [8 * WIDE, WIDE, 50],
      attempts: sized(1, 10),
      release: closeAll,
      async add(app, _name, partitions) {
        // The topics take partition memory, which is not what this case fills.
        for (const each of apps) await wideTopic(each);
        const { id: topic } = await wideTopic(app);
        const add = indexes(Math.min(partitions, WIDE)).map((partition) => ({
          topic,
          partition,
          offset: 0 as Offset,
          bytesMax: 1,
        }));
        const client = await nativeOf(app, `${HOST}:${broker.settings['native.port']}`, 10_000);
        const fetch = { call: 'fetch', session: 0, add, drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 } as const;
        try {
          for (let left = partitions; left > 0; left -= WIDE) await client.call(fetch);
        } catch (error) {
          // Refused attempts would use up the app's share of the connections first.
          await client.close();
          throw error;
        }
      },
    },
  },
  groupSettings: {
    '': {
      needsEmptyHeap: true,
      refusal: /may have \d+ groups with configs/,
      sizes: [50, 1],
      async add(app, name, groups) {
        const configs = [{ name: 'consumer.session.timeout.ms', configOperation: 0, value: '50000' }];
        const resources = indexes(groups).map((index) => ({
          resourceType: GROUP_RESOURCE,
          resourceName: onOneCoordinator(`${name}.${index}`, coordinatorOf),
          configs,
        }));
        const response = await (await kafka(app)).request(incrementalAlterConfigs, 1, {
          resources,
          validateOnly: false,
        });
        if (response?.responses.length !== groups) throw new Error('closed');
        for (const { errorCode, errorMessage } of response.responses)
          if (errorCode !== 0) throw new Error(String(errorMessage));
      },
    },
  },
  groups: {
    '': {
      refusal: /may have \d+ groups on this coordinator/,
      width: 60,
      add: (app, name) => commit(app, onOneCoordinator(name, coordinatorOf), 1, 0),
    },
  },
  groupState: 'Group memory fills first on a node of this size.',
  memberMetadata: 'It takes hundreds of members with large subscriptions; see test/unit/group/shares.test.ts.',
  groupMemory: {
    '': {
      needsEmptyHeap: true,
      refusal: /may have \d+ bytes of group memory/,
      sizes: [16, 1],
      width: 4,
      add: (app, name, partitions) => commit(app, name, partitions, 4_000),
    },
  },
  transactions: 'Transaction memory fills first on a node of this size.',
  transactionMemory: {
    '': {
      refusal: /may have \d+ bytes of transaction memory/,
      width: 60,
      add: ({ client }, name) =>
        client.call({
          call: 'openProducer',
          transaction: onOneCoordinator(name.padEnd(200, 'x'), transactionsOf),
          timeoutMs: 60_000,
          before: { producer: -1, epoch: -1 },
        }),
    },
  },
  queueMemory: {
    '': {
      needsEmptyHeap: true,
      refusal: /may have \d+ bytes of queue memory/,
      sizes: [110, 1],
      async add(app, name, words) {
        const channel = (await (await amqp(app)).createChannel()).on('error', () => {});
        await channel.bindExchange('amq.direct', 'amq.topic', `${name}${'.w'.repeat(words)}`);
        await channel.close();
      },
    },
  },
  deliveryMemory: 'It is queue memory with a smaller reserve; see test/node/amqp/shares.test.ts.',
  partitionMemory: {
    '': {
      needsEmptyHeap: true,
      refusal: /may have \d+ partitions in partition memory/,
      sizes: [300, 30, 1],
      async add({ client }, name, partitions) {
        const { id: topic } = await client.admin().createTopic(name, { partitions });
        // On a standalone node, a partition takes memory from its first request on.
        const parts = indexes(partitions).map((partition) => ({ topic, partition, at: 'end' as const }));
        if (!LONG) check(await client.call({ call: 'offsets', parts }));
      },
    },
  },
  metadataMemory: LONG
    ? 'In a cluster, partition memory fills first.'
    : {
        '': {
          needsEmptyHeap: true,
          refusal: /may have \d+ bytes of metadata memory/,
          sizes: [2_000, 100, 1],
          add: ({ client }, name, partitions) => client.admin().createTopic(name, { partitions }),
        },
      },
  topics: 'Memory fills first on a node of this size.',
  partitions: 'Memory fills first on a node of this size.',
  remoteLogs: 'Memory fills first on a node of this size.',
};

let lastNumber = 0;
const freshName = ({ name }: App): string => `${name}.n-${++lastNumber}`;

/** Returns the last refusal. */
async function fill(app: App, { add, sizes = [1], width = 1, attempts = 1 }: Filler): Promise<string> {
  let refusal = '';
  const addUntilRefused = async (size: number): Promise<void> => {
    for (let refusals = 0; refusals < attempts; )
      refusals = await add(app, freshName(app), size).then(
        () => 0,
        (error: Error) => {
          refusal = error.message;
          return refusals + 1;
        },
      );
  };
  for (const size of sizes) await Promise.all(Array.from({ length: width }, () => addUntilRefused(size)));
  return refusal;
}

for (const [budget, fillers] of Object.entries(FILLERS))
  for (const [variant, filler] of typeof fillers === 'string' ? [] : Object.entries(fillers))
    test.serial(`two apps cannot take all of ${budget}${variant && ` (${variant})`}`, async (t) => {
      t.timeout(sized(120_000, 300_000));
      if (broker === undefined || filler.needsEmptyHeap) await restart();
      const [one, two, modest] = apps;
      for (const greedy of [one, two]) t.regex(await fill(greedy, filler), filler.refusal);
      await t.notThrowsAsync(filler.add(modest, freshName(modest), filler.sizes?.at(-1) ?? 1));
      if (filler.release === undefined) return;
      await filler.release(one);
      await until(() => filler.add(one, freshName(one), filler.sizes?.[0] ?? 1).then(() => true), {
        retryErrors: true,
      });
    });

const HEAP_BUDGETS: readonly SharedBudgetName[] = [
  'metadataMemory',
  'partitionMemory',
  'groupMemory',
  'transactionMemory',
  'queueMemory',
  'deduplicationIds',
  'delayedMessages',
];

test.serial('two apps that fill every kind of heap in turn leave some of each', async (t) => {
  t.timeout(sized(240_000, 600_000));
  await restart();
  const [one, two, modest] = apps;
  const fillers = HEAP_BUDGETS.flatMap((name) =>
    typeof FILLERS[name] === 'string' ? [] : Object.values(FILLERS[name]),
  );
  for (const greedy of [one, two]) await ownTopic(greedy);
  for (const filler of fillers) for (const greedy of [one, two]) await fill(greedy, filler);
  for (const filler of fillers)
    await t.notThrowsAsync(filler.add(modest, freshName(modest), filler.sizes?.at(-1) ?? 1));
});
