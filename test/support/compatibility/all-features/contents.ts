/**
 * What the recordings contain. `populate` ran once, against the earlier release, and suite.ts checks its results. The
 * user `app`, which is no administrator, sets up everything that the broker does later on a user's behalf.
 */
import type { Client } from '../../../../src/client/index.ts';
import { MIB } from '../../../../src/model/limits.ts';
import { NEVER_EXPIRES } from '../../../../src/protocols/mqtt/packets.ts';
import { persistent, willOf } from '../../mqtt-wire.ts';
import { read } from '../../plugins.ts';
import { until } from '../../until.ts';
import { toJson } from '../compare.ts';
import { type Nodes, PASSWORD, SIGNING_KEY, YEAR_MS } from './nodes.ts';

export const sessionOf = (clientId: string) => persistent(clientId, { sessionExpiryInterval: NEVER_EXPIRES });

/** Together they fill two segments. */
export const TIERED_VALUES = Array.from({ length: 40 }, (_, index) => Buffer.alloc(64 * 1024, `${index},`));

/** In each format, the subject `FORMAT-value` refers to `FORMAT-part`. The samples are plain data of the former. */
export const SCHEMAS = {
  AVRO: {
    name: 'Money',
    part: '{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}',
    whole: '{"type":"record","name":"Order","fields":[{"name":"price","type":"Money"}]}',
    valid: Buffer.of(14),
    invalid: Buffer.of(0x80),
  },
  JSON: {
    name: 'money.json',
    part: '{"type":"object","properties":{"cents":{"type":"integer"}},"required":["cents"]}',
    whole: '{"type":"object","properties":{"price":{"$ref":"money.json"}},"required":["price"]}',
    valid: Buffer.from('{"price":{"cents":7}}'),
    invalid: Buffer.from('{"price":{}}'),
  },
  PROTOBUF: {
    name: 'money.proto',
    part: 'syntax = "proto3"; message Money { int64 cents = 1; }',
    whole: 'syntax = "proto3"; import "money.proto"; message Order { Money price = 1; }',
    valid: Buffer.of(0x0a, 2, 8, 7),
    invalid: Buffer.of(0x0a, 9, 8),
  },
};

/**
 * Leaves its connections open, because leases, unacknowledged messages and wills depend on them.
 * @param addMore runs before the last step, which takes a short lease.
 */
export async function populate(nodes: Nodes, addMore?: (root: Client) => Promise<void>): Promise<void> {
  const root = await nodes.connect();
  await addAccounts(root);
  const app = await nodes.connect('app');
  await addTopics(nodes, root);
  await addSchemas(nodes);
  await addPluginState(root);
  await addQueues(app);
  await addRocketMq(nodes);
  await addAmqp(nodes, root);
  await addMqtt(nodes, root);
  await nodes.api('PUT /alerts/rules/recorded', { measure: 'lagMessages', subject: 'billing', above: 1e6 });
  // Nothing may expire, however old the recording is.
  for (const { name } of await root.admin().listTopics())
    await root.admin().alterTopic(name, { settings: { retentionMs: -1 } });
  await addMore?.(root);
  await app.producer().send({ topic: 'leased', value: 'held' });
  await app
    .queue({ queue: 'leased', topics: 'leased', settings: { leaseMs: 10_000, backoff: { type: 'fixed', delayMs: 1 } } })
    .receive();
}

async function addAccounts(root: Client): Promise<void> {
  const access = root.access();
  await access.addUser('app', { password: PASSWORD, signingKey: SIGNING_KEY });
  for (const user of ['reader', 'banned']) await access.addUser(user, { password: PASSWORD });
  await access.addRules([
    ...(['topic', 'group', 'transaction', 'queue', 'exchange', 'mqttClient'] as const).map(
      (type) => ({ user: 'app', action: 'all', type, name: '*' }) as const,
    ),
    { user: 'app', action: 'all', type: 'mqtt', name: '#' },
    { user: 'reader', action: 'read', type: 'topic', name: 'order', prefix: true },
    { user: 'reader', action: 'read', type: 'topic', name: 'orders.private', effect: 'deny' },
  ]);
  await access.ban({ type: 'user', name: 'banned' });
}

