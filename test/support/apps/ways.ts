/** Every way in which an app can write, store and read messages. A way to do so that is added to the broker belongs here. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ConfirmChannel } from 'amqplib';
import type { Client, RunningJob } from '../../../src/client/index.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { Command } from '../../../src/protocols/rocketmq/frame.ts';
import type { ApiClient } from '../http.ts';
import { ShareMember } from '../kafka/share-member.ts';
import type { Wire as KafkaWire } from '../kafka/wire.ts';
import { sized } from '../long.ts';
import { type ConnectOptions, type MqttNode, type Wire as MqttWire, persistent } from '../mqtt-wire.ts';
import { bodiesOf, type Remoting } from '../rocketmq-wire.ts';
import { until } from '../until.ts';
import type { AppClient } from './clients.ts';

export const MESSAGE_BYTES = 16 * KIB;
const TEXT = 'x'.repeat(MESSAGE_BYTES);
const value = Buffer.from(TEXT);
const HOUR = { delayMs: 3_600_000 };
/** More than any way writes before it is stopped. */
export const BACKLOG = 128;
/** A reader is done after 64 messages. */
const READ_BACKLOG = sized(72, BACKLOG);
/** Only a reader that its rate has held up gets an empty response, so this pause cannot hide a missing limit. */
const EMPTY_PAUSE_MS = 100;

/** An app's connections to one node. */
export interface Tenant {
  readonly name: string;
  /** `NAME.t`, which exists and has one partition. */
  readonly topic: string;
  readonly client: Client;
  readonly http: ApiClient;
  /** An administrator has no quota. */
  readonly admin: Client;
  stock(protocol: string): Promise<AppClient>;
  /** One connection to each node. */
  kafka(): Promise<KafkaWire[]>;
  mqtt(options?: ConnectOptions): Promise<MqttWire>;
  amqp(): Promise<ConfirmChannel>;
  rocketmq(): Promise<Remoting>;
  /** The other broker of the bridge. */
  readonly remote: MqttNode;
  /** Takes the errors of work in the background. */
  fail(error: unknown): void;
}

type Open = (app: Tenant) => Promise<() => Promise<unknown>>;

export interface WriteWay {
  /** Returns a function that writes one message, and throws if it is refused. Several connections use it at once. */
  readonly open?: Open;
  /** In place of `open`: makes the broker write, which shows only in the app's stored bytes. */
  start?(app: Tenant): Promise<unknown>;
  /** The multiple of `storedBytesMax` at which it stops. */
  readonly reserve?: number;
}

export interface ReadWay {
  /** The topic to fill beforehand, after the app's prefix. */
  readonly fills?: string;
  /** Calls `count` with the number of messages that arrive, until `count` returns false. */
  read(app: Tenant, count: (messages: number) => boolean): Promise<unknown>;
}

const times = <T>(count: number, make: (index: number) => T): T[] => Array.from({ length: count }, (_, at) => make(at));

/** Each message has a batch of its own, because a response contains at least one. */
export async function fill(admin: Client, topic: string, count = READ_BACKLOG): Promise<void> {
  const producer = admin.producer({ batchBytes: MESSAGE_BYTES });
  await Promise.all(times(count, () => producer.send({ topic, key: 'key', value })));
  await producer.close();
}

const topicIdOf = async ({ client }: Tenant, name: string) =>
  (await client.call({ call: 'describeTopic', name })).topic.id;

async function succeeded(response: Promise<Command>): Promise<Command> {
  const command = await response;
  if (command.code !== 0) throw new Error(command.remark);
  return command;
}

/** The session makes the broker keep the messages. */
async function keepMqtt(app: Tenant): Promise<void> {
  const subscriber = await app.mqtt(persistent(`${app.name}.${crypto.randomUUID()}`));
  await subscriber.subscribe(`${app.name}/#`);
  await subscriber.disconnect();
}

const mqttWriter =
  (nameOf: (app: string) => string, options: Parameters<MqttWire['publish']>[2], keeps = true): Open =>
  async (app) => {
    if (keeps) await keepMqtt(app);
    const wire = await app.mqtt(persistent(`${app.name}.${crypto.randomUUID()}`));
    return async () => {
      const code = await wire.publish(nameOf(app.name), value, options);
      if (code >= 0x80) throw new Error(code === 0x97 ? 'Quota exceeded' : `reason code ${code}`);
    };
  };

