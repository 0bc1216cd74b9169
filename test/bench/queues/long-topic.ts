/** A topic with a consumer group and a queue that have hardly begun, at a tenth of its length and at the whole. */
import { connect } from '../../../src/client/index.ts';
import { id, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import type { TestNode } from '../../../src/testing/test-node.ts';
import { batchOf } from '../batches.ts';
import { Link } from '../link.ts';
import { elapsedMs, peakMibOf, rateOf, restartMs, usageOf, VALUE, withNode } from './broker.ts';

const BATCH_RECORDS = 20_000;
const TOPIC = 'long';

async function create({ server }: TestNode): Promise<TopicId> {
  await using client = await connect({ server });
  const topic = await client.admin().createTopic(TOPIC, { partitions: 1 });
  await client.admin().queues.declare('workers', { topics: TOPIC });
  return topic.id;
}

async function append({ settings }: TestNode, topic: TopicId, batches: number): Promise<void> {
  const link = await Link.open(settings['native.port'] as number);
  const parts = [{ topic, partition: id<PartitionIndex>(0), batch: batchOf(VALUE.length, BATCH_RECORDS).bytes }];
  for (let left = batches; left > 0; left--) await link.ask({ call: 'produce', acks: 'all', timeoutMs: 60_000, parts });
  link.close();
}

async function served({ server }: TestNode, length: number): Promise<void> {
  await using client = await connect({ server });
  const consumer = client.consumer({ group: 'readers', topics: TOPIC, from: 'begin' });
  await consumer.run(() => consumer.close());
  for await (const message of client.queue({ queue: 'workers', topics: TOPIC, prefetch: 1 })) {
    await message.ack();
    break;
  }
  const [partition] = (await client.admin().describeTopic(TOPIC)).partitions;
  if (partition === undefined || 'fault' in partition || partition.end - partition.begin !== length)
    throw new Error(`expected ${length} records, got ${JSON.stringify(partition)}`);
}

export const longTopic = (length: number): Promise<void> =>
  withNode(async (node) => {
    const topic = await create(node);
    const tenth = Math.ceil(length / 10 / BATCH_RECORDS);
    let records = 0;
    const grow = async (batches: number) => {
      const rate = rateOf(batches * BATCH_RECORDS, await elapsedMs(() => append(node, topic, batches)));
      records += batches * BATCH_RECORDS;
      console.log(`${records} records: ${rate}/s; ${usageOf(node)}`);
      const ms = await restartMs(node, () => served(node, records));
      console.log(`restart: ${ms} ms; ${usageOf(node)}`);
      return { ms, mib: peakMibOf(node.pid) };
    };
    const [short, long] = [await grow(tenth), await grow(9 * tenth)];
    console.log(
      `against a tenth: ${(long.ms / short.ms).toFixed(2)} times the restart, ${(long.mib / short.mib).toFixed(2)} times the memory (target 1)`,
    );
  });
