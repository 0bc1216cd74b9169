/**
 * The kinds of named thing, for the test and the soak that look for what they leave behind. Each cycle creates one thing
 * under a new name, uses it, and then deletes it or leaves it to expire.
 */
import assert from 'node:assert/strict';
import { type ConfirmChannel, connect as connectAmqp } from 'amqplib';
import { Kafka, logLevel } from 'kafkajs';
import { type Client, connect, type Producer } from '../../../src/client/index.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { apiClient, basic } from '../http.ts';
import { type ConnectOptions, persistent, Wire, willOf } from '../mqtt-wire.ts';
import { Remoting } from '../rocketmq-wire.ts';
import { JWT_SECRET, PASSWORD, tokenFor } from '../secure-node.ts';
import { until } from '../until.ts';

export const LISTENERS = ['native', 'admin', 'kafka', 'mqtt', 'amqp', 'rocketmq'] as const;
/** Of one node, on 127.0.0.1. */
export type Ports = Readonly<Record<(typeof LISTENERS)[number] | 'management', number>>;
export type Cycle = (name: string) => Promise<unknown>;

/** With these, whatever a cycle leaves to expire does so within `expiryMs`. */
export const settingsFor = (expiryMs: number): Partial<Settings> => ({
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'auth.jwtSecret': JWT_SECRET,
  'groups.offsetRetentionMs': expiryMs,
  'groups.initialRebalanceMs': 0,
  'undo.keepMs': expiryMs,
  'topics.partitions': 2,
});

const USER = 'churner';
const LOGIN = { username: USER, password: PASSWORD };
const ANY = ['topic', 'group', 'transaction', 'queue', 'exchange', 'mqtt', 'mqttClient'] as const;
const BODY = Buffer.from('x');

export class Churn {
  readonly root: Client;
  readonly #nodes: readonly Ports[];
  readonly #producer: Producer;
  #turn = 0;

  static async start(nodes: readonly Ports[]): Promise<Churn> {
    const servers = nodes.map(({ native }) => `127.0.0.1:${native}`);
    const root = await connect({ servers, user: 'admin', password: PASSWORD });
    await root.access().addUser(USER, { password: PASSWORD, signingKey: PASSWORD });
    await root
      .access()
      .addRules([
        ...ANY.map((type) => ({ user: USER, action: 'all', type, name: '*' }) as const),
        { user: '*', action: 'write', name: 'open' },
      ]);
    for (const topic of ['open', 'events']) await root.admin().createTopic(topic);
    return new Churn(nodes, root);
  }

  private constructor(nodes: readonly Ports[], root: Client) {
    this.#nodes = nodes;
    this.root = root;
    this.#producer = root.producer();
  }

  readonly kinds: Readonly<Record<string, Cycle>> = {
    topic: (name) => this.#withTopic(name, () => this.root.admin().describeTopic(name)),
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
    'abandoned-group': (name) => this.#consumeOnce(name, 'events'),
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
      for (const topic of await this.root.admin().listTopics())
        if (topic.name === name || topic.name.startsWith(`${name}.`)) await this.root.admin().deleteTopic(topic.name);
    },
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
    'pop-group': (name) =>
      this.#rocketmq((remoting) => remoting.pop('events', { consumerGroup: name, pollTime: 0, initMode: 1 })),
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
    const texts = await Promise.all(this.#nodes.map(({ admin }) => this.#apiAt(admin).metrics()));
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

  async #consumeOnce(group: string, topic = group): Promise<void> {
    await this.#producer.send({ topic, value: 'x' });
    await using consumer = this.root.consumer({ group, topics: [topic], from: 'begin' });
    for await (const message of consumer) {
      consumer.markProcessed(message);
      break;
    }
    await consumer.commit();
  }

  async #sendAs(login: { user: string; password: string } | { token: string }, topic: string): Promise<void> {
    const server = `127.0.0.1:${this.#node.native}`;
    await using client = await until(() => connect({ server, ...login }).catch(() => null));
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
