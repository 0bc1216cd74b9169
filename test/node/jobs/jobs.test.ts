/** The jobs API against a real node. */
import { once } from 'node:events';
import test from 'ava';
import { type Client, connect, type JobState, type Jobs, UnrecoverableError } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

let node: TestNode;
let client: Client;
let producer: ReturnType<Client['producer']>;

test.before(async () => {
  node = await TestNode.start({ shards: shardsOr(2) });
  client = await connect({ server: node.server, logger: { info() {}, warn() {}, error() {} } });
  producer = client.producer();
});

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

const numbers = (count = 0) => Array.from({ length: count }, (_, index) => index);
const reaches = (jobs: Jobs, id: string, state: JobState) =>
  until(async () => {
    const job = await jobs.get(id);
    return job?.state === state ? job : undefined;
  });

async function idsIn(jobs: Jobs, state: JobState, limit = 50): Promise<string[]> {
  const ids: string[] = [];
  let cursor: string | undefined;
  do {
    const page = await jobs.list({ state, cursor, limit });
    ids.push(...page.jobs.map(({ id }) => id));
    cursor = page.cursor;
  } while (cursor !== undefined);
  return ids;
}

test('a job needs no set-up, and has a typed result that any client can wait for', async (t) => {
  const mails = client.jobs<{ welcome: (data: { to: string }) => string }>('mails');
  const job = await mails.add('welcome', { to: 'ada' }, { key: 'k', priority: 3 });
  t.like(await mails.get(job.id), { state: 'waiting', name: 'welcome', data: { to: 'ada' }, attempts: 0 });
  await using other = await connect({ server: node.server });
  const waiting = other.jobs('mails').result(job.id);
  void mails.work({
    welcome({ data, progress, log }) {
      progress(50);
      log('sending');
      return `sent to ${data.to}`;
    },
  });
  const result: string = await job.result();
  t.deepEqual([result, await waiting], ['sent to ada', 'sent to ada']);
  const done = { state: 'completed', attempts: 1, progress: 50, log: ['sending'], errors: [], key: 'k', priority: 3 };
  t.like(await mails.get(job.id), { ...done, result, data: { to: 'ada' } });
  t.like(await mails.list({ state: 'completed' }), { jobs: [{ ...done, id: job.id }], cursor: undefined });
  t.like(await mails.counts(), { completed: 1, waiting: 0, running: 0, failed: 0, cancelled: 0 });
  t.like((await client.admin().describeTopic('mails')).topic.settings, { keepUnconsumed: true, keyIndex: true });
  t.is(await mails.get('nobody'), undefined);
  await t.throwsAsync(mails.result('nobody'), { code: 'UNKNOWN_JOB' });
});

