/** Queues, dead letters, delayed messages and request/reply, through the client and the CLI against a real node. */
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { type Client, connect, type QueueConsumer, type QueueMessage } from '../../../src/client/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { trim } from '../../support/mirror/support.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

let node: TestNode;
let client: Client;

test.before(async () => {
  node = await TestNode.start({ shards: shardsOr(2) });
  client = await connect({ server: node.server });
});

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));
const next = async (queue: QueueConsumer): Promise<QueueMessage> =>
  (await queue.receive({ messagesMax: 1 }))[0] as QueueMessage;

async function fill(topic: string, values: readonly string[], partitions = 1): Promise<void> {
  await client.admin().createTopic(topic, { partitions });
  await client.producer().sendBatch(values.map((value) => ({ topic, key: value, value })));
}

async function run(line: string, expectedCode = 0): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: node.server });
  const code = await cli(line.split(' '), testDependencies(), console);
  if (code !== expectedCode) throw new Error(`"${line}" exited with ${code}: ${console.err()}`);
  return code === 0 ? console.out() : console.err();
}

test('ten workers share three partitions, and each message is handled once', async (t) => {
  await fill('shared', numbers(500), 3);
  const handled: string[] = [];
  const busy = new Set<QueueConsumer>();
  const workers = numbers(10).map(() => client.queue({ queue: 'sharing', topics: 'shared' }));
  const runs = workers.map((worker) =>
    worker.run(async (message) => {
      busy.add(worker);
      await until(() => busy.size === 10);
      handled.push(String(message.value));
    }),
  );
  await until(() => handled.length >= 500);
  await Promise.all([...workers.map((worker) => worker.close()), ...runs]);
  t.deepEqual(handled.sort(), numbers(500).sort());
  t.like(await client.admin().queues.describe('sharing'), { ready: 0, leased: 0, totals: { acked: 500 } });
});

test('a message returns when its lease ends or its worker closes, and the old lease cannot ack it', async (t) => {
  await fill('leased', ['a']);
  const queue = client.queue({ queue: 'leasing', topics: 'leased' });
  const first = await next(queue);
  await first.extend(1);
  t.is((await next(queue)).deliveryCount, 2);
  await t.throwsAsync(first.ack(), { code: 'STALE_LEASE' });
  await queue.close();
  t.like(await client.admin().queues.describe('leasing'), { ready: 1, leased: 0 });
});

test('failing messages become dead letters with their history, and are redriven or deleted once', async (t) => {
  await fill('failing', ['a', 'b']);
  await run('queue create fail --topic failing --set deliveriesMax=2 --set backoff=10ms,20ms');
  const worker = client.queue({ queue: 'fail', topics: 'failing' });
  const running = worker.run(() => Promise.reject(new Error('boom\nagain')));
  const { deadLetters } = client.admin();
  await until(async () => (await deadLetters.list('fail')).length === 2);
  await Promise.all([worker.close(), running]);
  const letter = (await deadLetters.list('fail')).find(({ message }) => message.text() === 'b');
  t.like(letter, {
    reason: 'delivery-limit',
    error: 'boom again',
    deliveries: 2,
    origin: { topic: 'failing', offset: 1 },
  });
  t.regex(await run('dlq list fail --search boom'), /failing\/0@1 +delivery-limit/);
  t.regex(await run(`dlq show fail ${letter?.id}`), /dlq.error: boom again/);
  t.is(await run(`dlq redrive fail ${letter?.id}`), 'Redrove 1 dead letter.\n  For queue fail: 1 message repeated.\n');
  t.regex(await run(`dlq redrive fail ${letter?.id}`, 4), /matched no dead letter/);
  t.is(await run('sub failing --queue fail --count 1 --format %t:%s'), 'fail.retry:b');
  t.regex(
    await run('dlq delete fail --all'),
    /^Deleted 1 dead letter.\n {2}For queue fail: 1 message dropped.\n {2}To take it back/,
  );
  t.deepEqual(await deadLetters.list('fail'), []);
});

