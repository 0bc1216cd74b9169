/** Tests that under disconnects and faults the producer stores each message once and in order, or reports an error. */

import test from 'ava';
import { CallboardError } from '../../../../src/client/errors.ts';
import type { Sent } from '../../../../src/client/message.ts';
import { encodeFailed } from '../../../../src/model/components/failed-records.ts';
import { fault } from '../../../../src/model/faults.ts';
import { BATCH_HEADER_BYTES } from '../../../../src/records/batch.ts';
import { Records } from '../../../../src/records/record.ts';
import type { ProduceRequest } from '../../../../src/requests/calls/produce.ts';
import type { Reply, Request } from '../../../../src/requests/request.ts';
import { SeededRandom } from '../../../support/client/simulated-clock.ts';
import { connected, valuesOf } from '../../../support/client/world.ts';
import { LONG } from '../../../support/long.ts';
import { seedsUpTo } from '../../../support/seeds.ts';

const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => `v${index}`);

/** Builds a response that rejects every partition with `code`. */
const refuse = (request: ProduceRequest, code: Parameters<typeof fault>[0]): Reply => ({
  call: 'produce',
  parts: request.parts.map(({ topic, partition }) => ({ topic, partition, fault: fault(code, 'scripted') })),
});

/** Scripts produce requests by their ordinal number, starting at 1. */
function onProduce(decide: (nth: number, request: ProduceRequest) => ReturnType<FateOf>): FateOf {
  let seen = 0;
  return (request) => (request.call === 'produce' ? decide(++seen, request) : undefined);
}
type FateOf = (request: Request) => 'drop' | 'forget' | 'hold' | Reply | undefined;

test('a send creates the topic and resolves with partition, offset and timestamp', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer();
  const sent = await clock.until(producer.send({ topic: 'orders', key: 'abc', value: 'one', timestamp: 17 }));
  t.deepEqual(sent, { topic: 'orders', partition: (479470107 & 0x7fffffff) % 4, offset: 0, timestamp: 17 });
  const second = await clock.until(producer.send({ topic: 'orders', key: 'abc', value: 'two' }));
  t.is(second.offset, 1);
  t.deepEqual(valuesOf(node.partition('orders', sent.partition)), ['one', 'two']);
});

test('messages sent within the linger time share one batch', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 20 });
  const sends = numbers(50).map((value) => producer.send({ topic: 'orders', partition: 1, value }));
  const sent = await clock.until(Promise.all(sends));
  t.deepEqual(
    sent.map(({ offset }: Sent) => offset),
    numbers(50).map((_, index) => index),
  );
  t.is(node.partition('orders', 1).batches.length, 1);
});

test('by default a send waits for no timer, and messages gather while a batch is in flight', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer();
  const send = (value: string) => producer.send({ topic: 'orders', partition: 1, value });
  // The clock stands still.
  for (const value of numbers(3)) await send(value);
  node.fate = onProduce((nth) => (nth === 1 ? 'hold' : undefined));
  void producer.send({ topic: 'orders', partition: 0, value: 'held' });
  for (const value of numbers(3)) {
    await clock.advance(1);
    void send(value);
  }
  await clock.advance(5);
  t.is(node.partition('orders', 1).batches.length, 4);
});

test('a batch is closed at its size without waiting for the linger', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 60_000, batchBytes: 1_000 });
  await clock.until(client.admin().listTopics());
  node.createTopic('orders');
  const value = 'x'.repeat(400);
  const sends = numbers(4).map(() => producer.send({ topic: 'orders', partition: 0, value }));
  await clock.until(Promise.all(sends.slice(0, 2)), 1_000);
  t.is(node.partition('orders', 0).batches.length, 1);
  for (const batch of node.partition('orders', 0).batches) t.true(batch.length <= 1_000);
  await clock.until(client.close());
  t.is((await Promise.all(sends)).length, 4);
});

