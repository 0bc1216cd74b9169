/** The order across the partitions of a topic, on a standalone node in simulated time. */

import test from 'ava';
import { partitionAddress } from '../../../actors/partition/contract.ts';
import {
  partitionOfShard,
  topicSequenceBytesMax,
  topicSequenceHeader,
  topicSequenceOf,
} from '../../../src/core/delivery/order.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../../src/records/batch.ts';
import { recordBytesMax } from '../../../src/records/batch-builder.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { Records } from '../../../src/records/record.ts';
import { content, NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';

function setUp(partitions: number, settings: Partial<TopicSettings> = {}, node = new QueueNode()) {
  const created = node.createTopic('ordered', { amqpExchange: VHOST_TOPIC_MARK, ...settings });
  const queue = node.declare('indexed', created);
  const topic = partitions > 1 ? node.widen('ordered', partitions) : created;
  return { node, topic, queue };
}

/** Publishes batches of two to these partitions, each after the previous one is confirmed. Returns their values. */
function publishInTurn(node: QueueNode, topic: Topic, label: string, partitions: readonly number[]): string[] {
  return partitions.flatMap((index, turn) => {
    const values = [`${label}${turn}a`, `${label}${turn}b`];
    node.publish(
      topic,
      values.map((value) => ({ ...content(value), partition: id<PartitionIndex>(index) })),
    );
    return values;
  });
}

const SCATTERED = [2, 1, 0, 3, 3, 0, 0, 1, 3, 2, 1, 2, 0, 2];

for (const compression of ['none', 'gzip'] as const)
  test(`a backlog is routed in the order of its confirms after a power cut (compression ${compression})`, (t) => {
    const { node, topic, queue } = setUp(4, { compression });
    const before = publishInTurn(node, topic, 'before', SCATTERED);
    node.powerCut();
    const after = publishInTurn(node, topic, 'after', SCATTERED);
    node.powerCut();
    const delivered = node.drain(queue);
    t.deepEqual(valuesOf(delivered), [...before, ...after]);
    t.deepEqual(
      delivered.flatMap(({ headers }) => headers),
      [],
    );
  });

test('the order holds while a topic gains partitions and the clock goes back', (t) => {
  const { node, topic, queue } = setUp(1);
  const narrow = publishInTurn(node, topic, 'narrow', [0, 0]);
  const wider = publishInTurn(node, node.widen('ordered', 3), 'wider', [2, 0, 1, 2]);
  node.world.clock.jump(-3_600_000);
  node.powerCut();
  const widest = publishInTurn(node, node.widen('ordered', 4), 'widest', [1, 3, 0, 2]);
  node.powerCut();
  t.deepEqual(valuesOf(node.drain(queue)), [...narrow, ...wider, ...widest]);
});

test('a backlog is routed in order although the cache holds only one read', (t) => {
  const { node, topic, queue } = setUp(4, {}, new QueueNode({ recordCache: new RecordCache(new HeapBudget(0)) }));
  const values = publishInTurn(node, topic, 'value', SCATTERED);
  node.powerCut();
  t.deepEqual(valuesOf(node.drain(queue)), values);
});

test('the batches of one turn share a topic sequence number', (t) => {
  const { node, topic } = setUp(4);
  node.publish(
    topic,
    [1, 2, 3].map((index) => ({ ...content('value'), partition: id<PartitionIndex>(index) })),
  );
  const [first, ...others] = topic.partitions.slice(1).map((log) => {
    const { bytes } = node.ask<{ bytes: Uint8Array }>(partitionAddress(NODE, log), {
      type: 'read',
      offset: 0,
      bytesMax: 1,
    });
    const records = new Records(bytes, bytes.subarray(BATCH_HEADER_BYTES));
    return records.next() ? topicSequenceOf(records.headers) : null;
  });
  t.like(first, { ends: [0, 0, 0, 0] });
  t.deepEqual(others, [first, first]);
});

test('a message without a partition and a delayed message go to partition 0', (t) => {
  const { node, topic, queue } = setUp(4);
  const delayed = { ...content('delayed'), partition: id<PartitionIndex>(2), deliverAt: node.world.clock.now() + 50 };
  node.publish(topic, [content('a', 'one key'), content('b', 'another'), 'c', delayed]);
  node.wait(1_000);
  t.deepEqual(
    node.drain(queue).map(({ partition }) => partition),
    [0, 0, 0, 0],
  );
});

test('a header that imitates a topic sequence number is delivered, and does not move its message', (t) => {
  const { node, topic, queue } = setUp(3);
  const forged = topicSequenceHeader({ epoch: 0, since: 0, serial: 0, ends: [0, 0, 0] });
  const first = publishInTurn(node, topic, 'first', [2]);
  node.publish(topic, [{ ...content('forged'), headers: [forged], partition: id(1) }]);
  node.powerCut();
  const delivered = node.drain(queue);
  t.deepEqual(valuesOf(delivered), [...first, 'forged']);
  t.deepEqual(
    delivered.at(-1)?.headers.map(({ key }) => key),
    [forged.key],
  );
});

test('only a well-formed last header is a topic sequence number', (t) => {
  const topicSequence = { epoch: 3, since: 1, serial: 2 ** 52, ends: [17, 0, 300] };
  const header = topicSequenceHeader(topicSequence);
  const stored = Buffer.from('060280808080808080102200d804', 'hex');
  t.deepEqual(header, { key: 'callboard.ticket', value: stored });
  t.deepEqual(topicSequenceOf([textHeader('a', 'b'), header]), topicSequence);
  t.is(topicSequenceOf([header, textHeader('a', 'b')]), null);
  for (const value of [null, stored.subarray(0, 10), stored.subarray(0, -1), Buffer.alloc(40, 0xff)])
    t.is(topicSequenceOf([{ ...header, value }]), null);
});

test('the largest topic sequence number fits the room that a message leaves for it', (t) => {
  const large = Number.MAX_SAFE_INTEGER;
  const header = topicSequenceHeader({ epoch: large, since: large, serial: large, ends: Array(64).fill(large) });
  t.true(recordBytesMax(null, null, [header]) - recordBytesMax(null, null, []) <= topicSequenceBytesMax(64));
});

test('each shard of a standalone node publishes to a partition of its own', (t) => {
  const { topic } = setUp(4);
  const logs = [0, 1, 2, 3].map(
    (shard) => topic.partitions[partitionOfShard(topic, new ShardMetadata(NODE), { shard, shards: 4 })],
  );
  t.deepEqual(
    logs.map((log) => Number(log) % 4),
    [0, 1, 2, 3],
  );
});
