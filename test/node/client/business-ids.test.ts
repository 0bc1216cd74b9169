/** Moves a business id between two standalone nodes. */
import test, { type ExecutionContext } from 'ava';
import mqtt from 'mqtt';
import { BusinessId, CallboardError, type Client, connect } from '../../../src/client/index.ts';
import { moveUnderLoad } from '../../support/client/business-ids.ts';
import { embedded, valuesIn } from '../../support/client/embedded.ts';
import { messagesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { until } from '../../support/until.ts';

const west = await embedded({ 'rocketmq.enabled': true, 'rocketmq.port': 0 });
const east = await embedded();
test.after.always(() => Promise.all([west.stop(), east.stop()]));

test('an id moves under load, with a backlog and a late sender, and each message arrives once', (t) =>
  moveUnderLoad(t, west, east));

test('unknown ids, invalid targets and handler errors are reported', async (t) => {
  await using id = new BusinessId(east.client, 'errors');
  await t.throwsAsync(id.move({ server: west.server, topic: 'not valid' }), { code: 'INVALID_NAME' });
  const unplaced = await t.throwsAsync(id.send({}), { instanceOf: CallboardError, message: /has no location/ });
  t.regex(unplaced.hint, /business move/);
  await id.move({ server: west.server });
  await east.client.producer().send({ topic: 'business.errors', value: 'not a move' });
  await id.send({ value: 'poison' });
  await id.move({ server: east.server });
  await t.throwsAsync(id.retire(), { message: /no group has/ });
  await t.throwsAsync(
    id.consume({ group: 'errors' }, (message) => void message.json()),
    { message: /not valid JSON/ },
  );
  t.like((await id.retire({ force: true, dryRun: true })).effects, [{ kind: 'group', name: 'errors', dropped: 1 }]);
  t.is((await id.locations()).length, 2);
  await id.retire({ force: true });
  t.is((await id.locations()).length, 1);
});

test('a send that waits for a lost cluster fails when that is retired', async (t) => {
  const lost = await embedded();
  await using id = new BusinessId(east.client, 'lost', { producer: { deliveryTimeoutMs: 600_000 } });
  await id.move({ server: lost.server });
  await id.send({ value: 'stored' });
  await lost.stop();
  const failed = t.throwsAsync(id.send({ value: 'waiting' }), { code: 'CLOSED' });
  await id.move({ server: east.server });
  await id.retire({ force: true });
  await failed;
  await id.send({ value: 'moved' });
  t.deepEqual(await valuesIn(east.client, 'lost'), ['moved']);
});

const admin = west.client.admin();

/** An id that has moved from the west, where its topic is still empty. */
async function moved(t: ExecutionContext, topic: string, to = { server: east.server, topic }) {
  const id = new BusinessId(east.client, topic);
  t.teardown(() => id.close());
  await id.move({ server: west.server });
  await id.move(to);
  const outcome = (): Promise<string> =>
    id.retire().then(
      () => 'retired',
      ({ message }) => message,
    );
  return {
    id,
    /** Waits until the refusal names only this. */
    owes: (left: string) =>
      until(left, async () => {
        const text = await outcome();
        t.not(text, 'retired');
        return text.endsWith(`is not drained: ${left}`);
      }),
    retires: () => t.notThrowsAsync(until('the drain', async () => (await outcome()) === 'retired')),
  };
}

test('retire waits for a retry, for its handler, and for its dead letter', async (t) => {
  const { id, owes, retires } = await moved(t, 'retried');
  const proceed = Promise.withResolvers<void>();
  let attempts = 0;
  const options = { group: 'billing', autoCommitMs: 20, retry: { backoff: '1h', deliveriesMax: 2 }, onError() {} };
  void id.consume(options, async () => {
    if (++attempts === 2) await proceed.promise;
    if (attempts < 3) throw new Error('busy');
  });
  await west.client.producer().send({ topic: 'retried', value: 'order' });
  await owes('delayed or half messages wait for billing.retry');
  for (const { handle } of await admin.scheduled.list({ topic: 'billing.retry' }))
    await admin.scheduled.reschedule(handle, { delayMs: 0 });
  await owes('group billing has not consumed all of billing.retry');
  proceed.resolve();
  await owes('billing has dead letters to redrive or delete');
  await admin.deadLetters.redrive('billing');
  await retires();
  t.is(attempts, 3);
});

test('retire does not wait for a retry that the consumers still get', async (t) => {
  const { id, retires } = await moved(t, 'renamed', { server: west.server, topic: 'renamed-2' });
  const options = { group: 'renamed', autoCommitMs: 20, retry: { backoff: '1h' }, onError() {} };
  void id.consume(options, () => Promise.reject(new Error('busy')));
  await west.client.producer().send({ topic: 'renamed', value: 'order' });
  await retires();
});

test('retire waits for delayed, repeating and half messages, and for an open transaction', async (t) => {
  const message = { topic: 'pending', value: 'x' };
  const { id, owes, retires } = await moved(t, 'pending');
  const { handle } = await west.client.schedule(message, { delayMs: '1h' });
  await owes('delayed or half messages wait for pending');
  await admin.scheduled.cancel(handle);
  const { name } = await west.client.schedule(message, { everyMs: '1h' });
  await owes('pending has repeating messages to remove');
  await admin.repeats.remove('pending', name);
  const half = await west.client.halfMessages({ group: 'pending', check: () => 'unknown' }).prepare(message);
  await owes('delayed or half messages wait for pending');
  await half.rollback();
  void id.consume({ group: 'pending', autoCommitMs: 20 }, () => {});
  await west.client.transactionalProducer({ transactionalId: 'pending' }).transaction(async (transaction) => {
    await transaction.send(message);
    await owes('group pending has not consumed all of pending');
  });
  await retires();
});

test('retire waits for a due message that its topic refuses', async (t) => {
  const { owes } = await moved(t, 'stuck');
  const { handle } = await west.client.schedule({ topic: 'stuck', value: 'x'.repeat(50_000) }, { delayMs: '1h' });
  await admin.alterTopic('stuck', { settings: { batchBytesMax: 20_000 } });
  await admin.scheduled.reschedule(handle, { delayMs: 0 });
  await until(async () => (await admin.scheduled.count({ topic: 'stuck' })).length === 0);
  await owes('delayed or half messages wait for stuck');
});

for (const [topic, settings] of [
  ['queued', {}],
  ['indexed', { priorityMax: 3 }],
] as const)
  test(`retire waits for the waiting and leased messages of the queue ${topic}`, async (t) => {
    const { owes, retires } = await moved(t, topic);
    await admin.queues.declare(topic, { topics: topic, settings });
    await west.client.producer().send({ topic, value: 'task' });
    await owes(`queue ${topic} has unfinished messages`);
    await using worker = west.client.queue({ queue: topic, topics: topic });
    const [leased] = await worker.receive();
    await owes(`queue ${topic} has unfinished messages`);
    await leased?.ack();
    await retires();
  });

/** Creates a group without members, by consuming a message of the topic. */
async function createGroup(client: Client, group: string, topics: string): Promise<void> {
  await using consumer = client.consumer({ group, topics, from: 'begin' });
  await new Promise((resolve, reject) => consumer.run(resolve).catch(reject));
}

test('retire passes the markers and aborted records that a group has not committed', async (t) => {
  const message = { topic: 'marked', partition: 0, value: 'x' };
  const { owes, retires } = await moved(t, 'marked');
  const producer = west.client.transactionalProducer({ transactionalId: 'marked' });
  await producer.transaction((transaction) => transaction.send(message));
  await t.throwsAsync(
    producer.transaction((transaction) => transaction.send(message).then(() => Promise.reject(new Error('no')))),
  );
  await createGroup(west.client, 'marked', 'marked');
  await admin.resetGroup('marked', 'marked', 'begin');
  await owes('group marked has not consumed all of marked');
  await admin.resetGroup('marked', 'marked', { offset: 1 }, { partitions: [0] });
  await retires();
});

test('retire waits for an MQTT session, and for the queues and groups that its user cannot see', async (t) => {
  const password = 'a-long-enough-password';
  const site = await embedded(
    { 'auth.enabled': true, 'admin.password': password, 'mqtt.port': 0 },
    { user: 'admin', password },
  );
  t.teardown(site.stop);
  const [root, access, login] = [site.client.admin(), site.client.access(), { user: 'op', password }];
  await root.createTopic('before', { partitions: 2, settings: { mqttPrefix: 'before' } });
  await access.addUser('op', { password });
  await access.addRules([
    { user: 'op', effect: 'allow', action: 'all', type: 'topic', name: 'b', prefix: true, address: '*' },
    { user: 'op', effect: 'allow', action: 'describe', type: 'group', name: 'seen', prefix: false, address: '*' },
  ]);
  await using operator = await connect({ server: site.server, ...login });
  await using id = new BusinessId(operator, 'hidden', {
    connectOptions: (server) => (server === east.server ? {} : login),
  });
  for (const topic of ['before', 'behind']) await id.move({ server: site.server, topic });
  const port = site.node.listeners?.find(({ name }) => name === 'mqtt')?.port;
  const session = (clean: boolean) =>
    mqtt.connectAsync(`mqtt://127.0.0.1:${port}`, { clientId: 'device', clean, username: 'admin', password });
  const device = await session(false);
  await device.subscribeAsync('before/#', { qos: 1 });
  await device.endAsync();
  await site.client.producer().send({ topic: 'before', key: 'k', value: 'x' });
  await createGroup(site.client, 'seen', 'before');
  await root.resetGroup('seen', 'before', 'end');
  const refused = () => t.throwsAsync(id.retire(), { message: /an MQTT session, .* has not consumed all of before$/ });
  await refused();
  await (await session(true)).endAsync();
  await root.queues.declare('unseen-queue', { topics: 'before', from: 'begin' });
  await refused();
  await root.queues.delete('unseen-queue');
  await createGroup(site.client, 'unseen', 'before');
  await root.resetGroup('unseen', 'before', 'begin');
  await refused();
  await root.deleteGroup('unseen');
  await until(() => id.retire().then(() => true), { retryErrors: true });

  // A move to another cluster also leaves the retry and dead-letter topics behind.
  await id.move({ server: east.server, topic: 'beyond' });
  const unchecked = () => t.throwsAsync(id.retire(), { message: /retries or dead letters may be left(?!.*unseen)/ });
  await root.createTopic('elsewhere.dlq');
  await createGroup(site.client, 'elsewhere', 'before');
  await createGroup(site.client, 'unseen', 'before');
  for (const group of ['seen', 'unseen']) await root.resetGroup(group, 'behind', 'end');
  for (const topic of ['seen.retry', 'unseen.dlq', '.RETRY.unseen', '.DLQ.unseen']) {
    await root.createTopic(topic);
    await unchecked();
    await root.deleteTopic(topic);
  }
  await root.queues.declare('unseen-queue', { topics: 'behind', settings: { deadLetterTopic: 'before' } });
  await unchecked();
  await root.queues.delete('unseen-queue');
  await id.retire();
});

test('retire waits until a group has consumed the dead letters of a RocketMQ group', async (t) => {
  const { owes, retires } = await moved(t, 'rocket');
  const wire = await Remoting.open(portOf(west.node));
  t.teardown(() => wire.socket.destroy());
  await wire.send('rocket', 'order');
  const offset = messagesOf(await wire.pull('rocket'))[0]?.physical ?? '';
  await wire.request(36, { group: 'rocket', offset, delayLevel: -1 });
  await wire.request(15, { consumerGroup: 'rocket', topic: 'rocket', queueId: 0, commitOffset: 1 });
  await owes('no group has consumed all dead letters in .DLQ.rocket');
  await wire.request(15, { consumerGroup: 'repair', topic: '%DLQ%rocket', queueId: 0, commitOffset: 1 });
  await retires();
});