for (const lossy of ['drop', 'forget'] as const) {
  test(`batches in flight during a disconnect (${lossy}) are stored once, in order`, async (t) => {
    const { node, clock, client } = await connected();
    const producer = client.producer({ lingerMs: 0, batchBytes: 200 });
    node.fate = onProduce((nth) => (nth % 4 === 2 ? lossy : undefined));
    const values = numbers(100);
    const sent = await clock.until(
      Promise.all(values.map((value) => producer.send({ topic: 'a', partition: 0, value }))),
    );
    t.deepEqual(valuesOf(node.partition('a', 0)), values);
    t.deepEqual(
      sent.map(({ offset }) => offset),
      values.map((_, index) => index),
    );
  });
}

for (const code of ['UNAVAILABLE', 'OVERLOADED', 'DISK_FULL', 'TIMED_OUT'] as const) {
  test(`a batch rejected with ${code} is retried without reordering`, async (t) => {
    const { node, clock, client } = await connected();
    const producer = client.producer({ lingerMs: 0, batchBytes: 200 });
    node.fate = onProduce((nth, request) => ([2, 3, 7, 8, 9].includes(nth) ? refuse(request, code) : undefined));
    const values = numbers(100);
    await clock.until(Promise.all(values.map((value) => producer.send({ topic: 'a', partition: 0, value }))));
    t.deepEqual(valuesOf(node.partition('a', 0)), values);
  });
}

test("a producer's second batch cannot overtake its first", async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 0, batchBytes: 200 });
  node.fate = onProduce((nth, request) => (nth === 1 ? refuse(request, 'OVERLOADED') : undefined));
  const values = numbers(60);
  await clock.until(Promise.all(values.map((value) => producer.send({ topic: 'a', partition: 0, value }))));
  t.deepEqual(valuesOf(node.partition('a', 0)), values);
});

test('the producer gets a new id after a failed batch leaves a sequence gap', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 0 });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'before' }));
  node.fate = onProduce((nth, request) => (nth === 1 ? refuse(request, 'CORRUPT_BATCH') : undefined));
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 'a', partition: 0, value: 'lost' })), {
    instanceOf: CallboardError,
  });
  t.is(error?.code, 'CORRUPT_BATCH');
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'after' }));
  t.deepEqual(valuesOf(node.partition('a', 0)), ['before', 'after']);
  t.is(node.requests.filter(({ call }) => call === 'producer').length, 2);
});

test('a message that is not stored by its deadline fails with TIMED_OUT and the cause', async (t) => {
  const { node, clock, client } = await connected();
  const lost: number[] = [];
  const producer = client.producer({ deliveryTimeoutMs: 2_000, onError: (_, { messages }) => lost.push(messages) });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'x' }));
  node.fate = onProduce((_, request) => refuse(request, 'OVERLOADED'));
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 'a', partition: 0, value: 'y' }), 3_000), {
    instanceOf: CallboardError,
  });
  t.is(error?.code, 'TIMED_OUT');
  t.true(error?.retryable);
  t.like(error?.cause, { code: 'OVERLOADED' });
  t.deepEqual(lost, [1]);
});

test('sent and queued messages fail with DISK_FULL if the disk stays full until their deadline', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ deliveryTimeoutMs: 2_000, lingerMs: 0 });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'x' }));
  node.fate = onProduce((_, request) => refuse(request, 'DISK_FULL'));
  const sends = [producer.send({ topic: 'a', partition: 0, value: 'y' })];
  await clock.advance(500);
  sends.push(producer.send({ topic: 'a', partition: 0, value: 'z' }));
  await clock.advance(5_000);
  for (const send of sends) {
    const error = await t.throwsAsync(send, { instanceOf: CallboardError });
    t.is(error?.code, 'DISK_FULL');
  }
  node.fate = () => undefined;
  t.is((await clock.until(producer.send({ topic: 'a', partition: 0, value: 'room again' }))).offset, 1);
});

test('a message that may have been stored before the disk was full fails with TIMED_OUT', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ deliveryTimeoutMs: 2_000, lingerMs: 0 });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'x' }));
  node.fate = onProduce((nth, request) => refuse(request, nth === 1 ? 'STORAGE_FAILED' : 'DISK_FULL'));
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 'a', partition: 0, value: 'y' }), 3_000), {
    instanceOf: CallboardError,
  });
  t.is(error?.code, 'TIMED_OUT');
  t.like(error?.cause, { code: 'DISK_FULL' });
});

