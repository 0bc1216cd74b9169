/**
 * Opens folders that earlier code left after kill -9, and checks everything in contents.ts. A failure here means a
 * breaking change: fix the code instead of recording the folders again. Each test uses objects of its own.
 */
import { rmSync } from 'node:fs';
import type { ConfirmChannel, GetMessage } from 'amqplib';
import type { TestFn } from 'ava';
import test from 'ava';
import type { Admin, Client } from '../../../../src/client/index.ts';
import type { Settings } from '../../../../src/settings/settings.ts';
import { callboard } from '../../node.ts';
import { read, readTexts } from '../../plugins.ts';
import { bodiesOf } from '../../rocketmq-wire.ts';
import { root } from '../../source.ts';
import { until } from '../../until.ts';
import { differences } from '../compare.ts';
import { readFixture, restoreFolder } from '../fixtures.ts';
import { readDefinitions, SCHEMAS, sessionOf, TIERED_VALUES } from './contents.ts';
import { type Layout, type Nodes, PASSWORD, startNodes } from './nodes.ts';

export interface Recording {
  readonly archive: string;
  readonly layout: Layout;
  /** What `readDefinitions` returned at the time of the recording. */
  readonly definitions: unknown;
  readonly isBackup?: boolean;
  readonly settings?: Partial<Settings>;
}

export interface Opened {
  readonly folder: string;
  /** The administrator's client. */
  readonly client: Client;
}

const take = (channel: ConfirmChannel, queue: string) =>
  until(`a message in ${queue}`, () => channel.get(queue)) as Promise<GetMessage>;

/** Starts empty nodes, and restores the recorded backup from the folder. */
async function startRestored(layout: Layout, folder: string): Promise<Nodes> {
  const nodes = await startNodes(root, layout, folder, () => ({ 'admin.password': PASSWORD }));
  const { code, stderr } = await callboard(['backup', 'restore', '--from', folder], {
    server: nodes.cluster.node(1).server,
    env: { CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD },
  });
  if (code === 0) return nodes;
  await nodes.cluster.stop();
  throw new Error(stderr);
}

/** Each test file checks one recording. */
let nodes: Nodes;

/** Checks a recording of commit 75638888. */
export function checkRecording(layout: Layout, from: 'folders' | 'backup' = 'folders'): void {
  const isBackup = from === 'backup';
  const { definitions } = readFixture<Pick<Recording, 'definitions'>>(`all-features-${isBackup ? 'cluster' : layout}`);
  checkFeatures({ archive: isBackup ? 'backup' : `all-features-${layout}`, layout, definitions, isBackup });
}

