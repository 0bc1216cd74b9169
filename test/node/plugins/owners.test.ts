/** What a running plugin, connector or kind of actors owns changes only through it, and its offsets outlast a pause. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import test from 'ava';
import kafkajs from 'kafkajs';
import { type Client, connect } from '../../../src/client/index.ts';
import { helpersOf } from '../../support/connectors/harness.ts';
import { trim } from '../../support/mirror/support.ts';
import { callboard, freePort, TestNode } from '../../support/node.ts';
import { amqp } from '../../support/stock-clients/amqp.ts';
import { mqtt } from '../../support/stock-clients/mqtt.ts';
import { until } from '../../support/until.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-owners-'));
const config = join(folder, 'callboard.yaml');
const [hookPort, mqttPort, amqpPort] = [await freePort(), await freePort(), await freePort()];
const SHORT_RETENTION = { keepUnconsumed: true, retentionMs: 1, segmentMs: 1_000 };
const TOPIC_DENIED = 29;
/** By connector: the values that the web service has accepted, and the status with which it refuses them. */
const accepted: Record<string, unknown[]> = {};
const failures: Record<string, number | undefined> = {};
const connectors: Record<string, object | undefined> = {};
const hook = createServer(async (request, response) => {
  const name = String(request.url).slice(1);
  const values = (await json(request).catch(() => [])) as unknown[];
  response.statusCode = failures[name] ?? 200;
  if (response.statusCode === 200) accepted[name]?.push(...values);
  response.end();
});
let node: TestNode;
let client: Client;
let helpers: ReturnType<typeof helpersOf>;

const run = (...args: string[]) => callboard(args, { server: node.server });
const kafka = () => new kafkajs.Kafka({ brokers: [node.kafka], logLevel: kafkajs.logLevel.NOTHING });
const post = (group: string, action: string, body: object) =>
  fetch(`http://127.0.0.1:${node.adminPort}/api/v1/groups/${group}/${action}`, {
    ...{ method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) },
  });
const beginOf = async (topic: string, partition = 0) =>
  ((await helpers.admin.describeTopic(topic)).partitions[partition] as { begin: number }).begin;

/** Without a topic, removes the connector. */
async function define(name: string, topic?: string): Promise<void> {
  accepted[name] ??= [];
  const to = { http: `http://127.0.0.1:${hookPort}/${name}` };
  connectors[name] = topic === undefined ? undefined : { from: { topic }, to, backoff: '50ms' };
  writeFileSync(config, JSON.stringify({ connectors }));
  await helpers.admin.reloadConnectors();
}

async function addActors(name: string) {
  const actors = `{ name: '${name}', partitions: 1, initial: () => 0, receive: (_, self) => self.reply(++self.state) }`;
  const code = `import { defineActors } from 'callboard/plugin';\nexport default defineActors(${actors});`;
  writeFileSync(join(folder, `${name}.ts`), code);
  await helpers.admin.addPlugin(`${name}.ts`);
  return async () => (await client.actors(name).ask('a', '', { timeoutMs: 60_000 })).json();
}

/** An ordinary group commits the end now, so all offsets that are as old have had their chance to expire once it is gone. */
async function outlastOffsets(group: string, topic: string): Promise<void> {
  const cursor = (await helpers.admin.offsets(topic, 'end')).map(({ offset }, index) => `${index}:${offset}`).join();
  if (!(await post(group, 'commit', { topic, cursor })).ok) throw new Error('the commit has failed');
  await until(async () => !(await helpers.admin.listGroups()).some((one) => one.group === group));
}

test.before(async () => {
  await once(hook.listen(hookPort, '127.0.0.1'), 'listening');
  writeFileSync(config, 'connectors: {}');
  const settings = {
    ...{ config, 'plugin-folder': folder, 'topics-partitions': 1, 'mqtt-port': mqttPort, 'amqp-port': amqpPort },
    ...{ 'groups-offset-retention-ms': '1s', 'groups-initial-rebalance-ms': 0 },
  };
  node = await TestNode.start({ flags: Object.entries(settings).flatMap(([key, value]) => [`--${key}`, `${value}`]) });
  client = await connect({ server: node.server, connectTimeoutMs: 60_000 });
  helpers = helpersOf(client);
});

test.after.always(async () => {
  await client.close();
  await node.dispose();
  hook.close().closeAllConnections();
  rmSync(folder, { recursive: true, force: true });
});

