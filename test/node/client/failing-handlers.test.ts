/** What becomes of a message whose handler fails, stops, or outlives its client. */
import test from 'ava';
import { connect, serializers, typedTopic } from '../../../src/client/index.ts';
import { errorText } from '../../../src/client/queue/content.ts';
import { systemClock } from '../../../src/client/system.ts';
import { embedded, first, numbers, recordingLogger, valuesIn } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const logger = recordingLogger();
const { server, client, stop } = await embedded({ 'topics.partitions': 1 }, { logger });
const admin = client.admin();
const producer = client.producer();
test.after.always(stop);

const fill = (topic: string, count: number) => producer.sendBatch(numbers(count).map((value) => ({ topic, value })));
const deadLetter = (name: string) => first(client.reader({ topic: `${name}.dlq`, wait: true }));
const fail = (): never => {
  throw new Error('no');
};

const circular = new Error('again');
circular.cause = circular;
const revoked = Proxy.revocable({}, {});
revoked.revoke();
const THROWN: [unknown, string][] = [
  [Object.assign(new Error(), { message: ['a', 'b'] }), '["a","b"]'],
  [
    new TypeError('fetch failed', { cause: new AggregateError([new Error('v6'), new Error('v4')]) }),
    'fetch failed: v6; v4',
  ],
  [new Error('lost: reset', { cause: new Error('reset') }), 'lost: reset'],
  [{ status: 550, size: 1n, request: { password: 'secret' } }, '{"status":550,"size":"1","request":"…"}'],
  [Object.create(null), '{}'],
  [Object.defineProperty(new Error(), 'message', { get: fail }), 'a thrown value that cannot be shown'],
  [revoked.proxy, 'a thrown value that cannot be shown'],
  [new RangeError(), 'RangeError'],
  [circular, 'again'],
  [Symbol('odd'), 'Symbol(odd)'],
  [null, 'null'],
];

test('any thrown value becomes the text of a dead letter, also if onError throws too', async (t) => {
  await fill('odd', THROWN.length);
  const handler = ({ offset }: { offset: number }) => Promise.reject(THROWN[offset]?.[0]);
  void client.queue({ queue: 'odd', topics: 'odd', settings: { deliveriesMax: 1 }, onError: fail }).run(handler);
  void client.consumer({ group: 'odd-group', topics: 'odd', from: 'begin', retry: { deliveriesMax: 1 } }).run(handler);
  for (const name of ['odd', 'odd-group']) {
    const letters = await until(() => admin.deadLetters.list(name), {
      accept: ({ length }) => length === THROWN.length,
      retryErrors: true,
    });
    t.deepEqual(letters.map(({ error }) => error).sort(), THROWN.map(([, text]) => text).sort());
  }
  t.is(errorText('x'.repeat(5_000)).length, 1_000);
});

test('a producer whose onError throws still flushes', async (t) => {
  await using failing = client.producer({ createTopics: false, onError: fail });
  await t.throwsAsync(failing.send({ topic: 'absent', value: 'x' }), { code: 'UNKNOWN_TOPIC' });
  await failing.flush();
});

test('messages that no call takes any more go to another worker, without using up an attempt', async (t) => {
  const options = { queue: 'left', topics: 'left' };
  const stopping = new AbortController();
  const running = client.queue(options).run(fail, { signal: stopping.signal });
  await until(async () => (await admin.queues.describe('left')).workerCount, { retryErrors: true });
  stopping.abort();
  await running;
  await fill('left', 1);
  t.like(await first(client.queue(options)), { offset: 0, deliveryCount: 1 });
  await fill('broken', 2);
  for await (const _ of client.queue({ queue: 'broken', topics: 'broken' })) break;
  t.like(await first(client.queue({ queue: 'broken', topics: 'broken' })), { offset: 1, deliveryCount: 1 });
});

test('a renewal keeps what is left of an extended lease', async (t) => {
  await fill('long', 1);
  const renewals: (() => void)[] = [];
  const after: typeof systemClock.after = (ms, run) => {
    if (ms === 100_000) renewals.push(run);
    return systemClock.after(ms === 100_000 ? 0 : ms, ms === 100_000 ? () => {} : run);
  };
  await using own = await connect({ server, clock: { ...systemClock, after } });
  const worker = own.queue({ queue: 'long', topics: 'long', settings: { leaseMs: 300_000 } });
  let renewedMs = 0;
  await worker.run(async (message) => {
    await message.extend('1h');
    message.extend = async (leaseMs) => {
      renewedMs = Number(leaseMs);
    };
    renewals[0]?.();
    await worker.close();
  });
  t.true(renewedMs > 300_000 && renewedMs <= 3_600_000, String(renewedMs));
});