/** Returns a function with which further tests reach the running nodes. */
export function checkFeatures({
  archive,
  layout,
  definitions,
  isBackup = false,
  settings = {},
}: Recording): () => Opened {
  let folder: string;
  let client: Client;
  let app: Client;
  let admin: Admin;

  test.before(async () => {
    folder = restoreFolder(archive);
    nodes = isBackup ? await startRestored(layout, folder) : await startNodes(root, layout, folder, () => settings);
    [client, app] = [await nodes.connect(), await nodes.connect('app')];
    admin = client.admin();
  });
  test.after.always(async () => {
    await Promise.allSettled([client, app].map((one) => one.close({ signal: AbortSignal.timeout(5_000) })));
    await nodes.cluster.stop();
    rmSync(folder, { recursive: true });
  });
  test.afterEach.always((t) => {
    for (const { log } of nodes.cluster.nodes) t.is(log.match(/.*"level":"error".*/g), null);
  });

  // This test looks at all objects, so it runs before the others consume any.
  test.serial('accounts, rules, settings, schemas and AMQP topology are unchanged', async (t) => {
    const found = await until(() => readDefinitions(nodes), { retryErrors: true });
    t.deepEqual(differences(definitions, found), []);
  });

  test('rules, bans and topic modes are enforced', async (t) => {
    await using reader = await nodes.connect('reader');
    t.deepEqual(await readTexts(reader, 'orders', 3), ['a', 'b', 'c']);
    await t.throwsAsync(reader.reader({ topic: 'orders.private', from: 'begin' }).poll(), { code: 'TOPIC_DENIED' });
    await t.throwsAsync(app.producer().send({ topic: 'orders.private', value: 'x' }), { code: 'TOPIC_DENIED' });
    await t.throwsAsync(nodes.connect('banned'));
  });

  test('a group keeps its offset and limits, and transactions their outcomes', async (t) => {
    t.like(await admin.describeGroup('billing'), { partitions: [{ committed: 2 }] });
    t.like(await admin.limitGroup('billing'), { messagesPerSecondMax: 500 });
    await using producer = client.transactionalProducer({ transactionalId: 'recorded' });
    await producer.transaction((transaction) => transaction.send({ topic: 'ledger', value: 'new' }));
    t.deepEqual(await readTexts(client, 'ledger', 2), ['committed', 'new']);
  });

  test('tiered, remote and archived records are read from the store', async (t) => {
    await client.producer().sendBatch(['tiered', 'remote'].map((topic) => ({ topic, value: 'new' })));
    const tiered = await read(client, 'tiered', /^new$/);
    t.true(TIERED_VALUES.every((value, index) => tiered[index]?.value?.equals(value)));
    t.is(tiered.length, TIERED_VALUES.length + 1);
    t.deepEqual(await readTexts(client, 'remote', 2), ['in the store', 'new']);
    // A restored topic fills a new archive.
    const archived = await until(() => nodes.api('GET /archives/archived/messages?key=kept'), {
      accept: ({ items }) => !isBackup || items.length > 0,
      retryErrors: isBackup,
    });
    t.like(archived, { items: [{ value: 'in the store' }] });
  });

  for (const [topic, { valid, invalid }] of Object.entries(SCHEMAS))
    test(`a bound ${topic} schema validates with its reference`, async (t) => {
      await using producer = app.producer();
      await t.throwsAsync(producer.send({ topic, value: invalid }), { code: 'REJECTED_RECORD' });
      t.is((await producer.send({ topic, value: valid })).offset, 0);
    });

  test('a plugin keeps its state, and a disabled one stays disabled', async (t) => {
    await client.producer().send({ topic: 'clicks', value: '4' });
    t.is((await readTexts(client, 'clicks.total', /^(?!3$)/)).at(-1), '4');
    t.like(
      (await admin.listPlugins()).find(({ name }) => name === 'redact'),
      { state: 'disabled' },
    );
  });

  test('a queue keeps its position and dead letters, and adds new ones', async (t) => {
    await using worker = app.queue({ queue: 'work', topics: 'work' });
    const messages = await worker.receive();
    t.deepEqual(
      messages.map((message) => message.text()),
      ['waiting'],
    );
    await messages[0]?.reject('too late');
    const letters = await until(() => admin.deadLetters.list('work'), { accept: ({ length }) => length > 1 });
    t.deepEqual(
      letters.map(({ message, error, origin }) => [message.topic, message.text(), error, origin.offset]),
      [
        ['work.failed', 'rejected', 'out of stock', 1],
        ['work.failed', 'waiting', 'too late', 2],
      ],
    );
  });

  test('a leased message returns with its delivery counted', async (t) => {
    await using worker = app.queue({ queue: 'leased', topics: 'leased' });
    const [message] = await worker.receive();
    t.deepEqual([message?.text(), message?.deliveryCount], ['held', 2]);
  });

  test('an indexed queue keeps its priorities', async (t) => {
    await using worker = app.queue({ queue: 'urgent', topics: 'urgent' });
    const texts = [];
    while (texts.length < 2) for (const message of await worker.receive()) texts.push(message.text());
    t.deepEqual(texts, ['9', '1']);
  });

  test('a delayed message is delivered, and a half message is checked back', async (t) => {
    const { scheduled } = app.admin();
    // A year after the recording, the message is due without help.
    for (const { handle, deliverAt } of await scheduled.list({ topic: 'reminders' }))
      if (deliverAt > Date.now()) await scheduled.reschedule(handle, { delayMs: 0 });
    t.deepEqual(await readTexts(client, 'reminders', 1), ['renew']);
    await using _producer = app.halfMessages({ group: 'shop', check: () => 'commit' });
    t.deepEqual(await readTexts(client, 'halves', 1), ['undecided']);
  });

  checkRocketMq(test);
  checkAmqp(test);
  checkMqtt(test);
  return () => ({ folder, client });
}