test('a large request takes only its leased records out of a compressed batch', async (t) => {
  await client
    .producer({ compression: 'gzip' })
    .sendBatch(numbers(5).map((value) => ({ topic: 'bulk', partition: 0, value })));
  const queue = client.queue({ queue: 'bulky', topics: 'bulk', prefetch: 1_000 });
  const taken = [await next(queue), await next(queue), await next(queue)];
  await taken[1]?.nack({ delayMs: 0 });
  const rest: QueueMessage[] = [];
  while (rest.length < 3) rest.push(...(await queue.receive()));
  await Promise.all(rest.map((message) => message.ack()));
  t.deepEqual(rest.map(({ value, deliveryCount }) => `${value}:${deliveryCount}`).sort(), ['1:2', '3:1', '4:1']);
});

test('a queue delivers by priority and reports when it is full', async (t) => {
  const options = { topics: 'urgent', settings: { priorityMax: 5, lengthMax: 2, overflow: 'reject-publish' } } as const;
  await client.admin().queues.declare('triage', options);
  for (const priority of ['1', '5'])
    await client.enqueue('triage', { topic: 'urgent', value: priority, headers: { priority } });
  await t.throwsAsync(client.enqueue('triage', { topic: 'urgent' }), { code: 'QUEUE_FULL' });
  t.is(await run('sub urgent --queue triage --count 2 --format %s'), '51');
});

test('the queue command pauses, purges, resets and deletes', async (t) => {
  await fill('managed', numbers(5));
  await run('queue create manage --topic managed');
  await run('queue pause manage');
  t.is(await run('sub managed --queue manage --exit-at-end'), '');
  t.regex(await run('queue list'), /manage +5 .* true +managed/);
  await run('queue resume manage');
  t.is(await run('sub managed --queue manage --count 2 --format %s'), '01');
  t.regex(await run('queue purge manage'), /Purged 3 messages/);
  await run('queue reset manage --topic managed --to 1');
  t.regex(await run('queue describe manage'), /4 ready/);
  t.regex(await run('queue alter manage --set ordered=key', 4), /cannot be changed/);
  await run('queue delete manage');
  t.regex(await run('queue pause manage', 4), /does not exist/);
});

test('delayed messages are listed in due order, cancelled and rescheduled', async (t) => {
  const late = JSON.parse(await run('pub delayed late --delay 30d --json'));
  const early = JSON.parse(
    await run(`pub delayed early -H a=b --at ${new Date(Date.now() + 3_600_000).toISOString()} --json`),
  );
  t.regex(await run('scheduled list delayed'), /early\n.*late\n$/);
  await run(`scheduled cancel ${late.handle}`);
  const moved = JSON.parse(await run(`scheduled reschedule ${early.handle} --delay 100ms --json`));
  const message = JSON.parse(await run('sub delayed --from beginning --count 1 --json'));
  t.like(message, { value: 'early', headers: [{ key: 'a', value: 'b' }] });
  t.true(message.timestamp >= moved.deliverAt);
  for (const { handle } of [late, early, moved])
    await t.throwsAsync(client.admin().scheduled.cancel(handle), { code: 'UNKNOWN_SCHEDULED' });
});

test('an invalid delayed message fails without failing those sent with it', async (t) => {
  await client.admin().createTopic('strict', { partitions: 1, settings: { cleanup: 'compact', batchBytesMax: 1_000 } });
  const send = (key: string | null, value: string, delayMs: number) =>
    client.schedule({ topic: 'strict', key, value }, { delayMs }).then(
      () => 'ok',
      (error) => error.code,
    );
  const outcomes = await Promise.all([
    send('k', '', 1e9),
    send('k', '', 1e10),
    send(null, '', 1),
    send('k', 'x'.repeat(2_000), 1),
    send('k', '', -1),
  ]);
  t.deepEqual(outcomes, ['ok', 'DELAY_TOO_LONG', 'INVALID_RECORD', 'BATCH_TOO_LARGE', 'INVALID_OPTION']);
  t.like(await client.admin().scheduled.count({ topic: 'strict' }), [{ messages: 1 }]);
});