async function addTopics(nodes: Nodes, root: Client): Promise<void> {
  const admin = root.admin();
  const producer = root.producer();
  await producer.sendBatch(['a', 'b', 'c'].map((value) => ({ topic: 'orders', key: `key-${value}`, value })));
  await nodes.api('POST /groups/billing/commit', { topic: 'orders', cursor: '0:2' });
  await admin.limitGroup('billing', { messagesPerSecondMax: 500 });
  await producer.send({ topic: 'orders.private', value: 'secret' });
  await root.access().setTopicMode('orders.private', 'read-only');

  const transactional = root.transactionalProducer({ transactionalId: 'recorded' });
  const aborted = transactional.transaction(async (transaction) => {
    await transaction.send({ topic: 'ledger', value: 'aborted' });
    throw new Error('abort');
  });
  await Promise.allSettled([aborted]);
  await transactional.transaction((transaction) => transaction.send({ topic: 'ledger', value: 'committed' }));

  await admin.createTopic('tiered', { settings: { tiered: true, segmentBytes: MIB, localRetentionBytes: 0 } });
  for (const value of TIERED_VALUES) await producer.send({ topic: 'tiered', value });
  await admin.createTopic('remote', { settings: { engine: 'remote' } });
  await admin.createTopic('archived', { settings: { archive: true } });
  for (const topic of ['remote', 'archived']) await producer.send({ topic, key: 'kept', value: 'in the store' });
  await until('the first segments to leave the disk', () => admin.describeTopic('tiered'), {
    accept: ({ partitions: [first] }) => first !== undefined && 'bytes' in first && first.bytes < MIB,
  });
}

async function addSchemas({ registry, api }: Nodes): Promise<void> {
  for (const [schemaType, { name, part, whole }] of Object.entries(SCHEMAS)) {
    const references = [{ name, subject: `${schemaType}-part`, version: 1 }];
    await registry(`POST /subjects/${schemaType}-part/versions`, { schemaType, schema: part });
    await registry(`POST /subjects/${schemaType}-value/versions`, { schemaType, schema: whole, references });
    await api(`PUT /topics/${schemaType}/schema`, { value: [`${schemaType}-value`] });
  }
  await registry('PUT /config/AVRO-value', { compatibility: 'FULL_TRANSITIVE' });
  await registry('POST /subjects/retired/versions', { schema: '"string"' });
  await registry('DELETE /subjects/retired');
}

async function addPluginState(root: Client): Promise<void> {
  await root.admin().changePlugin('redact', 'disable');
  await root.producer().sendBatch(['1', '2', '3'].map((value) => ({ topic: 'clicks', value })));
  await read(root, 'clicks.total', /^3$/);
  // Once the offset is committed, only the stored tally remembers these clicks.
  await until('the plugin to commit', async () => {
    const groups = await Promise.all(
      (await root.admin().listGroups()).map(({ group }) => root.admin().describeGroup(group)),
    );
    return groups.some(({ partitions }) => partitions.some((one) => one.topic === 'clicks' && one.committed === 3));
  });
}

async function addQueues(app: Client): Promise<void> {
  const producer = app.producer();
  const { queues, deadLetters } = app.admin();
  for (const queue of ['work', 'api-work']) {
    await producer.sendBatch(['acked', 'rejected'].map((value) => ({ topic: queue, value })));
    const worker = app.queue({ queue, topics: queue, prefetch: 1, settings: { deadLetterTopic: `${queue}.failed` } });
    await (await worker.receive())[0]?.ack();
    await (await worker.receive())[0]?.reject('out of stock');
    await worker.close();
    await until('the dead letter', async () => (await deadLetters.list(queue)).length > 0);
    await producer.send({ topic: queue, value: 'waiting' });
  }
  await queues.declare('urgent', { topics: ['urgent'], settings: { priorityMax: 9, lengthMax: 100 } });
  for (const priority of ['1', '9']) await producer.send({ topic: 'urgent', value: priority, headers: { priority } });

  await app.schedule({ topic: 'reminders', key: 'licence', value: 'renew' }, { delayMs: YEAR_MS });
  await app.halfMessages({ group: 'shop', check: () => 'unknown' }).prepare({ topic: 'halves', value: 'undecided' });
}

async function addRocketMq(nodes: Nodes): Promise<void> {
  const wire = await nodes.rocketmq();
  const topic = 'rocket';
  const responses = [
    await wire.request(17, { topic, readQueueNums: 1, writeQueueNums: 1, perm: 6, attributes: '+message.type=FIFO' }),
    await wire.send(topic, 'first', { __SHARDINGKEY: 'key', TAGS: 'tag' }),
    await wire.send(topic, 'second', { __SHARDINGKEY: 'key' }),
    await wire.request(15, { consumerGroup: topic, topic, queueId: 0, commitOffset: 1 }),
  ];
  for (const { code, remark } of responses) if (code !== 0) throw new Error(`RocketMQ code ${code}: ${remark}`);
}