test('a job passes through every state, and keeps the stack and the log of each attempt', async (t) => {
  const jobs = client.jobs('states');
  const { id, result } = await jobs.add('x', 1, { delayMs: '1h', attempts: 2, backoff: '1h' });
  t.true(((await reaches(jobs, id, 'delayed')).dueAt ?? 0) > Date.now() + 3_000_000);
  t.deepEqual(await idsIn(jobs, 'delayed'), [id]);
  t.true(await jobs.retry(id));
  await reaches(jobs, id, 'waiting');
  t.false(await jobs.retry(id));

  let proceed = Promise.withResolvers<void>();
  let isFixed = false;
  void jobs.work(async ({ attempt, progress, log }) => {
    if (isFixed) return 'fixed';
    progress({ attempt });
    log(`attempt ${attempt}`);
    await proceed.promise;
    proceed = Promise.withResolvers();
    throw new Error(`failure ${attempt}`);
  });
  const running = await until(async () => (await jobs.list({ state: 'running' })).jobs.find((job) => job.progress));
  t.like(running, { id, progress: { attempt: 1 }, log: ['attempt 1'], worker: { protocol: 'native' } });
  proceed.resolve();
  t.like(await reaches(jobs, id, 'retrying'), { attempts: 1, errors: [{ attempt: 1, message: 'failure 1' }] });
  t.deepEqual(await idsIn(jobs, 'retrying'), [id]);
  t.true(await jobs.retry(id));
  await reaches(jobs, id, 'running');
  proceed.resolve();

  await t.throwsAsync(result(), { code: 'JOB_FAILED', message: /failure 2/ });
  const failed = await until(async () => (await jobs.list({ state: 'failed' })).jobs.find((job) => job.finishedAt));
  t.like(failed, { id, attempts: 2, reason: 'delivery-limit', log: ['attempt 1', 'attempt 2'] });
  t.deepEqual(await jobs.get(id), failed);
  t.deepEqual(
    failed.errors.map(({ attempt, stack }) => [attempt, /^Error: failure \d\n.*jobs\.test\.ts/.test(stack ?? '')]),
    [
      [1, true],
      [2, true],
    ],
  );
  t.false(await jobs.cancel(id));
  isFixed = true;
  t.true(await jobs.retry(id));
  t.is(await result(), 'fixed');
  t.like(await jobs.get(id), { state: 'completed', attempts: 1, errors: [], log: [] });
  t.deepEqual(await idsIn(jobs, 'failed'), []);
});

test("adding an unfinished job's id adds nothing, and a finished one's adds a new job", async (t) => {
  const jobs = client.jobs('ids');
  await using other = await connect({ server: node.server });
  const racing = [jobs, other.jobs('ids')].flatMap((one) =>
    numbers(6).map((n) => one.add('x', n, { id: 'same', delayMs: n % 2 ? 0 : 200 })),
  );
  t.is((await Promise.all(racing)).filter(({ duplicate }) => !duplicate).length, 1);
  const release = Promise.withResolvers<void>();
  const seen: unknown[] = [];
  void jobs.work(({ data }) => release.promise.then(() => seen.push(data)), { concurrency: 4 });
  await reaches(jobs, 'same', 'running');
  t.true((await jobs.add('x', 'ignored', { id: 'same' })).duplicate);
  release.resolve();
  t.is(await jobs.result('same'), 1);
  const again = await jobs.add('x', 'new', { id: 'same' });
  t.deepEqual([again.duplicate, await again.result(), seen.length, seen[1]], [false, 2, 2, 'new']);
});

test('bulk adds find their duplicates in the index, among the delayed jobs and in the same call', async (t) => {
  const jobs = client.jobs('bulk');
  const batch = (from = 0, count = 0) =>
    numbers(count).map((n) => ({ name: 'x', data: n, id: `j${from + n}`, delayMs: n % 7 === 0 ? 3_600_000 : 0 }));
  await jobs.addBulk(batch(0, 3_000));
  const added = await jobs.addBulk([...batch(1_500, 3_000), ...batch(4_499, 1)]);
  t.deepEqual(
    added.map(({ duplicate }) => duplicate),
    numbers(3_001).map((n) => n < 1_500 || n === 3_000),
  );
  const all = [...(await idsIn(jobs, 'waiting', 1_000)), ...(await idsIn(jobs, 'delayed', 300))];
  t.deepEqual(
    all.sort(),
    batch(0, 4_500)
      .map(({ id }) => id)
      .sort(),
  );
});