test('the producer recovers from a long outage without an unhandled rejection', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ deliveryTimeoutMs: 1_000, lingerMs: 0 });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'first' }));
  node.up = false;
  node.disconnect();
  const forgotten = producer.send({ topic: 'a', partition: 0, value: 'nobody listens' });
  await clock.advance(5_000);
  node.up = true;
  await clock.advance(5_000);
  t.is((await clock.until(producer.send({ topic: 'a', partition: 0, value: 'back' }))).offset, 1);
  await t.throwsAsync(forgotten, { instanceOf: CallboardError });
});

test('without idempotence, a batch with an unknown outcome is not retried', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ idempotent: false });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'x' }));
  node.fate = onProduce((nth) => (nth === 1 ? 'forget' : undefined));
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 'a', partition: 0, value: 'y' })), {
    instanceOf: CallboardError,
  });
  t.is(error?.code, 'DISCONNECTED');
  t.true(error?.retryable);
  t.deepEqual(valuesOf(node.partition('a', 0)), ['x', 'y']);
});

test('at the memory limit, sends wait in order and one-way sends return false', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('a');
  const producer = client.producer({ memoryBytes: 1_000, lingerMs: 0 });
  node.fate = onProduce(() => 'hold');
  const value = 'x'.repeat(400);
  const sends = [1, 2, 3, 4].map((n) => producer.send({ topic: 'a', partition: 0, value: `${n}${value}` }));
  t.true(producer.full);
  t.false(producer.sendOneWay({ topic: 'a', partition: 0, value: '5' }));
  const controller = new AbortController();
  const given = producer.send({ topic: 'a', partition: 0, value: 'never' }, { signal: controller.signal });
  controller.abort();
  t.is((await t.throwsAsync(given, { instanceOf: CallboardError }))?.code, 'ABORTED');
  await clock.advance(100);
  node.fate = () => undefined;
  node.disconnect();
  await clock.until(producer.writable());
  await clock.until(Promise.all(sends));
  t.true(producer.sendOneWay({ topic: 'a', partition: 0, value: '5' }));
  await clock.until(producer.flush());
  t.deepEqual(
    valuesOf(node.partition('a', 0)).map((each) => each[0]),
    ['1', '2', '3', '4', '5'],
  );
});

test('without acks, send resolves with offset -1', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ acks: 'none' });
  t.is((await clock.until(producer.send({ topic: 'a', partition: 0, value: 'x' }))).offset, -1);
  await clock.advance(10);
  t.deepEqual(valuesOf(node.partition('a', 0)), ['x']);
});

test('close flushes accepted messages and rejects new ones', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 60_000 });
  for (const value of numbers(1_000)) t.true(producer.sendOneWay({ topic: 'a', partition: 2, value }));
  await clock.until(producer.close());
  t.deepEqual(valuesOf(node.partition('a', 2)), numbers(1_000));
  t.is(
    (await t.throwsAsync(producer.send({ topic: 'a', value: 'x' }), { instanceOf: CallboardError }))?.code,
    'CLOSED',
  );
  t.throws(() => producer.sendOneWay({ topic: 'a', value: 'x' }), { instanceOf: CallboardError });
  await clock.until(client.close());
  t.is(clock.timers, 0);
  t.is(node.connections, 0);
});

test('flush skips the linger time and does not wait for later sends', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('a');
  const producer = client.producer({ lingerMs: 1_000_000 });
  const first = producer.send({ topic: 'a', partition: 0, value: '1' });
  const flushed = producer.flush();
  const later = producer.send({ topic: 'a', partition: 0, value: '2' });
  await clock.until(flushed, 1_000);
  t.is((await first).offset, 0);
  t.deepEqual(valuesOf(node.partition('a', 0)), ['1']);
  await clock.until(producer.flush(), 1_000);
  t.is((await later).offset, 1);
});

