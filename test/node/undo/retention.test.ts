/** A shortened retention hides records at once, and can be taken back. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import amqplib from 'amqplib';
import anyTest from 'ava';
import mqtt from 'mqtt';
import { connect } from '../../../src/client/index.ts';
import { id, type Offset, type PartitionIndex } from '../../../src/model/ids.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { recordsIn, runCli, site } from '../../support/mirror/support.ts';
import { freePort, TestNode } from '../../support/node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const node = await site();
const { admin, client } = node;
anyTest.after.always(() => node.stop());

const run = (words: string) => runCli([...words.split(' '), '--server', node.server]);
const undoOf = ({ text }: { text: string }) => /callboard (undo apply \w+)/.exec(text)?.[1] ?? `no undo in: ${text}`;
const beginOf = async (topic: string) => (await admin.offsets(topic, 'begin'))[0]?.offset;
const startsAt = (topic: string, offset: number) =>
  until(`${topic} to start at ${offset}`, async () => (await beginOf(topic)) === offset);

async function hasKey(topic: string, key: string) {
  for await (const _ of client.find({ topic, key })) return true;
  return false;
}

/** Creates a topic with the records a, b and c, which are older than the short retentions of these tests. */
async function aged(topic: string, settings: Partial<TopicSettings> = {}) {
  await admin.createTopic(topic, { settings });
  await client.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic, key: value, value })));
  await sleep(50);
}

test('the records vanish at once, and the undo brings them and the inherited setting back', async (t) => {
  await aged('clicks', { keyIndex: true, keepUnconsumed: false });
  await admin.queues.declare('count', { topics: 'clicks' });
  const { id: topic } = (await admin.describeTopic('clicks')).topic;
  const offsets = [{ topic, partition: id<PartitionIndex>(0), offset: id<Offset>(1) }];
  for (const group of ['billing', 'idle']) await client.call({ call: 'commit', group, member: '', epoch: -1, offsets });
  const mistake = await run('topic alter clicks --set retentionMs=7');
  t.regex(mistake.text, /Deletes 3 messages/);
  t.is(await beginOf('clicks'), 3);
  t.deepEqual(await recordsIn(client, 'clicks'), []);
  t.false(await hasKey('clicks', 'a'));
  t.like((await admin.describeTopic('clicks')).partitions[0], { begin: 3, bytes: 0 });
  const [entry] = await admin.undo.list();
  t.like(entry, { action: 'topic alter', subject: 'clicks', messages: 3 });
  t.true((entry?.bytes ?? 0) > 0);
  await admin.queues.purge('count');
  await admin.resetGroup('billing', 'clicks', 'begin');

  const undone = await run(undoOf(mistake));
  t.regex(undone.text, /group billing skipped 2 messages.*"callboard group reset billing --topic clicks/);
  t.notRegex(undone.text, /idle|queue reset/);
  t.deepEqual(await recordsIn(client, 'clicks'), ['0:a', '1:b', '2:c']);
  t.true(await hasKey('clicks', 'a'));
  t.is((await admin.queues.describe('count')).ready, 3);
  await run('config set topics.retentionMs 30d');
  t.is((await admin.describeTopic('clicks')).topic.settings.retentionMs, 30 * 86_400_000);
});

test('a queue without a worker does not count deleted records, and gets them back with the undo', async (t) => {
  await aged('views', { keepUnconsumed: false });
  await admin.queues.declare('tally', { topics: 'views' });
  const mistake = await run('topic alter views --set retentionMs=7');
  t.is((await admin.queues.describe('tally')).ready, 0);
  t.like(JSON.parse((await run('queue counts tally --json')).text), { waiting: 0 });
  await run(undoOf(mistake));
  t.is((await admin.queues.describe('tally')).ready, 3);
});

test('raising the retention again shows no record, and the undo still does', async (t) => {
  await aged('emptied');
  const mistake = await run('topic alter emptied --set retentionMs=7');
  await node.send('emptied', 'd');
  await startsAt('emptied', 4);
  await run('topic alter emptied --set retentionMs=-1');
  t.is(await beginOf('emptied'), 4);
  await run(undoOf(mistake));
  t.is(await beginOf('emptied'), 0);
  t.is((await admin.describeTopic('emptied')).topic.settings.retentionMs, -1, 'the longer retention stays');
});

test('two shortenings are undone newest first, and a deletion of records in between is final', async (t) => {
  await aged('twice');
  const first = await run('topic alter twice --set retentionMs=1h');
  const second = await run('topic alter twice --set retentionMs=7');
  t.is(await node.trim('twice', 1), 0);
  t.true((await run(undoOf(first))).text.includes(undoOf(second)));
  await run(undoOf(second));
  await run(undoOf(first));
  t.deepEqual(await recordsIn(client, 'twice'), ['1:b', '2:c']);
});

test('a topic that a short retention has emptied is kept when it is deleted', async (t) => {
  await aged('both');
  const shortened = await run('topic alter both --set retentionMs=7');
  const deleted = await run('topic delete both --yes');
  t.true((await run(undoOf(shortened))).text.includes(undoOf(deleted)));
  await run(undoOf(deleted));
  await run(undoOf(shortened));
  t.deepEqual(await recordsIn(client, 'both'), ['0:a', '1:b', '2:c']);
});

test('a consumer that may have missed a later record is named, with the command that rewinds it', async (t) => {
  await aged('brief');
  const { id: topic } = (await admin.describeTopic('brief')).topic;
  const commit = (group: string, offset: number) => {
    const offsets = [{ topic, partition: id<PartitionIndex>(0), offset: id<Offset>(offset) }];
    return client.call({ call: 'commit', group, member: '', epoch: -1, offsets });
  };
  await Promise.all([commit('running', 3), commit('stopped', 3)]);
  const mistake = await run('topic alter brief --set retentionMs=7');
  await node.send('brief', 'd');
  await startsAt('brief', 4);
  await commit('running', 4);
  const { text } = await run(undoOf(mistake));
  t.notRegex(text, /stopped/);
  await run(/"callboard (group reset running [^"]+)"/.exec(text)?.[1] ?? text);
  t.like((await admin.describeGroup('running')).partitions, [{ committed: 0 }]);
});

