/** A job, or a message of a plain queue, uses an attempt only when its handler has begun and has failed or stalled. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { type CallboardError, type Client, connect, type Jobs, type Transport } from '../../../src/client/index.ts';
import { tcp } from '../../../src/client/network/tcp.ts';
import { callOfKind } from '../../../src/protocols/native/calls.ts';
import { KIND_AT } from '../../../src/protocols/native/frame.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const node = await TestNode.start({ shards: shardsOr(2) });
const open = (): Promise<Client> => connect({ server: node.server, logger: recordingLogger() });
const client = await open();
const { queues } = client.admin();
const WAIT = { timeoutMs: 120_000 };

test.after.always(async () => {
  await client.close({ signal: AbortSignal.abort() });
  await node.dispose();
});

const numbers = (count: number) => Array.from({ length: count }, (_, index) => index);
const counted = (jobs: Jobs, wanted: Record<string, number>) =>
  until(() => jobs.counts(), {
    ...WAIT,
    accept: (counts) => Object.entries(wanted).every(([state, count]) => Reflect.get(counts, state) === count),
  });

/** Notes the call of each request that the client writes. */
const recordingTransport = (calls: string[]): Transport => ({
  open(server, handlers) {
    const socket = tcp.open(server, handlers);
    const write = socket.write.bind(socket);
    socket.write = (views) => {
      const bytes = Buffer.concat(views);
      for (let at = 0; at < bytes.length; at += 4 + bytes.readUInt32BE(at))
        calls.push(callOfKind(bytes.readUInt8(at + KIND_AT)) ?? 'hello');
      return write(views);
    };
    return socket;
  },
});

/** Runs a worker whose handler, `begin`, kills the process at a number. Returns the numbers that it has begun. */
async function crash(start: string, fatal: number): Promise<number[]> {
  const code = `
    import { writeSync } from 'node:fs';
    const client = await (await import('${new URL('../../../src/client/index.ts', import.meta.url)}')).connect('${node.server}');
    const begin = async (number) => {
      writeSync(1, number + ' ');
      if (number >= ${fatal}) process.kill(process.pid, 'SIGKILL');
    };
    ${start}`;
  const child = spawn(process.execPath, ['--input-type=module', '-e', code], { stdio: ['ignore', 'pipe', 'inherit'] });
  const [text] = await Promise.all([child.stdout.toArray(), once(child, 'close')]);
  return text.join('').trim().split(' ').map(Number);
}

test('a killed worker fails only the jobs that it had begun, and those run once', async (t) => {
  const jobs = client.jobs('killed', { settings: { leaseMs: '5s' } });
  await jobs.addBulk(numbers(600).map((data) => ({ name: 'x', data, attempts: 1 })));
  const begun = await crash(`client.jobs('killed').work(({ data }) => begin(data), { concurrency: 10 })`, 303);
  const rest: unknown[] = [];
  void jobs.work(({ data }) => void rest.push(data), { concurrency: 10 });
  await counted(jobs, { waiting: 0, running: 0 });
  const failed = (await jobs.list({ state: 'failed', limit: 1_000 })).jobs.map(({ data }) => data as number);
  t.true(failed.includes(303));
  t.true(failed.every((data) => begun.includes(data)));
  t.deepEqual([...begun, ...rest].sort(), numbers(600).sort());
});

