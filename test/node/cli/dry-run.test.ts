/** `--dry-run` and `dryRun` predict what the real command reports and does, need its rights, and change nothing. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import amqplib from 'amqplib';
import test, { type ExecutionContext } from 'ava';
import mqtt from 'mqtt';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient, basic } from '../../support/http.ts';
import { portOf } from '../../support/rocketmq-wire.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-dry-run-'));
writeFileSync(
  join(folder, 'tally.js'),
  `export default { name: 'tally', consume: { topics: ['tallied'], from: 'begin', handle() {} } };`,
);
const node = await startNode({
  engine: 'memory',
  'topics.partitions': 1,
  'log.level': 'error',
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'mqtt.port': 0,
  'amqp.port': 0,
  'plugin.folder': folder,
});
const server = `127.0.0.1:${node.native.port}`;
const client = await connect({ server, user: 'admin', password: PASSWORD });
const [admin, access, producer] = [client.admin(), client.access(), client.producer({ lingerMs: 0 })];
const apiOf = (user: string) => apiClient(`http://127.0.0.1:${node.admin.port}`, basic(user, PASSWORD));
const api = apiOf('admin');
test.after.always(async () => {
  await client.close().finally(node.stop);
  rmSync(folder, { recursive: true });
});

async function run(line: string, user = 'admin') {
  const console = testConsole('', { CALLBOARD_SERVER: server, CALLBOARD_USER: user, CALLBOARD_PASSWORD: PASSWORD });
  const code = await cli(line.split(' '), testDependencies(), console);
  // A busy machine makes the command say that it is still connecting.
  return { code, text: console.out() + console.err().replace(/^No node answers.*\n/m, '') };
}

/** Leaves out the number of workers, which changes with time, and the undo that only a real run has. */
const impactOf = ({ text }: { text: string }) =>
  text.match(/(?<=^ {2})(?!It has|To take it back|No undo is offered)[A-Z].*/gm) ?? [];

/** Two dry runs and then the real run must all print the lines. */
async function predicts(t: ExecutionContext, line: string, ...lines: (string | RegExp)[]) {
  const dry = await run(`${line} --dry-run`);
  t.is(dry.code, 0, dry.text);
  t.regex(dry.text, /Nothing was changed/);
  t.is(impactOf(dry).length, lines.length, dry.text);
  for (const [index, expected] of lines.entries())
    if (typeof expected === 'string') t.is(impactOf(dry)[index], expected, line);
    else t.regex(impactOf(dry)[index] ?? '', expected, line);
  t.deepEqual(await run(`${line} --dry-run`), dry);
  const real = await run(line);
  t.is(real.code, 0, real.text);
  t.deepEqual(impactOf(real), impactOf(dry), line);
}

async function isRefusedAlike(t: ExecutionContext, line: string, user?: string) {
  const dry = await run(`${line} --dry-run`, user);
  t.not(dry.code, 0, `${line}: ${dry.text}`);
  t.deepEqual(await run(line, user), dry, line);
}

const send = (topic: string, count: number, timestamp = Date.now()) =>
  producer.sendBatch(Array.from({ length: count }, (_, index) => ({ topic, value: `m${index}`, timestamp })));
const ready = async (name: string) => (await admin.queues.describe(name)).ready;
const commit = (group: string, topic: string, offset: number) =>
  api(`POST /groups/${group}/commit`, { topic, cursor: `0:${offset}` });

async function queueOf(name: string, count: number, settings = {}) {
  await admin.queues.declare(name, { topics: name, settings });
  if (count > 0) await send(name, count);
}

async function deadLetters(name: string, count: number) {
  await queueOf(name, count, { deliveriesMax: 1 });
  const worker = client.queue({ queue: name, topics: name, onError() {} });
  void worker.run(() => Promise.reject(new Error('broken')), { concurrency: 200 });
  await until(async () => (await admin.queues.messages.counts(name)).failed >= count);
  await worker.close();
}

test('a queue is purged, reset and deleted', async (t) => {
  await queueOf('plain', 10);
  await predicts(t, 'queue cancel plain plain:0:1', 'For queue plain: 1 message dropped.');
  await predicts(t, 'queue remove plain plain:0:8', 'For queue plain: 1 message dropped.');
  await predicts(
    t,
    'queue reset plain --topic plain --to 4',
    'For queue plain: 3 messages dropped, 1 message repeated.',
  );
  await predicts(t, 'queue purge plain', 'For queue plain: 6 messages dropped.');
  await predicts(t, 'queue reset plain --topic plain --to beginning', 'For queue plain: 10 messages repeated.');
  t.is(await ready('plain'), 10);
  await isRefusedAlike(t, 'queue reset plain --topic plain --to 11');
  await predicts(t, 'queue delete plain', 'For queue plain: 10 messages dropped.');
  for (const command of ['delete', 'purge']) await isRefusedAlike(t, `queue ${command} plain`);
});