test('flush also skips the linger time of messages that were waiting for metadata or memory', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 1_000_000, memoryBytes: 1_000 });
  const values = numbers(10).map((value) => value.padEnd(300));
  const sent = producer.sendBatch(values.map((value) => ({ topic: 'a', partition: 0, value })));
  await clock.until(producer.flush(), 1_000);
  await sent;
  t.deepEqual(valuesOf(node.partition('a', 0)), values);
});

for (const compression of ['gzip', 'snappy', 'lz4', 'zstd'] as const) {
  test(`batches compressed with ${compression} decode to the original messages`, async (t) => {
    const { node, clock, client } = await connected();
    const producer = client.producer({ compression });
    const messages = numbers(200).map((value) => ({ topic: 'a', partition: 0, value: `${value} `.repeat(20) }));
    const sent = await clock.until(producer.sendBatch(messages));
    t.is(sent[199]?.offset, 199);
    t.deepEqual(
      valuesOf(node.partition('a', 0)),
      messages.map(({ value }) => value),
    );
  });
}

test('invalid messages are rejected and not stored', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ partitioner: () => 99 });
  for (const [message, code] of [
    [{ topic: 'a', value: 'x' }, 'UNKNOWN_PARTITION'],
    [{ topic: 'a', partition: 7, value: 'x' }, 'UNKNOWN_PARTITION'],
    [{ topic: 'a', value: 7 as unknown as string }, 'INVALID_OPTION'],
    [{ topic: 'a', value: 'x', timestamp: -1 }, 'INVALID_OPTION'],
    [{ topic: 'a', partition: 0, value: 'x'.repeat(3_000_000) }, 'BATCH_TOO_LARGE'],
  ] as const) {
    const error = await t.throwsAsync(clock.until(producer.send(message)), { instanceOf: CallboardError });
    t.is(error?.code, code);
  }
  t.is(node.partition('a', 0).end, 0);
});

test('invalid compression and acks options are rejected when the producer is created', async (t) => {
  const { client } = await connected();
  const wrong = { instanceOf: CallboardError, code: 'INVALID_OPTION' };
  const compression = 'gz' as 'gzip';
  t.regex(
    t.throws(() => client.producer({ compression }), wrong).message,
    /^compression must be one of none, gzip, .*gz$/,
  );
  t.throws(() => client.producer({ acks: -1 as unknown as 'all' }), { ...wrong, message: /^acks .*, not -1$/ });
});

test('messages go to the new topic after it is recreated', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer();
  const old = await clock.until(producer.send({ topic: 'a', partition: 0, value: 'old' }));
  t.is(old.offset, 0);
  node.partitions.clear();
  node.createTopic('a');
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'resent' }));
  await clock.until(producer.send({ topic: 'a', partition: 0, value: 'new' }));
  t.deepEqual(valuesOf(node.partition('a', 0)), ['resent', 'new']);
});

test('after UNKNOWN_PRODUCER, a batch is resent under a new id only if it cannot have been stored', async (t) => {
  const { node, clock, client } = await connected();
  const producer = client.producer({ lingerMs: 0 });
  await clock.until(producer.send({ topic: 'a', partition: 0, value: '0' }));
  node.fate = onProduce((nth, request) => (nth === 1 ? refuse(request, 'UNKNOWN_PRODUCER') : undefined));
  t.is((await clock.until(producer.send({ topic: 'a', partition: 0, value: '1' }))).offset, 1);
  t.is(node.requests.filter(({ call }) => call === 'producer').length, 2);
  node.fate = onProduce((nth, request) => {
    if (nth === 1) return 'forget';
    return nth === 2 ? refuse(request, 'UNKNOWN_PRODUCER') : undefined;
  });
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 'a', partition: 0, value: '2' })), {
    instanceOf: CallboardError,
  });
  t.is(error?.code, 'UNKNOWN_PRODUCER');
  t.deepEqual(valuesOf(node.partition('a', 0)), ['0', '1', '2'], 'the message was stored exactly once');
});

