/**
 * The kinds of named thing, for the test and the soak that look for what they leave behind. Each cycle creates one thing
 * under a new name, uses it, and then deletes it or leaves it to expire.
 */
import assert from 'node:assert/strict';
import { mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type ConfirmChannel, connect as connectAmqp } from 'amqplib';
import { Kafka, logLevel } from 'kafkajs';
import { type Client, connect, type Producer } from '../../../src/client/index.ts';
import { alterClientQuotas } from '../../../src/protocols/kafka/calls/alter-client-quotas.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { apiClient, basic } from '../http.ts';
import { ShareMember } from '../kafka/share-member.ts';
import { Wire as KafkaWire } from '../kafka/wire.ts';
import { type ConnectOptions, persistent, Wire, willOf } from '../mqtt-wire.ts';
import { Remoting } from '../rocketmq-wire.ts';
import { JWT_SECRET, PASSWORD, tokenFor } from '../secure-node.ts';
import { until } from '../until.ts';

export const LISTENERS = ['native', 'admin', 'kafka', 'mqtt', 'amqp', 'rocketmq'] as const;
/** Of one node, on 127.0.0.1. */
export type Ports = Readonly<Record<(typeof LISTENERS)[number] | 'management', number>>;
type Login = { user: string; password: string } | { token: string };
export type Cycle = (name: string) => Promise<unknown>;

/** Creates the folder of plugins and the file of connectors, which all nodes share. */
export function createFiles(parent: string) {
  const files = { plugins: join(parent, 'plugins'), connectors: join(parent, 'connectors.yaml') };
  mkdirSync(files.plugins);
  writeFileSync(files.connectors, '{}');
  return files;
}
export type Files = ReturnType<typeof createFiles>;

/** With these, whatever a cycle leaves to expire does so within `expiryMs`. */
export const settingsFor = (expiryMs: number, files: Files): Partial<Settings> => ({
  'plugin.folder': files.plugins,
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'auth.jwtSecret': JWT_SECRET,
  'groups.offsetRetentionMs': expiryMs,
  'groups.initialRebalanceMs': 0,
  'undo.keepMs': expiryMs,
  'topics.partitions': 2,
});

/** These start a process on every node, and their declarations are deleted only every 30 s. So they run less often. */
export const COSTLY_KINDS: readonly string[] = ['plugin', 'connector'];

const USER = 'churner';
const LOGIN = { username: USER, password: PASSWORD };
const ANY = ['topic', 'group', 'transaction', 'queue', 'exchange', 'mqtt', 'mqttClient'] as const;
const BODY = Buffer.from('x');

const actorsNamed = (name: string): string => `import { defineActors } from 'callboard/plugin';
export default defineActors({
  name: '${name}', partitions: 1, initial: () => ({}),
  receive(_, self) { self.setAlarm('1h'); self.reply('done'); },
  alarm() {},
});`;

export class Churn {
  readonly root: Client;
  readonly #nodes: readonly Ports[];
  readonly #files: Files;
  readonly #producer: Producer;
  #turn = 0;

  static async start(nodes: readonly Ports[], files: Files): Promise<Churn> {
    const servers = nodes.map(({ native }) => `127.0.0.1:${native}`);
    const root = await connect({ servers, user: 'admin', password: PASSWORD });
    await root.access().addUser(USER, { password: PASSWORD, signingKey: PASSWORD });
    await root
      .access()
      .addRules([
        ...ANY.map((type) => ({ user: USER, action: 'all', type, name: '*' }) as const),
        { user: '*', action: 'write', name: 'open' },
      ]);
    for (const topic of ['open', 'empty']) await root.admin().createTopic(topic);
    const churn = new Churn(nodes, files, root);
    await churn.#addPlugin('devices');
    await churn.#http(nodes[0]?.admin, 'POST', '/registry/subjects/number/versions', { schema: '"int"' });
    return churn;
  }

  private constructor(nodes: readonly Ports[], files: Files, root: Client) {
    this.#files = files;
    this.#nodes = nodes;
    this.root = root;
    this.#producer = root.producer();
  }

