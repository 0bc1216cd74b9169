/** Job queues with accounts, other protocols, backups, `export` and `apply`, and little index memory. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectAmqp } from 'amqplib';
import anyTest from 'ava';
import kafkajs from 'kafkajs';
import { connectAsync as connectMqtt } from 'mqtt';
import { cli } from '../../../src/cli/index.ts';
import { type Client, connect, type Jobs } from '../../../src/client/index.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { sized } from '../../support/long.ts';
import { freePort, TestNode } from '../../support/node.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-jobs-'));
const [mqttPort, amqpPort] = [await freePort(), await freePort()];
const FLAGS = ['--auth-enabled', '--admin-password', PASSWORD];
const [node, second] = await Promise.all([
  TestNode.start({
    flags: [...FLAGS, '--mqtt-port', `${mqttPort}`, '--amqp-port', `${amqpPort}`],
    preload: new URL('../../support/little-index-memory.ts', import.meta.url).href,
  }),
  TestNode.start({ flags: FLAGS }),
]);
const clients: Client[] = [];

async function login(user: string, { server } = node): Promise<Client> {
  const client = await connect({ server, user, password: PASSWORD, logger: recordingLogger() });
  clients.push(client);
  return client;
}
const admin = await login('admin');

anyTest.after.always(async () => {
  await Promise.allSettled(clients.map((client) => client.close({ signal: AbortSignal.abort() })));
  await Promise.all([node.dispose(), second.dispose()]);
  rmSync(folder, { recursive: true });
});

const grant = (user: string, ...rights: string[]) => admin.access().addRules(rights.map((right) => rule(user, right)));

async function account(user: string, ...rights: string[]): Promise<Client> {
  await admin.access().addUser(user, { password: PASSWORD });
  await grant(user, ...rights);
  return login(user);
}

async function command({ server }: TestNode, words: string, input = ''): Promise<string> {
  const console = testConsole(input, {
    CALLBOARD_SERVER: server,
    CALLBOARD_USER: 'admin',
    CALLBOARD_PASSWORD: PASSWORD,
  });
  if ((await cli(words.split(' '), testDependencies(), console)) !== 0) throw new Error(console.err());
  return console.out();
}

const isDenied = (call: Promise<unknown>): Promise<boolean> =>
  call.then(
    () => false,
    (error) => error.code.endsWith('_DENIED') || Promise.reject(error),
  );

/** Works until the jobs have finished. */
async function finish(jobs: Jobs, ids: readonly string[]): Promise<unknown[]> {
  const stop = new AbortController();
  const working = jobs.work(({ name, data }) => (name === 'bad' ? Promise.reject(new Error('bad')) : data), {
    signal: stop.signal,
  });
  const results = await Promise.all(ids.map((id) => jobs.result(id).catch(({ code }) => code)));
  stop.abort();
  await working;
  return results;
}

test('a backup keeps delayed, waiting, failed, completed and cancelled jobs, and their ids', async (t) => {
  const jobs = admin.jobs('saved');
  await jobs.addBulk([
    { name: 'x', data: 1, id: 'completed' },
    { name: 'bad', data: 2, id: 'failed', attempts: 1 },
  ]);
  await finish(jobs, ['completed', 'failed']);
  await jobs.addBulk([
    { name: 'x', data: 3, id: 'waiting' },
    { name: 'x', data: 4, id: 'delayed', delayMs: '1h' },
    { name: 'x', data: 5, id: 'cancelled' },
  ]);
  await jobs.cancel('cancelled');
  const ids = ['completed', 'failed', 'waiting', 'delayed', 'cancelled'];
  const before = await Promise.all(ids.map((id) => jobs.get(id)));
  t.deepEqual(
    before.map((job) => job?.state),
    ids,
  );
  await command(node, `backup create --to ${folder}`);
  await command(second, `backup restore --from ${folder}`);

  const restored = (await login('admin', second)).jobs('saved');
  t.deepEqual(await Promise.all(ids.map((id) => restored.get(id))), before);
  t.deepEqual(await restored.counts(), await jobs.counts());
  for (const id of ['waiting', 'delayed']) t.true((await restored.add('x', 0, { id })).duplicate, id);
  for (const id of ['delayed', 'failed']) t.true(await restored.retry(id), id);
  t.deepEqual(await finish(restored, ids), [1, 'JOB_FAILED', 3, 4, 'JOB_CANCELLED']);
  t.like(await restored.counts(), { completed: 3, failed: 1, cancelled: 1, waiting: 0, delayed: 0 });
});