test('under random failures, every message is stored once and in partition order', async (t) => {
  for (const seed of seedsUpTo(LONG ? 25 : 6)) {
    const { node, clock, client } = await connected();
    const random = new SeededRandom(seed * 7_919);
    const codes = ['UNAVAILABLE', 'OVERLOADED', 'TIMED_OUT', 'DISK_FULL', 'STORAGE_FAILED', 'INTERNAL'] as const;
    node.fate = (request) => {
      const chance = random.next();
      if (chance < 0.06) return 'drop';
      if (chance < 0.12) return 'forget';
      if (request.call !== 'produce' || chance > 0.3) return undefined;
      return refuse(request, codes[Math.floor(random.next() * codes.length)] ?? 'UNAVAILABLE');
    };
    const producer = client.producer({ lingerMs: 2, batchBytes: 300, memoryBytes: 5_000 });
    const messages = numbers(300).map((value, index) => ({ topic: 'a', partition: index % 3, value }));
    const sent = await clock.until(producer.sendBatch(messages));
    for (const partition of [0, 1, 2]) {
      const mine = messages.filter((message) => message.partition === partition).map(({ value }) => value);
      t.deepEqual(valuesOf(node.partition('a', partition)), mine, `seed ${seed}`);
    }
    t.deepEqual(
      sent.map(({ offset }) => offset),
      messages.map((_, index) => Math.floor(index / 3)),
      `seed ${seed}`,
    );
    await clock.until(client.close());
  }
});

test('a sendBatch aborted while waiting for memory is never sent', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('t', 1);
  const producer = client.producer({ memoryBytes: 100 });
  node.fate = (request) => (request.call === 'produce' ? 'hold' : undefined);
  const first = producer.send({ topic: 't', value: 'x'.repeat(100) });
  await clock.advance(50);
  const controller = new AbortController();
  const rest = producer.sendBatch(
    [1, 2, 3].map((value) => ({ topic: 't', value: String(value) })),
    controller,
  );
  controller.abort();
  t.is((await t.throwsAsync(rest, { instanceOf: CallboardError }))?.code, 'ABORTED');
  node.fate = () => undefined;
  node.disconnect();
  await clock.until(first);
  await clock.until(producer.flush());
  t.is(valuesOf(node.partition('t', 0)).length, 1);
});

test('batches that lose failed records are stored at most once and in order across disconnects', async (t) => {
  for (const seed of seedsUpTo(40)) {
    const { node, clock, client } = await connected();
    const random = new SeededRandom(seed);
    // A flaky interceptor can fail on a record that an unanswered attempt has stored.
    const isFlaky = seed % 2 === 0;
    node.fate = onProduce((_, { parts: [part] }) => {
      const { batch, topic, partition } = part as ProduceRequest['parts'][number];
      const failed: number[] = [];
      for (let at = 0, records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES)); records.next(); at++)
        if (isFlaky ? random.next() < 0.03 : /[17]3$/.test(Buffer.from(records.value ?? []).toString()))
          failed.push(at);
      if (random.next() < 0.15) return failed.length > 0 || random.next() < 0.5 ? 'drop' : 'forget';
      const refusal = { ...fault('REJECTED_RECORD', 'scripted'), failedRecords: encodeFailed(failed) };
      return failed.length > 0 ? { call: 'produce', parts: [{ topic, partition, fault: refusal }] } : undefined;
    });
    const producer = client.producer({ batchBytes: 250 });
    const values = numbers(300);
    const results = await clock.until(
      Promise.allSettled(values.map((value) => producer.send({ topic: 'orders', partition: 0, value }))),
    );
    const stored = valuesOf(node.partition('orders', 0));
    t.deepEqual(
      stored,
      values.filter((value) => (isFlaky ? stored.includes(value) : !/[17]3$/.test(value))),
      `seed ${seed}`,
    );
    const isRight = results.every((one, at) =>
      one.status === 'fulfilled' ? stored[one.value.offset] === values[at] : isFlaky || !stored.includes(`v${at}`),
    );
    t.true(isRight, `seed ${seed}`);
  }
});
