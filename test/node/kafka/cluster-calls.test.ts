/** Cluster administration requests on a single node: DescribeCluster, DescribeQuorum and reassignments. */
import test from 'ava';
import { alterPartitionReassignments } from '../../../src/protocols/kafka/calls/alter-partition-reassignments.ts';
import { describeCluster } from '../../../src/protocols/kafka/calls/describe-cluster.ts';
import { describeQuorum } from '../../../src/protocols/kafka/calls/describe-quorum.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';

const own = inProcessNode();
const { wire } = own;
const METADATA = '__cluster_metadata';

async function quorumOf(client: Wire, topicName: string, partitions: readonly number[] = [0]) {
  const topic = { topicName, partitions: partitions.map((partitionIndex) => ({ partitionIndex })) };
  const answer = await client.request(describeQuorum, 2, { topics: [topic] });
  return { nodes: answer?.nodes, partitions: answer?.topics[0]?.partitions ?? [] };
}

test('DescribeCluster reports the node as the only broker and the controller', async (t) => {
  const client = await wire(t);
  const known = await client.request(metadata, 12, { topics: [] });
  for (const version of [0, 1, 2]) {
    const asked = { includeClusterAuthorizedOperations: version > 0, endpointType: 1, includeFencedBrokers: true };
    t.deepEqual(await client.request(describeCluster, version, asked), {
      ...{ throttleTimeMs: 0, errorCode: errors.NONE, errorMessage: null, endpointType: 1 },
      ...{ clusterId: known?.clusterId ?? '', controllerId: 1 },
      brokers: [{ brokerId: 1, host: '127.0.0.1', port: own.node.kafka?.port ?? 0, rack: null, isFenced: false }],
      // Every operation, or the sentinel for "not requested".
      clusterAuthorizedOperations: version > 0 ? 8_096 : -2_147_483_648,
    });
  }
});

test('DescribeQuorum reports the node as leader of a metadata log that grows with each change', async (t) => {
  const client = await wire(t);
  const earliest = Date.now();
  const before = (await quorumOf(client, METADATA)).partitions[0];
  await newTopic(client);
  await newTopic(client);
  const { nodes, partitions } = await quorumOf(client, METADATA);
  t.deepEqual(nodes, [{ nodeId: 1, listeners: [] }]);
  t.is(partitions.length, 1);
  t.like(partitions[0], { errorCode: errors.NONE, leaderId: 1, leaderEpoch: 0, observers: [] });
  const end = partitions[0]?.highWatermark ?? -1;
  t.true(end >= (before?.highWatermark ?? end) + 2);
  const [voter, ...others] = partitions[0]?.currentVoters ?? [];
  t.deepEqual(others, []);
  t.like(voter, { replicaId: 1, replicaDirectoryId: NO_UUID });
  t.true((voter?.logEndOffset ?? -1) >= end);
  for (const at of [voter?.lastFetchTimestamp, voter?.lastCaughtUpTimestamp])
    t.true(at !== undefined && at >= earliest && at <= Date.now());
});

test('DescribeQuorum accepts only a request for the metadata partition alone', async (t) => {
  const client = await wire(t);
  const codes = async (topicName: string, partitions: readonly number[]) =>
    (await quorumOf(client, topicName, partitions)).partitions.map(({ errorCode }) => errorCode);
  const missing = errors.UNKNOWN_TOPIC_OR_PARTITION;
  t.deepEqual(await codes(await newTopic(client), [0]), [missing]);
  t.deepEqual(await codes(METADATA, [1]), [missing]);
  t.deepEqual(await codes(METADATA, [0, 1]), [missing, missing]);
});

test('a partition can be reassigned only to its current broker', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const assign = async (name: string, partitionIndex: number, replicas: readonly number[] | null, version = 1) => {
    const topics = [{ name, partitions: [{ partitionIndex, replicas }] }];
    const answer = await client.request(alterPartitionReassignments, version, { timeoutMs: 60_000, topics });
    t.is(answer?.errorCode, errors.NONE);
    return answer?.responses[0]?.partitions[0]?.errorCode;
  };
  for (const version of [0, 1]) {
    t.is(await assign(topic, 1, [1], version), errors.NONE);
    t.is(await assign(topic, 1, null, version), errors.NO_REASSIGNMENT_IN_PROGRESS);
  }
  for (const replicas of [[2], [1, 2], [2, 1], [1, 1], [-1], []])
    t.is(await assign(topic, 0, replicas), errors.INVALID_REPLICA_ASSIGNMENT, `${replicas}`);
  for (const replicas of [[1], [2], null]) {
    t.is(await assign(topic, 2, replicas), errors.UNKNOWN_TOPIC_OR_PARTITION);
    t.is(await assign(topic, -1, replicas), errors.UNKNOWN_TOPIC_OR_PARTITION);
    t.is(await assign('no-such-topic', 0, replicas), errors.UNKNOWN_TOPIC_OR_PARTITION);
  }
  const still = await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name: topic }] });
  t.deepEqual(
    still?.topics[0]?.partitions.map(({ replicaNodes }) => replicaNodes),
    [[1], [1]],
  );
});