test("a running connector's group refuses every change, and a paused one's reset takes effect", async (t) => {
  const { admin, send, caughtUp } = helpers;
  const group = 'plugin.connector-mails';
  const advice = /belongs to the running connector mails; first run "callboard connector pause mails"/;
  await send('mails', [1, 2]);
  await define('mails', 'mails');
  await t.throwsAsync(admin.resetGroup(group, 'mails', 'begin'), { code: 'GROUP_NOT_EMPTY', message: advice });
  await t.throwsAsync(admin.resetGroup(group, 'mails', 'begin', { dryRun: true }), { message: advice });
  await t.throwsAsync(admin.deleteGroup(group), { message: advice });
  await t.throwsAsync(admin.limitGroup(group, { paused: true }), { message: /takes no limits/ });
  await caughtUp('mails');
  await t.throwsAsync(admin.alterTopic(`${group}.state.mails`, { settings: { cleanup: 'compact,delete' } }), {
    message: advice,
  });

  t.is((await post(group, 'reset', { topic: 'mails', to: 'begin' })).status, 409);
  t.is((await post(group, 'commit', { topic: 'mails', cursor: '0:99' })).status, 403);
  const tool = kafka().admin();
  await tool.connect();
  t.teardown(() => tool.disconnect());
  await t.throwsAsync(tool.deleteGroups([group]));
  const member = kafka().consumer({ groupId: group });
  const crashed = new Promise<{ error: Error }>((resolve) => member.on('consumer.crash', (e) => resolve(e.payload)));
  await member.connect();
  await member.subscribe({ topic: 'mails' });
  await member.run({ eachMessage: async () => void t.fail('a foreign member got a message') });
  t.regex((await crashed).error.message, /authoriz/i);
  t.is((await admin.describeGroup(group)).partitions[0]?.committed, 2);

  await admin.pauseConnector('mails');
  await admin.resetGroup(group, 'mails', { offset: 1 });
  await admin.resumeConnector('mails');
  await caughtUp('mails');
  t.deepEqual(accepted.mails, [1, 2, 2]);
});

test("the state of running actors refuses every protocol's write, and a disabled plugin's takes it", async (t) => {
  const { admin, producer } = helpers;
  const ask = await addActors('counts');
  const topic = 'plugin.counts.state';
  const advice = { message: /belongs to the running plugin counts; first run "callboard plugin disable counts"/ };
  const edit = { topic, key: 'a', value: '[0,1,100]' };
  t.is(await ask(), 1);
  await t.throwsAsync(producer.send(edit), advice);
  await t.throwsAsync(producer.send({ ...edit, value: null }), advice);
  await t.throwsAsync(client.schedule(edit, { delayMs: 1 }), advice);
  await t.throwsAsync(producer.send({ ...edit, topic: 'plugin.counts.repartition' }), advice);
  for (const command of [
    `repeat set ${topic} tick value --every 1s --key a`,
    `queue create feeder --topic plugin.counts.inbox --set deadLetterTopic=${topic}`,
  ])
    t.regex((await run(...command.split(' '))).stderr, advice.message);
  t.is(await trim(node.kafkaPort, 'plugin.counts.repartition', 1), TOPIC_DENIED);
  const writer = kafka().producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await writer.connect();
  await t.throwsAsync(writer.send({ topic, messages: [edit] }), { message: /authoriz/i });
  await writer.disconnect();

  await admin.alterTopic(topic, { settings: { mqttPrefix: 'counts', amqpExchange: 'counts' } });
  const options = { topic: 'counts', group: 'editor', timeoutMs: 60_000, onError: () => undefined };
  for (const [open, port, more] of [
    [mqtt, mqttPort, {}],
    [mqtt, mqttPort, { mqtt: { qos: 2 } }],
    [amqp, amqpPort, {}],
  ] as const) {
    const editor = await open({ ...options, ...more, addresses: [`127.0.0.1:${port}`] });
    await t.throwsAsync(editor.send({ key: 'a', payload: Buffer.from(edit.value) }));
    await Promise.allSettled([editor.close()]);
  }
  t.is(await ask(), 2);

  await admin.changePlugin('counts', 'disable');
  await producer.send(edit);
  await admin.changePlugin('counts', 'enable');
  t.is(await ask(), 101);
});

