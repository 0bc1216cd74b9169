/** Tests the producer when topics are altered, deleted or recreated, and when metadata lookups fail. */
import test from 'ava';
import { CallboardError } from '../../../src/client/errors.ts';
import { fault } from '../../../src/model/faults.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { connected, type TestWorld, valuesOf } from '../../support/client/world.ts';

/** Longer than the maximum age of the client's topic cache. */
const AGE_MS = 31_000;

function remove({ node }: TestWorld, name: string): void {
  const { id, partitions } = node.topics.get(name) as Topic;
  node.topics.delete(name);
  for (const index of partitions.keys()) node.partitions.delete(`${id}/${index}`);
}

test('sends continue while metadata lookups fail, and new partitions are used afterwards', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('a', 1);
  const producer = client.producer({ lingerMs: 0 });
  const send = (value: string): Promise<unknown> => clock.until(producer.send({ topic: 'a', value }), 1_000);
  await send('before');
  node.fate = (request) =>
    request.call === 'resolve'
      ? { call: 'resolve', topics: [{ name: 'a', fault: fault('OVERLOADED', 'scripted') }] }
      : undefined;
  for (let n = 0; n < 3; n++) {
    await clock.advance(AGE_MS);
    await send('meanwhile');
  }
  node.fate = () => undefined;
  node.addPartition('a');
  for (let n = 0; n < 4; n++) {
    await clock.advance(AGE_MS);
    await send('after');
  }
  t.true(valuesOf(node.partition('a', 1)).length > 0);
});

test('a producer without acks discovers a recreated topic', async (t) => {
  const world = await connected();
  const { node, clock, client } = world;
  node.createTopic('a', 1);
  const producer = client.producer({ lingerMs: 0, acks: 'none', createTopics: false });
  const send = (value: string): Promise<unknown> => clock.until(producer.send({ topic: 'a', partition: 0, value }));
  await send('old');
  remove(world, 'a');
  await clock.advance(AGE_MS);
  await send('lost');
  await clock.advance(1_000);
  node.createTopic('a', 1);
  await send('new');
  await clock.advance(1_000);
  t.deepEqual(valuesOf(node.partition('a', 0)), ['new']);
});

test('batches for a deleted topic go to its replacement, before later ones', async (t) => {
  const world = await connected();
  const { node, clock, client } = world;
  for (const name of ['a', 'b']) node.createTopic(name, 1);
  const producer = client.producer({ lingerMs: 50, batchBytes: 300, deliveryTimeoutMs: 5_000 });
  const value = 'x'.repeat(200);
  await clock.until(client.admin().offsets('a', 'end'));
  const outcomes = [producer.send({ topic: 'a', value })];
  remove(world, 'a');
  node.createTopic('a', 1);
  // An admin call refreshes the topic cache that the producer shares.
  await clock.until(client.admin().offsets('a', 'end'));
  for (const topic of ['a', 'a', 'b']) outcomes.push(producer.send({ topic, value }));
  const told = await clock.until(Promise.all(outcomes));
  t.deepEqual(
    told.map(({ topic, offset }) => `${topic} ${offset}`),
    ['a 0', 'a 1', 'a 2', 'b 0'],
  );
});

test('a lowered batch size limit fails the in-flight batch and applies to later ones', async (t) => {
  const { node, clock, client } = await connected();
  const topic = node.createTopic('a', 1);
  const producer = client.producer();
  await clock.until(producer.send({ topic: 'a', value: 'before' }));
  const batchBytesMax = 1_000;
  node.topics.set('a', { ...topic, settings: { ...topic.settings, batchBytesMax }, version: 2 });
  node.fate = (request) => {
    if (request.call !== 'produce' || request.parts.every(({ batch }) => batch.length <= batchBytesMax)) return;
    const refusal = fault('BATCH_TOO_LARGE', 'scripted');
    return { call: 'produce', parts: request.parts.map((part) => ({ ...part, fault: refusal })) };
  };
  const some = Array.from({ length: 50 }, () => ({ topic: 'a', value: 'x'.repeat(100) }));
  await t.throwsAsync(clock.until(producer.sendBatch(some)), { instanceOf: CallboardError, code: 'BATCH_TOO_LARGE' });
  t.is((await clock.until(producer.sendBatch(some))).length, 50);
});

test('a newly added partition accepts sends immediately', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('t', 1);
  const producer = client.producer();
  await clock.until(producer.send({ topic: 't', value: 'old' }));
  node.addPartition('t');
  t.is((await clock.until(producer.send({ topic: 't', value: 'new', partition: 1 }))).partition, 1);
  const error = await t.throwsAsync(clock.until(producer.send({ topic: 't', value: 'none', partition: 2 })));
  t.regex(error?.message ?? '', /has partitions 0 to 1, not 2/);
});