test('a job is cancelled in each unfinished state, and never runs afterwards', async (t) => {
  const jobs = client.jobs('cancelling', { settings: { concurrencyMax: 1, backoff: '1h', leaseMs: '1h' } });
  const ran: string[] = [];
  const stop = Promise.withResolvers<void>();
  let reason: unknown;
  await jobs.add('fail', 0, { id: 'retrying' });
  await jobs.add('hang', 0, { id: 'running' });
  await jobs.add('x', 0, { id: 'delayed', delayMs: '1h' });
  const waiting = await jobs.addBulk(numbers(300).map((data) => ({ name: 'x', data })));
  void jobs.work(
    async ({ id, name, signal }) => {
      ran.push(id);
      if (name === 'fail') throw new Error('again');
      if (name !== 'hang') return;
      await once(signal, 'abort');
      reason = signal.reason;
      await stop.promise;
    },
    { concurrency: 4 },
  );
  await until(() => ran.includes('running'));
  const cancelled = ['retrying', 'delayed', waiting[0]?.id, waiting[250]?.id, 'running'] as string[];
  for (const id of cancelled) {
    const refused = t.throwsAsync(jobs.result(id), { code: 'JOB_CANCELLED' });
    t.true(await jobs.cancel(id), id);
    t.like(await jobs.get(id), { state: 'cancelled', id });
    t.true(await jobs.cancel(id));
    t.false(await jobs.retry(id));
    await refused;
  }
  t.like(await until(() => reason), { code: 'JOB_CANCELLED' });
  t.deepEqual(ran, ['retrying', 'running'], 'the aborted handler still counts against the limit');
  stop.resolve();
  await waiting.at(-1)?.result();
  t.is(ran.length, 300);
  t.deepEqual(await idsIn(jobs, 'cancelled', 2), cancelled.toReversed());
  t.false(await jobs.cancel(waiting[1]?.id ?? ''));
  t.like(await jobs.counts(), { completed: 298, cancelled: 5, delayed: 0, retrying: 0, waiting: 0 });
});

test('higher priorities go first, and a job is found behind the limit of its key', async (t) => {
  const jobs = client.jobs('keyed', { settings: { keyConcurrencyMax: 1 } });
  const big = await jobs.addBulk(numbers(3_000).map((data) => ({ name: 'x', data, key: 'big' })));
  const small = await jobs.add('x', 'small', { key: 'small' });
  await jobs.add('x', 'urgent', { priority: 9 });
  const order: unknown[] = [];
  void jobs.work(({ data, key, signal }) => order.push(data) && key === 'big' && once(signal, 'abort'), {
    concurrency: 3,
  });
  await small.result();
  t.deepEqual(order, ['urgent', 0, 'small']);
  const shelved = big[1_200]?.id ?? '';
  t.like(await jobs.get(shelved), { state: 'waiting', data: 1_200 });
  t.true((await jobs.add('x', 0, { id: shelved })).duplicate);
  t.true(await jobs.cancel(shelved));
  t.is((await idsIn(jobs, 'waiting', 1_000)).length, 2_998);
});

test('a job fails at once if another attempt cannot help, and a timeout uses its backoff', async (t) => {
  const jobs = client.jobs('fatal');
  const revoked = Proxy.revocable({}, {});
  revoked.revoke();
  void jobs.work(
    {
      refuse: () => Promise.reject(new UnrecoverableError('no such user')),
      large: () => 'x'.repeat(70_000),
      circular: () => 1n,
      slow: ({ signal }) => once(signal, 'abort').then(() => 'late'),
      odd: () => Promise.reject(Object.create(null)),
      revoked: () => Promise.reject(revoked.proxy),
    },
    { timeoutMs: 50 },
  );
  for (const [name, message] of Object.entries({ refuse: /no such user/, large: /limit is 65536/, circular: /JSON/ })) {
    const job = await jobs.add(name, null);
    await t.throwsAsync(job.result(), { code: 'JOB_FAILED', message });
    t.is((await jobs.get(job.id))?.attempts, 1);
  }
  for (const name of ['slow', 'odd', 'revoked']) {
    const job = await jobs.add(name, null, { attempts: 7, backoff: 1 });
    await t.throwsAsync(job.result(), { code: 'JOB_FAILED' });
    t.is((await jobs.get(job.id))?.errors.length, 7, name);
  }
});

