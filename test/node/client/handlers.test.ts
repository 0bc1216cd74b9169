/** Timeouts, signals, batches and closing, for the handlers of queues, groups and responders. */
import { getEventListeners, once } from 'node:events';
import test from 'ava';
import { connect, type HandledMessage } from '../../../src/client/index.ts';
import { LeaseSize } from '../../../src/client/queue/lease-size.ts';
import { embedded, first, numbers, recordingLogger } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const { server, stop } = await embedded({ 'topics.partitions': 1, 'topics.engine': 'memory' });
const logger = recordingLogger();
const client = await connect({ server, logger });
const admin = client.admin();
test.after.always(() => client.close({ signal: AbortSignal.timeout(2_000) }).finally(stop));

const never = (): Promise<never> => new Promise(() => undefined);
const hanging = (onStart: (message: HandledMessage) => unknown) => (message: HandledMessage) => {
  onStart(message);
  return never();
};
const fill = (topic: string, count: number) =>
  client.producer().sendBatch(numbers(count).map((value) => ({ topic, value })));
const logged = (text: string) =>
  until(() => logger.lines.some((line) => line.startsWith('error') && line.includes(text)));

test('a queue handler that times out is aborted, retried and dead-lettered, and the logger hears of it', async (t) => {
  await fill('slow', 1);
  const signals: AbortSignal[] = [];
  const worker = client.queue({ queue: 'slow', topics: 'slow', settings: { deliveriesMax: 2, backoff: '1ms' } });
  void worker.run(
    hanging(({ signal }) => signals.push(signal)),
    { timeoutMs: '20ms' },
  );
  await until(async () => (await admin.deadLetters.list('slow').catch(() => [])).length === 1);
  await logged('queue slow: TIMED_OUT');
  t.deepEqual(
    signals.map(({ reason }) => reason.code),
    ['TIMED_OUT', 'TIMED_OUT'],
  );
});

test('a group handler that times out fails run, or is retried', async (t) => {
  await fill('stuck', 1);
  const options = { topics: 'stuck', from: 'begin' } as const;
  await t.throwsAsync(client.consumer({ ...options, group: 'a' }).run(never, { timeoutMs: 20 }), { code: 'TIMED_OUT' });
  void client.consumer({ ...options, group: 'b', retry: { deliveriesMax: 1 } }).run(never, { timeoutMs: 20 });
  t.regex((await first(client.reader({ topic: 'b.dlq', wait: true }))).header('dlq.error') ?? '', /within 20 ms/);
  await logged('group b: TIMED_OUT');
});

test('a responder that times out or returns an object fails the request', async (t) => {
  const responder = (request: HandledMessage) => (request.text() === 'hang' ? never() : ({} as string));
  void client.respond({ queue: 'asked', topics: 'asked', timeoutMs: 20 }, responder);
  await t.throwsAsync(client.request({ topic: 'asked', value: 'hang' }), {
    code: 'RESPONDER_FAILED',
    message: /20 ms/,
  });
  await t.throwsAsync(client.request({ topic: 'asked', value: 'x' }), {
    code: 'RESPONDER_FAILED',
    message: /value must/,
  });
  await logged('responder asked');
});

test('a request can demand a responder', async (t) => {
  await t.throwsAsync(client.request({ topic: 'unheard', value: 'x' }, { requireResponder: true }), {
    code: 'NO_RESPONDERS',
  });
});

test('the signal of a message aborts when its lease is lost', async (t) => {
  await fill('taken', 1);
  const worker = client.queue({ queue: 'taken', topics: 'taken', settings: { leaseMs: 300 } });
  const message = await new Promise<HandledMessage>((resolve) => void worker.run(hanging(resolve)));
  await admin.queues.reset('taken', 'taken', 'end');
  await until(() => message.signal.aborted);
  t.is(message.signal.reason.code, 'STALE_LEASE');
  await worker.close({ signal: AbortSignal.abort() });
});

