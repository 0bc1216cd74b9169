/** What queues, schedulers and connectors derive from records, across a promotion and a reversal. */

import { setTimeout } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import type { QueueMessage } from '../../../../src/client/index.ts';
import { id, type PartitionIndex } from '../../../../src/model/ids.ts';
import type { NodeOptions } from '../../../../src/node.ts';
import { mirrorSource } from '../../../../src/protocols/kafka/calls/mirror-source.ts';
import { backedUpTopic, contentsOf, start } from '../../../support/backup/support.ts';
import { helpersOf, startConnectorCluster } from '../../../support/connectors/harness.ts';
import { Wire } from '../../../support/kafka/wire.ts';
import { site } from '../../../support/mirror/support.ts';
import { until } from '../../../support/until.ts';

type Site = Awaited<ReturnType<typeof site>>;
const NOW = { idleMs: 0, timeoutMs: 120_000 };
const LATER = { delayMs: 3_600_000 };

const valuesIn = async ({ client }: Site, topic: string, count = 0): Promise<string[]> =>
  (
    await until(`${count} records in ${topic}`, () => contentsOf(client, topic), {
      accept: ({ length }) => length >= count,
      retryErrors: true,
    })
  ).map(({ value }) => value);

async function sites(t: ExecutionContext, options: NodeOptions = {}) {
  const [primary, standby] = await Promise.all([site(options), site(options)]);
  t.teardown(() => standby.stop().then(primary.stop));
  return {
    primary,
    standby,
    async promote() {
      await standby.mirrors.create('over', { from: primary.from });
      await standby.mirrors.promote('over', NOW);
    },
    /** Returns the values that are set aside, by topic. */
    async reverse() {
      const found: Record<string, string[]> = {};
      for (const { topic, into, records } of (await primary.mirrors.reverse('back', { from: standby.from })).setAside) {
        found[topic] = await valuesIn(primary, into);
        t.is(found[topic].length, records);
      }
      return found;
    },
  };
}

/** Settles the next messages of a queue of the topic `work`. */
async function settle(
  { client }: Site,
  queue: string,
  count: number,
  how: (message: QueueMessage) => Promise<unknown>,
) {
  await using worker = client.queue({ queue, topics: 'work' });
  const messages: QueueMessage[] = [];
  await until(async () => messages.push(...(await worker.receive({ waitMs: 500 }))) >= count);
  for (const message of messages) await how(message);
}

test('a reversed queue follows the progress of the promoted side', async (t) => {
  const { primary, standby, promote, reverse } = await sites(t);
  const ready = (count: number) =>
    until(() => primary.admin.queues.describe('pack'), { accept: (queue) => queue.ready === count });
  const waiting = async (): Promise<string> => {
    const { topic } = await primary.admin.describeTopic('work');
    const queue = { name: 'pack', topic: topic.id, partition: id<PartitionIndex>(0) };
    const { messages } = await primary.client.call({ call: 'peekQueue', queue, from: 0, messagesMax: 9 });
    return messages.map(({ value }) => Buffer.from(value ?? [])).join('');
  };
  await primary.send('work', ...'abcde');
  await primary.admin.queues.declare('pack', { topics: ['work'] });
  await promote();
  await settle(standby, 'pack', 5, async (message) => /[ace]/.test(String(message.text())) && message.ack());
  await reverse();
  await standby.send('work', 'f');
  await ready(3);
  t.is(await waiting(), 'bdf');
  await settle(standby, 'pack', 3, async (message) => message.text() !== 'd' && message.ack());
  await ready(1);
  await primary.mirrors.promote('back', NOW);
  t.is(await waiting(), 'd');
});

test("a queue's dead letter is set aside only if the other side lacks its message or its queue", async (t) => {
  const { primary, standby, promote, reverse } = await sites(t);
  const declare = (name: string) =>
    primary.admin.queues.declare(name, { topics: ['work'], settings: { deadLetterTopic: `${name}-failed` } });
  for (const name of ['both', 'own']) await primary.admin.createTopic(`${name}-failed`);
  await primary.send('work', 'rejected', 'waiting');
  await declare('both');
  await promote();
  await declare('own');
  // Two messages with the same offset and value.
  for (const where of [primary, standby]) await where.send('work', 'late');
  for (const name of ['both', 'own']) {
    await settle(primary, name, 3, (message) => message.reject('no'));
    await valuesIn(primary, `${name}-failed`, 3);
  }
  await settle(standby, 'both', 3, async (message) => message.text() !== 'waiting' && message.reject('no'));
  await valuesIn(standby, 'both-failed', 2);
  t.deepEqual(await reverse(), {
    work: ['late'],
    'both-failed': ['late'],
    'own-failed': ['rejected', 'waiting', 'late'],
  });
});

test("a connector's output and dead letters are set aside only if the other side lacks their messages", async (t) => {
  const rule = (topic: string) => ({ from: { topic }, map: 'item', to: { topic: 'totals' } });
  const { primary, standby, promote, reverse } = await sites(t, {
    connectors: { sales: rule('sales'), paused: rule('paused') },
  });
  const sell = (topic: string, ...values: string[]) =>
    primary.client.producer().sendBatch(values.map((value) => ({ topic, value, timestamp })));
  const timestamp = Date.now();
  for (const name of ['sales', 'paused']) {
    await sell(name, '{"item":"first"}', 'bad first');
    await valuesIn(primary, `plugin.connector-${name}.dlq`, 1);
    await primary.admin.pauseConnector(name);
    await sell(name, 'bad copied');
  }
  await sell('sales', '{"item":"tea"}', '{"item":"jam"}');
  await standby.admin.pauseConnector('paused');
  await promote();
  await sell('sales', '{"item":"tea"}', 'bad late');
  for (const name of ['sales', 'paused']) {
    await primary.admin.resumeConnector(name);
    await helpersOf(primary.client).caughtUp(name);
  }
  await valuesIn(standby, 'totals', 4);
  await valuesIn(standby, 'plugin.connector-sales.dlq', 2);
  t.deepEqual(await reverse(), {
    sales: ['{"item":"tea"}', 'bad late'],
    totals: ['tea'],
    'plugin.connector-sales.dlq': ['bad late'],
  });
});

