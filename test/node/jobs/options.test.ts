/** Replacing, postponing, time limits, skipped ticks and events. */
import { once } from 'node:events';
import test from 'ava';
import { connect, type JobEventName } from '../../../src/client/index.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import { costOf, startMeasuredNode } from '../../support/cost.ts';
import { until } from '../../support/until.ts';

const node = await startMeasuredNode();
const logger = recordingLogger();
const client = await connect({ server: node.server, logger });

test.after.always(async () => {
  await client.close({ signal: AbortSignal.abort() });
  await node.dispose();
});

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);

test.serial('an add and its result take fewer than 50 actor messages', async (t) => {
  const jobs = client.jobs('costs');
  void jobs.work(() => 'done');
  let serial = 0;
  for (const hasOwnId of [false, true]) {
    const { messages } = await costOf(node, 50, { messages: 50, bytes: Number.POSITIVE_INFINITY }, async () => {
      for (const _ of numbers(50)) await (await jobs.add('x', 0, hasOwnId ? { id: `own-${serial++}` } : {})).result();
    });
    t.log({ hasOwnId, messages });
    t.true(messages < 50);
  }
  await jobs.close();
});

test('replace cancels a job that has not begun, and the newest of concurrent ones runs', async (t) => {
  const jobs = client.jobs('debounced');
  const first = await jobs.add('sync', 'first', { id: 'user', delayMs: '1h' });
  const latest = jobs.result('user');
  const added = await Promise.all(numbers(20).map((n) => jobs.add('sync', n, { id: 'user', replace: true })));
  t.false(added.some(({ duplicate }) => duplicate));
  await t.throwsAsync(first.result(), { code: 'JOB_CANCELLED' });
  t.like(await jobs.counts(), { waiting: 1, delayed: 0, cancelled: 20 });
  void jobs.work(({ data }) => data);
  t.is(await latest, 19);
  await t.throwsAsync(jobs.add('sync', 0, { replace: true }), { code: 'INVALID_OPTION', message: /needs an id/ });
});

for (const end of ['completes', 'fails an attempt', 'is cancelled'])
  test(`replace queues one job behind a running one that then ${end}`, async (t) => {
    const jobs = client.jobs(`behind-${end.split(' ')[0]}`, { onError() {} });
    const proceed = Promise.withResolvers<void>();
    const begun: unknown[] = [];
    void jobs.work(
      async ({ data }) => {
        begun.push(data);
        if (data === 'running') await proceed.promise;
        if (data === 'running' && end === 'fails an attempt') throw new Error('again');
        return data;
      },
      { concurrency: 5 },
    );
    const running = await jobs.add('sync', 'running', { id: 'user', backoff: 0 });
    await until(() => begun.length === 1);
    await jobs.add('sync', 'older', { id: 'user', replace: true });
    const newer = await jobs.add('sync', 'newer', { id: 'user', replace: true });
    t.true((await jobs.add('sync', 'plain', { id: 'user' })).duplicate);
    t.like(await jobs.get('user'), { state: 'waiting', data: 'newer' });
    t.like(await jobs.counts(), { running: 1, waiting: 1, cancelled: 1 });
    if (end === 'is cancelled') t.true(await jobs.cancel('user'));
    proceed.resolve();
    const outcomes = await Promise.all([running, newer].map((job) => job.result().catch(({ code }) => code)));
    t.deepEqual(outcomes, [
      end === 'completes' ? 'running' : 'JOB_CANCELLED',
      end === 'is cancelled' ? 'JOB_CANCELLED' : 'newer',
    ]);
    t.deepEqual(begun, end === 'is cancelled' ? ['running'] : ['running', 'newer']);
    t.like(await jobs.get('user'), { data: end === 'is cancelled' ? 'running' : 'newer' });
  });

test('the failure of a replaced job is final for every listener', async (t) => {
  const seen: string[] = [];
  const jobs = client.jobs('superseded', {
    onError: ({ job }) => seen.push(`onError ${job?.attempt} ${job?.isFinal}`),
  });
  await jobs.on('failed', ({ attempt, isFinal }) => seen.push(`event ${attempt} ${isFinal}`));
  void jobs.work(
    async ({ id, data, attempt }) => {
      if (attempt === 2) await jobs.add('x', 'new', { id, replace: true });
      if (data === 'old') throw new Error('again');
    },
    { onFailed: ({ attempt, isFinal }) => seen.push(`onFailed ${attempt} ${isFinal}`) },
  );
  await jobs.add('x', 'old', { id: 'one', backoff: 0, attempts: 5 });
  await until(() => seen.length === 6);
  t.deepEqual(
    seen.sort(),
    ['event', 'onError', 'onFailed'].flatMap((name) => [`${name} 1 false`, `${name} 2 true`]),
  );
});