for (const kind of ['queue', 'group'] as const) {
  const open = (on: typeof client, name: string) =>
    kind === 'queue'
      ? on.queue({ queue: name, topics: name })
      : on.consumer({ group: name, topics: name, from: 'begin' });

  test(`a ${kind} handler that heeds its signal ends on close, and its message is delivered again`, async (t) => {
    const name = `heeding-${kind}`;
    await fill(name, 1);
    const worker = open(client, name);
    let started = false;
    const running = worker.run(async ({ signal }: HandledMessage) => {
      started = true;
      await once(signal, 'abort');
      signal.throwIfAborted();
    });
    await until(() => started);
    await Promise.all([worker.close(), running]);
    t.is((await first<{ offset: number }>(open(client, name))).offset, 0);
    t.false(logger.lines.some((line) => line.includes(name)));
  });

  test(`the signal of a later close ends the wait for a ${kind} handler that hangs`, async (t) => {
    const name = `hanging-${kind}`;
    await fill(name, 1);
    const own = await connect(server);
    const started: unknown[] = [];
    const running = open(own, name).run(hanging((message) => started.push(message)));
    await until(() => started.length > 0);
    await t.notThrowsAsync(Promise.all([own.close(), own.close({ signal: AbortSignal.timeout(20) }), running]));
  });

  test(`runBatch of a ${kind} passes and settles whole batches`, async (t) => {
    const name = `batches-${kind}`;
    await fill(name, 25);
    const batches: (string | null)[][] = [];
    const worker = open(client, name);
    const handler = (messages: HandledMessage[]) => void batches.push(messages.map((message) => message.text()));
    const running = worker.runBatch(handler, { messagesMax: 10 });
    await until(() => batches.flat().length === 25);
    await Promise.all([worker.close(), running]);
    t.deepEqual(
      batches,
      [0, 10, 20].map((at) => numbers(25).slice(at, at + 10)),
    );
    if (kind === 'queue') t.is((await admin.queues.describe(name)).totals.acked, 25);
    else t.is((await admin.describeGroup(name)).partitions[0]?.committed, 25);
  });
}

test('closing a worker uses up no attempt of its prefetched and interrupted messages', async (t) => {
  await fill('deployed', 5);
  const options = { queue: 'deployed', topics: 'deployed', prefetch: 5, settings: { deliveriesMax: 1 } };
  const worker = client.queue(options);
  let started = false;
  const running = worker.run(async ({ signal }) => {
    started = true;
    await once(signal, 'abort');
    signal.throwIfAborted();
  });
  await until(() => started);
  await Promise.all([worker.close(), running]);
  t.like(await admin.queues.describe('deployed'), { ready: 5, totals: { deadLettered: 0, retried: 0 } });
});

for (const kind of ['queue', 'group'] as const)
  test(`one bad message in a batch of a ${kind} is the only dead letter`, async (t) => {
    const name = `poisoned-${kind}`;
    await fill(name, 10);
    const policy = { deliveriesMax: 1 };
    const worker =
      kind === 'queue'
        ? client.queue({ queue: name, topics: name, settings: policy })
        : client.consumer({ group: name, topics: name, from: 'begin', retry: policy });
    const processed: unknown[] = [];
    void worker.runBatch((messages: HandledMessage[]) => {
      const texts = messages.map((message) => message.text());
      if (texts.includes('3')) throw new Error('bad');
      processed.push(...texts);
    });
    await until(() => processed.length === 9);
    const letters = await until(() => admin.deadLetters.list(name), { accept: ({ length }) => length > 0 });
    t.deepEqual(
      letters.map(({ message }) => message.text()),
      ['3'],
    );
  });

test('a handler can still send while its client closes', async (t) => {
  await fill('last-words', 1);
  const own = await connect(server);
  const producer = own.producer();
  let started = false;
  void own.queue({ queue: 'last-words', topics: 'last-words' }).run(async ({ signal }) => {
    started = true;
    await once(signal, 'abort');
    await producer.send({ topic: 'said', value: 'bye' });
  });
  await until(() => started);
  await own.close();
  t.is((await first(client.reader({ topic: 'said' }))).text(), 'bye');
});

test('without prefetch, workers lease no more slow jobs than they can start, and share one abort listener', async (t) => {
  await fill('fair', 40);
  const stopping = new AbortController();
  const started = [0, 0];
  const runs = [1, 16].map((concurrency, index) =>
    client.queue({ queue: 'fair', topics: 'fair' }).run(
      async () => {
        started[index] = (started[index] ?? 0) + 1;
        await until(() => stopping.signal.aborted);
      },
      { concurrency, signal: stopping.signal },
    ),
  );
  runs.push(client.queue({ queue: 'idle', topics: 'idle' }).run(never, { concurrency: 16, signal: stopping.signal }));
  await until(() => started.join() === '1,16');
  t.like(await admin.queues.describe('fair'), { leased: 17, ready: 23 });
  t.true(getEventListeners(stopping.signal, 'abort').length <= 1);
  stopping.abort();
  await Promise.all(runs);
});

test('a worker leases ahead only while its jobs are fast and there is a backlog', (t) => {
  const size = new LeaseSize();
  size.received(1, 1);
  t.is(size.ahead(1), 0);
  size.handled(0);
  t.deepEqual(
    [1, 10, 500].map((concurrency) => size.ahead(concurrency)),
    [9, 90, 1_000],
  );
  size.received(3, 10);
  t.is(size.ahead(1), 0);
  size.received(1, 1);
  size.handled(500);
  t.is(size.ahead(1), 0);
});