test('an exported job queue works where it is applied', async (t) => {
  const jobs = admin.jobs('exported', { settings: { concurrencyMax: 3, backoff: '1s..1min' }, resultsMs: '1d' });
  await jobs.schedule('daily', { n: 1 }, { cron: '0 9 1 1 *', attempts: 2 });
  await jobs.add('bad', 0, { id: 'failed', attempts: 1 });
  await finish(jobs, ['failed']);
  await jobs.retry('failed');
  const exportOf = async (from: TestNode) => {
    const { topics, queues, repeats } = JSON.parse(await command(from, 'export --json'));
    const own = (all: { name: string; topic?: string }[]) =>
      all.filter(({ name, topic = name }) => topic.startsWith('exported'));
    return { topics: own(topics), queues: own(queues), repeats: own(repeats) };
  };
  const file = await exportOf(node);
  t.like(file, { queues: [{ name: 'exported', settings: { jobs: true } }], repeats: [{ name: 'daily' }] });
  await command(second, 'apply -', JSON.stringify(file));
  t.deepEqual(await exportOf(second), file);
  t.is(await command(second, 'apply -', JSON.stringify(file)), 'Nothing to change.\n');
  const applied = (await login('admin', second)).jobs('exported');
  const added = await applied.addBulk([0, 1].map((data) => ({ name: 'x', data, id: 'same', priority: 9 })));
  t.like(added, [{ duplicate: false }, { duplicate: true }]);
  t.deepEqual(await finish(applied, ['same']), [0]);
});

test('a producer needs only the write right, which shows it no job', async (t) => {
  await admin.jobs('written').counts();
  const jobs = (await account('producer', 'write topic written')).jobs('written');
  for (const options of [{}, { priority: 3 }, { delayMs: '1h' }, { id: 'a' }, { id: 'b', delayMs: '1h' }])
    t.false((await jobs.add('x', 0, options)).duplicate);
  for (const id of ['a', 'b']) t.true((await jobs.add('x', 0, { id })).duplicate);
  await jobs.schedule('x', 0, { cron: '0 9 1 1 *' });
  const calls = [jobs.get('a'), jobs.list({ state: 'waiting' }), jobs.counts(), jobs.result('a'), jobs.cancel('a')];
  for (const call of await Promise.all(
    [...calls, jobs.retry('b'), jobs.work(() => 0), jobs.unschedule('x')].map(isDenied),
  ))
    t.true(call);
  t.like(await admin.jobs('written').counts(), { waiting: 3, delayed: 2 });

  const reader = await account('reader', 'read topic written', 'read group written');
  for (const options of [{}, { id: 'c' }, { id: 'c', delayMs: 1 }])
    t.true(await isDenied(reader.jobs('written').add('x', 0, options)));
});

test('results, failures and scheduled messages each need their own rights', async (t) => {
  const owner = admin.jobs('guarded');
  await owner.addBulk([
    { name: 'x', data: 1, id: 'completed' },
    { name: 'bad', data: 2, id: 'failed', attempts: 1 },
  ]);
  await admin.schedule({ topic: 'guarded', value: '3', headers: { 'message-id': 'delayed' } }, { delayMs: '1h' });
  const jobs = (await account('worker', 'read group guarded', 'read topic guarded')).jobs('guarded');
  void jobs.work(({ name, data }) => (name === 'bad' ? Promise.reject(new Error('bad')) : data));
  t.is(await owner.result('completed'), 1);
  await t.throwsAsync(owner.result('failed'), { code: 'JOB_FAILED' });
  await jobs.close();
  await owner.add('x', 4, { id: 'waiting' });

  t.like(await jobs.get('delayed'), { state: 'delayed' });
  t.true(await jobs.cancel('waiting'));
  const finished = () => [jobs.get('completed'), jobs.result('completed'), jobs.list({ state: 'completed' })];
  t.deepEqual(await Promise.all(finished().map(isDenied)), [true, true, true]);
  await grant('worker', 'read topic guarded.results');
  t.true(await isDenied(jobs.list({ state: 'failed' })));
  await grant('worker', 'read topic guarded.dlq');
  t.deepEqual(await Promise.all(finished().map(isDenied)), [false, false, false]);
  t.true(await isDenied(jobs.get('failed')));
  await grant('worker', 'read group guarded.dlq');
  t.like(await jobs.get('failed'), { state: 'failed', errors: [{ message: 'bad' }] });
  t.like(await jobs.counts(), { completed: 1, failed: 1, cancelled: 1, delayed: 1 });

  for (const call of [() => jobs.cancel('delayed'), () => jobs.retry('delayed'), () => jobs.retry('failed')])
    t.true(await isDenied(call()));
  await grant(
    'worker',
    'delete topic guarded',
    ...['create', 'read', 'write'].map((action) => `${action} topic guarded.retry`),
  );
  t.true(await jobs.cancel('delayed'));
  t.true(await jobs.retry('failed'));
});

