/**
 * Transactions with real clients while the node is killed. Consume-transform-produce must deliver each record exactly
 * once to read_committed consumers, atomically with the input offsets.
 */

import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Producer } from '@platformatic/kafka';
import test from 'ava';
import kafkajs from 'kafkajs';
import { connect } from '../../../src/client/index.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { txnOffsetCommit } from '../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import { finish as end, open, read, write } from '../../support/kafka/transaction-requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { LONG } from '../../support/long.ts';
import { TestNode } from '../../support/node.ts';

const MESSAGES = LONG ? 100_000 : 600;
const PER_TRANSACTION = LONG ? 100 : 25;
/** Kills are triggered by progress instead of time, so their number does not depend on the machine's speed. */
const KILLS = LONG ? 40 : 2;
const PARTITIONS = 2;
/** Limit on empty polls (500 ms each) while records are still missing. */
const EMPTY_POLLS_MAX = 120;

const clientOf = (node: TestNode) =>
  new kafkajs.Kafka({
    brokers: [node.kafka],
    clientId: 'copier',
    logLevel: kafkajs.logLevel.NOTHING,
    retry: { initialRetryTime: 50, maxRetryTime: 500, retries: 100 },
  });

async function withTopics(node: TestNode): Promise<void> {
  const client = await connect({ server: node.server });
  for (const name of ['from', 'to']) await client.admin().createTopic(name, { partitions: PARTITIONS });
  const producer = client.producer();
  const messages = Array.from({ length: MESSAGES }, (_, index) => ({ topic: 'from', value: `m ${index}` }));
  for (let at = 0; at < messages.length; at += 1_000) await producer.sendBatch(messages.slice(at, at + 1_000));
  await client.close();
}

/** Reads topic `to` until `count` records have arrived and a poll is empty, so that duplicates show up too. */
async function readAll(node: TestNode, count: number): Promise<string[]> {
  const client = await connect({ server: node.server });
  const reader = client.reader({ topic: 'to' });
  const found: string[] = [];
  for (let emptyHanded = 0; emptyHanded < (found.length < count ? EMPTY_POLLS_MAX : 1); ) {
    const messages = await reader.poll({ max: 10_000, waitMs: 500 });
    if (messages.length === 0) emptyHanded++;
    found.push(...messages.map(({ value }) => String(value)));
  }
  await client.close();
  return found;
}

type Position = Map<number, number>;
const copied = (at: Position): number => [...at.values()].reduce((sum, offset) => sum + offset, 0);

/** The group's committed offsets in topic `from`. */
async function committed(kafka: kafkajs.Kafka): Promise<Position> {
  const admin = kafka.admin();
  await admin.connect();
  try {
    const [topic] = await admin.fetchOffsets({ groupId: 'copiers', topics: ['from'] });
    return new Map(topic?.partitions.map(({ partition, offset }) => [partition, Math.max(0, Number(offset))]));
  } finally {
    await admin.disconnect();
  }
}

interface Progress {
  /** Number of messages in committed transactions. */
  copied: number;
  /** The copier pauses at this count until the next kill, so that work remains for every kill. */
  most: number;
  done: boolean;
}

const PART = MESSAGES / (KILLS + 1);

/** Kills the node at a random point in each of `KILLS` equal parts of the work. Returns the number of kills. */
async function killAlong(node: TestNode, progress: Progress): Promise<number> {
  for (let kills = 0; kills < KILLS; kills++) {
    progress.most = PART * (kills + 2);
    const at = PART * (kills + Math.random());
    while (!progress.done && progress.copied < at) await sleep(5);
    await sleep(Math.random() * 20);
    if (progress.done) return kills;
    await node.kill();
    await node.startAgain();
  }
  progress.most = MESSAGES;
  return KILLS;
}

/**
 * Copies records in transactions from the committed offsets, aborting every fifth. Throws when the node goes down; the
 * next call fences the transaction that was left open.
 */