test('a default is undone for all topics that follow it, also for one that was created meanwhile', async (t) => {
  await aged('older');
  const mistake = await run('config set topics.retentionMs 30');
  await aged('newer');
  await Promise.all([startsAt('older', 3), startsAt('newer', 3)]);
  t.is((await run(undoOf(mistake))).code, 0);
  t.deepEqual([await beginOf('older'), await beginOf('newer')], [0, 0]);
  t.regex((await run('config get topics.retentionMs')).text, /30d/);
});

test('a limit on the size, and the end of keepUnconsumed, are undone too', async (t) => {
  await admin.createTopic('large', { settings: { segmentBytes: 2 ** 20 } });
  for (let count = 0; count < 4; count++) await node.send('large', 'x'.repeat(700_000));
  await admin.alterTopic('large', { settings: { retentionBytes: 1 } });
  t.true(((await beginOf('large')) ?? 0) > 0);
  await aged('waiting', { keepUnconsumed: true });
  await admin.queues.declare('slow', { topics: 'waiting' });
  await admin.alterTopic('waiting', { settings: { retentionMs: 7 } });
  t.is(await beginOf('waiting'), 0);
  await admin.alterTopic('waiting', { settings: { keepUnconsumed: false } });
  t.is(await beginOf('waiting'), 3);
  for (const { id } of await admin.undo.list()) await admin.undo.apply(id);
  t.deepEqual([await beginOf('large'), await beginOf('waiting')], [0, 0]);
  t.is((await admin.queues.describe('slow')).ready, 3);
});

test('apply prints the line that takes its shortened retention back', async (t) => {
  await aged('applied');
  const file = join(mkdtempSync(join(tmpdir(), 'callboard-undo-')), 'cluster.json');
  t.teardown(() => rmSync(dirname(file), { recursive: true }));
  writeFileSync(file, JSON.stringify({ topics: [{ name: 'applied', settings: { retentionMs: 7 } }] }));
  const mistake = await run(`apply ${file}`);
  t.is(await beginOf('applied'), 3);
  await run(undoOf(mistake));
  t.is(await beginOf('applied'), 0);
});

test('what is forgotten stays deleted, and a topic with eraseWithinMs keeps nothing', async (t) => {
  await aged('forgotten');
  const mistake = await run('topic alter forgotten --set retentionMs=7');
  await run('topic alter forgotten --set retentionMs=7d');
  await run(undoOf(mistake).replace('apply', 'forget'));
  t.is(await beginOf('forgotten'), 3);
  await aged('private', { eraseWithinMs: 60_000 });
  t.regex((await run('topic alter private --set retentionMs=7')).text, /cannot be undone/);
  t.regex(
    (await run('topic alter forgotten --set cleanup=compact')).text,
    /latest message of each key cannot be undone/,
  );
  t.deepEqual(await admin.undo.list(), []);
});