  readonly kinds: Readonly<Record<string, Cycle>> = {
    topic: (name) => this.#withTopic(name, () => this.root.admin().describeTopic(name)),
    /** A binding and a mode belong to the name, and outlast the topic. */
    'guarded-topic': (name) =>
      this.#withTopic(name, async () => {
        await this.#http(this.#node.admin, 'PUT', `/api/v1/topics/${name}/schema`, { value: ['number'] });
        for (const mode of ['read-only', 'read-write'] as const) await this.root.access().setTopicMode(name, mode);
        await this.#http(this.#node.admin, 'DELETE', `/api/v1/topics/${name}/schema`);
      }),
    'mapped-topic': async (name) => {
      const settings = { mqttPrefix: `site/${name}`, amqpExchange: name };
      await this.root.admin().createTopic(name, { partitions: 1, settings });
      await this.#mqtt({ clientId: name }, (wire) => wire.publish(`site/${name}/door`, 'open', { qos: 1 }));
      await this.root.admin().deleteTopic(name);
    },
    group: (name) =>
      this.#withTopic(name, async () => {
        await this.#consumeOnce(name);
        await this.root.admin().limitGroup(name, { messagesPerSecondMax: 100 });
        await this.#api(`DELETE /groups/${name}`);
      }),
    /** It leaves no message unread, or it would keep its offsets. */
    'abandoned-group': async (name) => {
      const assigned = Promise.withResolvers<unknown>();
      await using consumer = this.root.consumer({ group: name, topics: ['empty'], onAssigned: assigned.resolve });
      consumer.join();
      await assigned.promise;
      await consumer.commit();
    },
    'share-group': (name) =>
      this.#withTopic(name, async () => {
        const member = new ShareMember(name);
        const join = (wire: KafkaWire) =>
          member.heartbeat(wire).then((joined) => joined?.assignment?.topicPartitions[0]);
        await this.#kafka(async (wire) => {
          if (!(await join(wire))) return false;
          await member.fetch(wire, 0, { maxWaitMs: 0, partitions: [0, 1] });
          await member.ack(wire, -1);
          return (await member.heartbeat(wire, -1))?.errorCode === 0;
        });
        await this.#api(`DELETE /queues/${name}`);
      }),
    queue: (name) =>
      this.#withTopic(name, async () => {
        await this.root.admin().queues.declare(name, { topics: name });
        await using queue = this.root.queue({ queue: name, topics: name });
        await queue.receive({ waitMs: 1_000 });
        await this.#api(`DELETE /queues/${name}`);
      }),
    'job-queue': async (name) => {
      {
        await using jobs = this.root.jobs(name);
        const job = await jobs.add('work', {}, { id: name });
        void jobs.work(() => 'done').catch(() => undefined);
        await job.result({ timeoutMs: 30_000 });
      }
      await this.root.admin().queues.delete(name);
      await this.#deleteTopicsOf(name);
    },
    'keyed-actor': async (name) => {
      const actors = this.root.actors('devices');
      await actors.ask(name, 'x', { timeoutMs: 30_000 });
      await actors.delete(name);
    },
    plugin: async (name) => {
      await this.#addPlugin(name);
      await using client = await this.#connectAs({ user: 'admin', password: PASSWORD });
      await client.actors(name).ask('key', 'x', { timeoutMs: 30_000 });
      await this.root.admin().changePlugin(name, 'remove');
      await this.#deleteTopicsOf(`plugin.${name}`);
    },
    connector: (name) =>
      this.#withTopic(name, async () => {
        await this.#setConnectors({ [name]: { from: { topic: name }, to: { topic: 'open' } } });
        await this.#producer.send({ topic: name, value: 'x' });
        await until(async () => (await this.root.admin().describeConnector(name)).written > 0, { timeoutMs: 30_000 });
        await this.#setConnectors({});
        await this.#deleteTopicsOf(`plugin.connector-${name}`);
      }),
    'half-message': (name) =>
      this.#withTopic(name, async () => {
        await using producer = this.root.halfMessages({ group: name, check: () => 'commit' });
        await (await producer.prepare({ topic: name, value: 'x' })).commit();
      }),
    schedule: (name) =>
      this.#withTopic(name, async () => {
        await this.root.schedule({ topic: name, key: name, value: 'x' }, { delayMs: 3_600_000 });
        await this.root.schedule({ topic: name, value: 'x' }, { name, everyMs: 60_000 });
      }),
    transaction: (name) =>
      this.#withTopic(name, async () => {
        const brokers = this.#nodes.map(({ kafka }) => `127.0.0.1:${kafka}`);
        const sasl = { mechanism: 'plain', ...LOGIN } as const;
        const kafka = new Kafka({
          clientId: name,
          brokers,
          sasl,
          logLevel: logLevel.NOTHING,
          connectionTimeout: 10_000,
        });
        const producer = kafka.producer({ transactionalId: name, createPartitioner: () => () => 0 });
        await producer.connect();
        try {
          const transaction = await producer.transaction();
          await transaction.send({ topic: name, messages: [{ value: 'x' }] });
          await transaction.commit();
        } finally {
          await producer.disconnect();
        }
      }),
    session: async (name) => {
      const options = { ...persistent(name, { sessionExpiryInterval: 1 }), will: willOf(`wills/${name}`) };
      await this.#mqtt(options, (wire) => wire.subscribe(`commands/${name}/#`, { qos: 1 }));
      await this.#mqtt({}, (wire) => wire.publish(`commands/${name}/reboot`, 'now', { qos: 1 }));
    },
    'shared-subscription': (name) =>
      this.#mqtt({ clientId: name }, async (wire) => {
        await wire.subscribe(`$share/${name}/work/${name}`, { qos: 1 });
        await this.#mqtt({}, (other) => other.publish(`work/${name}`, 'x', { qos: 1 }));
        await wire.take();
      }),
    retained: (name) =>
      this.#mqtt({}, async (wire) => {
        for (const value of ['on', '']) await wire.publish(`state/${name}`, value, { qos: 1, retain: true });
      }),
    'exclusive-queue': (name) =>
      this.#amqp('/', async (channel) => {
        await channel.assertQueue(name, { exclusive: true });
        await channel.bindQueue(name, 'amq.topic', `${name}.*`);
        channel.publish('amq.topic', `${name}.a`, BODY);
      }),
    exchange: (name) =>
      this.#amqp('/', async (channel) => {
        await channel.assertExchange(name, 'topic', { autoDelete: true });
        await channel.assertQueue(name, { expires: 60_000, deadLetterExchange: 'amq.fanout' });
        await channel.bindQueue(name, name, '#');
        channel.publish(name, name, BODY);
        await channel.waitForConfirms();
        await channel.deleteQueue(name);
      }),
    vhost: async (name) => {
      await this.#http(this.#node.management, 'PUT', `/api/vhosts/${name}`, {});
      const policy = { pattern: '.*', definition: { 'max-length': 10 } };
      await this.#http(this.#nodes[0]?.management, 'PUT', `/api/policies/${name}/short`, policy);
      await this.#amqp(
        name,
        async (channel) => {
          for (const queue of ['first', 'second', 'third']) await channel.assertQueue(queue);
          channel.sendToQueue('second', BODY);
        },
        'admin',
      );
      await this.#http(this.#node.management, 'DELETE', `/api/vhosts/${name}`);
    },
    /** It gets no message, because RocketMQ's statistics of a group are kept for two days, while there is room. */
    'pop-group': (name) =>
      this.#rocketmq((remoting) => remoting.pop('empty', { consumerGroup: name, pollTime: 0, initMode: 1 })),
    'rocketmq-group': (name) =>
      this.#rocketmq(async (remoting) => {
        assert.equal((await remoting.request(200, {}, { groupName: name, consumeMessageOrderly: true })).code, 0);
        await remoting.pop('empty', { consumerGroup: name, pollTime: 0, initMode: 1 });
        assert.equal((await remoting.request(207, { groupName: name, cleanOffset: true })).code, 0);
      }),
    'rocketmq-topic': async (name) => {
      await this.#rocketmq(async (remoting) => {
        const created = await remoting.request(17, { topic: name, readQueueNums: 1, writeQueueNums: 2 });
        assert.equal(created.code, 0, created.remark);
        await remoting.send(name, 'x');
        await remoting.pop(name, { pollTime: 0 });
      });
      await this.root.admin().deleteTopic(name);
    },
    account: async (name) => {
      const rules = [{ user: name, action: 'read', name }] as const;
      await this.root.access().addUser(name, { password: PASSWORD });
      await this.root.access().addRules(rules);
      await this.#sendAs({ user: name, password: PASSWORD }, 'open');
      await this.root.access().removeRules(rules);
      await this.root.access().deleteUser(name);
    },
    token: async (name) => this.#sendAs({ token: await tokenFor(name, 60) }, 'open'),
    /** An app has an account, rules, a quota and a virtual host. */
    app: async (name) => {
      const { password } = await this.#api('POST /apps', { name });
      await this.#sendAs({ user: name, password }, `${name}.orders`);
      await this.#api(`DELETE /apps/${name}?data=true`);
    },
    ban: async (name) => {
      await this.root.access().ban({ type: 'user', name });
      await this.root.access().unban({ type: 'user', name });
    },
    quota: (name) =>
      this.#kafka(async (wire) => {
        const entity = [{ entityType: 'client-id', entityName: name }];
        for (const remove of [false, true]) {
          const entries = [{ entity, ops: [{ key: 'producer_byte_rate', value: 1e6, remove }] }];
          const response = await wire.request(alterClientQuotas, 1, { entries, validateOnly: false });
          assert.equal(response?.entries[0]?.errorCode, 0);
        }
        return true;
      }),
    'alert-rule': async (name) => {
      await this.#api(`PUT /alerts/rules/${name}`, { measure: 'queuePending', subject: name, above: 0 });
      await this.#api(`DELETE /alerts/rules/${name}`);
    },
    schema: async (name) => {
      const { admin } = this.#node;
      const subject = `/registry/subjects/${name}`;
      await this.#http(admin, 'POST', `${subject}/versions`, { schema: JSON.stringify({ type: 'int', doc: name }) });
      for (const query of ['', '?permanent=true']) await this.#http(admin, 'DELETE', subject + query);
    },
  };

  /** The series of each node, by name and labels. */
  async metrics(): Promise<Map<string, number>[]> {
    // A node may close an idle connection just as it is used again.
    const scrape = (api: { metrics(): Promise<string> }) => api.metrics().catch(() => api.metrics());
    const texts = await Promise.all(this.#nodes.map(({ admin }) => scrape(this.#apiAt(admin))));
    return texts.map((text) => {
      const lines = [...text.matchAll(/^callboard_(.+) (\S+)$/gm)];
      return new Map(lines.map(([, series, value]) => [series as string, Number(value)]));
    });
  }

  get #node(): Ports {
    return this.#nodes[this.#turn++ % this.#nodes.length] as Ports;
  }

  #apiAt(port: number) {
    return apiClient(`http://127.0.0.1:${port}`, basic('admin', PASSWORD));
  }

  #api(route: string, body?: unknown) {
    return this.#apiAt(this.#node.admin)(route, body);
  }

  /** A node may hear of a new thing a moment after the node that has created it, so a 404 is repeated. */
  async #http(port: number | undefined, method: string, path: string, body?: object): Promise<void> {
    const headers = { ...basic('admin', PASSWORD), 'content-type': 'application/json' };
    await until(async () => {
      const response = await fetch(`http://127.0.0.1:${port}${path}`, { method, headers, body: JSON.stringify(body) });
      const text = await response.text();
      assert(response.ok || response.status === 404, `${method} ${path}: ${response.status} ${text}`);
      return response.ok;
    });
  }

  async #withTopic(name: string, use: () => Promise<unknown>): Promise<void> {
    await this.root.admin().createTopic(name);
    try {
      await this.#producer.send({ topic: name, value: 'x' });
      await use();
    } finally {
      await this.root.admin().deleteTopic(name);
    }
  }

  async #deleteTopicsOf(owner: string): Promise<void> {
    for (const { name } of await this.root.admin().listTopics())
      if (name === owner || name.startsWith(`${owner}.`)) await this.root.admin().deleteTopic(name);
  }

  async #addPlugin(name: string): Promise<void> {
    writeFileSync(join(this.#files.plugins, `${name}.js`), actorsNamed(name));
    await this.root.admin().addPlugin(`${name}.js`);
  }

  async #setConnectors(connectors: object): Promise<void> {
    const file = this.#files.connectors;
    writeFileSync(`${file}.new`, JSON.stringify({ connectors }));
    renameSync(`${file}.new`, file);
    await this.root.admin().reloadConnectors();
  }

  /** Tries the nodes in turn, until `use` returns true. */
  async #kafka(use: (wire: KafkaWire) => Promise<boolean>): Promise<void> {
    let turn = 0;
    await until(async () => {
      const wire = await KafkaWire.connect((this.#nodes[turn++ % this.#nodes.length] as Ports).kafka);
      await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
      await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${PASSWORD}`) });
      return use(wire).finally(() => wire.end());
    });
  }

  async #consumeOnce(name: string): Promise<void> {
    await this.#producer.send({ topic: name, value: 'x' });
    await using consumer = this.root.consumer({ group: name, topics: [name], from: 'begin' });
    for await (const message of consumer) {
      consumer.markProcessed(message);
      break;
    }
    await consumer.commit();
  }

  #connectAs(login: Login): Promise<Client> {
    const server = `127.0.0.1:${this.#node.native}`;
    return until(() => connect({ server, ...login }).catch(() => null));
  }

  async #sendAs(login: Login, topic: string): Promise<void> {
    await using client = await this.#connectAs(login);
    await client.producer().send({ topic, value: 'x' });
  }

  async #mqtt(options: ConnectOptions, use: (wire: Wire) => Promise<unknown>): Promise<void> {
    const wire = new Wire(this.#node.mqtt);
    wire.send({
      cmd: 'connect',
      protocolVersion: 5,
      clientId: '',
      username: USER,
      password: Buffer.from(PASSWORD),
      ...options,
    });
    try {
      assert.equal((await wire.next('connack')).reasonCode, 0);
      await use(wire);
    } finally {
      await wire.disconnect();
    }
  }

  async #amqp(vhost: string, use: (channel: ConfirmChannel) => Promise<unknown>, username = USER): Promise<void> {
    const options = { hostname: '127.0.0.1', port: this.#node.amqp, vhost, username, password: PASSWORD };
    const connection = (await connectAmqp(options, { noDelay: true })).on('error', () => undefined);
    try {
      const channel = (await connection.createConfirmChannel()).on('error', () => undefined);
      await use(channel);
      await channel.waitForConfirms();
    } finally {
      await connection.close().catch(() => undefined);
    }
  }

  async #rocketmq(use: (remoting: Remoting) => Promise<unknown>): Promise<void> {
    const remoting = await Remoting.open(this.#node.rocketmq);
    remoting.login = { user: USER, secret: PASSWORD };
    try {
      await use(remoting);
    } finally {
      remoting.socket.destroy();
    }
  }
}

/** The bytes that a node has charged to each budget. */
export const chargesIn = (metrics: ReadonlyMap<string, number>): Record<string, number> =>
  Object.fromEntries(
    [...metrics].flatMap(([series, bytes]) => {
      const kind = /^heap_used_bytes\{kind="(\w+)"/.exec(series)?.[1];
      return kind === undefined ? [] : [[kind, bytes]];
    }),
  );
