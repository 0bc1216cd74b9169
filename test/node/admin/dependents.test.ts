/** Dependents, the dry runs of commands on topics, and the restore that would make consumers repeat their work. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { connect as connectAmqp } from 'amqplib';
import anyTest from 'ava';
import { connectAsync } from 'mqtt';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { allProtocols } from '../../support/traffic.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-dependents-'));
const listeners = await allProtocols();
const node = await startNode({
  'native.port': 0,
  'kafka.port': 0,
  'admin.port': 0,
  ...listeners,
  data: join(folder, 'data'),
  plugins: fileURLToPath(new URL('../../support/dependents/plugins/accounts.ts', import.meta.url)),
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'topics.partitions': 1,
  'groups.initialRebalanceMs': 0,
  'log.level': 'error',
});
const server = `127.0.0.1:${node.native.port}`;
const client = await connect({ server, user: 'admin', password: PASSWORD });
const [admin, producer] = [client.admin(), client.producer()];
test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const environment = { CALLBOARD_SERVER: server, CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: PASSWORD };

async function run(command: string) {
  const console = testConsole('', environment);
  const code = await cli(command.split(' '), testDependencies(), console);
  return { code, text: console.out() + console.err() };
}

const http = (method: string, path: string, body?: object) =>
  fetch(`http://127.0.0.1:${node.admin.port}/api/v1${path}`, {
    method,
    headers: {
      authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`,
      ...(body && { 'content-type': 'application/json' }),
    },
    ...(body && { body: JSON.stringify(body) }),
  });

const send = (topic: string, count: number, fields = {}) =>
  producer.sendBatch(Array.from({ length: count }, () => ({ topic, key: 'a', value: '1', ...fields })));

async function commit(group: string, topic: string, offset: number) {
  const { id } = (await admin.describeTopic(topic)).topic;
  await client.call({
    call: 'commit',
    group,
    member: '',
    epoch: -1,
    offsets: [{ topic: id, partition: 0, offset }],
  } as never);
}

async function finish(queue: string, topic: string, count: number) {
  await using worker = client.queue({ queue, topics: [topic] });
  for (let done = 0; done < count; done++) await (await worker.receive({ messagesMax: 1, waitMs: 10_000 }))[0]?.ack();
}

const backlogs = async (of: 'topic' | 'queue' | 'group', name: string, asking = admin) =>
  (await asking.dependents(of, name)).dependents
    .map(({ kind, name, consumers, unconsumed }) => `${kind} ${name || (consumers ?? '')}: ${unconsumed}`)
    .sort();

const stored = async (topic: string) =>
  (await admin.describeTopic(topic)).partitions.reduce((sum, one) => sum + ('end' in one ? one.end - one.begin : 0), 0);

test('every kind of consumer is a dependent, with what it has not consumed', async (t) => {
  await admin.createTopic('orders', { settings: { mqttPrefix: 'store', amqpExchange: 'sales' } });
  const login = { username: 'admin', password: PASSWORD };
  for (const clientId of ['a', 'b']) {
    const session = await connectAsync(`mqtt://127.0.0.1:${listeners['mqtt.port']}`, {
      ...login,
      clientId,
      clean: false,
    });
    await session.subscribeAsync('#', { qos: 1 });
    await session.endAsync();
  }
  const amqp = await connectAmqp({ hostname: '127.0.0.1', port: Number(listeners['amqp.port']), ...login });
  const channel = await amqp.createChannel();
  await channel.assertExchange('sales', 'topic');
  await channel.assertQueue('ledger');
  await channel.bindQueue('ledger', 'sales', '#');
  await amqp.close();
  await send('orders', 10);
  t.true((await backlogs('topic', 'orders')).includes('mqtt session 2: 20'), 'from the running totals');
  await send('mqtt', 5);
  await commit('billing', 'orders', 6);
  await finish('shipping', 'orders', 3);
  await run('pub orders --delay 1h later');
  await run('repeat set orders nightly tick --every 1h');
  t.deepEqual(await backlogs('topic', 'orders'), [
    'amqp queue ledger: 10',
    'delayed : 1',
    'group billing: 4',
    'mapping AMQP exchange sales: 0',
    'mapping MQTT prefix store: 0',
    'mqtt session 2: 20',
    'queue shipping: 7',
    'repeat 1: 0',
  ]);
  t.regex((await run('topic describe orders')).text, /^2 MQTT sessions +20$/m);
});

test('consumers that the user may not describe are counted, and so are large sets', async (t) => {
  await client.access().addUser('ann', { password: PASSWORD });
  await client.access().addRules([rule('ann', 'describe topic orders'), rule('ann', 'describe group billing')]);
  await using ann = await connect({ server, user: 'ann', password: PASSWORD });
  const seen = await backlogs('topic', 'orders', ann.admin());
  t.deepEqual(
    seen.filter((line) => /queue|group/.test(line)),
    ['amqp queue 1: 10', 'group billing: 4', 'queue 1: 7'],
  );
  await t.throwsAsync(ann.admin().deleteTopic('orders', { dryRun: true }), { code: 'TOPIC_DENIED' });

  await send('wide', 2);
  await Promise.all(Array.from({ length: 25 }, (_, index) => commit(`reader-${index}`, 'wide', 1)));
  const all = await backlogs('topic', 'wide');
  t.is(all.length, 21);
  t.true(all.includes('group 5: 5'));
});

test('a deletion reports what its dry run has reported', async (t) => {
  const dry = await run('topic delete orders --dry-run');
  t.regex(dry.text, /Deletes 10 messages\.\n {2}For 2 MQTT sessions: 20 messages dropped\./);
  t.like(await (await http('DELETE', '/topics/orders?dryRun=true')).json(), { impact: { deleted: 10 } });
  const terminal = testConsole('n\n', environment);
  for (const stream of [terminal.input, terminal.errors]) Object.assign(stream, { isTTY: true });
  await cli(['topic', 'delete', 'orders'], testDependencies(), terminal);
  t.regex(terminal.err(), /For group billing: 4 messages dropped.*\[y\/N\]/s);
  const real = await run('topic delete orders');
  t.regex(real.text, /callboard undo apply \w+\n$/);
  t.deepEqual(real.text.split('\n').slice(1, -2), dry.text.split('\n').slice(1, -2));
  t.not((await run('topic delete orders --dry-run')).code, 0);
  t.deepEqual(await backlogs('topic', 'mqtt'), ['mqtt session 2: 10']);
  t.is((await http('DELETE', '/topics/wide')).status, 204);
});

test('a shorter retention reports the records that it then deletes, and spares those that are kept', async (t) => {
  // Retention counts from the append, whatever the timestamps say.
  const old = { timestamp: Date.now() - 3 * 3_600_000 };
  for (const [name, keepUnconsumed] of [
    ['clicks', false],
    ['kept', true],
  ] as const) {
    await admin.createTopic(name, { settings: { keepUnconsumed } });
    await send(name, 10, old);
    await commit('stats', name, 4);
  }
  const preview = (name: string, settings: object) => admin.alterTopic(name, { settings, dryRun: true });
  t.like(await preview('clicks', { retentionMs: '2h' }), { deleted: 0, effects: [] });
  t.deepEqual(await preview('clicks', { retentionMs: '30d' }), { deleted: 0, effects: [], notes: [] });
  t.like(await preview('kept', { retentionMs: 1 }), { deleted: 0, effects: [] });
  t.like(await preview('kept', { retentionMs: 1, keepUnconsumed: false }), { deleted: 10 });
  const overflowing = await preview('kept', { unconsumedBytesMax: 1, unconsumedOverflow: 'drop-oldest' });
  t.regex(overflowing.notes.join(), /For group stats: about 6 messages beyond unconsumedBytesMax/);
  await send('plugin.accounts.dlq', 2, old);
  await sleep(5);
  t.like(await preview('plugin.accounts.dlq', { retentionMs: 1 }), { deleted: 0, effects: [] });
  t.like(await preview('plugin.accounts.dlq', { retentionMs: 1, keepUnconsumed: false }), {
    effects: [{ kind: 'dead letters', name: 'plugin.accounts', dropped: 2 }],
  });
  await admin.deleteTopic('plugin.accounts.dlq');
  t.regex((await preview('clicks', { cleanup: 'compact' })).notes.join(), /latest message of each key/);
  await t.throwsAsync(preview('clicks', { engine: 'memory' }), { code: 'INVALID_SETTING' });

  const report = /Deletes 10 messages\.\n +For group stats: 6 messages dropped\./;
  t.regex((await run('config set topics.retentionMs 1 --dry-run')).text, report);
  t.regex((await run('config set groups.offsetRetentionMs 1min --dry-run')).text, /lose their offsets/);
  writeFileSync(join(folder, 'short.yaml'), 'topics: [{ name: clicks, settings: { retentionMs: 1 } }]');
  t.regex((await run(`apply ${join(folder, 'short.yaml')} --dry-run`)).text, report);
  t.regex((await run('topic alter clicks --set retentionMs=1 --dry-run')).text, report);
  t.is((await admin.describeTopic('clicks')).topic.settings.retentionMs, 7 * 86_400_000);
  t.regex((await run('topic alter clicks --set retentionMs=1')).text, report);
  await until('the deletion', async () => (await stored('clicks')) === 0);
});

test('a limit in bytes deletes the segments that its dry run has counted', async (t) => {
  await admin.createTopic('large', { settings: { segmentBytes: '1MiB' } });
  for (let count = 0; count < 8; count++) await send('large', 1, { value: Buffer.alloc(400_000) });
  const settings = { retentionBytes: '1MiB' } as const;
  const { deleted } = await admin.alterTopic('large', { settings, dryRun: true });
  t.true(deleted > 0 && deleted < 8);
  await admin.alterTopic('large', { settings });
  await until('the deletion', async () => (await stored('large')) === 8 - deleted);
});

test("an app's deletion counts its topics, and its backlogs in the topics of others", async (t) => {
  await run('app create shop');
  await send('shop.carts', 3);
  await commit('shop.stats', 'kept', 8);
  const { text } = await run('app delete shop --with-data --dry-run');
  t.regex(text, /Deletes 3 messages\.\n +For group shop.stats: 2 messages dropped\./);
  t.is(await stored('shop.carts'), 3);
  t.regex((await run('app delete shop --with-data')).text, /Deletes 3 messages/);
});

test('a restore names the consumers that would repeat their work', async (t) => {
  const restore = (flags: string) => run(`backup restore --from ${join(folder, 'backups')} --topics ${flags}`);
  await Promise.all([send('payments', 5), send('unread', 2)]);
  const balance = async () => (await client.actors<{ balance: number }>('accounts').state('a'))?.state.balance;
  await until('the balance', async () => (await balance()) === 5, { retryErrors: true });
  await until('the commit', async () => (await backlogs('group', 'plugin.accounts'))[0] === 'actors accounts: 0');
  t.deepEqual(await backlogs('topic', 'payments'), ['actors accounts: 0']);
  await commit('audit', 'payments', 5);
  await finish('receipts', 'payments', 5);
  await run(`backup create --to ${join(folder, 'backups')}`);

  await send('passing', 1);
  await commit('bystander', 'passing', 1);
  await admin.deleteTopic('passing');
  await admin.deleteTopic('unread');
  t.is((await restore('unread')).code, 0);

  await commit('latecomer', 'payments', 5);
  await commit('latecomer', 'unread', 1);
  await run('queue create both --topic payments --topic unread');
  await run('queue create ranked --topic payments --topic unread --set lengthMax=100');
  await run('queue create gone --topic payments');
  await admin.deleteTopic('payments');
  await admin.queues.delete('gone');
  const named = (consumers: string[], { text }: { text: string }): string[] =>
    consumers.filter((consumer) => text.includes(`For ${consumer}: 5 messages repeated.`));
  const later = ['group latecomer', 'queue both', 'queue ranked'];
  const all = ['group audit', 'queue receipts', 'keyed actors accounts', ...later];
  const recordsOnly = await restore('payments --no-consumers --dry-run');
  t.deepEqual(named(all, recordsOnly), all);
  t.notRegex(recordsOnly.text, /bystander|gone/);
  t.deepEqual(named(all, await restore('payments --dry-run')), later);
  await t.throwsAsync(admin.describeTopic('payments'), { code: 'UNKNOWN_TOPIC' });
  t.is((await restore('payments --as restored.*')).code, 0);

  t.regex((await restore('plugin.accounts.state --no-consumers')).text, /plugin disable accounts/);
  await admin.changePlugin('accounts', 'disable');
  t.regex((await restore('plugin.accounts.state')).text, /--plugins accounts/);
  t.is((await restore('payments --no-consumers')).code, 0);
  t.is(await stored('payments'), 5);
});

test("the dependents of a topic with transactions say that its backlogs count the transactions' markers", async (t) => {
  await admin.createTopic('booked', { partitions: 1 });
  const producer = client.transactionalProducer({ transactionalId: 'booker' });
  await producer.transaction((open) => open.send({ topic: 'booked', value: 'entry' }));
  await commit('reviewer', 'booked', 1);
  t.regex((await admin.dependents('topic', 'booked')).notes.join(), /markers/);
});