test('the largest result, progress, log and error fit together', async (t) => {
  const jobs = client.jobs('limits');
  void jobs.work(
    ({ attempt, log, progress }) => {
      progress('p'.repeat(4_094));
      t.throws(() => progress('p'.repeat(4_095)), { code: 'INVALID_OPTION' });
      for (const line of numbers(50)) log(`${line}${'\u0001'.repeat(3_000)}`);
      if (attempt === 1) throw new Error('\u0001'.repeat(9_000));
      return 'r'.repeat(65_534);
    },
    { concurrency: 20 },
  );
  const added = await jobs.addBulk(numbers(20).map(() => ({ name: 'x', data: 'd'.repeat(200_000), backoff: 0 })));
  for (const job of added) t.is(String(await job.result()).length, 65_534);
  const { log = [] } = (await jobs.get(added[0]?.id ?? '')) ?? {};
  t.deepEqual([log.length, log[2], log[3]?.slice(0, 2)], [4, '(49 earlier lines were not kept)', '49']);
  t.is((await idsIn(jobs, 'completed')).length, 20);
});

test('a job whose lease keeps ending fails after its own attempts', async (t) => {
  const jobs = client.jobs('stalling', { settings: { leaseMs: 200 } });
  const job = await jobs.add('x', 0, { attempts: 2 });
  const plain = client.queue({ queue: 'stalling', topics: 'stalling' });
  // A lease that ends before the queue has heard of its start does not count.
  while ((await plain.receive())[0]?.deliveryCount !== 2);
  const receiving = until(() => plain.receive({ waitMs: 100 }).then(() => jobs.get(job.id)), {
    accept: (found) => found?.state === 'failed',
  });
  t.like(await receiving, { attempts: 2 });
  await t.throwsAsync(job.result(), { code: 'JOB_FAILED', message: /the lease ended/ });
  await plain.close();
});

test('an ordinary record is a job, also one that is older than the queue, and a plain worker completes it', async (t) => {
  await client.admin().createTopic('foreign', { partitions: 3 });
  const producer = client.producer();
  await producer.send({ topic: 'foreign', partition: 2, value: '{"n":1}' });
  await producer.send({ topic: 'foreign', partition: 1, value: 'not JSON', headers: { 'message-id': 'bad' } });
  const jobs = client.jobs('foreign');
  t.like(await jobs.get('foreign:2:0'), { state: 'waiting', name: 'default', data: { n: 1 } });
  const stop = new AbortController();
  const working = jobs.work({ default: ({ data }) => data }, { signal: stop.signal });
  t.deepEqual(await jobs.result('foreign:2:0'), { n: 1 });
  await t.throwsAsync(jobs.result('bad'), { code: 'JOB_FAILED', message: /not valid JSON/ });
  t.like(await jobs.get('bad'), { data: 'not JSON', attempts: 1 });
  stop.abort();
  await working;
  const job = await jobs.add('x', 0);
  const plain = client.queue({ queue: 'foreign', topics: 'foreign' });
  await (await plain.receive())[0]?.ack();
  t.is(await job.result(), undefined);
  await plain.close();
});

test('a schedule adds jobs until it is removed', async (t) => {
  const jobs = client.jobs('ticking');
  t.like(await jobs.schedule('tick', { n: 1 }, { everyMs: 100, priority: 2 }), { name: 'tick' });
  void jobs.work({ tick: ({ data }) => data });
  const page = await until(() => jobs.list({ state: 'completed' }), { accept: (found) => found.jobs.length >= 2 });
  t.like(page.jobs[0], { name: 'tick', result: { n: 1 }, priority: 2 });
  t.deepEqual(await jobs.result(page.jobs[1]?.id ?? ''), { n: 1 });
  await jobs.unschedule('tick');
  t.deepEqual(await client.admin().repeats.list({ topic: 'ticking' }), []);
});

