/** The real client and nodes of 0.3.0 share job queues with those of this release. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { ExecutionContext } from 'ava';
import { type Client, connect, type Jobs, type RunningJob } from '../../../../src/client/index.ts';
import { checkOut } from '../../../support/check-out.ts';
import { recordingLogger } from '../../../support/client/embedded.ts';
import { differences } from '../../../support/compatibility/compare.ts';
import {
  fillQueue,
  idsOf,
  listAll,
  RELEASE_0_3,
  reaches,
  SET_ASIDE,
} from '../../../support/compatibility/jobs/contents.ts';
import { site } from '../../../support/mirror/support.ts';
import { TestNode } from '../../../support/node.ts';
import { needs } from '../../../support/optional.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const test = needs('posix', 'history');

type Release = 'old' | 'new';
const WAIT = { timeoutMs: 60_000 };
const REFUSED = { code: 'UNSUPPORTED_VERSION', message: /upgrade all nodes first/ };

let checkout: string;
let node: TestNode;
test.before(async () => {
  checkout = checkOut(RELEASE_0_3);
  node = await TestNode.start();
});
test.after.always(async () => {
  await node?.dispose();
  rmSync(checkout, { recursive: true });
});

async function open(t: ExecutionContext, release: Release, server = node.server): Promise<Client> {
  const old = await import(pathToFileURL(join(checkout, 'src/client/index.ts')).href);
  const client: Client = await (release === 'old' ? old.connect : connect)({ server, logger: recordingLogger() });
  t.teardown(() => client.close({ signal: AbortSignal.abort() }));
  return client;
}

/** Fails the first attempt of `flaky` data, and holds `slow` data until its job is cancelled. */
function startWorker(jobs: Jobs): unknown[] {
  const ran: unknown[] = [];
  const mail = async ({ data, signal, log }: RunningJob) => {
    const isFirst = !ran.includes(data);
    ran.push(data);
    log('begun');
    if (isFirst && String(data).startsWith('flaky')) throw new Error('try again');
    if (data === 'slow') await until(() => signal.aborted);
    return `sent ${data}`;
  };
  void jobs.work({ mail }, { concurrency: 10 });
  return ran;
}

/** Uses every call that 0.3.0 has. */
async function useOldFeatures(t: ExecutionContext, name: string, producer: Client, consumer: Client): Promise<void> {
  const [jobs, workers] = [producer.jobs(name), consumer.jobs(name)];
  const add = (id: string, options = {}) => jobs.add('mail', id, { id, ...options });
  const added = [
    await jobs.add('mail', 'plain'),
    await jobs.add('mail', 'soon', { delayMs: 50 }),
    await add('own'),
    await add('own-soon', { delayMs: 50 }),
  ];
  const later = [await add('later', { delayMs: '1h' }), await jobs.add('mail', 'later too', { delayMs: '1h' })];
  await add('flaky', { backoff: '1h' });
  await add('flaky-once', { attempts: 1 });
  await add('slow');
  for (const delayMs of [0, 3_600_000]) {
    const job = await add(`unwanted-${delayMs}`, { delayMs });
    t.true(await workers.cancel(job.id));
    await t.throwsAsync(job.result(WAIT), { code: 'JOB_CANCELLED' });
  }
  for (const side of [jobs, workers]) {
    for (const id of ['own', 'later']) t.true((await side.add('mail', 'again', { id })).duplicate, `${name}: ${id}`);
    await until(() => side.counts(), { accept: ({ waiting }) => waiting === 7 });
    t.like(await side.counts(), { delayed: 2, cancelled: 2 }, name);
    t.deepEqual((await listAll(side)).delayed?.map(({ data }) => data).sort(), ['later', 'later too'], name);
    for (const { id } of later) t.like(await side.get(id), { state: 'delayed', attempts: 0 }, name);
  }

  const ran = startWorker(workers);
  const results = await Promise.all(added.map((job) => job.result(WAIT)));
  t.deepEqual(results, ['sent plain', 'sent soon', 'sent own', 'sent own-soon']);
  await t.throwsAsync(jobs.result('flaky-once', WAIT), { code: 'JOB_FAILED', message: /try again/ });
  await reaches(jobs, 'flaky', 'retrying');
  t.like(await jobs.get('flaky'), { attempts: 1, errors: [{ message: 'try again' }], log: ['begun'] });
  await until(() => ran.includes('slow'));
  t.true(await jobs.cancel('slow'));
  for (const id of ['flaky', 'flaky-once', ...later.map(({ id }) => id)]) {
    t.true(await jobs.retry(id), `${name}: ${id}`);
    t.regex(String(await jobs.result(id, WAIT)), /^sent /);
  }
  for (const side of [jobs, workers]) {
    t.like(await side.counts(), { delayed: 0, waiting: 0, retrying: 0, completed: 8, failed: 0, cancelled: 3 }, name);
    t.is((await side.list({ state: 'completed' })).jobs.length, 8);
  }
  t.is(ran.length, 11, String(ran));

  await jobs.schedule('mail', 'tick', { everyMs: 100 });
  await until(() => ran.includes('tick'));
  await workers.unschedule('mail');
  await workers.close();
}