test('a consumer group skips a failing message, retries it and dead-letters it', async (t) => {
  await fill('grouped', ['bad', 'good']);
  const seen: unknown[] = [];
  const consumer = client.consumer({
    group: 'retrying',
    topics: 'grouped',
    from: 'begin',
    retry: { deliveriesMax: 3, backoff: { type: 'fixed', delayMs: 10 } },
  });
  const running = consumer.run(async (message) => {
    // The copies come from another partition, whose handler can start before the next one of the original partition.
    if (message.topic !== 'grouped') await until(() => seen.includes('good'));
    if (seen.push(message.text()) <= 4 && message.text() === 'bad') throw new Error('boom');
  });
  const { deadLetters } = client.admin();
  await until(async () => seen.length === 4 && (await deadLetters.list('retrying')).length > 0);
  t.like(await deadLetters.list('retrying'), [
    { deliveries: 3, error: 'boom', origin: { topic: 'grouped', offset: 0 } },
  ]);
  await deadLetters.redrive('retrying');
  await until(() => seen.length === 5);
  await Promise.all([consumer.close(), running]);
  t.deepEqual(seen, ['bad', 'good', 'bad', 'bad', 'bad']);
});

test('a group delivers nothing while paused, and no more than its rate allows', async (t) => {
  await fill('limited', ['x'.repeat(5_000), 'second']);
  await run('group pause slow');
  await run('group limit slow --bytes 1');
  let count = 0;
  const consumer = client.consumer({ group: 'slow', topics: 'limited', from: 'begin' });
  const running = consumer.run(() => void count++);
  await until(() => consumer.assignment().length > 0);
  await client.producer().send({ topic: 'limited', value: 'third' });
  t.is(count, 0);
  await run('group resume slow');
  await until(() => count > 0);
  t.is(count, 1);
  await run('group limit slow --bytes none');
  await until(() => count === 3);
  await Promise.all([consumer.close(), running]);
});

test('1,000 concurrent requests get their own replies, and errors and timeouts surface', async (t) => {
  const stop = new AbortController();
  const serving = client.respond(
    { queue: 'doublers', topics: 'double', concurrency: 100, prefetch: 100, signal: stop.signal },
    (request) => String(2 * Number(request.json())),
  );
  const replies = await Promise.all(
    numbers(1_000).map((value) => client.request({ topic: 'double', value }, { timeoutMs: 200_000 })),
  );
  t.true(replies.every((reply, index) => reply.json() === 2 * index));
  await t.throwsAsync(client.request({ topic: 'double', value: '{' }), { code: 'RESPONDER_FAILED' });
  stop.abort();
  await serving;
  await t.throwsAsync(client.request({ topic: 'double' }, { timeoutMs: 50 }), { code: 'TIMED_OUT' });
});

test('a responder replies only to the reply topics of the request, and to those that it lists', async (t) => {
  const stop = new AbortController();
  const [handled, errors]: [string[], string[]] = [[], []];
  const onError = ({ message }: Error) => void errors.push(message);
  const serving = client.respond(
    { queue: 'fees', topics: ['fees', 'rates'], replyTopics: ['answers', 'inbox.*'], onError, signal: stop.signal },
    (request) => String(handled.push(String(request.value))),
  );
  const refused = ['charges', 'fees.replying', 'rates.reply', 'answers.other'];
  for (const value of refused) await client.producer().send({ topic: 'fees', value, headers: { 'reply-to': value } });
  const allowed = ['fees.reply', 'fees.reply.ann', 'answers', 'inbox.ann'];
  for (const replyTo of allowed) await client.request({ topic: 'fees', value: replyTo }, { replyTo });
  await until(async () => (await client.admin().deadLetters.list('fees')).length === refused.length);
  stop.abort();
  await serving;
  t.deepEqual(handled, allowed);
  t.is(errors.filter((message) => message.startsWith('reply-to must be one of fees.reply')).length, refused.length);
});

test('a list is whole unless the caller gives a limit', async (t) => {
  const count = 1_100;
  await fill('long', numbers(count));
  const admin = client.admin();
  const printed = async (line: string) => JSON.parse(await run(`${line} --json`));
  await admin.queues.declare('long', { topics: 'long' });
  t.is((await admin.queues.messages.list('long', { state: 'waiting' })).messages.length, count);
  t.is((await printed('queue messages long')).messages.length, count);
  t.like(await printed('queue messages long --limit 1'), { messages: { length: 1 } });

  const worker = client.queue({ queue: 'long', topics: 'long' });
  const running = worker.run((message) => message.reject('no'), { concurrency: 200 });
  await until(async () => (await admin.deadLetters.list('long')).length === count);
  await Promise.all([worker.close(), running]);
  t.is((await printed('dlq list long')).length, count);

  await Promise.all(numbers(120).map((value) => client.schedule({ topic: 'long', value }, { delayMs: '1h' })));
  const scheduled = await admin.scheduled.list({ topic: 'long' });
  t.deepEqual([scheduled.length, (await printed('scheduled list long')).length], [120, 120]);
  await Promise.all(scheduled.map(({ handle }) => admin.scheduled.cancel(handle)));
});