test('results expire, while failed and waiting jobs outlive retention', async (t) => {
  const jobs = client.jobs('expiring', { resultsMs: '2s' });
  const stop = new AbortController();
  const working = jobs.work({ good: () => 1, bad: () => Promise.reject(new Error('bad')) }, { signal: stop.signal });
  const [good, bad] = await jobs.addBulk([
    { name: 'good', data: 0 },
    { name: 'bad', data: 0, attempts: 1 },
  ]);
  await reaches(jobs, bad.id, 'failed');
  stop.abort();
  await working;
  await client.admin().alterTopic('expiring', { settings: { retentionMs: 1, segmentMs: 1_000 } });
  await until(async () => (await client.admin().offsets('expiring', 'begin'))[0]?.offset === 2, { timeoutMs: 60_000 });
  const late = await jobs.add('good', 0);
  await until(async () => (await jobs.get(good.id)) === undefined);
  t.like(await jobs.counts(), { completed: 0, failed: 1, waiting: 1 });
  t.regex((await jobs.get(bad.id))?.errors[0]?.stack ?? '', /jobs\.test\.ts/);
  t.like(await jobs.get(late.id), { state: 'waiting' });
});

test('a purged job is unknown, and does not show the result of an earlier job with its id', async (t) => {
  const jobs = client.jobs('purging');
  await jobs.add('x', 0, { id: 'a' });
  await jobs.cancel('a');
  const waiting = (await jobs.add('x', 0, { id: 'a' })).result();
  const refused = t.throwsAsync(waiting, { code: 'UNKNOWN_JOB' });
  t.is(await client.admin().queues.purge('purging'), 1);
  t.is(await jobs.get('a'), undefined);
  await refused;
});

test('a queue whose topics were deleted is set up again', async (t) => {
  const jobs = client.jobs('deleted');
  await jobs.add('x', 0, { id: 'old' });
  await client.admin().queues.delete('deleted');
  for (const suffix of ['', '.results', '.dlq']) await client.admin().deleteTopic(`deleted${suffix}`);
  const added = await Promise.all([{}, { id: 'old' }, { delayMs: 1 }].map((options) => jobs.add('x', 1, options)));
  void jobs.work(({ data }) => data);
  t.deepEqual(await Promise.all(added.map((job) => job.result())), [1, 1, 1]);
});

test('the jobs of a deleted topic no longer count', async (t) => {
  const jobs = client.jobs('emptied');
  await jobs.addBulk(numbers(3).map((data) => ({ name: 'x', data })));
  t.is((await jobs.counts()).waiting, 3);
  await client.admin().deleteTopic('emptied');
  await until(async () => (await jobs.counts()).waiting === 0);
  t.is((await client.admin().queues.describe('emptied')).totals.dropped, 3);
});