test('jobs are cleaned, purged and trimmed', async (t) => {
  const jobs = client.jobs('jobs', { onError() {} });
  const stopping = new AbortController();
  const working = jobs.work(({ name }) => (name === 'bad' ? Promise.reject(new Error('bad')) : 1), {
    signal: stopping.signal,
  });
  const names = ['good', 'good', 'good', 'good', 'bad', 'bad', 'bad'];
  await Promise.allSettled(
    names.map(async (name, id) => (await jobs.add(name, 1, { id: `j${id}`, attempts: 1 })).result()),
  );
  await jobs.pause();
  stopping.abort();
  await working;
  await Promise.all([jobs.add('later', 1, { delayMs: 1e7 }), jobs.add('now', 1)]);
  for (const id of ['j0', 'j4', 'absent']) await isRefusedAlike(t, `queue cancel jobs ${id}`);
  await predicts(t, 'queue remove jobs j0', 'Deletes 1 message.');
  await predicts(
    t,
    'queue clean jobs --state failed --older-than 1h',
    'For queue jobs: no messages dropped or repeated.',
  );
  await predicts(
    t,
    'queue alter jobs --set keepCompletedMax=1 --set keepFailedMax=2',
    'Deletes 2 messages.',
    'For queue jobs: 1 message dropped.',
  );
  await until(async () => (await admin.queues.messages.counts('jobs')).completed === 1);
  await predicts(t, 'queue clean jobs --state completed', 'Deletes 1 message.');
  await predicts(t, 'queue clean jobs --state failed', 'For queue jobs: 2 messages dropped.');
  await predicts(t, 'queue purge jobs', 'For queue jobs: 1 message dropped.');
  t.like(await jobs.counts(), { waiting: 0, delayed: 1 });
  await predicts(t, 'queue delete jobs', 'For queue jobs: 1 message dropped.', /does not delete its topics/);
});

test('a stricter limit drops what the dry run has counted', async (t) => {
  await queueOf('long', 10, { lengthMax: 100 });
  await predicts(
    t,
    'queue alter long --set lengthMax=4',
    'For queue long: 6 messages dropped.',
    /dead letters in long.dlq/,
  );
  await until(async () => (await ready('long')) === 4);
  await predicts(t, 'queue alter long --set lengthMax=50', 'No messages are dropped or repeated.');
  await isRefusedAlike(t, 'queue alter long --set keepFailedMax=1');

  await queueOf('ranked', 0, { priorityMax: 3 });
  await send('ranked', 1_200, Date.now() - 7_200_000);
  await predicts(t, 'queue alter ranked --set messageTtlMs=1h', 'No messages are dropped or repeated.');
  const { text } = await run('queue clean ranked --state waiting --older-than 1h --dry-run');
  t.regex(text, /at least 1000 waiting.*Up to 200 messages more/s);

  await queueOf('aged', 0);
  await send('aged', 3_000, Date.now() - 7_200_000);
  // The time to live counts from the append at the earliest, so it must be short, and only a later timestamp outlasts it.
  await send('aged', 2, Date.now() + 7_200_000);
  t.regex((await run('queue clean aged --state waiting --older-than 1h --dry-run')).text, /remove 3000 waiting/);
  await predicts(t, 'queue alter aged --set messageTtlMs=1', 'For queue aged: 3,000 messages dropped.');
  await using worker = client.queue({ queue: 'aged', topics: 'aged' });
  void worker.run(() => {});
  await until(async () => (await admin.queues.describe('aged')).totals.acked === 2);
  t.is((await admin.queues.describe('aged')).totals.expired, 3_000);
});

test('dead letters are redriven and deleted', async (t) => {
  await deadLetters('dead', 1_300);
  t.regex((await run('dlq delete dead --search m12 --dry-run')).text, /Up to 300 messages more may be affected/);
  await predicts(t, 'dlq redrive dead 0:0 0:1', 'For queue dead: 2 messages repeated.');
  await isRefusedAlike(t, 'dlq redrive dead --all --to absent');
  await predicts(t, 'dlq delete dead --all', 'For queue dead: 1,298 messages dropped.');
  await isRefusedAlike(t, 'dlq delete misspelt --all');
});