test('adopted ticks and delayed messages are not set aside after the schedulers have compacted', async (t) => {
  const { primary, promote, reverse } = await sites(t);
  const { client, admin } = primary;
  await client.schedule({ topic: 'alarms', value: 'both' }, LATER);
  for (const topic of ['alarms', 'clock'])
    await client.schedule({ topic, value: 'tick' }, { name: 'tick', everyMs: 200 });
  await promote();
  await client.schedule({ topic: 'clock', value: 'own' }, { delayMs: 1 });
  for (const { handle, value } of await admin.scheduled.list({ topic: 'alarms' }))
    if (String(value) === 'both') await admin.scheduled.reschedule(handle, { delayMs: 0 });
  await until(async () =>
    /both.*tick.*own.*tick/.test(`${await valuesIn(primary, 'alarms')}${await valuesIn(primary, 'clock')}`),
  );
  // Each version of a repeating message is a record in its scheduler's log.
  for (const topic of ['alarms', 'clock']) {
    for (let count = 0; count < 300; count++)
      await client.schedule({ topic, value: `${count}`.padEnd(60_000) }, { name: 'filler', everyMs: 20 * 86_400_000 });
    await admin.repeats.remove(topic, 'filler');
  }
  t.deepEqual(await reverse(), { clock: ['own'] });
});

test('a shovel continues in its stream after a promotion', async (t) => {
  const remote = await site({ 'amqp.port': 0 });
  t.teardown(remote.stop);
  const url = `amqp://guest:guest@127.0.0.1:${remote.node.listeners?.find(({ name }) => name === 'amqp')?.port}`;
  const connection = await connectAmqp(url);
  t.teardown(() => connection.close());
  const channel = await connection.createChannel();
  await channel.assertQueue('log', { arguments: { 'x-queue-type': 'stream' } });
  const { primary, standby, promote } = await sites(t, {
    connectors: { in: { from: { amqp: { url, queue: 'log' } }, to: { topic: 'log' } } },
  });
  await valuesIn(standby, 'log');
  await standby.admin.pauseConnector('in');
  await standby.admin.deleteTopic('log');
  for (const text of 'ab') channel.sendToQueue('log', Buffer.from(text));
  await valuesIn(primary, 'log', 2);
  await primary.admin.pauseConnector('in');
  await promote();
  channel.sendToQueue('log', Buffer.from('c'));
  await standby.admin.resumeConnector('in');
  t.deepEqual(await valuesIn(standby, 'log', 3), [...'abc']);
});

test('a new copy gets the time at which its source has grown', async (t) => {
  const { primary, standby, promote } = await sites(t);
  await primary.admin.createTopic('grown');
  await primary.admin.alterTopic('grown', { partitions: 2 });
  await promote();
  const { grownAt } = await backedUpTopic(t, primary.client, 'grown');
  t.truthy(grownAt);
  t.like(await backedUpTopic(t, standby.client, 'grown'), { grownAt });
});

/** Waits until a mirror would be told that these connectors read the topic `sales`. */
async function registered(kafkaPort: number, ...names: string[]): Promise<void> {
  const wire = await Wire.connect(kafkaPort);
  const request = { action: 'topics', names: ['sales'], version: '', log: 0, offset: 0 };
  await until(
    async () => JSON.parse(new TextDecoder().decode((await wire.request(mirrorSource, 0, request))?.body))[0].consumers,
    {
      accept: (groups) => groups.join() === names.map((name) => `plugin.connector-${name}`).join(),
      retryErrors: true,
    },
  ).finally(() => wire.end());
}

const copiers = (...names: string[]) =>
  Object.fromEntries(names.map((name) => [name, { from: { topic: 'sales' }, to: { topic: name } }]));

test('a removed connector no longer holds back its namesake on a standby, unlike a paused one', async (t) => {
  let node = await start(t, { connectors: copiers('gone', 'paused') });
  await node.admin.createTopic('sales');
  await registered(node.kafkaPort, 'gone', 'paused');
  await node.admin.pauseConnector('paused');
  for (const names of [['paused'], []]) {
    await node.stop();
    node = await start(t, { data: node.data, ...(names.length > 0 && { connectors: copiers(...names) }) });
    await t.notThrowsAsync(registered(node.kafkaPort, ...names));
  }
});

test('a connector stays registered while a node that may have it is down', async (t) => {
  const { cluster, admin } = await startConnectorCluster(t, (node) => copiers(node === 3 ? 'third' : 'others'));
  const port = Number(cluster.brokers[0]?.split(':')[1]);
  await admin.createTopic('sales');
  await registered(port, 'others', 'third');
  for (const node of [3, 2]) await cluster.kill(node);
  await cluster.restart(2);
  // Long enough for the restarted node's first check and its retry.
  await setTimeout(13_000);
  await t.notThrowsAsync(registered(port, 'others', 'third'));
});