function checkRocketMq(test: TestFn): void {
  test('RocketMQ keeps signing keys, topic attributes and offsets', async (t) => {
    const wire = await nodes.rocketmq();
    const topic = 'rocket';
    t.is((await wire.request(14, { consumerGroup: topic, topic, queueId: 0 })).fields.count('offset'), 1);
    t.deepEqual(bodiesOf(await wire.pull(topic, 0, { subscription: '*' })), ['first', 'second']);
    t.regex(Buffer.from((await wire.request(351, { topic })).body).toString(), /"message.type":"FIFO"/);
    t.not((await (await nodes.rocketmq('another key')).pull(topic)).code, 0);
  });
}

function checkAmqp(test: TestFn): void {
  test('AMQP redelivers an unacknowledged message, and its dead-letter exchange still works', async (t) => {
    const channel = await nodes.amqp();
    const job = await take(channel, 'jobs');
    t.like(job, {
      content: Buffer.from('unacked'),
      fields: { redelivered: true },
      properties: { headers: { pages: 2 } },
    });
    channel.reject(job, false);
    for (const body of ['rejected', 'unacked'])
      t.like(await take(channel, 'graveyard'), {
        content: Buffer.from(body),
        properties: { headers: { 'x-first-death-queue': 'jobs', 'x-first-death-reason': 'rejected' } },
      });
    t.false(await channel.get('jobs'));
  });

  test('AMQP routes through alternate, bound and mapped exchanges, and keeps virtual hosts apart', async (t) => {
    const channel = await nodes.amqp();
    channel.publish('events', 'unknown', Buffer.from('stray'));
    channel.publish('events', 'audit.login', Buffer.from('audited'), { headers: { level: 3 } });
    await nodes.api('POST /topics/invoices/messages', { messages: [{ key: 'due', value: 'after' }] });
    const bodies = [];
    for (const queue of ['strays', 'audit', 'invoices', 'invoices'])
      bodies.push(String((await take(channel, queue)).content));
    t.deepEqual(bodies, ['stray', 'audited', 'before', 'after']);
    t.is(String((await take(await nodes.amqp('tenant'), 'jobs')).content), 'of the tenant');
    await t.notThrowsAsync(channel.assertQueue('audit', { arguments: { 'x-queue-type': 'quorum' } }));
  });
}

function checkMqtt(test: TestFn): void {
  const resume = (clientId: string) =>
    until(() => nodes.mqtt(sessionOf(clientId)), { accept: ({ connack }) => connack.reasonCode === 0 });

  test('an MQTT session keeps its backlog, and an unreleased QoS 2 message arrives once', async (t) => {
    const sender = await resume('sender');
    const again = sender.message('home/door', 'open', { qos: 2, messageId: 7, dup: true });
    sender.send(again);
    await sender.next('pubrec');
    sender.ack('pubrel', again);
    t.like(await sender.next('pubcomp'), { messageId: 7, reasonCode: 0 });
    await sender.publish('home/last', 'new');
    const subscriber = await resume('offline');
    t.true(subscriber.connack.sessionPresent);
    t.deepEqual(await subscriber.take(3), ['home/hall=21', 'home/door=open', 'home/last=new']);
  });

  test('a retained message keeps its properties', async (t) => {
    const subscriber = await nodes.mqtt();
    await subscriber.subscribe('home/hall');
    t.like(await subscriber.next('publish'), {
      retain: true,
      payload: Buffer.from('21'),
      properties: { userProperties: { unit: 'C' } },
    });
  });

  test('a mapped topic and a shared subscription keep their messages', async (t) => {
    await nodes.api('POST /topics/readings/messages', { messages: [{ key: 'cellar', value: '9' }] });
    t.deepEqual(await (await resume('mapped')).take(2), ['sensors/roof=4', 'sensors/cellar=9']);
    t.deepEqual(await (await resume('worker')).take(), ['tasks=shared']);
  });

  test('the will of a client that was connected is published', async (t) => {
    t.deepEqual(await (await resume('mourner')).take(), ['wills/doomed=gone']);
  });
}