async function copy(node: TestNode, progress: Progress): Promise<void> {
  const kafka = clientOf(node);
  const source = await connect({ server: node.server });
  const producer = kafka.producer({ transactionalId: 'copier', maxInFlightRequests: 1, idempotent: true });
  try {
    await producer.connect();
    // kafkajs gets its epoch with the first transaction. Until then, the previous instance's transaction could commit.
    await (await producer.transaction()).abort();
    const at = await committed(kafka);
    const from = new Map([...at].map(([partition, offset]) => [partition, { offset }]));
    const reader = source.reader({ topic: 'from', from });
    for (let round = 1; ; round++) {
      const messages = await reader.poll({ max: PER_TRANSACTION, waitMs: 300 });
      if (copied(at) === MESSAGES) return;
      if (messages.length === 0) throw new Error('empty poll: the node is down');
      const transaction = await producer.transaction();
      const send = () =>
        transaction.send({ topic: 'to', messages: messages.map(({ value }) => ({ value: `copy of ${value}` })) });
      progress.copied = copied(at);
      while (progress.copied >= progress.most) await sleep(5);
      if (round % 5 === 0) {
        await send();
        await transaction.abort();
        const again = await producer.transaction();
        await again.send({ topic: 'to', messages: messages.map(({ value }) => ({ value: `copy of ${value}` })) });
        await finish(again, messages, at);
      } else {
        await send();
        await finish(transaction, messages, at);
      }
    }
  } finally {
    await producer.disconnect().catch(() => undefined);
    await source.close().catch(() => undefined);
  }
}

async function finish(
  transaction: kafkajs.Transaction,
  messages: readonly { readonly partition: number; readonly offset: number }[],
  at: Position,
): Promise<void> {
  for (const { partition, offset } of messages) at.set(partition, offset + 1);
  const partitions = [...at].map(([partition, offset]) => ({ partition, offset: String(offset) }));
  await transaction.sendOffsets({ consumerGroupId: 'copiers', topics: [{ topic: 'from', partitions }] });
  await transaction.commit();
}

const expected = (): string[] => Array.from({ length: MESSAGES }, (_, index) => `copy of m ${index}`).sort();

test('kafkajs copies each message exactly once while the node is killed repeatedly', async (t) => {
  const node = await TestNode.start({ flags: ['--log-level', 'warn'] });
  t.teardown(() => node.dispose());
  await withTopics(node);
  const progress: Progress = { copied: 0, most: PART, done: false };
  const killing = killAlong(node, progress);
  for (let attempts = 0; !progress.done && attempts < 1_000; attempts++)
    await copy(node, progress).then(
      () => {
        progress.done = true;
      },
      () => sleep(100),
    );
  t.true(progress.done);
  t.is(await killing, KILLS);
  const found = (await readAll(node, MESSAGES)).sort();
  t.is(found.length, MESSAGES);
  t.deepEqual(found, expected());
});

test('a transaction left open by a node kill can be committed with its offsets', async (t) => {
  const node = await TestNode.start({ flags: ['--log-level', 'warn'] });
  t.teardown(() => node.dispose());
  const before = await Wire.connect(node.kafkaPort);
  const topic = await newTopic(before);
  const who = await open(before);
  t.is(await write(before, topic, who, 0, ['one']), errors.NONE);
  const { id: transactionalId, producerId, producerEpoch } = who;
  const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }];
  const offsets = {
    transactionalId,
    groupId: 'billing',
    producerId,
    producerEpoch,
    topics: [{ name: topic, topicId: NO_UUID, partitions }],
  };
  const pending = await before.request(txnOffsetCommit, 5, offsets);
  t.is(pending?.topics[0]?.partitions[0]?.errorCode, errors.NONE);
  await node.kill();
  await node.startAgain();
  const after = await Wire.connect(node.kafkaPort);
  t.teardown(() => after.end());
  t.like(await read(after, topic, 1), { offsets: [], stable: 0, end: 1 });
  t.is(await write(after, topic, who, 1, ['two']), errors.NONE, 'the transaction continues');
  t.is((await end(after, who, true))?.errorCode, errors.NONE);
  t.like(await read(after, topic, 1), { offsets: [0, 1, 2], stable: 3, aborted: [] });
  const admin = clientOf(node).admin();
  await admin.connect();
  const [committed] = await admin.fetchOffsets({ groupId: 'billing', topics: [topic] });
  await admin.disconnect();
  t.is(committed?.partitions[0]?.offset, '1');
});