const rocketmqWriter =
  (properties: Record<string, string>): Open =>
  async (app) => {
    const wire = await app.rocketmq();
    return () => succeeded(wire.send(`${app.name}%t`, value, properties));
  };

const stockWriter =
  (protocol: string): Open =>
  async (app) => {
    if (protocol === 'amqp') await (await app.amqp()).assertQueue('work');
    const client = await app.stock(protocol);
    return () => client.send(value);
  };

/** Like a script that runs a command-line client for each message. */
const reconnecting =
  (protocol: string): Open =>
  async (app) => {
    if (protocol === 'amqp') await (await app.amqp()).assertQueue('work');
    return async () => {
      const client = await app.stock(protocol);
      await client.send(value).finally(() => client.close());
    };
  };

async function startJobs(app: Tenant, handler: (job: RunningJob<unknown>) => unknown): Promise<void> {
  const jobs = app.client.jobs(`${app.name}.jobs`);
  await Promise.all(times(BACKLOG, () => jobs.add('job', 0)));
  jobs.work(handler, { concurrency: 4, prefetch: 4 }).catch(app.fail);
}

/** `source` is a topic outside the apps, which they may all read. */
export const WRITES: Readonly<Record<string, WriteWay>> = {
  native: { open: stockWriter('native') },
  kafka: { open: stockWriter('kafka') },
  amqp: { open: stockWriter('amqp') },
  'rocketmq-grpc': { open: stockWriter('rocketmq') },
  rocketmq: { open: rocketmqWriter({}) },
  'native-reconnecting': { open: reconnecting('native') },
  'kafka-reconnecting': { open: reconnecting('kafka') },
  'amqp-reconnecting': { open: reconnecting('amqp') },
  'rocketmq-reconnecting': { open: async (app) => async () => (await rocketmqWriter({})(app))() },
  'mqtt-reconnecting': {
    async open(app) {
      return async () => {
        const wire = await app.mqtt();
        // QoS 0 has no acknowledgement, so only the login can slow this client.
        wire.send(wire.message(`${app.name}/${crypto.randomUUID()}`, value, { qos: 0, retain: true }));
        await wire.disconnect();
        const { full } = await app.http(`GET /apps/${app.name}`);
        if (full) throw new Error('Quota exceeded');
      };
    },
  },
  'rocketmq-delayed': { open: rocketmqWriter({ TIMER_DELAY_SEC: '3600' }) },
  'rocketmq-half': { open: (app) => rocketmqWriter({ TRAN_MSG: 'true', PGROUP: `${app.name}%t` })(app) },
  mqtt: { open: mqttWriter((app) => `${app}/a`, { qos: 1 }) },
  'mqtt-exactly-once': { open: mqttWriter((app) => `${app}/a`, { qos: 2 }) },
  'mqtt-delayed': { open: mqttWriter((app) => `$delayed/3600/${app}/a`, { qos: 1 }, false) },
  'mqtt-retained': { open: mqttWriter((app) => `${app}/${crypto.randomUUID()}`, { qos: 1, retain: true }, false) },
  transaction: {
    async open({ name, client, topic }) {
      const producer = client.transactionalProducer({ transactionalId: `${name}.${crypto.randomUUID()}` });
      return () => producer.transaction((transaction) => transaction.send({ topic, value }));
    },
  },
  delayed: {
    open:
      async ({ client, topic }) =>
      () =>
        client.schedule({ topic, value }, HOUR),
  },
  half: {
    async open({ name, client, topic }) {
      const producer = client.halfMessages({ group: `${name}.g`, check: () => 'unknown' });
      return () => producer.prepare({ topic, value });
    },
  },
  enqueue: {
    async open({ name, client, topic, http }) {
      await http.attempt('POST /queues', { name: `${name}.q`, topics: [topic], settings: { lengthMax: 1_000 } });
      return () => client.enqueue(`${name}.q`, { topic, value });
    },
  },
  job: {
    open:
      async ({ name, client }) =>
      () =>
        client.jobs(`${name}.jobs`).add('job', TEXT),
  },
  'delayed-job': {
    open:
      async ({ name, client }) =>
      () =>
        client.jobs(`${name}.jobs`).add('job', TEXT, HOUR),
  },
  http: {
    open:
      async ({ http, topic }) =>
      () =>
        http.send(topic, [TEXT]),
  },
  'http-delayed': {
    open:
      async ({ http, topic }) =>
      () =>
        http('POST /scheduled', { topic, message: { value: TEXT }, ...HOUR }),
  },
  'http-amqp': {
    async open(app) {
      await (await app.amqp()).assertQueue('work');
      return () =>
        app.http(`POST /amqp/exchange/publish?vhost=${app.name}&name=`, { routingKey: 'work', payload: TEXT });
    },
  },
  redrive: {
    async open(app) {
      const queue = {
        name: `${app.name}.${crypto.randomUUID()}`,
        topic: await topicIdOf(app, 'source'),
        partition: id<never>(0),
      };
      await app.client.call({ call: 'declareQueue', queue });
      let next = 0;
      return () => app.client.call({ call: 'removeMessages', queue, positions: [next++], moveTo: app.topic });
    },
  },
  repeating: {
    start: ({ client, topic }) =>
      Promise.all(times(2, (index) => client.schedule({ topic, value }, { name: `tick${index}`, everyMs: 100 }))),
  },
  'job-results': { start: (app) => startJobs(app, () => TEXT) },
  'job-progress': {
    start: (app) =>
      startJobs(app, async (job) => {
        job.progress(TEXT.slice(0, 4_000));
        for (let left = 12; left > 0; left--) job.log(TEXT.slice(0, KIB));
        await sleep(1_100);
      }),
  },
  'dead-letters': {
    async start({ name, client, fail }) {
      const queue = client.queue({ queue: `${name}.q`, topics: 'source' });
      queue.run((message) => message.reject()).catch(fail);
    },
  },
  'amqp-dead-letters': {
    reserve: 2,
    async start(app) {
      const channel = await app.amqp();
      await channel.assertExchange('failed', 'fanout');
      await channel.assertQueue('work', { deadLetterExchange: 'failed' });
      await channel.assertQueue('audit');
      for (const queue of ['work', 'audit']) await channel.bindQueue(queue, 'failed', '');
      channel.sendToQueue('work', value);
      await channel.consume('work', (message) => message && channel.nack(message, false, false));
    },
  },
  connector: {
    // Its first batch is whatever it finds, so the topic fills gradually, at five times the rate.
    async start({ admin }) {
      const producer = admin.producer();
      for (let left = BACKLOG; left > 0; left--) await sleep(50, producer.send({ topic: 'feed', value }));
    },
  },
  bridge: {
    async start(app) {
      const publisher = await app.remote.connect();
      await until(async () => (await (await app.remote.api('/mqtt/sessions/bridge')).text()).includes('remote/#'));
      for (let left = BACKLOG; left > 0; left--) await publisher.publish('remote/a', value);
    },
  },
};