test('a handler can use a closing client, also if a handler has closed it', async (t) => {
  await fill('chain', 1);
  const own = await connect({ server });
  const earlier = own.producer();
  await own.queue({ queue: 'chain', topics: 'chain' }).run(async () => {
    await own.close();
    await own.admin().createTopic('next');
    await earlier.send({ topic: 'next', value: 'earlier' });
    own.producer().sendOneWay({ topic: 'next', value: 'new' });
  });
  t.throws(() => own.producer(), { code: 'CLOSED' });
  await own.close();
  t.deepEqual(await valuesIn(client, 'next'), ['earlier', 'new']);
});

test('a program that keeps creating producers is warned once', async (t) => {
  const own = recordingLogger();
  await using leaking = await connect({ server, logger: own });
  for (const _ of numbers(300)) leaking.producer();
  t.is(own.lines.filter((line) => line.includes('reuse')).length, 1);
});

test('retries and dead letters are kept for as long as their source would keep them', async (t) => {
  const DAY = 86_400_000;
  const cases = [
    ['unconsumed', { keepUnconsumed: true }, -1],
    ['month', { retentionMs: 30 * DAY }, 30 * DAY],
    ['day', { retentionMs: DAY }, 7 * DAY],
  ] as const;
  for (const [topic, settings, retentionMs] of cases) {
    await admin.createTopic(topic, { settings });
    await fill(topic, 1);
    void client.queue({ queue: topic, topics: topic }).run((message) => message.reject());
    void client
      .consumer({ group: `${topic}-group`, topics: topic, from: 'begin', retry: { deliveriesMax: 2, backoff: '1ms' } })
      .run(fail);
    for (const name of [topic, `${topic}-group`])
      t.like((await producer.topic((await deadLetter(name)).topic)).settings, { retentionMs }, name);
  }
  t.true((await producer.topic('unconsumed-group.retry')).settings.keepUnconsumed);
});

test("a forwarded message does not keep an earlier step's origin", async (t) => {
  const topics = typedTopic('step2', { value: serializers.json<number>() });
  await producer.send(topics.encode({ value: 7, headers: { 'dlq.topic': 'step1', 'dlq.offset': '99' } }));
  const seen: number[] = [];
  void client.queue({ queue: 'step2', topics }).run((message) => message.reject());
  void client
    .consumer({ group: 'two', topics, from: 'begin', retry: { deliveriesMax: 2, backoff: '1ms' } })
    .run(({ data }) => Promise.reject(seen.push(data)));
  for (const letter of [await deadLetter('step2'), await deadLetter('two')])
    t.deepEqual([letter.header('dlq.topic'), letter.header('dlq.offset')], ['step2', '0']);
  t.deepEqual(seen, [7, 7]);
});

test('without automatic commits, a message that is set aside is committed unless an earlier one is not', async (t) => {
  await fill('manual', 5);
  const options = {
    group: 'manual',
    topics: 'manual',
    from: 'begin',
    autoCommitMs: 0,
    retry: { deliveriesMax: 1 },
  } as const;
  const consumer = client.consumer(options);
  await consumer.run(async (message) => {
    if (message.offset === 0) await consumer.commit(message);
    if (message.offset % 2 === 1) fail();
    if (message.offset === 4) await consumer.close();
  });
  t.is((await first(client.consumer(options))).offset, 2);
});

test('a dead letter that was listed is gone once its record is deleted', async (t) => {
  await fill('trimmed', 1);
  await (await first(client.queue({ queue: 'trimmed', topics: 'trimmed' }))).reject();
  await until(async () => (await admin.deadLetters.list('trimmed')).length);
  await admin.alterTopic('trimmed.dlq', { settings: { retentionMs: 1, segmentMs: '1s', keepUnconsumed: false } });
  await until(async () => (await valuesIn(client, 'trimmed.dlq')).length === 0);
  t.deepEqual([await admin.deadLetters.list('trimmed'), await admin.deadLetters.redrive('trimmed')], [[], 0]);
});