for (const { batchStarts, attempts, expected } of [
  { batchStarts: undefined, attempts: 2, expected: [2] },
  { batchStarts: true, attempts: 1, expected: [1] },
  { batchStarts: true, attempts: 2, expected: [2, 3] },
])
  test(`with batchStarts ${batchStarts}, a job of ${attempts} attempts kills ${expected.join(' or ')} workers`, async (t) => {
    const name = `poison-${batchStarts}-${attempts}`;
    const jobs = client.jobs(name, { settings: { leaseMs: '5s' } });
    await jobs.addBulk(
      numbers(8).map((data) => ({ name: 'x', data, attempts: data === 7 ? attempts : 9, backoff: '1ms' })),
    );
    const start = `client.jobs('${name}').work(({ data }) => begin(data), { concurrency: 10, batchStarts: ${batchStarts} });
      setInterval(async () => (await client.jobs('${name}').counts()).failed > 0 && process.exit(), 100)`;
    const runs: number[][] = [];
    while (runs.length < 5 && (await jobs.counts()).failed === 0) runs.push(await crash(start, 7));
    const { jobs: failed } = await jobs.list({ state: 'failed' });
    t.like(
      failed.find(({ data }) => data === 7),
      { attempts },
    );
    t.true(expected.includes(runs.filter((begun) => begun.includes(7)).length), JSON.stringify(runs));
  });

test('with batchStarts, the starts of one turn share a request', async (t) => {
  const calls: string[] = [];
  await using own = await connect({ server: node.server, transport: recordingTransport(calls) });
  const jobs = own.jobs('batched');
  await t.throwsAsync(
    jobs.work(() => {}, { batchStarts: 'yes' as never }),
    { message: /batchStarts/ },
  );
  await jobs.addBulk(numbers(50).map((data) => ({ name: 'x', data })));
  const end = Promise.withResolvers<void>();
  let begun = 0;
  void jobs.work(() => ++begun && end.promise, { concurrency: 50, batchStarts: true });
  await until(() => begun === 50);
  await counted(jobs, { running: 50 });
  end.resolve();
  const notices = calls.filter((call) => call === 'settle').length;
  t.true(notices >= 2 && notices <= 10, `${notices} notices`);
});

test('jobs with and without ids keep the order of their calls', async (t) => {
  const jobs = client.jobs('mixed-order', { settings: { ordered: 'key' } });
  const optionsOf = (data: number) => ({ key: 'k', ...(data % 3 === 1 && { id: `id-${data}` }) });
  await jobs.addBulk(numbers(10).map((data) => ({ name: 'x', data, ...optionsOf(data) })));
  const added = await Promise.all(numbers(10).map((index) => jobs.add('x', 10 + index, optionsOf(10 + index))));
  const ran: unknown[] = [];
  void jobs.work(({ data }) => void ran.push(data), { concurrency: 5 });
  await Promise.all(added.map((job) => job.result()));
  t.deepEqual(ran, numbers(20));
  t.false(added.some(({ duplicate }) => duplicate));
});

test('an add with an id is one request', async (t) => {
  const calls: string[] = [];
  await using own = await connect({ server: node.server, transport: recordingTransport(calls) });
  const jobs = own.jobs('requests');
  await jobs.add('x', 0, { id: 'first' });
  calls.length = 0;
  const added = [await jobs.add('x', 1, { id: 'second' }), await jobs.add('x', 2, { id: 'second' })];
  t.deepEqual(
    [added.map(({ duplicate }) => duplicate), calls],
    [
      [false, true],
      ['produce', 'produce'],
    ],
  );
});

test('a killed worker of a plain queue fails only the messages that it had begun', async (t) => {
  const options = { queue: 'plain-killed', topics: 'plain-killed', settings: { leaseMs: 5_000, deliveriesMax: 1 } };
  await client
    .producer()
    .sendBatch(numbers(600).map((number) => ({ topic: 'plain-killed', partition: 0, value: `${number}` })));
  const begun = await crash(
    `client.queue({ ...${JSON.stringify(options)}, prefetch: 200 }).run((one) => begin(one.json()))`,
    303,
  );
  const rest: unknown[] = [];
  void client.queue(options).run((message) => void rest.push(message.json()));
  await until(() => rest.length >= 600 - begun.length, WAIT);
  t.deepEqual([...begun, ...rest].sort(), numbers(600).sort());
});

