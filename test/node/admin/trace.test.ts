/** Traces messages of a real node through groups, queues, AMQP queues and MQTT sessions. */
import { setTimeout } from 'node:timers/promises';
import anyTest from 'ava';
import type { RecipientTrace } from '../../../src/admin/trace/tracer.ts';
import { open } from '../../support/amqp/harness.ts';
import { apiClient, basic } from '../../support/http.ts';
import { persistent, Wire } from '../../support/mqtt-wire.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const secure = await secureNode({ 'tls.except': 'admin,kafka,amqp,mqtt', 'amqp.port': 0, 'mqtt.port': 0 });
const url = `http://127.0.0.1:${secure.node.admin.port}`;
const api = apiClient(url, basic('admin', PASSWORD));
const client = await secure.open({ user: 'admin', password: PASSWORD, clientId: 'worker-1' });
anyTest.after.always(() => secure.stop());
const admin = client.admin();
const portOf = (listener: string) => secure.node.listeners?.find(({ name }) => name === listener)?.port as number;
const send = (topic: string, key: string, headers = {}) => client.producer().send({ topic, key, value: key, headers });
/** A trace compares a message's timestamp with the time of a binding. */
const nextMillisecond = () => setTimeout(2);

async function trace(topic: string, key: string, as = api): Promise<Record<string, RecipientTrace>> {
  const { items } = await as(`GET /topics/${topic}/trace?key=${encodeURIComponent(key)}`);
  return Object.fromEntries(items.at(-1).recipients.map((recipient: RecipientTrace) => [recipient.name, recipient]));
}

const reaches = (topic: string, key: string, name: string, state: string): Promise<RecipientTrace> =>
  until(`${key} to be ${state} in ${name}`, async () => {
    const recipient = (await trace(topic, key))[name];
    return recipient?.state === state && !recipient.reason?.includes('being moved') ? recipient : undefined;
  });

test("a queue's messages are traced through leases, retries, dead letters and a redrive", async (t) => {
  await send('jobs', 'before');
  await admin.queues.declare('work', { topics: 'jobs', from: 'end', filter: "kind <> 'other'" });
  for (const key of ['acked', 'rejected', 'retried', 'leased', 'waiting']) await send('jobs', key, { kind: 'job' });
  await send('jobs', 'filtered', { kind: 'other' });
  await using queue = client.queue({ queue: 'work', topics: 'jobs' });
  const [acked, rejected, retried] = await queue.receive({ messagesMax: 4 });
  await acked?.ack();
  await rejected?.reject('no such mailbox');
  await retried?.nack({ delayMs: 3_600_000, error: 'try later' });

  t.like(await reaches('jobs', 'rejected', 'work', 'dead-lettered'), {
    reason: 'rejected',
    error: 'no such mailbox',
    copy: { topic: 'work.dlq', offset: 0 },
  });
  const stateOf = async (key: string) => (await trace('jobs', key)).work;
  t.like(await stateOf('acked'), { state: 'acknowledged' });
  t.like(await stateOf('retried'), { state: 'retrying', deliveries: 1, error: 'try later' });
  t.like(await stateOf('leased'), { state: 'leased', holder: { clientId: 'worker-1', user: 'admin' } });
  t.like(await stateOf('waiting'), { state: 'waiting' });
  t.like(await stateOf('filtered'), { state: 'skipped' });

  const { workers, oldestTimestamp } = await admin.queues.describe('work');
  t.like(workers, [{ clientId: 'worker-1', protocol: 'native', leased: 1 }, undefined]);
  t.is(oldestTimestamp, retried?.timestamp);

  await admin.queues.alter('work', { filter: '' });
  t.regex(String((await stateOf('before'))?.reason), /before the queue starts/);
  await admin.deadLetters.redrive('work');
  t.like(await stateOf('rejected'), { state: 'waiting', copy: { topic: 'work.retry' } });
  await admin.queues.purge('work');
  t.like(await stateOf('acked'), { state: 'unknown', possible: ['acknowledged', 'dropped'] });
});

test('a queue has no workers once their connections have closed', async (t) => {
  const worker = await secure.open({ user: 'admin', password: PASSWORD });
  await worker.queue({ queue: 'idle', topics: 'nothing' }).receive({ waitMs: 0 });
  const workerCount = async () => (await admin.queues.list()).find(({ name }) => name === 'idle')?.workerCount;
  t.is(await workerCount(), 1);
  await worker.close();
  await until('the worker to leave', async () => (await workerCount()) === 0);
});

test("a group's messages are traced through its offsets, retries and dead letters", async (t) => {
  for (const key of ['read', 'retried', 'rejected', 'unread']) await send('events', key);
  const consumer = client.consumer({ group: 'billing', topics: ['events'], from: 'begin', retry: true });
  for await (const message of consumer) {
    if (message.text() === 'retried') await consumer.retry(message, { delayMs: 3_600_000, error: 'later' });
    if (message.text() !== 'rejected') continue;
    await consumer.reject(message, 'never');
    break;
  }
  await consumer.close();
  await admin.resetGroup('billing', 'events', { offset: 3 });
  t.like(await reaches('events', 'rejected', 'billing', 'dead-lettered'), { error: 'never' });
  t.like((await trace('events', 'read')).billing, { kind: 'group', state: 'acknowledged' });
  t.like((await trace('events', 'retried')).billing, { state: 'retrying', error: 'later' });
  t.like((await trace('events', 'unread')).billing, { state: 'waiting' });

  await admin.queues.declare('billing', { topics: 'events' });
  const { items } = await api('GET /topics/events/trace?key=read');
  t.like(items[0].recipients, [{ kind: 'group' }, { kind: 'queue' }]);
  await admin.queues.delete('billing');
});

