/** A ban or a missing right delays messages. They stay unreadable, keep their order, and can be listed and discarded. */

import type { ConfirmChannel } from 'amqplib';
import test from 'ava';
import { rule } from '../../support/secure-node.ts';
import { fetchAll } from '../../support/security/model/operations.ts';
import { until } from '../../support/until.ts';
import { nodeWithAccounts } from '../../support/waits/accounts.ts';

const { admin, client, access, userWith } = await nodeWithAccounts({
  'amqp.port': 0,
  'mqtt.port': 0,
  'scheduler.checkIntervalMs': 10,
  'scheduler.checksMax': 2,
});
let root: ConfirmChannel;
test.before(async () => {
  // With several partitions, some queues are at secondaries.
  await client.admin().createTopic('amqp', { partitions: 3 });
  root = await admin.channel();
});
const { scheduled } = client.admin();
const reasonsOf = async (name: string) =>
  (await access.delegations({ name })).items.flatMap((one) => one.refusal ?? []);
const countOf = async (queue: string) => (await root.checkQueue(queue)).messageCount;

async function publish(exchange: string, values: readonly string[], options = {}): Promise<void> {
  for (const value of values) root.publish(exchange, value.charAt(0), Buffer.from(value), options);
  await root.waitForConfirms();
}

async function take(queue: string, count: number): Promise<string[]> {
  const values: string[] = [];
  const { consumerTag } = await root.consume(queue, (one) => values.push(String(one?.content)), { noAck: true });
  await until(() => values.length >= count);
  await root.cancel(consumerTag);
  return values;
}

test.serial(
  'messages for refused bindings are unreadable, listed, and delivered in order when the right is back',
  async (t) => {
    const queues = ['a', 'b', 'c', 'd'].map((name) => `orders.${name}`);
    const user = await userWith('all queue', 'read exchange orders');
    const channel = await user.channel();
    await root.assertExchange('orders', 'direct');
    for (const queue of queues) {
      await channel.assertQueue(queue);
      for (const key of ['x', 'y']) await channel.bindQueue(queue, 'orders', key);
    }
    await access.removeRules([rule(user.name, 'read exchange orders')]);
    const values = Array.from({ length: 60 }, (_, index) => (index % 3 === 0 ? 'x' : 'y') + index);
    await publish('orders', values.slice(0, 30));
    for (const queue of queues) {
      t.false(await channel.get(queue));
      t.regex(String(await reasonsOf(queue)), /20 withheld: user \S+ has no read right on exchange orders/);
      const deletion = (await admin.channel()).deleteQueue(queue, { ifEmpty: true });
      await t.throwsAsync(deletion, { message: /not empty/ });
    }
    await access.addRules([rule(user.name, 'read exchange orders')]);
    await publish('orders', values.slice(30));
    for (const queue of queues) t.deepEqual(await take(queue, values.length), values);
  },
);

test.serial('removing a refused binding reveals nothing, and a purge or deletion discards its messages', async (t) => {
  const queues = ['a', 'b', 'c', 'd'].map((name) => `news.${name}`);
  const user = await userWith('all queue', 'read exchange news');
  const channel = await user.channel();
  await root.assertExchange('news', 'fanout');
  for (const queue of queues) await channel.bindQueue((await channel.assertQueue(queue)).queue, 'news', '');
  await access.ban({ type: 'user', name: user.name });
  await publish('news', ['one', 'two']);
  for (const [index, queue] of queues.entries()) {
    await root.unbindQueue(queue, 'news', '');
    t.regex(String(await reasonsOf(queue)), /2 withheld: .* was removed/);
    t.is(await countOf(queue), 0);
    if (index < 3) t.is((await root.purgeQueue(queue)).messageCount, 2);
    else await root.deleteQueue(queue);
    t.deepEqual(await reasonsOf(queue), []);
  }
});

