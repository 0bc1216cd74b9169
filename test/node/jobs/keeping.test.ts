/** Limits on finished jobs, removal, lists, and changes of settings, against real nodes with accounts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { connect, type Jobs, type JobsOptions, type ListMessagesOptions } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient, basic } from '../../support/http.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const SECURE = {
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'native.port': 0,
  'kafka.port': 0,
  'admin.port': 0,
  'log.level': 'error',
} as const;
const folder = mkdtempSync(join(tmpdir(), 'callboard-keeping-'));
const start = (name: string) => startNode({ ...SECURE, data: join(folder, name) });
const [node, second] = await Promise.all([start('first'), start('second')]);
const api = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', PASSWORD));
const logged: string[] = [];
const note = (text: string): void => void logged.push(text);
const login = (user: string, { native } = node) =>
  connect({ server: native, user, password: PASSWORD, logger: { info: note, warn: note, error() {} } });
const client = await login('admin');
const admin = client.admin();

test.after.always(async () => {
  await client.close({ signal: AbortSignal.abort() });
  await Promise.all([node.stop(), second.stop()]);
  rmSync(folder, { recursive: true });
});

async function command(words: string, { native }: RunningNode = node) {
  const console = testConsole('', {
    CALLBOARD_SERVER: `127.0.0.1:${native.port}`,
    CALLBOARD_USER: 'admin',
    CALLBOARD_PASSWORD: PASSWORD,
  });
  const code = await cli(words.split(' '), testDependencies(), console);
  // The id of an undo is random.
  return { code, text: console.out().replace(/^ {2}To take it back.*\n/m, '') + console.err() };
}

/** Runs the jobs in order, and returns their results or error codes. A job whose id starts with `f` fails. */
async function run(jobs: Jobs, ids: string, name = 'x'): Promise<unknown[]> {
  const stop = new AbortController();
  const added = await jobs.addBulk(ids.split(' ').map((id) => ({ name, data: id, id, attempts: 1 })));
  const results = Promise.all(added.map((job) => job.result().catch(({ code }) => code)));
  const handle = ({ id }: { id: string }) => (id.startsWith('f') ? Promise.reject(new Error('bad')) : id);
  const working = jobs.work(handle, { signal: stop.signal });
  await results;
  stop.abort();
  await working;
  return results;
}

async function listed(jobs: Jobs, options: ListMessagesOptions): Promise<string> {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await jobs.list({ limit: 2, ...options, cursor });
    if (page.jobs.length > (options.limit ?? 2)) throw new Error('the page is too long');
    ids.push(...page.jobs.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor !== undefined);
  return ids.join(' ');
}

/** Unlike a lookup, this does not make the broker trim. */
async function keptIn(name: string): Promise<number | undefined> {
  const { queues } = await client.call({ call: 'listQueues', name });
  return queues.length === 0 ? undefined : queues.reduce((sum, { ready }) => sum + ready, 0);
}

test('a count keeps the latest jobs of each final state, and a marker is not one of them', async (t) => {
  const jobs = client.jobs('counted', { keepCompleted: 3, keepFailed: { count: 1, ageMs: '1h' } });
  await run(jobs, 'a b c f1 f2');
  await client
    .transactionalProducer({ transactionalId: 'counted' })
    .transaction((tx) =>
      tx.send({ topic: 'counted.results', partition: 0, headers: { 'message-id': 'd' }, value: '0' }),
    );
  await run(jobs, 'e');
  for (const id of ['w', 'x', 'y', 'z']) await jobs.cancel((await jobs.add('x', 0, { id })).id);
  t.like(await jobs.counts(), { completed: 3, failed: 1, cancelled: 3 });
  t.is(await listed(jobs, { state: 'completed' }), 'e d c');
  t.is(await listed(jobs, { state: 'cancelled' }), 'z y x');
  t.is(await listed(jobs, { state: 'failed' }), 'f2');
  const found = await Promise.all(['b', 'c', 'f1', 'f2', 'w'].map(async (id) => (await jobs.get(id))?.state));
  t.deepEqual(found, [undefined, 'completed', undefined, 'failed', undefined]);
  t.false((await admin.queues.list()).some(({ name }) => name.includes('.')));
  t.deepEqual((await api('GET /topics/counted.results/usage')).otherGroups, []);
});