test('an AMQP message is traced in each queue that it reaches', async (t) => {
  const { channel } = await open(t, portOf('amqp'), { username: 'admin', password: PASSWORD });
  await channel.assertExchange('dlx', 'fanout');
  const queues = { audit: {}, mail: { deadLetterExchange: 'dlx' }, brief: { messageTtl: 1 }, held: {}, unbound: {} };
  for (const [name, options] of Object.entries(queues)) {
    await channel.assertQueue(name, options);
    await channel.bindQueue(name, 'amq.topic', 'order.*');
  }
  await channel.assertQueue('unrelated');
  await nextMillisecond();
  for (const key of ['order.1', 'order.2']) channel.publish('amq.topic', key, Buffer.from(key));
  await channel.waitForConfirms();
  await channel.unbindQueue('unbound', 'amq.topic', 'order.*');
  await channel.assertQueue('late');
  await channel.bindQueue('late', 'amq.topic', '#');
  const take = async (queue: string) => (await channel.get(queue)) as Parameters<typeof channel.ack>[0];
  channel.ack(await take('audit'));
  channel.ack(await take('mail'));
  channel.reject(await take('mail'), false);
  await take('held');

  const at = async (offset: number) => {
    const { items } = await api(`GET /topics/amqp/trace?key=order.${offset}&limit=1`);
    return Object.fromEntries(items[0].recipients.map(({ name, state }: RecipientTrace) => [name, state]));
  };
  await until('the dead letter and the expiry', async () => {
    const { mail, brief } = await at(2);
    return mail === 'dead-lettered' && brief === 'expired';
  });
  t.deepEqual(await at(1), {
    audit: 'acknowledged',
    mail: 'acknowledged',
    brief: 'expired',
    held: 'leased',
    unbound: 'waiting',
    late: 'skipped',
  });
});

test('an MQTT message is traced in each session that subscribes to it', async (t) => {
  const connect = (clientId: string) =>
    Wire.connect(portOf('mqtt'), { ...persistent(clientId), username: 'admin', password: Buffer.from(PASSWORD) });
  const [online, offline, lossy, other] = await Promise.all(['online', 'offline', 'lossy', 'other'].map(connect));
  await online?.subscribe('home/#', { qos: 1 });
  await offline?.subscribe('home/+', { qos: 1 });
  await offline?.subscribe('$share/pool/home/#', { qos: 1 });
  await lossy?.subscribe('home/#', { qos: 0 });
  await other?.subscribe('shed/#', { qos: 1 });
  await offline?.disconnect();
  await nextMillisecond();
  await other?.publish('home/lamp', 'on', { qos: 1 });
  await online?.take();
  await reaches('mqtt', 'home/lamp', 'online', 'acknowledged');
  await online?.disconnect();
  const states = Object.values(await trace('mqtt', 'home/lamp')).map(({ name, state }) => [name, state]);
  t.deepEqual(Object.fromEntries(states), {
    online: 'acknowledged',
    offline: 'waiting',
    lossy: 'unknown',
    '$share/pool/home/#': 'waiting',
  });
  await Promise.all([lossy?.disconnect(), other?.disconnect()]);
});

test('a trace shows only the recipients and dead letters that the user may see', async (t) => {
  await secure.addUser('reader', 'read topic jobs', 'read topic events', 'read topic mqtt', 'read topic amqp');
  await secure.addUser('partial', 'read topic events', 'describe group billing');
  const [reader, partial] = ['reader', 'partial'].map((user) => apiClient(url, basic(user, PASSWORD)));
  for (const [topic, key] of Object.entries({ jobs: 'acked', events: 'read', mqtt: 'home/lamp', amqp: 'order.1' }))
    t.deepEqual(await trace(topic, key, reader), {}, topic);
  const { billing } = await trace('events', 'rejected', partial);
  t.like(billing, { state: 'unknown', error: undefined, copy: undefined });
});

test('a message is selected by its offset, and a delayed one is listed with its due time', async (t) => {
  t.like(await api('GET /topics/events/trace?partition=0&offset=1'), {
    items: [{ key: 'retried', replicas: [{ node: 1, stored: true }] }, undefined],
  });
  t.like(await api('GET /topics/events/trace?partition=0&offset=99'), { items: [undefined] });
  for (const query of ['', 'offset=1', 'partition=1&offset=0'])
    t.like(await api.attempt(`GET /topics/events/trace?${query}`), { status: 400 });
  const { deliverAt } = await client.schedule({ topic: 'events', key: 'later', value: 'x' }, { delayMs: 3_600_000 });
  t.like(await api('GET /topics/events/trace?key=later'), { items: [undefined], delayed: [{ deliverAt }] });
});