/** The connectors of the last two ways. */
export const connectorsOf = (mqttUrl: string) => ({
  copy: { from: { topic: 'feed' }, to: { topic: 'w-connector.t' } },
  bridge: {
    to: { topic: 'w-bridge.t' },
    from: {
      mqtt: {
        url: mqttUrl,
        clientId: 'bridge',
        qos: 1,
        remotePrefix: 'remote',
      },
    },
  },
});

/** Makes a way from a function that reads once and returns the number of messages. */
const polling =
  (open: (app: Tenant) => Promise<() => Promise<number>>): ReadWay['read'] =>
  async (app, count) => {
    const poll = await open(app);
    for (let messages = await poll(); count(messages); messages = await poll())
      if (messages === 0) await sleep(EMPTY_PAUSE_MS);
  };

const stockReader = (protocol: string): ReadWay => ({
  fills: protocol,
  read: async (app, count) => (await app.stock(protocol)).consume(() => count(1), app.fail),
});

async function fillAmqp(app: Tenant): Promise<ConfirmChannel> {
  const channel = await app.amqp();
  await channel.assertQueue('work');
  for (let left = READ_BACKLOG; left > 0; left--) channel.sendToQueue('work', value);
  await channel.waitForConfirms();
  return channel;
}

const mqttReader =
  (filterOf: (app: string) => string, qos: 0 | 1): ReadWay['read'] =>
  async (app, count) => {
    const [subscriber, publisher] = [await app.mqtt(), await app.mqtt()];
    await subscriber.subscribe(filterOf(app.name), { qos });
    publisher.send(...times(READ_BACKLOG, () => publisher.message(`${app.name}/a`, value)));
    while (count((await subscriber.take()).length));
  };