test.serial(
  'a message for a delayed exchange waits for its binding, and is sent for the user who takes that over',
  async (t) => {
    const user = await userWith('all exchange');
    await root.assertExchange('front', 'fanout');
    await root.assertExchange('slow', 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
    await root.bindQueue((await root.assertQueue('late')).queue, 'slow', '');
    await (await user.channel()).bindExchange('slow', 'front', '');
    await access.deleteUser(user.name);
    await publish('front', ['text'], { headers: { 'x-delay': 1 } });
    t.regex(String(await reasonsOf('slow')), /1 withheld/);
    const { dependents } = await client.admin().dependents('topic', 'amqp');
    t.like(dependents, [{ kind: 'amqp queue', name: 'slow (delayed exchange)', unconsumed: 1 }]);
    await access.assign('admin', { type: 'exchange', name: 'slow' });
    t.deepEqual(await take('late', 1), ['text']);
  },
);

test.serial(
  "a mapped topic's records wait for AMQP queues and MQTT sessions while the mapping is refused",
  async (t) => {
    const user = await userWith('all topic', 'all exchange doors', 'all mqtt doors/#');
    await root.assertExchange('doors', 'fanout');
    await user.http('POST /topics', { name: 'doors', settings: { amqpExchange: 'doors', mqttPrefix: 'doors' } });
    await root.bindQueue((await root.assertQueue('doors')).queue, 'doors', '');
    const device = await admin.mqtt();
    await device.subscribe('#', { qos: 1 });
    const send = (value: string) => client.producer().send({ topic: 'doors', key: 'a', value });
    const rules = ['all exchange doors', 'all mqtt doors/#'].map((right) => rule(user.name, right));
    await access.removeRules(rules);
    await send('1');
    await until(async () => /1 withheld/.test(String(await reasonsOf('doors'))));
    await (await admin.mqtt()).publish('other', 'passes');
    t.deepEqual(await device.take(), ['other=passes']);
    t.is(await countOf('doors'), 0);
    await access.addRules(rules);
    await send('2');
    t.deepEqual(await take('doors', 2), ['1', '2']);
    t.deepEqual(await device.take(2), ['doors/a=1', 'doors/a=2']);
  },
);

test.serial(
  "a refused sender's delayed messages keep their handles and order, and do not hold up others",
  async (t) => {
    const topic = 'reminders';
    await client.admin().createTopic(topic);
    const user = await userWith(`write topic ${topic}`);
    const sender = await user.native();
    const handles: string[] = [];
    for (const value of ['first', 'cancelled', 'second'])
      handles.push((await sender.schedule({ topic, value }, { delayMs: '1h' })).handle);
    await access.removeRules([rule(user.name, `write topic ${topic}`)]);
    for (const [at, handle] of handles.entries()) handles[at] = (await scheduled.reschedule(handle, { at: 1 })).handle;
    await client.schedule({ topic, value: 'other' }, { delayMs: 1 });
    await until(async () => (await fetchAll(admin, topic)).includes('other'));
    t.deepEqual(
      (await scheduled.list({ topic })).map(({ handle }) => handle),
      handles,
    );
    t.regex(String(await reasonsOf(topic)), /has no write right/);
    await scheduled.cancel(handles[1] as string);
    await access.addRules([rule(user.name, `write topic ${topic}`)]);
    const stored = await until(() => fetchAll(admin, topic), { accept: (text) => text.includes('second') });
    t.deepEqual(stored.match(/other|first|cancelled|second/g), ['other', 'first', 'second']);
  },
);

test.serial(
  'a transactional message outlasts its check-backs, and its commit waits for the rights of its sender',
  async (t) => {
    const topic = 'payments';
    await client.admin().createTopic(topic);
    const user = await userWith(`write topic ${topic}`, 'write transaction shop');
    const producer = (await user.native()).halfMessages({ group: 'shop', check: () => 'unknown', pollMs: 3_600_000 });
    await producer.prepare({ topic, value: 'paid' }, { checkAfterMs: 50 });
    await producer.close();
    await access.removeRules([rule(user.name, 'write transaction shop')]);
    const claim = async () => (await client.call({ call: 'claimChecks', group: 'shop' })).checks[0];
    const {
      id,
      partition,
      topic: topicId,
    } = (await until(claim, { accept: (check) => check?.attempt === 2 })) ?? t.fail();
    await client.schedule({ topic, value: 'later' }, { delayMs: 30 });
    await until(async () => (await fetchAll(admin, topic)).includes('later'));
    t.is(await claim(), undefined);
    const commit = { call: 'resolveMessage', topic: topicId, partition, id, group: 'shop', commit: true } as const;
    t.like(await client.call(commit), { committed: true });
    t.regex(String(await reasonsOf(topic)), /no write right on transaction shop/);
    t.is((await scheduled.list({ topic })).length, 1);
    await access.addRules([rule(user.name, 'write transaction shop')]);
    await until(async () => (await fetchAll(admin, topic)).includes('paid'));
  },
);