async function addAmqp(nodes: Nodes, root: Client): Promise<void> {
  await root.admin().createTopic('invoices', { settings: { amqpExchange: 'invoices' } });
  const channel = await nodes.amqp();
  await channel.assertExchange('dead', 'fanout');
  await channel.assertExchange('unrouted', 'fanout');
  await channel.assertExchange('events', 'topic', { alternateExchange: 'unrouted' });
  await channel.assertExchange('by-header', 'headers');
  await channel.assertExchange('invoices', 'direct');
  await channel.bindExchange('by-header', 'events', 'audit.#');
  const queues = [
    ['jobs', 'events', 'job.*', { deadLetterExchange: 'dead', maxPriority: 5 }],
    ['graveyard', 'dead', '', {}],
    ['strays', 'unrouted', '', {}],
    ['audit', 'by-header', '', { arguments: { 'x-queue-type': 'quorum' } }],
    ['invoices', 'invoices', 'due', {}],
  ] as const;
  for (const [queue, exchange, key, options] of queues) {
    await channel.assertQueue(queue, options);
    await channel.bindQueue(queue, exchange, key, queue === 'audit' ? { 'x-match': 'all', level: 3 } : {});
  }
  for (const body of ['acked', 'rejected', 'unacked'])
    channel.publish('events', 'job.print', Buffer.from(body), { persistent: true, headers: { pages: 2 } });
  channel.publish('invoices', 'due', Buffer.from('before'));
  await channel.waitForConfirms();
  const next = () => until(() => channel.get('jobs')) as Promise<Parameters<typeof channel.ack>[0]>;
  channel.ack(await next());
  channel.reject(await next(), false);
  await next();
  await until('the dead letter', async () => (await channel.checkQueue('graveyard')).messageCount === 1);

  const tenant = await nodes.amqp('tenant');
  await tenant.assertQueue('jobs');
  tenant.sendToQueue('jobs', Buffer.from('of the tenant'));
  await tenant.waitForConfirms();
}

async function addMqtt(nodes: Nodes, root: Client): Promise<void> {
  await root.admin().createTopic('readings', { settings: { mqttPrefix: 'sensors' } });
  const filters = {
    offline: 'home/+',
    mapped: 'sensors/#',
    mourner: 'wills/#',
    worker: '$share/pool/tasks',
    api: 'api',
  };
  for (const [clientId, filter] of Object.entries(filters)) {
    const subscriber = await nodes.mqtt(sessionOf(clientId));
    await subscriber.subscribe(filter, { qos: clientId === 'offline' ? 2 : 1 });
    await subscriber.disconnect();
  }
  const publisher = await nodes.mqtt({ clientId: 'doomed', keepalive: 0, will: willOf('wills/doomed') });
  await publisher.publish('home/hall', '21', { qos: 2, retain: true, properties: { userProperties: { unit: 'C' } } });
  await publisher.publish('sensors/roof', '4');
  await publisher.publish('tasks', 'shared');
  // This QoS 2 message is stored, but its sender never gets to release it.
  const sender = await nodes.mqtt({ ...sessionOf('sender'), keepalive: 0 });
  sender.send(sender.message('home/door', 'open', { qos: 2, messageId: 7 }));
  await sender.next('pubrec');
}

const DEFINITIONS = [
  '/users',
  '/acls',
  '/bans',
  '/topics/orders.private/access',
  '/alerts/rules?search=recorded',
  '/schemas',
  ...Object.keys(SCHEMAS).map((topic) => `/topics/${topic}/schema`),
  ...['exchanges', 'bindings'].flatMap((kind) => [`/amqp/${kind}`, `/amqp/${kind}?vhost=tenant`]),
];

/** The accounts, rules, settings, schemas and topology, as the HTTP APIs describe them. */
export async function readDefinitions({ api, registry }: Nodes): Promise<unknown> {
  const found: Record<string, unknown> = {};
  for (const path of DEFINITIONS) found[path] = await api(`GET ${path}`);
  for (const name of ['work', 'urgent', 'leased']) found[`queue ${name}`] = (await api(`GET /queues/${name}`)).settings;
  for (const name of ['tiered', 'remote', 'archived', 'invoices', 'readings', 'amqp', 'mqtt', 'mqtt.retained']) {
    const { settings, overridden, createdAt } = await api(`GET /topics/${name}`);
    found[`topic ${name}`] = {
      createdAt,
      ...Object.fromEntries(overridden.map((key: string) => [key, settings[key]])),
    };
  }
  const subjects = Object.keys(SCHEMAS).flatMap((type) => [`${type}-part`, `${type}-value`]);
  for (const path of ['/subjects', '/subjects?deleted=true', ...subjects.map((name) => `/subjects/${name}/versions/1`)])
    found[path] = await registry(`GET ${path}`);
  return toJson(found);
}
