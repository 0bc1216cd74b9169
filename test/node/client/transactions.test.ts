/** Transactions and stored offsets, through the client against a real node. */
import test from 'ava';
import type { Transaction } from '../../../src/client/index.ts';
import { embedded, first, numbers, valuesIn } from '../../support/client/embedded.ts';
import { until } from '../../support/until.ts';

const { client, stop } = await embedded({ 'topics.partitions': 1 });
test.after.always(stop);

const fill = (topic: string, count: number) =>
  client.producer().sendBatch(numbers(count).map((value) => ({ topic, value })));
const consumerOf = (name: string, options = {}) =>
  client.consumer({ group: name, topics: name, from: 'begin', autoCommitMs: 0, ...options });

test('messages to several topics become visible together or not at all', async (t) => {
  const producer = client.transactionalProducer({ transactionalId: 'atomic', compression: 'gzip' });
  const outcomes = await Promise.allSettled(
    numbers(5).map((value) =>
      producer.transaction(async (tx) => {
        await tx.sendBatch([
          { topic: 'debits', value },
          { topic: 'credits', value },
        ]);
        t.false((await valuesIn(client, 'debits')).includes(value));
        if (value === '1') throw new Error('declined');
        if (value === '3') void tx.send({ topic: 'credits', partition: 9 });
        return value;
      }),
    ),
  );
  t.like(outcomes, [
    { value: '0' },
    { reason: { message: 'declined' } },
    { value: '2' },
    { reason: { code: 'UNKNOWN_PARTITION' } },
    { value: '4' },
  ]);
  for (const topic of ['debits', 'credits']) t.deepEqual(await valuesIn(client, topic), ['0', '2', '4']);
});

test('offsets commit with the transaction, and a message cannot be committed twice', async (t) => {
  await fill('input', 2);
  const producer = client.transactionalProducer({ transactionalId: 'copy' });
  const consumer = consumerOf('input');
  const message = await first(consumer);
  const copy = (tx: Transaction): void => {
    void tx.send({ topic: 'output', value: message.value });
    tx.consumed(consumer, message);
  };
  await producer.transaction(copy);
  await t.throwsAsync(producer.transaction(copy), { code: 'TRANSACTION_ABORTABLE' });
  await consumer.close();
  t.deepEqual(await valuesIn(client, 'output'), ['0']);
  t.is((await first(consumerOf('input'))).offset, 1);
});

test('a new owner waits for the offsets of an open transaction', async (t) => {
  await fill('pending', 2);
  const transaction = 'pending';
  const { producer, epoch } = await client.call({
    call: 'openProducer',
    transaction,
    timeoutMs: 60_000,
    before: { producer: -1, epoch: -1 },
  });
  const old = consumerOf('pending');
  await old.stageOffsets({ transaction, producer, epoch }, [await first(old)]);
  await old.close();
  const waiting = Promise.withResolvers();
  const next = first(consumerOf('pending', { onError: waiting.resolve }));
  t.like(await Promise.race([waiting.promise, next]), { code: 'UNSTABLE_OFFSET' });
  await client.call({ call: 'endTransaction', transaction, producer, epoch, commit: true, protocol: 2 });
  t.is((await next).offset, 1);
});

test('a newer producer fences the old one for good', async (t) => {
  const old = client.transactionalProducer({ transactionalId: 'fenced' });
  const newer = client.transactionalProducer({ transactionalId: 'fenced' });
  const send = (value: string) => (tx: Transaction) => tx.send({ topic: 'fenced', value });
  await t.throwsAsync(
    old.transaction((tx) => send('old')(tx).then(() => newer.open())),
    { message: /fenced/ },
  );
  await t.throwsAsync(old.transaction(send('old')), { code: 'PRODUCER_FENCED' });
  await newer.transaction(send('new'));
  t.deepEqual(await valuesIn(client, 'fenced'), ['new']);
});

test('a producer continues after the node has timed out its transaction', async (t) => {
  const topic = 'overdue';
  const producer = client.transactionalProducer({
    transactionalId: topic,
    transactionTimeoutMs: 2_000,
    deliveryTimeoutMs: 60_000,
  });
  await t.throwsAsync(
    producer.transaction(async (tx) => {
      await tx.send({ topic, value: 'late' });
      await until('the abort', async () => (await client.admin().offsets(topic, 'end'))[0]?.offset, {
        retryErrors: true,
      });
    }),
    { code: 'INVALID_TRANSACTION_STATE' },
  );
  await until('a commit', () => producer.transaction((tx) => tx.send({ topic, value: 'prompt' })), {
    retryErrors: true,
  });
  t.deepEqual(await valuesIn(client, topic), ['prompt']);
});

test('misuse fails instead of hanging or escaping the transaction', async (t) => {
  t.throws(() => client.transactionalProducer({ transactionalId: '' }), { code: 'INVALID_OPTION' });
  const producer = client.transactionalProducer({ transactionalId: 'misuse' });
  const ended = await producer.transaction((tx) => tx);
  t.throws(() => ended.send({ topic: 'misuse' }), { message: /already ended/ });
  await t.throwsAsync(
    producer.transaction(() => producer.open()),
    { message: /nested/ },
  );
  await fill('misuse', 1);
  const consumer = consumerOf('misuse', { autoCommitMs: 1_000 });
  await t.throwsAsync(
    consumer.run((message) => producer.transaction((tx) => tx.consumed(consumer, message))),
    { message: /autoCommitMs/ },
  );
  await consumer.run(() => producer.transaction(() => consumer.close()));
});

test('stored offsets override those of the group, and a failing store stops the consumer', async (t) => {
  await fill('stored', 5);
  for (const stored of [3, 1, undefined]) {
    await using consumer = consumerOf('stored', { storedOffset: async () => stored });
    const message = await first(consumer);
    t.is(message.offset, stored ?? 0);
    await consumer.commit(message);
  }
  await t.throwsAsync(first(consumerOf('stored', { storedOffset: () => Promise.reject(new Error('no database')) })), {
    message: 'no database',
  });
});