test('a deleted queue keeps its hidden messages for the undo of both, and forgotten ones do not return', async (t) => {
  for (const [name, settings] of [
    ['ranked', { priorityMax: 3 }],
    ['plain', {}],
  ] as const) {
    await admin.queues.declare(name, { topics: name, settings });
    const holds = (count: number) => until(async () => (await admin.queues.describe(name)).ready === count);
    await node.send(name, 'a');
    const forgotten = await admin.emptyTopic(name);
    await node.send(name, 'b', 'c');
    const emptied = await admin.emptyTopic(name);
    await admin.queues.purge(name);
    await admin.undo.forget(forgotten.undo?.id ?? '');
    await node.send(name, 'd');
    await run(undoOf(await run(`queue delete ${name} --yes`)));
    await holds(1);
    await admin.undo.apply(emptied.undo?.id ?? '');
    await t.notThrowsAsync(holds(3));
  }
});

test('job queues, priorities, AMQP queues and MQTT sessions get back what they had not finished, after a crash', async (t) => {
  const [mqttPort, amqpPort] = [await freePort(), await freePort()];
  const own = await TestNode.start({
    flags: [`--mqtt-port=${mqttPort}`, `--amqp-port=${amqpPort}`, '--mqtt-enabled=true', '--amqp-enabled=true'],
  });
  t.teardown(() => own.dispose());
  await using other = await connect({ server: own.server });
  const { queues, undo } = other.admin();
  const send = (value: string) => other.producer().send({ topic: 'events', key: 'k', value });
  await other
    .admin()
    .createTopic('events', { partitions: 1, settings: { mqttPrefix: 'events', amqpExchange: 'events' } });
  await queues.declare('ranked', { topics: 'events', settings: { priorityMax: 3 } });
  const worker = other.queue({ queue: 'ranked', topics: 'events' });
  const jobs = other.jobs('mails', { onError() {} });

  /** Connects an MQTT session and an AMQP consumer, and finishes messages in all three queues up to this one. */
  async function consumeUpTo(last: string): Promise<string[]> {
    const got = { mqtt: '', amqp: '', ranked: '' };
    const session = mqtt.connect(`mqtt://127.0.0.1:${mqttPort}`, { clientId: 'meter', clean: false });
    session.on('message', (_, value) => Object.assign(got, { mqtt: got.mqtt + value }));
    await session.subscribeAsync('events/#', { qos: 1 });
    const connection = await amqplib.connect(`amqp://127.0.0.1:${amqpPort}`);
    const channel = await connection.createChannel();
    await channel.assertExchange('events', 'topic');
    await channel.assertQueue('audit');
    await channel.bindQueue('audit', 'events', '#');
    await channel.consume('audit', (message) => Object.assign(got, { amqp: got.amqp + message?.content }), {
      noAck: true,
    });
    await send(last);
    while (!got.ranked.endsWith(last))
      for (const message of await worker.receive()) got.ranked += await message.ack().then(() => message.text());
    await until(() => got.mqtt.endsWith(last) && got.amqp.endsWith(last));
    await session.subscribeAsync('events/#', { qos: 1 });
    await Promise.all([session.endAsync(), connection.close()]);
    return Object.values(got);
  }

  await consumeUpTo('0');
  for (const value of 'ab') await send(value);
  await jobs.add('mail', 1, { id: 'waiting' });
  await jobs.add('mail', 2, { id: 'delayed', delayMs: '1h' });
  await sleep(50);
  await other.admin().alterTopic('events', { settings: { retentionMs: 7, keepUnconsumed: false } });
  await other.admin().alterTopic('events', { settings: { retentionMs: -1 } });
  await other.admin().emptyTopic('mails');
  t.deepEqual(await consumeUpTo('c'), ['c', 'c', 'c']);
  await until(async () => (await jobs.counts()).waiting === 0);
  await own.kill();
  await own.startAgain();

  for (const { id } of await undo.list()) await undo.apply(id);
  t.deepEqual(await consumeUpTo('d'), ['abd', 'abd', 'abd']);
  await jobs.add('mail', 3, { id: 'waiting' });
  t.like(await jobs.counts(), { waiting: 1, delayed: 1 });
  await Promise.all([worker.close(), jobs.close()]);
});

test('hidden records stay hidden after a restart, and a log that has lost its files continues after them', async (t) => {
  const own = await TestNode.start();
  t.teardown(() => own.dispose());
  await using other = await connect({ server: own.server });
  const send = (topic: string) =>
    other
      .producer()
      .send({ topic, value: 'a' })
      .then(() => sleep(50));
  const logs: number[] = [];
  for (const topic of ['whole', 'lost']) {
    logs.push(...(await other.admin().createTopic(topic, { partitions: 1 })).partitions);
    await send(topic);
    for (const retentionMs of [7, -1]) await other.admin().alterTopic(topic, { settings: { retentionMs } });
  }
  await own.stop();
  rmSync(join(own.data, 'partitions', String(logs[1])), { recursive: true });
  await own.startAgain();
  await send('lost');
  t.deepEqual([await recordsIn(other, 'whole'), await recordsIn(other, 'lost')], [[], ['1:a']]);
});