test('what cannot be honoured is refused', async (t) => {
  const jobs = client.jobs('refusing', { settings: { ordered: 'key' } });
  const invalid = [{ id: '' }, { id: 7 }, { id: 'a\nb' }, { attempts: 0 }, { priority: 256 }, { priority: 1 }];
  for (const options of [
    ...invalid,
    { backoff: '8d' },
    { backoff: { delay: 1 } },
    { jobId: 'a' },
    { delayMs: -1 },
    { key: 1 },
  ])
    await t.throwsAsync(jobs.add('x', 0, options as never), { code: 'INVALID_OPTION' }, JSON.stringify(options));
  await t.throwsAsync(jobs.add('x', 1n), { code: 'INVALID_OPTION', message: /JSON/ });
  for (const id of [undefined, 'own']) {
    await t.throwsAsync(jobs.add('x', 0, { id, delayMs: '1000d' }), { code: 'DELAY_TOO_LONG' });
    await t.throwsAsync(jobs.add('x', 'x'.repeat(3_000_000), { id }), { code: 'BATCH_TOO_LARGE' });
  }
  await t.throwsAsync(jobs.list({ state: 'done' as never }), { code: 'INVALID_OPTION' });
  await t.throwsAsync(jobs.list({ state: 'waiting', cursor: 'failed.0.0.0.1' }), { code: 'INVALID_OPTION' });
  await t.throwsAsync(jobs.work({}), { code: 'INVALID_OPTION' });
  t.like(await jobs.counts(), { waiting: 0, delayed: 0 });
  t.throws(() => client.jobs('no spaces'), { code: 'INVALID_OPTION' });
  const { queues } = client.admin();
  for (const name of ['refusing.dlq', 'refusing.retry', 'refusing.results']) {
    t.throws(() => client.jobs(name), { code: 'INVALID_OPTION', message: /must not end/ });
    await t.throwsAsync(queues.declare(name, { topics: 'refusing', settings: { jobs: true } }), {
      message: /must not end/,
    });
  }
  for (const change of [{ jobs: false }, { filter: 'a = 1' }, { deadLetterTopic: '' }, { overflow: 'reject-publish' }])
    await t.throwsAsync(queues.alter('refusing', change as never), { code: 'INVALID_SETTING' });
  await queues.declare('plain', { topics: 'plain' });
  await t.throwsAsync(client.jobs('plain').add('x', 0), { code: 'INVALID_SETTING', message: /not a job queue/ });
  await client.admin().createTopic('taken.results');
  await t.throwsAsync(client.jobs('taken').add('x', 0), { code: 'INVALID_SETTING', message: /taken\.results exists/ });
});

test('closing a client stores the jobs that are being added, and ends its waits', async (t) => {
  const closing = await connect({ server: node.server });
  const jobs = closing.jobs('closing');
  const waiting = (await jobs.add('x', 0)).result();
  const refused = t.throwsAsync(waiting, { code: 'CLOSED' });
  await t.throwsAsync((await jobs.add('x', 0)).result({ timeoutMs: 50 }), { code: 'TIMED_OUT' });
  const adding = [{}, { id: 'a' }, { delayMs: '1h' }].map((options) =>
    closing.jobs('closing-new').add('x', 0, options),
  );
  await closing.close();
  await Promise.all([refused, ...adding]);
  t.like(await client.jobs('closing-new').counts(), { waiting: 2, delayed: 1 });
  await t.throwsAsync(jobs.add('x', 0), { code: 'CLOSED' });
});

const produce = (topic: string, ...jobs: (readonly [id: string, data: number])[]) =>
  producer.sendBatch(
    jobs.map(([id, data]) => ({ topic, key: `${data}`, value: `${data}`, headers: { 'message-id': id } })),
  );

for (const partitions of [1, 3])
  test(`a record with an unfinished job's id adds nothing, in ${partitions} partitions`, async (t) => {
    const name = `screened-${partitions}`;
    await client.admin().createTopic(name, { partitions });
    const jobs = client.jobs(name);
    await jobs.add('x', -1, { id: 'added' });
    await jobs.add('x', -2, { id: 'delayed', delayMs: '1h' });
    await produce(name, ['produced', -3], ['cancelled', -4]);
    await jobs.counts();
    const ids = ['added', 'delayed', 'produced', 'cancelled'];
    for (const round of numbers(4)) await produce(name, ...ids.map((id) => [id, round] as const));
    await produce(name, ...numbers(3_000).map((n) => [`many-${n % 700}`, n] as const));
    for (const [index, id] of ids.entries()) t.like(await jobs.get(id), { data: -1 - index }, id);
    t.like(await jobs.counts(), { waiting: 703, delayed: 1 });
    t.true((await jobs.add('x', 0, { id: 'produced' })).duplicate);

    t.true(await jobs.cancel('cancelled'));
    t.like(await jobs.get('cancelled'), { state: 'cancelled', data: -4 });
    await produce(name, ['cancelled', 5]);
    await jobs.counts();
    await produce(name, ['cancelled', 6], ['cancelled', 7]);
    await client.schedule({ topic: name, value: '8', headers: { 'message-id': 'scheduled' } }, { delayMs: 1 });
    await until(async () => (await jobs.counts()).waiting === 704);
    t.true(await jobs.retry('delayed'));
    void jobs.work(({ data }) => data, { concurrency: 100 });
    t.deepEqual(await Promise.all([...ids, 'scheduled'].map((id) => jobs.result(id))), [-1, -2, -3, 5, 8]);
    await until(async () => (await jobs.counts()).completed === 705);
  });