test('with a count of 0, a waiting caller still learns how its job ended', async (t) => {
  const jobs = client.jobs('none', { keepCompleted: 0, keepFailed: 0 });
  t.deepEqual(await run(jobs, 'a f'), ['a', 'JOB_FAILED']);
  t.like(await jobs.counts(), { completed: 0, failed: 0 });
  t.deepEqual([await jobs.get('a'), await jobs.get('f'), await jobs.retry('f')], [undefined, undefined, false]);
});

test('the broker applies an age without any lookup, and a raised limit brings no job back', async (t) => {
  const jobs = client.jobs('aged');
  await run(jobs, 'a b f');
  await admin.queues.alter('aged', { keepCompletedMs: '1500ms', keepFailedMs: '1500ms' });
  await until(async () => (await keptIn('aged.results')) === 0 && (await keptIn('aged.dlq')) === 0);
  await admin.queues.alter('aged', { keepCompletedMs: '30d', keepFailedMs: null });
  t.like(await jobs.counts(), { completed: 0, failed: 0 });
  t.is((await admin.describeTopic('aged.results')).topic.settings.retentionMs, 30 * 86_400_000);
});

test('limits that cannot be honoured are refused', async (t) => {
  for (const keepFailed of [-1, 1.5, true, '100', 'soon', { age: 60 }, { count: '5' }, { ageMs: -1 }])
    t.throws(() => client.jobs('bad', { keepFailed } as JobsOptions), { code: 'INVALID_OPTION' });
  t.throws(() => client.jobs('bad', { keepCompleted: '2h', resultsMs: '1h' }), { message: /resultsMs is 1h/ });
  await t.throwsAsync(admin.queues.declare('plain', { topics: 'plain', settings: { keepFailedMax: 1 } }), {
    message: /needs a job queue/,
  });
  await client.jobs('named', { keepCompleted: 1 }).counts();
  await t.throwsAsync(admin.queues.declare('named.results', { topics: 'named.results' }), { message: /keep limit/ });
});

test('remove drops every job with an id, except a running one', async (t) => {
  const jobs = client.jobs('removed');
  await run(jobs, 'a f b');
  await run(jobs, 'a f');
  for (const id of ['a', 'f']) await jobs.add('x', 0, { id, delayMs: id === 'a' ? 0 : '1h' });
  for (const id of ['a', 'f']) t.deepEqual([await jobs.remove(id), await jobs.get(id)], [true, undefined]);
  t.false(await jobs.remove('a'));
  await t.throwsAsync(jobs.result('a'), { code: 'UNKNOWN_JOB' });
  t.like(await jobs.counts(), { delayed: 0, waiting: 0, completed: 1, failed: 0, cancelled: 0 });

  const gate = Promise.withResolvers<string>();
  void jobs.work(() => gate.promise);
  const job = await jobs.add('x', 0, { id: 'b' });
  await until(async () => (await jobs.get('b'))?.state === 'running');
  t.false(await jobs.remove('b'));
  gate.resolve('done');
  t.is(await job.result(), 'done');
  await jobs.close();
});