test('stallsMax forgives that many deaths of a worker, and each is an event', async (t) => {
  const jobs = client.jobs('stalled', { settings: { leaseMs: '5s' } });
  const stalls: unknown[] = [];
  await jobs.on('stalled', (event) => void stalls.push(event));
  const job = await jobs.add('x', 1, { id: 'poison', attempts: 1, stallsMax: 1 });
  const die = () => crash(`client.jobs('stalled').work(({ data }) => begin(data))`, 1);
  await die();
  await counted(jobs, { waiting: 1, failed: 0 });
  await die();
  await t.throwsAsync(job.result(), { code: 'JOB_FAILED', message: /the lease ended/ });
  await until(() => stalls.length === 2);
  t.deepEqual(stalls[0], { id: 'poison', name: 'x', data: 1, key: undefined, attempt: 1 });
});

for (const settings of [{}, { keyConcurrencyMax: 2 }, { ordered: 'key' as const }])
  test(`jobs wait for a worker that knows their name, with ${JSON.stringify(settings)}`, async (t) => {
    const jobs = client.jobs(`named-${Object.keys(settings)}`, { settings });
    const weekly = await jobs.addBulk(
      numbers(1_500).map((data) => ({ name: 'weekly', data, key: `${data % 50}`, attempts: 1 })),
    );
    void jobs.work({ daily: () => 'done' }, { concurrency: 5 });
    t.is(await (await jobs.add('daily', 0, { key: 'other' })).result(), 'done');
    t.like(await jobs.counts(), { waiting: 1_500, failed: 0 });
    t.like(await jobs.get(weekly[700]?.id ?? ''), { state: 'waiting', attempts: 0 });
    t.true(await jobs.cancel(weekly[700]?.id ?? ''));
    const order: number[] = [];
    void jobs.work({ weekly: ({ data }) => void order.push(data as number) }, { concurrency: 20 });
    await counted(jobs, { completed: 1_500, failed: 0, waiting: 0 });
    const ofKey = order.filter((data) => data % 50 === 7);
    t.deepEqual(
      ofKey,
      numbers(30).map((turn) => 7 + 50 * turn),
    );
  });

test('a worker that knows a name gets its turn, although its jobs fill the window', async (t) => {
  const jobs = client.jobs('narrow', { settings: { unackedMax: 24 } });
  await jobs.addBulk(numbers(200).map((data) => ({ name: 'weekly', data })));
  void jobs.work({ daily: () => 'done' });
  t.is(await (await jobs.add('daily', 0)).result(), 'done');
  void jobs.work({ weekly() {} }, { concurrency: 50 });
  await counted(jobs, { completed: 201 });
});

test('jobs in their backoff hold back no others, and keep their attempts and errors', async (t) => {
  const jobs = client.jobs('outage', { settings: { unackedMax: 100 }, onError() {} });
  await jobs.addBulk(numbers(1_000).map((data) => ({ name: 'hook', data, id: `hook-${data}`, backoff: '1h' })));
  void jobs.work(
    { hook: ({ attempt, data }) => attempt > 1 || Promise.reject(new Error(`503 for ${data}`)), mail: () => 'sent' },
    { concurrency: 20 },
  );
  await counted(jobs, { retrying: 1_000 });
  t.is(await (await jobs.add('mail', 0)).result(), 'sent');
  const job = await jobs.get('hook-17');
  t.like(job, { state: 'retrying', attempts: 1, errors: [{ message: '503 for 17' }] });
  t.true((job?.dueAt ?? 0) > Date.now() + 3_000_000);
  t.true((await jobs.add('hook', 0, { id: 'hook-17' })).duplicate);
  t.true(await jobs.retry('hook-17'));
  await jobs.result('hook-17');
  t.like(await jobs.get('hook-17'), { attempts: 2, errors: [{ message: '503 for 17' }] });
  t.true(await jobs.remove('hook-18'));
  t.is((await jobs.list({ state: 'retrying', limit: 1_000 })).jobs.length, 998);
  t.is(await jobs.clean('retrying'), 998);
});