async function checkRefusals(t: ExecutionContext, client: Client, name: string): Promise<void> {
  const jobs = client.jobs(name);
  await jobs.add('mail', 'first', { id: 'kept', delayMs: '1h' });
  const calls = {
    replace: () => jobs.add('mail', 'second', { id: 'kept', replace: true }),
    remove: () => jobs.remove('kept'),
    clean: () => jobs.clean('delayed'),
    on: () => jobs.on('failed', () => {}),
    keepCompleted: () => client.jobs(name, { keepCompleted: 1 }).counts(),
    eraseWithinMs: () => client.jobs(name, { eraseWithinMs: '1h' }).counts(),
  };
  for (const [title, call] of Object.entries(calls)) await t.throwsAsync(call, REFUSED, `${title} in ${name}`);
  t.like(await jobs.get('kept'), { state: 'delayed', data: 'first' });
}

for (const [producer, worker] of [
  ['old', 'old'],
  ['old', 'new'],
  ['new', 'old'],
] as const)
  test.serial(`the ${producer} client adds jobs, and the ${worker} client runs them`, async (t) => {
    await useOldFeatures(t, `${producer}-${worker}`, await open(t, producer), await open(t, worker));
  });

test.serial('the old client sees and runs the jobs that the new one has replaced', async (t) => {
  const [old, jobs] = [(await open(t, 'old')).jobs('replaced'), (await open(t, 'new')).jobs('replaced')];
  const replace = (id: string, options = {}) => jobs.add('mail', `new ${id}`, { id, replace: true, ...options });
  const first = [
    await old.add('mail', 'old', { id: 'waiting' }),
    await old.add('mail', 'old', { id: 'delayed', delayMs: '1h' }),
  ];
  await replace('waiting', { delayMs: '1h' });
  await replace('delayed');
  for (const job of first) await t.throwsAsync(job.result(WAIT), { code: 'JOB_CANCELLED' });
  t.like(await old.get('waiting'), { state: 'delayed', data: 'new waiting' });
  t.true(await old.retry('waiting'));

  const proceed = Promise.withResolvers<void>();
  const running = await old.add('mail', 'old', { id: 'running' });
  void old.work(({ data }) => (data === 'old' ? proceed.promise.then(() => data) : data), { concurrency: 5 });
  for (const id of ['waiting', 'delayed']) t.is(await old.result(id, WAIT), `new ${id}`);
  await reaches(old, 'running', 'running');
  const follower = await replace('running');
  t.like(await old.counts(), { running: 1, waiting: 1, completed: 2, cancelled: 2 });
  const duplicate = await old.add('mail', 'again', { id: 'running' });
  proceed.resolve();
  const results = await Promise.all([running, follower, duplicate].map((job) => job.result(WAIT)));
  t.deepEqual(results, ['old', 'new running', 'new running']);
  // The old client reads the results topic, and does not ask which results are kept.
  t.true(await jobs.remove('waiting'));
  t.like(await old.get('waiting'), { state: 'completed' });
});

test.serial('the old client sees and runs jobs that are set aside', async (t) => {
  const [old, jobs] = [(await open(t, 'old')).jobs('aside'), (await open(t, 'new')).jobs('aside')];
  const [flaky, unknown] = [idsOf('flaky', SET_ASIDE.retrying), idsOf('unknown', SET_ASIDE.unknown)];
  await old.addBulk(unknown.map((id) => ({ name: 'unknown', data: id, id })));
  await old.addBulk(flaky.map((id) => ({ name: 'mail', data: id, id, backoff: '1h' })));
  const delayed = idsOf('delayed', SET_ASIDE.delayed);
  await jobs.addBulk(delayed.map((id) => ({ name: 'mail', data: id, id, delayMs: '1h' })));
  await old.add('mail', 'in a scheduler', { delayMs: '1h' });
  startWorker(jobs);
  await until(async () => (await old.counts()).retrying === flaky.length);
  await jobs.close();
  t.deepEqual(differences(await listAll(old), await listAll(jobs)), []);
  for (const side of [old, jobs]) t.like(await side.counts(), { delayed: delayed.length + 1, waiting: unknown.length });
  const ran: unknown[] = [];
  void old.work(({ data }) => void ran.push(data), { concurrency: 50 });
  t.false((await Promise.all(flaky.map((id) => old.retry(id)))).includes(false));
  await until(async () => (await old.counts()).completed === flaky.length + unknown.length);
  t.deepEqual(ran.sort(), [...flaky, ...unknown].sort());
});