test('clean removes the jobs of one state that are old enough', async (t) => {
  const jobs = client.jobs('cleaned');
  await run(jobs, 'a b f1 f2');
  await jobs.addBulk(
    Array.from({ length: 121 }, (_, data) => ({ name: 'x', data, ...(data < 1 && { delayMs: '1h' }) })),
  );
  for (const [state, count] of Object.entries({ completed: 2, failed: 2, waiting: 120, delayed: 1 })) {
    t.is(await jobs.clean(state as 'failed', { olderThanMs: '1h' }), 0, state);
    t.is(
      await until(() => jobs.clean(state as 'failed', { olderThanMs: state === 'completed' ? 0 : undefined })),
      count,
    );
  }
  t.deepEqual(new Set(Object.values(await jobs.counts())), new Set([0]));
  await run(jobs, 'c f3');
  for (const state of ['completed', 'failed'] as const)
    t.is(await until(() => jobs.clean(state, { olderThanMs: 5 })), 1);
  await t.throwsAsync(jobs.clean('running' as 'failed'), { code: 'INVALID_OPTION' });
  await t.throwsAsync(jobs.clean('failed', { grace: 5 } as object), { code: 'INVALID_OPTION' });
});

test('lists are ordered and filtered by name, and all failed jobs of a name are retried', async (t) => {
  const jobs = client.jobs('sorted');
  await run(jobs, 'f1 a f2 f3', 'mail');
  await run(jobs, 'f4 b', 'sms');
  await run(jobs, 'f5 f6 c', 'mail');
  await jobs.remove('f5');
  t.is(await listed(jobs, { state: 'failed' }), 'f6 f4 f3 f2 f1');
  t.is(await listed(jobs, { state: 'failed', name: 'mail' }), 'f6 f3 f2 f1');
  t.is(await listed(jobs, { state: 'failed', name: 'mail', order: 'oldest', limit: 3 }), 'f1 f2 f3 f6');
  t.is(await listed(jobs, { state: 'completed', order: 'oldest' }), 'a b c');
  const { cursor } = await jobs.list({ state: 'failed', limit: 1 });
  await t.throwsAsync(jobs.list({ state: 'failed', order: 'oldest', cursor }), { message: /in this order/ });
  await t.throwsAsync(jobs.list({ state: 'waiting', order: 'newest' }), { code: 'INVALID_OPTION' });

  t.is(await jobs.retryFailed({ name: 'sms' }), 1);
  t.is(await jobs.retryFailed(), 4);
  await until(async () => (await jobs.counts()).waiting === 5);
  t.is(await listed(jobs, { state: 'waiting', name: 'sms' }), 'f4');
});

test('a list skips a long stretch of removed jobs', async (t) => {
  const jobs = client.jobs('sparse');
  await run(jobs, 'f0');
  const copy = (index: number) => ({ topic: 'sparse.dlq', value: index < 2_500 ? '"gone"' : '0' });
  await client.producer().sendBatch(Array.from({ length: 2_501 }, (_, index) => copy(index)));
  t.is(await admin.deadLetters.delete('sparse', { search: 'gone' }), 2_500);
  t.like((await jobs.list({ state: 'failed' })).jobs, [{ data: 0 }, { id: 'f0' }, undefined]);
});

test('a failed job whose id was used again is not the latest, and can still be listed, retried and deleted', async (t) => {
  const jobs = client.jobs('reused', { keepCompleted: 0 });
  await run(jobs, 'f1 f2');
  for (const id of ['f1', 'f2']) await jobs.cancel((await jobs.add('x', 'later', { id })).id);
  t.is(await jobs.get('f1'), undefined);
  t.like(await jobs.counts(), { failed: 2 });
  t.true(await jobs.retry('f1'));
  t.like(await jobs.get('f1'), { state: 'waiting', data: 'f1' });
  t.like(await command('dlq delete reused f2'), {
    code: 0,
    text: 'Deleted 1 dead letter.\n  For queue reused: 1 message dropped.\n',
  });
  t.like(await jobs.counts(), { failed: 0, waiting: 1 });
});

