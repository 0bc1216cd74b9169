/** Reading `__consumer_offsets`, with raw requests and as a consumer group. */
import test from 'ava';
import kafkajs from 'kafkajs';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { OFFSETS_TOPIC } from '../../../src/model/topics/offsets-topic.ts';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { configValues, resources } from '../../support/kafka/config-requests.ts';
import { describeBatches, describeRecord } from '../../support/kafka/offsets-records.ts';
import { append, batch, fetched, newTopic } from '../../support/kafka/requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const { name } = OFFSETS_TOPIC;
const node = await secureNode({ shards: shardsOr(2) });
const admin = await node.kafkaAs('admin');
await newTopic(admin, 2, 'orders');
test.after.always(node.stop);

async function commit(groupId: string, committedOffset: number | bigint, committedMetadata = '') {
  const partitions = [{ partitionIndex: 1, committedOffset, committedMetadata }];
  await admin.request(offsetCommit, 8, {
    groupId,
    memberId: '',
    topics: [{ name: 'orders', topicId: NO_UUID, partitions }],
  });
}

/** Fetches the partition that has the group. */
async function read(by: Wire, group: string, fetchOffset = 0, maxWaitMs = 0) {
  const [part] = (await fetched(by, name, [{ partition: coordinatorOf(group) - 1, fetchOffset }], { maxWaitMs })).parts;
  const { records, next = fetchOffset } = describeBatches(part?.records ?? new Uint8Array(0));
  return { errorCode: part?.errorCode, end: part?.highWatermark, records, next };
}

test.serial('the topic is internal, compacted and read-only, and is described only by name', async (t) => {
  const topics = [{ name, topicId: NO_UUID }];
  const [topic] = (await admin.request(metadata, 12, { topics, allowAutoTopicCreation: true }))?.topics ?? [];
  t.deepEqual([topic?.errorCode, topic?.isInternal, topic?.partitions.length], [errors.NONE, true, 16]);
  t.is((await admin.request(metadata, 12, { topics: null }))?.topics.length, 1);
  t.like(await configValues(admin, resources.TOPIC, name), { 'cleanup.policy': 'compact' });
  t.is((await append(admin, name, batch()))?.errorCode, errors.INVALID_TOPIC_EXCEPTION);
  const trim = { topics: [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }], timeoutMs: 60_000 };
  t.not((await admin.request(deleteRecords, 2, trim))?.topics[0]?.partitions[0]?.errorCode, errors.NONE);
});

test.serial('a reader gets earlier commits, waits for later ones, and sees a deletion as tombstones', async (t) => {
  await commit('billing', 5, 'note');
  const first = await read(admin, 'billing');
  t.deepEqual([first.records, first.next], [['billing orders:1=5 note'], first.end]);
  const waiting = read(await node.kafkaAs('admin'), 'billing', first.next, 30_000);
  await commit('billing', 2n ** 63n - 1n);
  const second = await waiting;
  t.deepEqual(second.records, ['billing orders:1=9223372036854775807']);
  const at = async (timestamp: number) => {
    const topics = [{ name, partitions: [{ partitionIndex: coordinatorOf('billing') - 1, timestamp }] }];
    const response = await admin.request(listOffsets, 7, { replicaId: -1, isolationLevel: 0, topics });
    return response?.topics[0]?.partitions[0]?.offset;
  };
  t.deepEqual([await at(-2), await at(0), await at(-1)], [first.next - 1, first.next - 1, second.next]);
  await admin.request(deleteGroups, 2, { groupsNames: ['billing'] });
  t.deepEqual((await read(admin, 'billing', second.next)).records, ['billing orders:1=null', 'billing members=null']);
  t.is((await read(admin, 'billing', 2 * second.next)).errorCode, errors.OFFSET_OUT_OF_RANGE);
});

test.serial('a reader that comes from a node whose clock is ahead gets the latest commits again', async (t) => {
  await commit('skewed', 4);
  const { next } = await read(admin, 'skewed');
  t.deepEqual((await read(admin, 'skewed', next + 60_000_000)).records, ['skewed orders:1=4']);
});

test.serial('a reader needs the right to read the topic, and sees only the groups that it may describe', async (t) => {
  for (const group of ['open', 'secret']) await commit(group, 1);
  await node.addUser('stranger', 'describe group');
  await node.addUser('monitor', `read topic ${name}`, 'describe group open');
  t.is((await read(await node.kafkaAs('stranger'), 'open')).errorCode, errors.TOPIC_AUTHORIZATION_FAILED);
  const monitor = await node.kafkaAs('monitor');
  t.deepEqual((await read(monitor, 'open')).records, ['open orders:1=1']);
  const hidden = await read(monitor, 'secret');
  t.deepEqual([hidden.records, hidden.next], [[], hidden.end], 'the reader still reaches the end');
});

test.serial('a consumer group can read the topic, and finds its own members and commits there', async (t) => {
  await commit('earlier', 3);
  const kafka = new kafkajs.Kafka({
    clientId: 'watcher',
    brokers: [`127.0.0.1:${node.kafkaPort}`],
    sasl: { mechanism: 'plain', username: 'admin', password: PASSWORD },
    logLevel: kafkajs.logLevel.NOTHING,
  });
  const consumer = kafka.consumer({ groupId: 'lag', maxWaitTimeInMs: 200 });
  t.teardown(() => consumer.disconnect());
  const seen: string[] = [];
  await consumer.subscribe({ topic: name, fromBeginning: true });
  await consumer.run({
    eachMessage: async ({ message }) => void seen.push(describeRecord(message.key, message.value)),
  });
  for (const start of ['earlier orders:1=3', 'lag members=watcher', `lag ${name}:`])
    await until(start, () => seen.some((record) => record.startsWith(start)));
  t.pass();
});