for (const way of ['cancel', 'remove', 'clean'] as const)
  test(`a running job is still found after a ${way} has ended the job behind it`, async (t) => {
    const jobs = client.jobs(`behind-${way}`);
    const [begun, proceed] = [Promise.withResolvers<void>(), Promise.withResolvers<string>()];
    void jobs.work(() => {
      begun.resolve();
      return proceed.promise;
    });
    const first = await jobs.add('x', 1, { id: 'one' });
    await begun.promise;
    await jobs.add('x', 2, { id: 'one', replace: true });
    t.truthy(await (way === 'clean' ? jobs.clean('waiting') : jobs[way]('one')));
    proceed.resolve('done');
    const [state, outcome] = way === 'cancel' ? ['cancelled', 'JOB_CANCELLED'] : ['completed', 'done'];
    t.is(await first.result().catch(({ code }) => code), outcome);
    t.is(await jobs.result('one').catch(({ code }) => code), outcome);
    t.like(await jobs.get('one'), { state });
  });

test('a header may give a duration as text, and an invalid one fails its job', async (t) => {
  const jobs = client.jobs('headers', { onError() {} });
  await jobs.counts();
  const send = (id: string, headers: Record<string, string>) =>
    client.producer().send({ topic: 'headers', value: '1', headers: { 'message-id': id, ...headers } });
  await send('later', { 'job.delay': '1h' });
  t.like(await jobs.get('later'), { state: 'delayed' });
  void jobs.work(() => t.fail());
  for (const name of [
    'job.delay',
    'job.run-ms',
    'job.stalls',
    'job.if-exists',
    'job.attempts',
    'job.backoff',
    'priority',
  ]) {
    await send(name, { [name]: 'soon' });
    await t.throwsAsync(jobs.result(name), { code: 'JOB_FAILED', message: new RegExp(`header ${name} must be`) });
  }
  for (const attempts of ['0', '1000001']) {
    await send(attempts, { 'job.attempts': attempts });
    await t.throwsAsync(jobs.result(attempts), { code: 'JOB_FAILED', message: /from 1 to 1000000/ });
  }
});

test('a job whose id cannot be checked for duplicates fails', async (t) => {
  const jobs = client.jobs('long-ids', { onError() {} });
  await jobs.counts();
  const send = (id: string | Buffer) =>
    client.producer().send({ topic: 'long-ids', value: '1', headers: { 'message-id': id } });
  void jobs.work(() => 'done');
  await send('x'.repeat(256));
  t.is(await jobs.result('x'.repeat(256)), 'done');
  const resultOf = async (id: string | Buffer) => {
    const { partition, offset } = await send(id);
    return jobs.result(`long-ids:${partition}:${offset}`);
  };
  t.is(await resultOf(''), 'done');
  await t.throwsAsync(resultOf('x'.repeat(257)), { code: 'JOB_FAILED', message: /at most 256 characters long/ });
  for (const id of ['a\nb', Buffer.from([0xff, 0x41])])
    await t.throwsAsync(resultOf(id), { code: 'JOB_FAILED', message: /message-id must be text without control/ });
});

test('a schedule skips its ticks while its last job is unfinished', async (t) => {
  const jobs = client.jobs('skipping');
  await jobs.schedule('sync', {}, { everyMs: 100, skipIfUnfinished: true });
  await until(async () => ((await client.admin().offsets('skipping', 'end'))[0]?.offset ?? 0) >= 5);
  t.like(await jobs.counts(), { waiting: 1 });
  let runs = 0;
  void jobs.work(() => void runs++);
  await until(() => runs >= 3);
  await jobs.unschedule('sync');
  t.like(await jobs.get('schedule:sync'), { name: 'sync' });
});