for (const [kind, settings] of Object.entries({ partition: {}, indexed: { priorityMax: 1 } }))
  test(`messages in their backoff hold back no others in a ${kind} queue`, async (t) => {
    const name = `outage-${kind}`;
    await client.admin().createTopic(name, { partitions: 1 });
    await queues.declare(name, { topics: name, settings: { ...settings, unackedMax: 40 } });
    await client.producer().sendBatch(numbers(600).map((number) => ({ topic: name, value: `${number}` })));
    const done = new Map<unknown, number>();
    void client.queue({ queue: name, topics: name }).run(
      (message) => {
        if (message.deliveryCount > 1) return void done.set(message.json(), message.deliveryCount);
        return message.nack({ delayMs: Number(message.text()) < 300 ? '1h' : 500, error: `failure ${message.text()}` });
      },
      { concurrency: 10 },
    );
    await until(() => done.size === 300, WAIT);
    await until(async () => (await queues.describe(name)).delayed === 300);
    const { messages } = await queues.messages.list(name, { state: 'retrying', limit: 1_000 });
    const [first = '', second = ''] = [5, 6].map(
      (number) => messages.find(({ message }) => message.json() === number)?.id,
    );
    t.like(await queues.messages.get(name, first), {
      state: 'retrying',
      attempts: 1,
      errors: [{ message: 'failure 5' }],
    });
    t.true(await queues.messages.retry(name, first));
    t.true(await queues.messages.cancel(name, second));
    t.is(await until(() => done.get(5)), 2);
    t.is(await queues.purge(name), 298);
  });

test('closing uses no attempt, whatever a handler that heeds its signal throws', async (t) => {
  const jobs = client.jobs('interrupted');
  const added = await jobs.addBulk(['wrapped', 'own', 'unrelated'].map((name) => ({ name, data: 0, attempts: 1 })));
  const worker = await open();
  const closing = Promise.withResolvers<void>();
  let begun = 0;
  const fail = async (aborted: Promise<unknown>, error: (cause: unknown) => Error): Promise<never> => {
    begun++;
    throw error(await aborted);
  };
  void worker.jobs('interrupted').work(
    {
      wrapped: ({ signal }) => fail(once(signal, 'abort'), (cause) => new Error('upload failed', { cause })),
      own: ({ signal }) => fail(once(signal, 'abort'), () => new Error('canceled')),
      unrelated: () => fail(closing.promise, () => new Error('its own fault')),
    },
    { concurrency: 3 },
  );
  await until(() => begun === 3);
  const closed = worker.close();
  closing.resolve(await sleep(10));
  await closed;
  const states = await Promise.all(added.map(async ({ id }) => (await jobs.get(id))?.state));
  t.deepEqual(states, ['waiting', 'waiting', 'failed']);
});

test('a grace period lets a job finish, and a forced close says why its job failed', async (t) => {
  await using worker = await open();
  const jobs = worker.jobs('graceful');
  const proceed = Promise.withResolvers<void>();
  const [long, next] = await client.jobs('graceful').addBulk([
    { name: 'long', data: 0 },
    { name: 'hanging', data: 0, attempts: 1 },
  ]);
  const begun: string[] = [];
  const work = () =>
    jobs.work(
      ({ name, signal }) =>
        begun.push(name) && (name === 'long' ? proceed.promise.then(() => signal.aborted) : new Promise(() => {})),
    );
  void work();
  await until(() => begun.length === 1);
  const closed = jobs.close({ graceMs: '1h' });
  proceed.resolve(await sleep(50));
  await closed;
  t.deepEqual([await long.result(), begun], [false, ['long']]);
  void work();
  await until(() => begun.length === 2);
  await jobs.close({ signal: AbortSignal.abort() });
  await t.throwsAsync(next.result(), { code: 'JOB_FAILED' });
  t.regex((await jobs.get(next.id))?.errors[0]?.message ?? '', /the worker was closed/);
});