test('results wait in the queue while its creator may not store them', async (t) => {
  const rights = ['create', 'read', 'write', 'delete'].map((action) => `${action} topic own`);
  const client = await account('creator', ...rights, 'read group own', 'alterConfigs group own');
  const jobs = client.jobs('own', { onError() {} });
  t.true(await isDenied(jobs.add('x', 1)));
  await grant('creator', 'write topic own.results');
  await jobs.addBulk([
    { name: 'x', data: 1, id: 'done' },
    { name: 'x', data: 2, id: 'delayed', delayMs: '1h' },
  ]);
  await admin.access().removeRules([rule('creator', 'write topic own.results')]);
  const delayed = await jobs.get('delayed');
  t.true(await isDenied(jobs.cancel('delayed')));
  t.deepEqual(await jobs.get('delayed'), delayed);
  void jobs.work(({ data }) => data);
  const { queues } = admin.admin();
  await until(async () => (await queues.describe('own')).parked === 1);
  t.like(await jobs.get('done'), { state: 'completed', result: 1 });
  await grant('creator', 'write topic own.results');
  await until(async () => (await queues.messages.counts('own')).completed === 1);
  t.true(await jobs.cancel('delayed'));
});

test('a job in a scheduler waits while its sender may not write, until another user takes it over', async (t) => {
  const jobs = admin.jobs('orphaned');
  await jobs.counts();
  const sender = await account('leaver', 'write topic orphaned');
  const id = 'scheduled';
  await sender.schedule({ topic: 'orphaned', value: '1', headers: { 'message-id': id } }, { delayMs: '1h' });
  await sender.close();
  await admin.access().deleteUser('leaver');
  await jobs.retry(id);
  t.like(await jobs.counts(), { delayed: 1, waiting: 0 });
  t.like((await admin.access().delegations()).items, [{ type: 'delayed', name: 'orphaned', user: 'leaver' }]);
  await admin.access().assign('admin', { type: 'delayed', name: 'orphaned' });
  t.deepEqual(await finish(jobs, [id]), [1]);
});

test('results are stored for a second user who has set up the queue, once its creator is deleted', async (t) => {
  for (const user of ['first', 'second']) {
    const client = await account(user, 'all topic *', 'all group rotated');
    await client.jobs('rotated').add('x', user, { id: user });
    await client.close();
  }
  await admin.access().deleteUser('first');
  const jobs = (await account('hand', 'read topic *', 'read group *')).jobs('rotated');
  await finish(jobs, ['first', 'second']);
  await t.notThrowsAsync(until(async () => (await jobs.counts()).completed === 2));
});