test('a group is reset and deleted', async (t) => {
  await send('read', 10);
  await commit('readers', 'read', 7);
  await predicts(t, 'group reset readers --topic read --to 2', 'For group readers: 5 messages repeated.');
  t.like(JSON.parse((await run('group reset readers --topic read --to end --dry-run --json')).text), [
    { from: 2, to: 10, dropped: 8, repeated: 0 },
  ]);
  await predicts(t, 'group delete readers', 'For group readers: 8 messages dropped, 2 messages repeated.', /^If the/);
  await isRefusedAlike(t, 'group delete readers');
});

test("a plugin's group is named as the plugin", async (t) => {
  await send('tallied', 3);
  await admin.addPlugin('tally.js');
  const group = 'plugin.tally';
  await until(async () => (await admin.describeGroup(group).catch(() => null))?.partitions[0]?.committed === 3);
  await isRefusedAlike(t, `group delete ${group}`);
  await admin.changePlugin('tally', 'disable');
  await predicts(t, `group reset ${group} --topic tallied --to 1`, 'For plugin tally: 2 messages repeated.');
  await predicts(t, 'plugin remove tally', /^It stops consuming tallied/);
  await isRefusedAlike(t, 'plugin remove tally');
});

test('delayed and repeating messages are cancelled', async (t) => {
  const { handle } = await client.schedule({ topic: 'later', value: 'x' }, { delayMs: 1e7 });
  await client.schedule({ topic: 'later', value: 'x' }, { everyMs: 1e7, name: 'daily' });
  await predicts(t, `scheduled cancel ${handle}`, 'Deletes 1 message.', /^No consumer/);
  await predicts(t, 'repeat remove later daily', /no further ticks/);
  await isRefusedAlike(t, `scheduled cancel ${handle}`);
  await isRefusedAlike(t, 'repeat remove later daily');
});

test('an MQTT session and retained messages are deleted', async (t) => {
  const login = { username: 'admin', password: PASSWORD, reconnectPeriod: 0 };
  const open = (clientId: string, clean: boolean) =>
    mqtt.connectAsync(`mqtt://127.0.0.1:${portOf(node, 'mqtt')}`, { ...login, clientId, clean });
  const [meter, sender] = [await open('meter', false), await open('sender', true)];
  await meter.subscribeAsync('home/#', { qos: 1 });
  await meter.endAsync();
  for (const room of ['a', 'b', 'c']) await sender.publishAsync(`home/${room}`, 'x', { qos: 1, retain: true });
  await sender.endAsync();
  await until(async () => (await api('GET /mqtt/sessions/meter')).queued === 3);
  await predicts(t, 'mqtt session delete meter', 'For MQTT session meter: 3 messages dropped.', /1 subscription\./);
  await isRefusedAlike(t, 'mqtt session delete meter');
  t.regex((await run('mqtt retained delete home/# --dry-run')).text, /^Would delete 3 retained messages/);
  t.regex((await run('mqtt retained delete home/#')).text, /^Deleted 3 retained messages/);
});

test('AMQP queues and exchanges have a dry run in the admin API, which the other HTTP APIs refuse', async (t) => {
  const connection = await amqplib.connect(`amqp://admin:${PASSWORD}@127.0.0.1:${portOf(node, 'amqp')}`);
  t.teardown(() => connection.close());
  const channel = await connection.createConfirmChannel();
  await Promise.all([channel.assertQueue('mail'), channel.assertExchange('post', 'fanout')]);
  await channel.bindQueue('mail', 'post', '');
  for (const text of ['a', 'b', 'c']) channel.publish('post', '', Buffer.from(text));
  await channel.waitForConfirms();
  await channel.get('mail');
  const dropping = (dropped: number) => ({ impact: { effects: [{ kind: 'amqp queue', name: 'mail', dropped }] } });
  t.like(await api('POST /amqp/queue/purge?name=mail', { dryRun: true }), dropping(2));
  t.like(await api('DELETE /amqp/queue?name=mail&dryRun=true'), dropping(3));
  t.regex((await api('DELETE /amqp/exchange?name=post&dryRun=true')).impact.notes[0], /no longer reach queue mail\./);
  t.like(await api.attempt('DELETE /amqp/queue?name=absent&dryRun=true'), { status: 404 });
  t.like(await api.attempt('DELETE /amqp/exchange?name=amq.topic&dryRun=true'), { status: 403 });
  const remove = { method: 'DELETE', headers: basic('admin', PASSWORD) };
  for (const path of ['/api/queues/%2F/mail', '/registry/subjects/any'])
    t.is((await fetch(`${api.url}${path}?dryRun=true`, remove)).status, 400, path);
  t.is((await channel.checkQueue('mail')).messageCount, 2);
  t.like(await api.attempt('DELETE /amqp/exchange?name=post&dryRun=false'), { status: 204, body: null });
});