test('the topics of running actors cannot be deleted, grown or made to expire', async (t) => {
  const { admin } = helpers;
  const ask = await addActors('sums');
  const advice = { message: /first run "callboard plugin disable sums"/ };
  t.is(await ask(), 1);
  for (const name of ['state', 'repartition', 'inbox', 'inbox.reply', 'control'])
    await t.throwsAsync(admin.deleteTopic(`plugin.sums.${name}`), advice);
  for (const name of ['state', 'repartition'])
    await t.throwsAsync(admin.alterTopic(`plugin.sums.${name}`, { partitions: 2 }), {
      message: /keyed actors sums; set partitions in their defineActors .* "callboard plugin reload sums"$/,
    });
  for (const [name, settings] of [
    ['state', { cleanup: 'delete' }],
    ['state', { cleanup: 'compact,delete' }],
    ['repartition', { keepUnconsumed: false }],
  ] as const)
    await t.throwsAsync(admin.alterTopic(`plugin.sums.${name}`, { settings }), advice);
  await admin.alterTopic('plugin.sums.state', { settings: { keyIndex: true } });

  await admin.changePlugin('sums', 'disable');
  await admin.deleteTopic('plugin.sums.repartition');
  await admin.changePlugin('sums', 'enable');
  t.is(await ask(), 2);
});

test('a paused and a failing connector keep their offsets and their backlog, also in a new partition', async (t) => {
  const { admin, producer, send, caughtUp } = helpers;
  await admin.createTopic('readings', { settings: SHORT_RETENTION });
  await admin.createTopic('commands', { settings: { retentionMs: -1 } });
  await admin.createTopic('unread', { settings: SHORT_RETENTION });
  await Promise.all([define('up', 'readings'), define('down', 'commands')]);
  await Promise.all([send('readings', [1]), send('commands', [1])]);
  await Promise.all([caughtUp('up'), caughtUp('down')]);
  failures.up = 503;
  await send('readings', [2]);
  await admin.pauseConnector('down');
  await outlastOffsets('beside-up', 'commands');
  await admin.pauseConnector('up');
  await admin.alterTopic('readings', { partitions: 2 });
  await producer.send({ topic: 'readings', partition: 1, value: '3' });
  await producer.send({ topic: 'readings', partition: 1, value: '4' });
  await until(async () => (await send('unread', [0])) && (await beginOf('unread')) > 0);

  failures.up = undefined;
  await Promise.all([admin.resumeConnector('up'), admin.resumeConnector('down')]);
  t.like(await caughtUp('up'), { missed: 0 });
  await caughtUp('down');
  t.deepEqual([accepted.up?.toSorted(), accepted.down], [[1, 2, 3, 4], [1]]);
});

test('a topic that a connector no longer reads is not held by it', async (t) => {
  const { admin, send, caughtUp } = helpers;
  await admin.createTopic('clicks', { settings: SHORT_RETENTION });
  await define('clicks', 'clicks');
  await send('clicks', [1]);
  await caughtUp('clicks');
  await define('clicks', 'views');
  await until(async () => (await send('clicks', [2])) && (await beginOf('clicks')) > 1);
  await until(async () => {
    const { partitions = [] } = await admin.describeGroup('plugin.connector-clicks').catch(() => ({ partitions: [] }));
    return partitions.every(({ topic }) => topic !== 'clicks');
  });
  t.deepEqual(accepted.clicks, [1]);
});

test('dead letters are not redriven for a connector or a queue that is gone', async (t) => {
  const { admin, send, deadLetters, redrive } = helpers;
  failures.crm = 422;
  await send('signups', [1]);
  await define('crm', 'signups');
  await deadLetters('crm', 1);
  await define('crm');
  await t.throwsAsync(redrive('crm'), { message: /the connector crm has been removed/ });
  t.false((await admin.listTopics()).some(({ name }) => name === 'plugin.connector-crm.retry'));
  t.regex((await run('dlq', 'redrive', 'plugin.connector-crm', '--all', '--dry-run')).stderr, /has been removed/);
  failures.crm = undefined;
  await define('crm', 'signups');
  const intoState = ['--all', '--dry-run', '--to', 'plugin.connector-crm.state.signups'];
  t.regex((await run('dlq', 'redrive', 'plugin.connector-crm', ...intoState)).stderr, /connector pause crm/);
  t.is(await redrive('crm'), 1);
  await until(() => accepted.crm?.length);

  await helpers.producer.send({ topic: 'former.dlq', value: 'left' });
  const { code, stderr } = await run('dlq', 'redrive', 'former', '--all');
  t.not(code, 0);
  t.regex(stderr, /nothing reads former\.retry, because no queue or group is named former/);
  t.is((await admin.deadLetters.list('former')).length, 1);
});