test.serial('a node of 0.3.0 serves the new client, which refuses the new features', async (t) => {
  const old = await TestNode.start({ bin: join(checkout, 'bin/callboard.js') });
  t.teardown(() => old.dispose());
  const client = await open(t, 'new', old.server);
  await useOldFeatures(t, 'new-new', client, client);
  await checkRefusals(t, client, 'refused');
  const jobs = client.jobs('postponed');
  void jobs.work(({ postpone }) => postpone('1h'));
  await t.throwsAsync((await jobs.add('mail', 0, { attempts: 1 })).result(WAIT), { message: REFUSED.message });
});

test.serial('a promoted mirror of a node of 0.3.0 has its jobs', async (t) => {
  const [old, standby] = [await TestNode.start({ bin: join(checkout, 'bin/callboard.js') }), await site()];
  t.teardown(() => Promise.all([old.dispose(), standby.stop()]));
  const client = await open(t, 'old', old.server);
  await fillQueue(client, 'mails');
  const listed = await listAll(client.jobs('mails'));
  await standby.mirrors.create('jobs', { from: [old.kafka] });
  await standby.mirrors.promote('jobs', { idleMs: 0, timeoutMs: 120_000 });
  const jobs = standby.client.jobs('mails');
  t.deepEqual(differences(listed, await listAll(jobs)), []);
  for (const id of ['delayed', 'waiting', 'running', 'retrying']) t.true((await jobs.add('mail', 0, { id })).duplicate);
});

test.serial('a cluster runs jobs during its upgrade, and has the new features after it', async (t) => {
  const cluster = await startCluster({ checkout });
  t.teardown(() => cluster.stop());
  const formats = () =>
    cluster.nodes.map(
      ({ settings }) => JSON.parse(readFileSync(join(settings.data as string, 'node.json'), 'utf8')).format,
    );
  const upgrade = async (id: number): Promise<void> => {
    await cluster.node(id).stop();
    cluster.node(id).checkout = undefined;
    await cluster.restart(id);
    await cluster.node(id).inSync();
  };
  await upgrade(1);
  await upgrade(2);
  const [atNew, atOld] = [cluster.node(1).server, cluster.node(3).server];
  const clients = [await open(t, 'new', atNew), await open(t, 'new', atOld)] as const;
  const olds = [await open(t, 'old', atOld), await open(t, 'old', atNew)] as const;
  // Leaderships return to a node 30 s after its start, and the old client's `unschedule` fails during such a move.
  await until('the preferred leaders', () => clients[0].admin().describeCluster(), {
    accept: ({ groups }) => groups.every(({ leader, replicas }) => leader === replicas[0]),
    timeoutMs: 120_000,
  });
  // The queues have different coordinators, so that some run on each release.
  const names = idsOf('mixed', 6);
  await Promise.all(
    names.map((name, index) => {
      const pair = [clients[index % 2], olds[index % 2]] as [Client, Client];
      return useOldFeatures(t, name, ...(index < 4 ? pair : (pair.reverse() as typeof pair)));
    }),
  );
  for (const [index, name] of names.entries()) await checkRefusals(t, clients[index % 2] as Client, name);
  t.deepEqual(formats(), [7, 7, 7]);

  await upgrade(3);
  for (const name of names) {
    const jobs = clients[0].jobs(name);
    t.true((await jobs.add('mail', 'again', { id: 'kept' })).duplicate);
    const job = await until(() => jobs.add('mail', 'second', { id: 'kept', replace: true }), { retryErrors: true });
    const ran = startWorker(olds[0].jobs(name));
    t.is(await job.result(WAIT), 'sent second');
    t.like(await jobs.counts(), { delayed: 0, cancelled: 4 });
    t.false(ran.includes('first'));
  }
  await until(formats, { accept: (all) => all.every((format) => format === 8) });
  for (const { log } of cluster.nodes) t.notRegex(log, /crashed/);
});