test('a job keeps its own outcome when its id is used again', async (t) => {
  const jobs = client.jobs('reused');
  const add = (data: number) => jobs.add('x', data, { id: 'same', attempts: 1 });
  const [first, duplicate] = [await add(1), await add(2)];
  void jobs.work(({ data }) => data || Promise.reject(new Error('zero')));
  await first.result();
  const failed = await add(0);
  await reaches(jobs, 'same', 'failed');
  t.is(await (await add(3)).result(), 3);
  t.deepEqual([await first.result(), await duplicate.result()], [1, 1]);
  await t.throwsAsync(failed.result(), { code: 'JOB_FAILED' });

  await jobs.close();
  await add(4);
  const { deadLetters } = client.admin();
  t.is(await deadLetters.redrive('reused'), 0);
  await jobs.cancel('same');
  t.is(await deadLetters.redrive('reused'), 1);
  t.like(await reaches(jobs, 'same', 'waiting'), { data: 0 });
});

test('one of several concurrent retries takes effect', async (t) => {
  const jobs = client.jobs('retried');
  for (const _ of numbers(10)) {
    const { id } = await jobs.add('x', 0, { delayMs: '1h' });
    t.is((await Promise.all(numbers(6).map(() => jobs.retry(id)))).filter(Boolean).length, 1);
  }
});

test('a queue is not created by itself over the finished jobs of a deleted one', async (t) => {
  const jobs = client.jobs('earlier');
  void jobs.work(({ data }) => data);
  await (await jobs.add('x', 1)).result();
  await until(async () => (await jobs.counts()).completed === 1);
  await jobs.close();
  const { queues } = client.admin();
  await queues.delete('earlier');
  await t.throwsAsync(
    jobs.work(() => t.fail()),
    { message: /would run again/ },
  );
  await queues.declare('earlier', { topics: 'earlier', from: 'end', settings: { jobs: true } });
  await jobs.add('x', 2, { priority: 1 });
  t.like(await jobs.counts(), { waiting: 1, completed: 1 });
  await queues.delete('earlier');
  await client.admin().deleteTopic('earlier');
  t.like(await jobs.counts(), { waiting: 0 });
});

test('markers count as no job, in the key index and after it', async (t) => {
  const jobs = client.jobs('counted');
  await jobs.counts();
  const marking = client.transactionalProducer({ transactionalId: 'counted' });
  for (const _ of numbers(30))
    await marking.transaction(async (tx) => {
      for (const topic of ['counted.dlq', 'counted.results'])
        await tx.send({ topic, partition: 0, value: '1'.repeat(5_000) });
    });
  for (const [index, offset] of [0, 2, 20, 58].entries()) {
    t.like(await jobs.counts(), { completed: 30, failed: 30 - index });
    await client.admin().deadLetters.delete('counted', { ids: [`0:${offset}`] });
  }
});

test('a record that is stored just before its job ends adds nothing', async (t) => {
  const jobs = client.jobs('overtaken');
  await jobs.counts();
  const ran: unknown[] = [];
  await produce('overtaken', ...numbers(10).map((n) => [`${n}`, n] as const));
  void jobs.work(async ({ id, data }) => {
    ran.push(data);
    if (data !== -1) await produce('overtaken', [id, -1]);
  });
  await until(() => jobs.counts(), {
    accept: ({ completed, waiting, running }) => completed >= 10 && waiting + running === 0,
  });
  t.deepEqual(ran, numbers(10));
});