test('a job knows its last attempt, and postpones itself without using one', async (t) => {
  const jobs = client.jobs('postponing', { settings: { deliveriesMax: 2, backoff: 0 }, onError() {} });
  const seen: unknown[] = [];
  void jobs.work(({ attempt, attemptsMax, isLastAttempt, postpone, log }) => {
    seen.push([attempt, attemptsMax, isLastAttempt]);
    t.throws(() => postpone('8d'), { code: 'INVALID_OPTION' });
    log('busy');
    if (seen.length === 1) postpone('1h');
    if (!isLastAttempt) throw new Error('again');
  });
  const job = await jobs.add('x', 0);
  await until(async () => (await jobs.get(job.id))?.state === 'retrying');
  t.like(await jobs.get(job.id), { attempts: 0, errors: [] });
  await jobs.retry(job.id);
  await job.result();
  await (await jobs.add('x', 0, { attempts: 1 })).result();
  t.deepEqual(seen, [
    [1, 2, false],
    [1, 2, false],
    [2, 2, true],
    [1, 1, true],
  ]);
});

test("a job's own time limit replaces that of its worker", async (t) => {
  const jobs = client.jobs('limited', { onError() {} });
  void jobs.work(({ signal }) => once(signal, 'abort'), { timeoutMs: '1h' });
  const job = await jobs.add('x', 0, { runMsMax: 30, attempts: 1 });
  await t.throwsAsync(job.result(), { code: 'JOB_FAILED', message: /within 30 ms/ });
  await t.throwsAsync(jobs.add('x', 0, { timeout: 30 } as never), { message: /use runMsMax/ });
  for (const options of [{ runMsMax: 0 }, { runMsMax: '30d' }, { stallsMax: -1 }, { id: 'a', replace: 'yes' }])
    await t.throwsAsync(jobs.add('x', 0, options as never), { code: 'INVALID_OPTION' });
});

test('the worker and another process get the same events, with the job', async (t) => {
  await using other = await connect({ server: node.server });
  const [own, remote]: [string[], string[]] = [[], []];
  const note = (list: string[], event: string) => (facts: object) =>
    void list.push(JSON.stringify([event, facts], (key, value) => (key === 'error' ? value.message : value)));
  const events: JobEventName[] = ['completed', 'failed', 'progress'];
  const leaves = await Promise.all(events.map((event) => other.jobs('events').on(event, note(remote, event))));
  const jobs = client.jobs('events', { onError() {} });
  void jobs.work(
    async ({ name, progress }) => {
      if (name === 'bad') throw new Error('no');
      progress(50);
      await until(() => remote.some((line) => line.includes('progress')));
      return 'sent';
    },
    { onCompleted: note(own, 'completed'), onFailed: note(own, 'failed'), onProgress: note(own, 'progress') },
  );
  await jobs.addBulk([
    { name: 'good', data: { to: 'ada' }, id: 'a', key: 'k' },
    { name: 'bad', data: 2, id: 'b', attempts: 2, backoff: 0 },
  ]);
  await until(() => own.length === 4 && remote.length === 4);
  const [good, bad] = [
    { id: 'a', name: 'good', data: { to: 'ada' }, key: 'k', attempt: 1 },
    { id: 'b', name: 'bad', data: 2 },
  ];
  const expected = [
    ['completed', { ...good, result: 'sent' }],
    ['failed', { ...bad, attempt: 1, error: 'no', isFinal: false }],
    ['failed', { ...bad, attempt: 2, error: 'no', isFinal: true }],
    ['progress', { ...good, progress: 50 }],
  ];
  for (const list of [own, remote])
    t.deepEqual(
      list.sort().map((line) => JSON.parse(line)),
      expected,
    );
  for (const leave of leaves) leave();
  await t.throwsAsync(
    jobs.on('done' as never, () => {}),
    { code: 'INVALID_OPTION' },
  );
});

test('result waits for a job that has yet to arrive', async (t) => {
  const jobs = client.jobs('arriving');
  void jobs.work(({ data }) => data);
  const waiting = jobs.result('late', { arrivalMs: '5min' });
  await t.throwsAsync(jobs.result('late', { arrivalMs: 100 }), { code: 'UNKNOWN_JOB' });
  await jobs.add('x', 'here', { id: 'late' });
  t.is(await waiting, 'here');
});

test('a Set or a Map in the data gets a warning', async (t) => {
  await client.jobs('collections').add('x', { tags: new Set(['a']), empty: {} });
  t.regex(JSON.stringify(logger), /the job's data has a Set/);
});