test('an earlier failure stays hidden when the result of a replacing job passes its retention', async (t) => {
  const jobs = client.jobs('outlived');
  await run(jobs, 'f1');
  t.like(await jobs.get('f1'), { state: 'failed' });
  await jobs.cancel((await jobs.add('x', 'later', { id: 'f1', replace: true })).id);
  await admin.alterTopic('outlived.results', { settings: { retentionMs: 1_000 } });
  await until(async () => (await jobs.get('f1'))?.state !== 'cancelled');
  t.is(await jobs.get('f1'), undefined);
});

test('a failure that has outlasted the records of its id says that it may be outdated', async (t) => {
  const jobs = client.jobs('forgotten');
  await run(jobs, 'f1');
  t.like(await jobs.get('f1'), { state: 'failed', mayBeOutdated: undefined });
  await admin.alterTopic('forgotten', { settings: { retentionMs: 1 } });
  await until(async () => (await jobs.get('f1'))?.mayBeOutdated === true);
  t.like(await jobs.get('f1'), { state: 'failed' });
});

test('the description and the list of queues count delayed jobs', async (t) => {
  await client.jobs('postponed').add('x', 'later', { delayMs: '1h' });
  t.like(await admin.queues.describe('postponed'), { delayed: 0, scheduled: 1 });
  t.regex((await command('queue describe postponed')).text, /0 leased, 1 delayed, 0 parked\n/);
  t.regex((await command('queue list')).text, /^postponed +0 +0 +1 /m);
});

test('a paused queue delivers no job until it is resumed', async (t) => {
  const jobs = client.jobs('paused');
  await jobs.pause();
  const job = await jobs.add('x', 1);
  await using worker = client.queue({ queue: 'paused', topics: 'paused' });
  t.deepEqual(await worker.receive({ messagesMax: 1, waitMs: 0 }), []);
  await jobs.resume();
  void jobs.work(({ data }) => data);
  t.is(await job.result(), 1);
  await jobs.close();
});

test('a process that changes settings says so, and null resets them', async (t) => {
  await client.jobs('tuned', { settings: { backoff: 5_000, concurrencyMax: 2 }, keepFailed: 5 }).counts();
  t.false(logged.some((line) => line.includes('queue tuned')));
  await client.jobs('tuned', { settings: { backoff: null }, keepFailed: null }).counts();
  t.deepEqual(
    logged.filter((line) => line.includes('queue tuned')),
    [
      'callboard: this process changed the settings of queue tuned for all its users: backoff from 5s to 1s..10min, keepFailedMax from 5 to -1',
      'callboard: queue tuned also has concurrencyMax 2; set a setting to null to reset it',
    ],
  );
  t.is((await command('queue alter tuned --reset concurrencyMax')).code, 0);
  t.like((await admin.queues.describe('tuned')).settings, { concurrencyMax: -1, keepFailedMax: -1, priorityMax: 255 });

  for (const leaseMs of ['1min', null]) {
    await using worker = client.queue({ queue: 'leased', topics: 'leased', settings: { leaseMs } });
    await worker.receive({ messagesMax: 1, waitMs: 0 });
  }
  t.true(logged.some((line) => line.endsWith('queue leased for all its users: leaseMs from 1min to 30s')));
});

test('the messages of a plain queue are removed, cleaned and retried', async (t) => {
  const { messages } = admin.queues;
  await using worker = client.queue({ queue: 'simple', topics: 'simple' });
  await client
    .producer()
    .sendBatch(['a', 'b', 'c', 'd', 'e', 'f'].map((value) => ({ topic: 'simple', partition: 0, value })));
  for (let left = 3; left > 0; left--) await (await worker.receive({ messagesMax: 1 }))[0]?.reject();
  await until(async () => (await messages.counts('simple')).failed === 3);
  for (const [state, first] of [
    ['failed', 'c'],
    ['waiting', 'd'],
  ] as const) {
    const [entry] = (await messages.list('simple', { state })).messages;
    t.deepEqual([entry?.message.text(), await messages.remove('simple', entry?.id ?? '')], [first, true]);
  }
  t.deepEqual([await messages.clean('simple', 'waiting'), await messages.retryFailed('simple')], [2, 2]);
  await t.throwsAsync(messages.list('simple', { state: 'failed', name: 'x' }), { message: /not a job queue/ });
});