test('invalid arguments are usage errors', async (t) => {
  const lines = [
    'pub a b --delay soon',
    'pub a b --at 2027-02-30',
    'pub a b --delay 1s --at @1',
    'sub a --queue q --group g',
    'dlq delete q',
    'scheduled cancel x',
    'queue alter q --set lease=1',
    'queue alter q --set leaseMs=0',
    'group limit g --messages 0',
  ];
  // On a busy machine, a notice about the slow connection can come first.
  for (const line of lines) t.regex(await run(line, 2), /^(No node answers.*\n)?callboard: /);
});

test('a limit of the whole queue spans its partitions, and the queue starts at their beginning', async (t) => {
  await fill('capped', numbers(30), 3);
  await using queue = client.queue({ queue: 'capped', topics: 'capped', settings: { concurrencyMax: 2 } });
  const held = [await next(queue), await next(queue)];
  t.deepEqual(await queue.receive({ waitMs: 0 }), []);
  await run('queue alter capped --set rateMax=1 --set rateWindowMs=1h');
  for (const message of held) await message.ack();
  await next(queue);
  t.deepEqual(await queue.receive({ waitMs: 0 }), []);
  t.like(await client.admin().queues.describe('capped'), { ready: 27, leased: 1 });
});

test('a limit of the whole queue is refused where it could not hold', async (t) => {
  const { queues } = client.admin();
  await queues.declare('unlimited', { topics: 'unlimited' });
  await t.throwsAsync(queues.alter('unlimited', { rateMax: 1 }), { message: /rateMax must be set when/ });
  for (const other of [{ ordered: 'key' }, { lengthMax: 5 }, { concurrencyMax: 0 }] as const)
    await t.throwsAsync(
      queues.declare('refused', { topics: 'unlimited', settings: { keyConcurrencyMax: 2, ...other } }),
      { code: 'INVALID_SETTING' },
    );
});

test('a queue stops delivering deleted records that it has read before', async (t) => {
  await fill('erased', numbers(10));
  const firstOf = async (queue: string) => {
    await using reader = client.queue({ queue, topics: 'erased' });
    return (await next(reader)).text();
  };
  await client.admin().queues.declare('erased-later', { topics: 'erased', settings: { deliveriesMax: -1 } });
  t.is(await firstOf('erased-later'), '0');
  t.is(await trim(node.kafkaPort, 'erased', 7), 0);
  t.is(await until(() => firstOf('erased-later'), { accept: (text) => text !== '0' }), '7');
});

test('a worker that prefetches from four partitions and crashes on one message makes no other a dead letter', async (t) => {
  const [topic, queue] = ['crashing', 'crashed'];
  await client.admin().createTopic(topic, { partitions: 4 });
  await client.producer().sendBatch(numbers(8).map((value) => ({ topic, partition: Number(value) % 4, value })));
  const handled: string[] = [];
  const prefetch = async (worker: QueueConsumer): Promise<QueueMessage[]> => {
    const messages = await worker.receive({ waitMs: 200 });
    return messages.length === 0 ? [] : [...messages, ...(await prefetch(worker))];
  };
  await until(async () => {
    const worker = client.queue({ queue, topics: topic, settings: { deliveriesMax: 2 } });
    const held = await prefetch(worker);
    if (!held.some(({ value }) => String(value) === '0')) {
      await Promise.all(held.map((message) => message.ack()));
      handled.push(...held.map(({ value }) => String(value)));
    }
    // Its unsettled messages lose an attempt, as in a crash.
    await worker.close();
    return handled.length + (await client.admin().deadLetters.list(queue)).length === 8;
  });
  t.deepEqual(handled.sort(), numbers(8).slice(1));
});