test('platformatic transactions are atomic for read_committed consumers', async (t) => {
  const node = await TestNode.start({ flags: ['--log-level', 'warn'] });
  t.teardown(() => node.dispose());
  const producer = new Producer({
    clientId: 'platformatic',
    bootstrapBrokers: [node.kafka],
    autocreateTopics: true,
    idempotent: true,
    transactionalId: 'pay',
  });
  const write = async (values: readonly string[], commit: boolean): Promise<void> => {
    const transaction = await producer.beginTransaction();
    const messages = values.map((value) => ({ topic: 'to', partition: 0, value: Buffer.from(value) }));
    await transaction.send({ messages });
    await (commit ? transaction.commit() : transaction.abort());
  };
  await write(['a', 'b'], true);
  await write(['lost'], false);
  await write(['c'], true);
  await producer.close();
  t.deepEqual(await readAll(node, 3), ['a', 'b', 'c']);
  const consumer = clientOf(node).consumer({ groupId: 'readers', readUncommitted: false });
  t.teardown(() => consumer.disconnect());
  await consumer.connect();
  await consumer.subscribe({ topic: 'to', fromBeginning: true });
  const found: string[] = [];
  await new Promise<void>((resolve, reject) => {
    const eachMessage = async ({ message }: kafkajs.EachMessagePayload): Promise<void> => {
      found.push(String(message.value));
      if (String(message.value) === 'c') resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  t.deepEqual(found, ['a', 'b', 'c']);
});

/** Returns the values that a read_committed kafkajs consumer delivers. */
async function consumed(node: TestNode, topic: string, group: string, count: number): Promise<string[]> {
  const consumer = clientOf(node).consumer({ groupId: group });
  const found: string[] = [];
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => void found.push(String(message.value)) });
  for (let left = 600; found.length < count && left > 0; left--) await sleep(100);
  // Give unexpected extra records time to arrive.
  await sleep(500);
  await consumer.disconnect();
  return found;
}

test.serial('aborted records stay hidden after the producer snapshot is corrupted', async (t) => {
  const node = await TestNode.start({ flags: ['--topics-partitions', '1', '--log-level', 'error'] });
  try {
    const client = await connect({ server: node.server });
    await client.admin().createTopic('taken-back', { partitions: 1 });
    await client.close();
    const kafka = clientOf(node);
    const producer = kafka.producer({ transactionalId: 'damaged', maxInFlightRequests: 1, idempotent: true });
    await producer.connect();
    for (let round = 0; round < 6; round++) {
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'taken-back', messages: [{ value: `${round}` }] });
      if (round % 2 === 0) await transaction.commit();
      else await transaction.abort();
    }
    await producer.disconnect();
    t.deepEqual(await consumed(node, 'taken-back', 'before', 3), ['0', '2', '4']);
    await node.stop();
    const files = readdirSync(join(node.data, 'partitions'))
      .filter((name) => Number(name) >= FIRST_USER_PARTITION)
      .map((name) => join(node.data, 'partitions', name, 'producers'));
    for (const file of files) {
      const bytes = readFileSync(file);
      // The file has two slots. Flip a bit near the start of each.
      for (const at of [20, bytes.length / 2 + 20]) bytes[at] = (bytes[at] ?? 0) ^ 4;
      writeFileSync(file, bytes);
    }
    t.is(files.length, 1);
    await node.startAgain();
    t.deepEqual(await consumed(node, 'taken-back', 'after', 3), ['0', '2', '4']);
    t.regex(node.output, /rebuilding it from the log/);
  } finally {
    await node.dispose();
  }
});