export const READS: Readonly<Record<string, ReadWay>> = {
  native: stockReader('native'),
  kafka: stockReader('kafka'),
  'rocketmq-grpc': stockReader('rocketmq'),
  queue: {
    fills: 't',
    read: async ({ name, client, topic, fail }, count) =>
      void client
        .queue({ queue: `${name}.q`, topics: topic })
        .run(() => void count(1))
        .catch(fail),
  },
  jobs: {
    async read({ name, client, fail }, count) {
      const jobs = client.jobs(`${name}.jobs`);
      await Promise.all(times(READ_BACKLOG, () => jobs.add('job', TEXT)));
      jobs.work(() => void count(1)).catch(fail);
    },
  },
  'share-group': {
    read: polling(async (app) => {
      const name = `${app.name}.g`;
      const [wires, member] = [await app.kafka(), new ShareMember(name, app.topic)];
      const { placement } = await app.client.call({ call: 'describeTopic', name: app.topic });
      const leader = wires[(placement?.[0]?.leader ?? 1) - 1] as KafkaWire;
      await until(async () => {
        for (const wire of wires) if ((await member.heartbeat(wire))?.assignment?.topicPartitions.length) return true;
        return false;
      });
      let epoch = 0;
      // The group starts at the end of the topic.
      await member.fetch(leader, epoch++, { maxWaitMs: 0 });
      await fill(app.admin, app.topic);
      return async () => {
        const ranges = (await member.fetch(leader, epoch++, { maxWaitMs: 500 })) ?? [];
        return ranges.reduce((sum, { firstOffset, lastOffset }) => sum + lastOffset - firstOffset + 1, 0);
      };
    }),
  },
  peek: {
    fills: 't',
    read: polling(async (app) => {
      const queue = { name: `${app.name}.q`, topic: await topicIdOf(app, app.topic), partition: id<never>(0) };
      await app.client.call({ call: 'declareQueue', queue });
      return async () => (await app.client.call({ call: 'peekQueue', queue, from: 0, messagesMax: 2 })).messages.length;
    }),
  },
  'delayed-list': {
    read: polling(async ({ client, topic }) => {
      await client.schedule({ topic, value }, HOUR);
      return async () => (await client.admin().scheduled.list({ topic, limit: 1 })).length;
    }),
  },
  http: {
    fills: 't',
    read: polling(
      async ({ http, topic }) =>
        async () =>
          (await http(`GET /topics/${topic}/messages?limit=8`)).items.length,
    ),
  },
  'http-lookup': {
    fills: 't',
    read: polling(
      async ({ http, topic }) =>
        async () =>
          (await http(`GET /topics/${topic}/lookup?key=key&limit=2`)).items.length,
    ),
  },
  'http-queue': {
    fills: 't',
    read: polling(async ({ name, http, topic }) => {
      await http('POST /queues', { name: `${name}.q`, topics: [topic] });
      return async () => (await http(`GET /queues/${name}.q/messages?state=waiting&limit=2`)).items.length;
    }),
  },
  'http-amqp': {
    read: polling(async (app) => {
      await fillAmqp(app);
      return async () =>
        (await app.http(`POST /amqp/queue/peek?vhost=${app.name}&name=work`, { count: 2 })).items.length;
    }),
  },
  'rocketmq-pull': {
    fills: 't',
    read: polling(async (app) => {
      const wire = await app.rocketmq();
      return async () => bodiesOf(await wire.pull(`${app.name}%t`)).length;
    }),
  },
  'rocketmq-pop': {
    fills: 't',
    read: polling(async (app) => {
      const wire = await app.rocketmq();
      return async () => bodiesOf(await wire.pop(`${app.name}%t`, { initMode: 0 })).length;
    }),
  },
  'rocketmq-view': {
    read: polling(async (app) => {
      const wire = await app.rocketmq();
      const { fields } = await succeeded(wire.send(`${app.name}%t`, value));
      const offset = String(BigInt(`0x${fields.text('msgId').slice(-16)}`));
      return async () => bodiesOf(await succeeded(wire.request(33, { offset }))).length;
    }),
  },
  mqtt: { read: mqttReader((app) => `${app}/#`, 1) },
  'mqtt-qos0': { read: mqttReader((app) => `${app}/#`, 0) },
  'mqtt-shared': { read: mqttReader((app) => `$share/g/${app}/#`, 1) },
  amqp: {
    async read(app, count) {
      const channel = await fillAmqp(app);
      await channel.consume('work', () => count(1), { noAck: true });
    },
  },
  'amqp-get': {
    read: polling(async (app) => {
      const channel = await fillAmqp(app);
      return async () => Number((await channel.get('work', { noAck: true })) !== false);
    }),
  },
};
