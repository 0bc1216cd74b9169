/** Produce requests larger than `limits.frameBytes`, which clients send when they write to many partitions. */
import test from 'ava';
import kafkajs from 'kafkajs';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { batch, fetched, newName, newTopic, produceRequest } from '../../support/kafka/requests.ts';

const own = inProcessNode({ 'limits.frameBytes': 2 * MIB });
const { wire } = own;

const PARTITIONS = 12;
const LONG = 'x'.repeat(500 * KIB);

test('a produce request above the frame limit is stored, and responses stay in order', async (t) => {
  const client = await wire(t);
  const topics = [await newTopic(client, PARTITIONS), await newTopic(client, 1)];
  const topicData = topics.map((name, at) => ({
    ...{ name, topicId: NO_UUID },
    partitionData: Array.from({ length: at === 0 ? PARTITIONS + 1 : 1 }, (_none, index) => ({
      index,
      records: batch({ values: [`${name} ${index}`, LONG] }),
    })),
  }));
  for (const [round, version] of [3, 9, 12].entries()) {
    client.send(client.frame(metadata, 12, { topics: null }));
    const before = client.nextResponse();
    const stored = client.request(produce, version, { transactionalId: null, acks: -1, timeoutMs: 60_000, topicData });
    client.send(client.frame(metadata, 12, { topics: null }));
    t.truthy(await before);
    const answer = await stored;
    t.deepEqual(
      answer?.responses.map(({ name, partitionResponses }) => [name, partitionResponses.map(({ index }) => index)]),
      topicData.map(({ name, partitionData }) => [name, partitionData.map(({ index }) => index)]),
    );
    const parts = answer?.responses.flatMap(({ partitionResponses }) => partitionResponses) ?? [];
    t.is(parts[PARTITIONS]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION);
    for (const part of parts.toSpliced(PARTITIONS, 1)) t.like(part, { errorCode: errors.NONE, baseOffset: 2 * round });
    t.truthy(await client.nextResponse());
  }
  const ordered = client.correlationIds.every((correlation, at, all) => at === 0 || correlation > (all[at - 1] ?? 0));
  t.true(ordered);
});

test('a batch above the frame limit is rejected while the other batches are stored', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const tooLong = batch({ values: [LONG, LONG, LONG, LONG, LONG] });
  const partitionData = [
    { index: 0, records: tooLong },
    { index: 1, records: batch({ values: ['beside it'] }) },
  ];
  const request = { ...produceRequest(topic, null), topicData: [{ name: topic, topicId: NO_UUID, partitionData }] };
  const answer = await client.request(produce, 9, request);
  t.deepEqual(
    answer?.responses.map(({ name, partitionResponses }) => [
      name,
      partitionResponses.map(({ errorCode }) => errorCode),
    ]),
    [[topic, [errors.MESSAGE_TOO_LARGE, errors.NONE]]],
  );
  t.is((await fetched(client, topic, [{ partition: 1, fetchOffset: 0 }])).parts[0]?.highWatermark, 1);
  t.is(await client.request(produce, 9, { ...request, acks: 0 }), null, 'with acks=0 the connection closes');
});

test('kafkajs can send a large request and gets a clear error for an oversized batch', async (t) => {
  const [topic, small] = [newName(), newName()];
  const brokers = [`127.0.0.1:${own.node.kafka?.port}`];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING, retry: { retries: 1 } });
  const admin = kafka.admin();
  await admin.createTopics({ topics: [topic, small].map((name) => ({ topic: name, numPartitions: PARTITIONS })) });
  const producer = kafka.producer();
  t.teardown(() => Promise.all([admin.disconnect(), producer.disconnect()]));
  await producer.connect();
  const messages = Array.from({ length: PARTITIONS }, (_none, partition) => ({ partition, value: LONG }));
  t.is((await producer.send({ topic, messages })).length, PARTITIONS);
  const offsets = await admin.fetchTopicOffsets(topic);
  t.true(offsets.every(({ high }) => high === '1'));
  const heap = Array.from({ length: 10 }, () => ({ partition: 0, value: LONG }));
  await t.throwsAsync(producer.send({ topic: small, messages: heap }), { message: /larger than the max message size/ });
});