test('Kafka, AMQP and MQTT clients add jobs with a name, an id, a priority and attempts', async (t) => {
  await admin.admin().createTopic('foreign', { settings: { mqttPrefix: 'foreign', amqpExchange: 'foreign' } });
  const jobs = admin.jobs('foreign');
  await jobs.counts();
  const headers = { 'job.name': 'bad', 'job.attempts': '1' };
  const value = '{"n":1}';

  const sasl = { mechanism: 'plain', username: 'admin', password: PASSWORD } as const;
  const kafka = new kafkajs.Kafka({ brokers: [node.kafka], sasl, logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
  await producer.connect();
  t.teardown(() => producer.disconnect());
  const record = { key: 'k', value, headers: { ...headers, 'message-id': 'kafka', priority: '1' } };
  await producer.send({ topic: 'foreign', messages: [record], compression: kafkajs.CompressionTypes.GZIP });

  const amqp = await connectAmqp(`amqp://admin:${PASSWORD}@127.0.0.1:${amqpPort}`);
  t.teardown(() => amqp.close());
  const channel = await amqp.createConfirmChannel();
  await channel.assertExchange('foreign', 'topic');
  channel.publish('foreign', 'k', Buffer.from(value), { messageId: 'amqp', priority: 2, headers });
  await channel.waitForConfirms();

  const login = { protocolVersion: 5, username: 'admin', password: PASSWORD } as const;
  const mqtt = await connectMqtt(`mqtt://127.0.0.1:${mqttPort}`, login);
  t.teardown(() => mqtt.endAsync());
  const userProperties = { ...headers, 'message-id': 'mqtt', priority: '3' };
  await mqtt.publishAsync('foreign/k', value, { qos: 1, properties: { userProperties } });

  const ids = ['kafka', 'amqp', 'mqtt'];
  for (const [index, id] of ids.entries()) {
    t.like(await jobs.get(id), { state: 'waiting', name: 'bad', data: { n: 1 }, key: 'k', priority: index + 1 }, id);
    t.true((await jobs.add('x', 0, { id })).duplicate, id);
  }
  const waiting = await jobs.list({ state: 'waiting' });
  t.deepEqual(
    waiting.jobs.map(({ id }) => id),
    ids.toReversed(),
  );
  await finish(jobs, ids);
  for (const id of ids) t.like(await jobs.get(id), { state: 'failed', attempts: 1 }, id);
});

test('a job behind an open transaction is not taken for absent', async (t) => {
  const jobs = admin.jobs('outbox');
  await jobs.add('x', 0, { id: 'before' });
  const producer = admin.transactionalProducer({ transactionalId: 'outbox' });
  const appended = (count: number) =>
    until(async () =>
      (await admin.admin().describeTopic('outbox')).partitions.some(
        (one) => 'appended' in one && one.appended === count,
      ),
    );
  const [again, job] = await producer.transaction(async (tx) => {
    await tx.send({ topic: 'outbox', value: '1', headers: { 'message-id': 'inside' } });
    await appended(2);
    await jobs.add('x', 2, { id: 'behind' });
    await appended(3);
    t.like(await jobs.get('before'), { state: 'waiting' });
    t.is(await jobs.get('absent'), undefined);
    const waiting = [jobs.add('x', 3, { id: 'behind' }), jobs.get('behind')] as const;
    await t.throwsAsync(jobs.get('behind', { timeoutMs: 500 }), { code: 'TIMED_OUT' });
    return waiting;
  });
  t.like([await again, await job], [{ duplicate: true }, { state: 'waiting', data: 2 }]);
  t.deepEqual(await finish(jobs, ['before', 'inside', 'behind']), [0, 1, 2]);
});

test('a job is found while the transaction before it commits', async (t) => {
  const jobs = admin.jobs('committing');
  await jobs.add('x', 0, { id: 'first' });
  const producer = admin.transactionalProducer({ transactionalId: 'committing' });
  for (let round = 0; round < 10; round++) {
    const id = `behind-${round}`;
    const lookups = await producer.transaction(async (tx) => {
      await tx.send({ topic: 'committing', value: '1' });
      await sleep(15);
      await jobs.add('x', 2, { id });
      return Array.from({ length: 12 }, (_, index) => sleep(2 * index).then(() => jobs.get(id)));
    });
    t.false((await Promise.all(lookups)).includes(undefined));
  }
});

test('a marker in the dead-letter topic does not count as a failed job', async (t) => {
  const jobs = admin.jobs('marked');
  await jobs.add('bad', 0, { id: 'a', attempts: 1 });
  await finish(jobs, ['a']);
  await admin
    .transactionalProducer({ transactionalId: 'marked' })
    .transaction((tx) => tx.send({ topic: 'marked.dlq', value: '0' }));
  await until(async () => (await jobs.list({ state: 'failed' })).jobs.filter((job) => job.finishedAt).length === 2);
  t.like(await jobs.counts(), { failed: 2 });
});

test('a worker sets up a queue again that was deleted after its first use', async (t) => {
  const jobs = admin.jobs('again');
  await jobs.counts();
  await admin.admin().queues.delete('again');
  await admin.admin().deleteTopic('again');
  const working = jobs.work(({ data }) => data);
  await Promise.race([working, until(() => admin.admin().queues.describe('again'), { retryErrors: true })]);
  t.is(await (await jobs.add('x', 1)).result(), 1);
  await jobs.close();
});

test('a job is found and cancelled in a spilled index, also after a kill', async (t) => {
  const jobs = admin.jobs('spilled');
  const ids = Array.from({ length: sized(800, 3_000) }, (_, serial) => `job-${serial}`);
  const pagesLoaded = async (): Promise<number> => {
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
    const metrics = await (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`, { headers })).text();
    const perShard = [...metrics.matchAll(/^\w*queue_pages\w*(?:_|\{.*)loaded.* (\d+)$/gm)];
    return perShard.reduce((sum, [, count]) => sum + Number(count), 0);
  };
  await jobs.addBulk(ids.map((id, data) => ({ name: 'x', data, id })));
  await jobs.counts();
  const loadedBefore = await pagesLoaded();
  const cancelled = [ids.length / 2, ids.length - 2, ids.length / 4, ids.length / 2 + 1].map(
    (serial) => `job-${serial}`,
  );
  for (const id of cancelled) {
    t.like(await jobs.get(id), { state: 'waiting' });
    t.true((await jobs.add('x', 0, { id })).duplicate);
    t.true(await jobs.cancel(id));
  }
  await until('a spilled page to be read', async () => (await pagesLoaded()) > loadedBefore);
  await node.kill();
  await node.startAgain();
  for (const id of cancelled) t.like(await jobs.get(id), { state: 'cancelled' });
  const seen: string[] = [];
  void jobs.work(({ id }) => void seen.push(id), { concurrency: 200 });
  await until(async () => (await jobs.counts()).completed === ids.length - cancelled.length);
  t.deepEqual(
    seen,
    ids.filter((id) => !cancelled.includes(id)),
  );
});
