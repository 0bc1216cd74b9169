/** Scenarios for the ways to consume that are not consumer groups: share groups, and `__consumer_offsets`. */
import { deepEqual, equal, ok } from 'node:assert/strict';
import { connect } from '../../../src/client/index.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { OFFSETS_TOPIC } from '../../../src/model/topics/offsets-topic.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { alter, operations, resources } from '../../support/kafka/config-requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { until } from '../../support/until.ts';
import type { ScenarioContext } from './stage.ts';

const SHARED_RECORDS = 5_000;

/** Every record arrives once, and every acknowledgement takes effect. */
export async function shareGroup({ deployment, start, topic }: ScenarioContext): Promise<void> {
  await using client = await connect({ servers: deployment.servers });
  await client.admin().createTopic(topic, { partitions: 6 });
  const values = Array.from({ length: SHARED_RECORDS }, (_, index) => String(index));
  await client.producer().sendBatch(values.map((value) => ({ topic, key: value, value })));
  const wire = await Wire.connect(deployment.ports('kafka.port')[0] as number);
  equal(await alter(wire, resources.GROUP, topic, ['share.auto.offset.reset', operations.SET, 'earliest']), 0);
  wire.end();
  const received = await start().ask('share', { group: topic, topic, count: values.length });
  deepEqual(received.toSorted(), values.sort());
  const { ready, leased } = await client.admin().queues.describe(topic);
  equal(ready + leased, 0);
}

/** The client reads a commit from the partition of the group's coordinator. */
export async function offsetsTopic({ deployment, start, topic }: ScenarioContext): Promise<void> {
  const driver = start();
  await driver.ask('createTopic', { topic, partitions: 1 });
  const { name } = OFFSETS_TOPIC;
  const partition = coordinatorOf(topic) - 1;
  /** Returns the end of the partition before the commit, or -1 on a node that does not coordinate the group. */
  const commitOn = async (port: number): Promise<number> => {
    const wire = await Wire.connect(port);
    const latest = [{ name, partitions: [{ partitionIndex: partition, timestamp: -1 }] }];
    const end = await wire.request(listOffsets, 7, { replicaId: -1, isolationLevel: 0, topics: latest });
    const partitions = [{ partitionIndex: 0, committedOffset: 0, committedMetadata: 'a note' }];
    const topics = [{ name: topic, topicId: NO_UUID, partitions }];
    const committed = await wire.request(offsetCommit, 8, { groupId: topic, memberId: '', topics });
    wire.end();
    return committed?.topics[0]?.partitions[0]?.errorCode === 0 ? (end?.topics[0]?.partitions[0]?.offset ?? -1) : -1;
  };
  const commit = async () => Math.max(...(await Promise.all(deployment.ports('kafka.port').map(commitOn))));
  const from = await until('a commit', commit, { accept: (offset) => offset >= 0 });
  const [record] = await driver.ask('read', { topic: name, partition, from, count: 1 });
  ok(record?.key?.includes(topic) && record.value?.includes('a note'), JSON.stringify(record));
}