test('the command line and the HTTP API list, retry, remove and clean jobs', async (t) => {
  const jobs = client.jobs('managed');
  await run(jobs, 'a b c f1 f2', 'mail');
  await run(jobs, 'f3 f4', 'sms');
  t.regex((await command('queue messages managed --state failed --name mail --order oldest')).text, /f1.*\nf2.*\n$/);
  t.like(await api('GET /queues/managed/messages?state=failed&name=sms&order=oldest'), {
    items: [{ id: 'f3' }, { id: 'f4' }],
  });
  t.is((await command('queue retry managed --failed --name sms')).text, 'Retried 2 failed messages in managed.\n');
  t.deepEqual(await api('POST /queues/managed/retry-failed', {}), { count: 2 });
  t.is((await command('queue remove managed a')).text, 'Removed a in managed.\n  Deletes 1 message.\n');
  t.is((await api.attempt('POST /queues/managed/message/remove', { id: 'b' })).status, 204);
  t.is((await api.attempt('POST /queues/managed/message/remove', { id: 'b' })).status, 404);
  t.is((await api.attempt('POST /queues/managed/clean', { state: 'running' })).status, 400);
  t.like(await api('POST /queues/managed/clean', { state: 'completed', olderThanMs: 3_600_000 }), { count: 0 });
  t.is(
    (await command('queue clean managed --state completed')).text,
    'Removed 1 completed message from managed.\n  Deletes 1 message.\n',
  );
  for (const words of [
    'retry managed',
    'retry managed a --failed',
    'clean managed',
    'clean managed --state failed --older-than 7',
    'alter managed --reset nope',
  ])
    t.is((await command(`queue ${words}`)).code, 2, words);
});

test('removing, pausing and limiting jobs each need their rights', async (t) => {
  const owner = client.jobs('guarded');
  await run(owner, 'a b f');
  const grant = (...rights: string[]) => client.access().addRules(rights.map((right) => rule('reader', right)));
  await client.access().addUser('reader', { password: PASSWORD });
  await grant('read group guarded', 'read topic guarded', 'read topic guarded.results', 'read topic guarded.dlq');
  await using reader = await login('reader');
  const jobs = reader.jobs('guarded');
  const limit = () => reader.admin().queues.alter('guarded', { keepFailedMax: 0 });
  const calls = [() => jobs.remove('a'), () => jobs.clean('completed'), () => jobs.clean('failed'), () => jobs.pause()];
  for (const call of [...calls, () => jobs.retryFailed(), limit]) await t.throwsAsync(call, { code: 'GROUP_DENIED' });
  t.like(await jobs.get('a'), { state: 'completed' });
  t.like(await owner.counts(), { completed: 2, failed: 1 });
  await grant('read group guarded.results', 'read group guarded.dlq', 'alterConfigs group guarded');
  for (const call of [() => jobs.retryFailed(), limit]) await t.throwsAsync(call, { code: 'TOPIC_DENIED' });
  const outcomes = [];
  for (const call of calls) outcomes.push(await call());
  t.deepEqual(outcomes, [true, 1, 1, undefined]);
});

test.serial('a backup keeps the limits, and brings no removed job back', async (t) => {
  const jobs = client.jobs('saved', { keepCompleted: 3 });
  await run(jobs, 'a b c d');
  await jobs.remove('c');
  t.is((await command(`backup create --to ${folder}/backup`)).code, 0);
  t.is((await command(`backup restore --from ${folder}/backup`, second)).code, 0);
  await using other = await login('admin', second);
  const restored = other.jobs('saved');
  t.is(await listed(restored, { state: 'completed' }), 'd b');
  await run(restored, 'e g');
  t.is(await listed(restored, { state: 'completed' }), 'g e d');
});