test('the grace period of the client spares the handlers of jobs and of groups', async (t) => {
  const own = await open();
  const proceed = Promise.withResolvers<void>();
  const aborted: boolean[] = [];
  let begun = 0;
  const handler = async ({ signal }: { signal: AbortSignal }): Promise<void> => {
    begun++;
    await proceed.promise;
    aborted.push(signal.aborted);
  };
  await own.jobs('spared').add('long', 0);
  void own.jobs('spared').work(handler);
  void own.consumer({ group: 'spared-group', topics: 'spared', from: 'begin' }).run(handler);
  await until(() => begun === 2);
  const closed = own.close({ graceMs: '1h' });
  proceed.resolve(await sleep(50));
  await closed;
  t.deepEqual(aborted, [false, false]);
  t.like(await client.jobs('spared').counts(), { completed: 1 });
});

test('an error of a handler names its job or its message, and says whether it is final', async (t) => {
  const errors: CallboardError[] = [];
  const onError = (error: CallboardError): void => void errors.push(error);
  const jobs = client.jobs('named-errors', { onError });
  void jobs.work(() => Promise.reject(new Error('no such customer')));
  await t.throwsAsync((await jobs.add('render', 0, { id: 'order-17', attempts: 2, backoff: 0 })).result());
  // The worker reports an error once its nack is answered, which the result can overtake.
  await until(() => errors.filter(({ job }) => job).length >= 2);
  t.deepEqual(
    errors.flatMap(({ job }) => job ?? []),
    [1, 2].map((attempt) => ({ id: 'order-17', name: 'render', attempt, isFinal: attempt === 2 })),
  );
  await client.producer().send({ topic: 'plain-errors', partition: 0, value: '1' });
  const options = { queue: 'plain-errors', topics: 'plain-errors', settings: { deliveriesMax: 1 }, onError };
  void client.queue(options).run(() => Promise.reject(new Error('bad')));
  const delivery = await until(() => errors.at(-1)?.delivery);
  t.deepEqual(delivery, { topic: 'plain-errors', partition: 0, offset: 0, deliveryCount: 1, isFinal: true });
});

test('in an ordered job queue, a failed job holds back its key until it is retried', async (t) => {
  const jobs = client.jobs('held-key', { settings: { ordered: 'key' }, onError() {} });
  const [first, second, other] = await jobs.addBulk(
    ['a', 'a', 'b'].map((key, data) => ({ name: 'x', data, key, attempts: 1 })),
  );
  const done: unknown[] = [];
  let isBroken = true;
  void jobs.work(({ data }) => {
    if (data === 0 && isBroken) throw new Error('broken');
    done.push(data);
  });
  await t.throwsAsync(first?.result() as Promise<unknown>, { code: 'JOB_FAILED', message: /broken/ });
  await other?.result();
  await counted(jobs, { failed: 1, waiting: 1 });
  isBroken = false;
  t.is(await jobs.retryFailed(), 1);
  await second?.result();
  t.deepEqual(done, [2, 0, 1]);
});

test('a job that kills its worker fails alone, although the others have only two attempts', async (t) => {
  const jobs = client.jobs('neighbours', { settings: { leaseMs: '3s' } });
  await jobs.addBulk(numbers(4).map((data) => ({ name: 'x', data, attempts: 2 })));
  const start = `const jobs = client.jobs('neighbours');
    jobs.work(({ data }) => new Promise((go) => setTimeout(go, data === 3 ? 100 : 500)).then(() => begin(data)), { concurrency: 4 });
    setInterval(async () => (await jobs.counts()).failed > 0 && process.exit(), 100)`;
  for (let runs = 0; runs < 5 && (await jobs.counts()).failed === 0; runs++) await crash(start, 3);
  t.like(await jobs.counts(), { completed: 3, failed: 1 });
});