test('the dry run of an account says what relies on it', async (t) => {
  await access.addUser('leaver', { password: PASSWORD });
  await access.addRules(['all topic', 'all group'].map((right) => rule('leaver', right)));
  await run('queue create left --topic left', 'leaver');
  await predicts(t, 'acl remove leaver all * --type group', /rights of leaver.*: group left\.$/);
  await isRefusedAlike(t, 'acl remove leaver all * --type group');
  await access.addRules([rule('leaver', 'all group')]);
  t.regex((await run('user delete leaver --dry-run')).text, /loses 2 ACL rules\..*: group left\./s);
  t.regex((await run('user delete leaver')).text, /have stopped:.*group +left.*loses 2 ACL rules\./s);
  await isRefusedAlike(t, 'user delete leaver');
  await access.ban({ type: 'user', name: 'pest' });
  await predicts(t, 'ban remove pest --type user', 'No messages are dropped or repeated.');
  await isRefusedAlike(t, 'ban remove pest --type user');
  await isRefusedAlike(t, 'node remove 1');
});

test.serial('a dry run needs the rights of the real run, and is not audited', async (t) => {
  await deadLetters('kept', 1);
  await send('kept', 2);
  await commit('keepers', 'kept', 1);
  const { handle } = await client.schedule({ topic: 'kept', value: 'x' }, { delayMs: 1e7 });
  await client.schedule({ topic: 'kept', value: 'x' }, { everyMs: 1e7, name: 'daily' });
  await access.addUser('viewer', { password: PASSWORD });
  await access.addRules(['topic', 'group', 'cluster'].map((type) => rule('viewer', `describe ${type}`)));
  const requests: [route: string, body?: object][] = [
    ['DELETE /queues/kept'],
    ['PATCH /queues/kept', { settings: { messageTtlMs: 1 } }],
    ['POST /queues/kept/purge', {}],
    ['POST /queues/kept/reset', { topic: 'kept', to: 'end' }],
    ['POST /queues/kept/clean', { state: 'waiting' }],
    ['POST /queues/kept/message/cancel', { id: 'kept:0:1' }],
    ['POST /queues/kept/message/remove', { id: handle }],
    ['POST /dead-letters/kept/redrive', {}],
    ['POST /dead-letters/kept/discard', {}],
    ['DELETE /groups/keepers'],
    ['POST /groups/keepers/reset', { topic: 'kept', to: 'end' }],
    [`DELETE /scheduled/${handle}`],
    ['DELETE /repeats?topic=kept&name=daily'],
    ['DELETE /users/viewer'],
    ['DELETE /acls?user=viewer&action=describe&type=topic&name=*'],
  ];
  const state = () =>
    Promise.all([
      access.auditLog().then((entries) => entries.findLast(({ operation }) => operation !== 'login')),
      admin.queues.messages.counts('kept'),
      admin.listTopics(),
      admin.repeats.list(),
    ]);
  const before = await state();
  for (const [route, body] of requests) {
    const dryRun = (user: string) =>
      body === undefined
        ? apiOf(user).attempt(`${route}${route.includes('?') ? '&' : '?'}dryRun=true`)
        : apiOf(user).attempt(route, { ...body, dryRun: true });
    const allowed = await dryRun('admin');
    t.like(allowed, { status: 200, body: { dryRun: true } }, route);
    t.true(Array.isArray(allowed.body.impact.effects), route);
    t.is((await dryRun('viewer')).status, 403, route);
  }
  t.deepEqual(await state(), before);

  // Deleting a group takes no right on its topics, so the counts leave those out.
  await access.addRules([rule('viewer', 'delete group')]);
  await access.removeRules([rule('viewer', 'describe topic')]);
  for (const line of ['group delete keepers', 'queue delete kept'])
    t.like(await run(line, 'viewer'), { code: 0 }, line);
});
