/** Negative offsets can be committed: kafkajs stores -2 (earliest) and -1 (latest) and reads them back. */
import test from 'ava';
import kafkajs from 'kafkajs';
import { connect } from '../../../src/client/index.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import type { Wire } from '../../support/kafka/wire.ts';

const own = inProcessNode({ 'topics.partitions': 1 });

async function commit(wire: Wire, groupId: string, name: string, committedOffset: number): Promise<void> {
  const partitions = [{ partitionIndex: 0, committedOffset, committedMetadata: null }];
  const answer = await wire.request(offsetCommit, 8, {
    ...{ groupId, memberId: '', topics: [{ name, topicId: NO_UUID, partitions }] },
  });
  if (answer?.topics[0]?.partitions[0]?.errorCode !== errors.NONE) throw new Error('not committed');
}

test('kafkajs resets a committed offset that is out of range', async (t) => {
  const topic = 'shortened';
  const client = await connect({ server: own.node.native });
  t.teardown(() => client.close());
  await client.producer().send({ topic, value: 'kept' });
  await commit(await own.wire(t), 'behind', topic, 1_000);
  const brokers = [`127.0.0.1:${own.node.kafka?.port}`];
  const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: 'behind', maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic, fromBeginning: true });
  const read = await new Promise<string | undefined>((resolve, reject) => {
    consumer.on('consumer.crash', ({ payload }) => reject(payload.error));
    void consumer.run({ eachMessage: async ({ message }) => resolve(message.value?.toString()) });
  }).finally(() => consumer.disconnect());
  t.is(read, 'kept');
});

test('a negative offset is returned to Kafka clients and looks uncommitted to native clients', async (t) => {
  const [topic, group] = ['told', 'anew'];
  const client = await connect({ server: own.node.native });
  t.teardown(() => client.close());
  await client.producer().send({ topic, value: 'first' });
  const wire = await own.wire(t);
  await commit(wire, group, topic, -2);
  const topics = [{ name: topic, topicId: NO_UUID, partitionIndexes: [0] }];
  const told = await wire.request(offsetFetch, 7, { groupId: group, topics });
  t.is(told?.topics[0]?.partitions[0]?.committedOffset, -2);
  t.like((await client.admin().describeGroup(group)).partitions[0], { committed: -1, lag: 'unknown' });
  for await (const { value } of client.consumer({ group, topics: [topic], from: 'begin' })) {
    t.is(value?.toString(), 'first');
    break;
  }
});
