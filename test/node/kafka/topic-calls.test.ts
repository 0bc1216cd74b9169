/** Raw topic administration requests: partition counts, replica assignments, pagination and log sizes. */
import { existsSync } from 'node:fs';
import test from 'ava';
import { createPartitions } from '../../../src/protocols/kafka/calls/create-partitions.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { describeLogDirs } from '../../../src/protocols/kafka/calls/describe-log-dirs.ts';
import { describeTopicPartitions } from '../../../src/protocols/kafka/calls/describe-topic-partitions.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, batch, newTopic } from '../../support/kafka/requests.ts';

const own = inProcessNode({ 'topics.engine': 'local' });
const { wire } = own;
/** The value of authorized operations when they were not requested. */
const NONE = -2_147_483_648;

type Assignment = readonly [partition: number, brokers: readonly number[]];

test('a manual assignment must use this node and consecutive partitions from 0', async (t) => {
  const client = await wire(t);
  let topics = 0;
  const create = async (assigned: readonly Assignment[], numPartitions = -1, replicationFactor = -1) => {
    const assignments = assigned.map(([partitionIndex, brokerIds]) => ({ partitionIndex, brokerIds: [...brokerIds] }));
    const wanted = { name: `by-hand-${++topics}`, numPartitions, replicationFactor, assignments, configs: [] };
    const answer = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: false });
    return [answer?.topics[0]?.errorCode, answer?.topics[0]?.numPartitions];
  };
  const zero: Assignment = [0, [1]];
  t.deepEqual(await create([zero, [1, [1]]]), [errors.NONE, 2]);
  t.deepEqual(await create([[1, [1]], zero]), [errors.NONE, 2]);
  t.deepEqual(await create([zero], 1), [errors.INVALID_REQUEST, -1]);
  t.deepEqual(await create([zero], -1, 1), [errors.INVALID_REQUEST, -1]);
  const wrong: readonly (readonly Assignment[])[] = [
    [zero, [2, [1]]],
    [zero, zero],
    [[0, [1, 1]]],
    [[0, [7]]],
    [[0, []]],
    [[-1, [1]]],
    [zero, [1, [1, 2]]],
  ];
  for (const assigned of wrong)
    t.deepEqual(await create(assigned), [errors.INVALID_REPLICA_ASSIGNMENT, -1], JSON.stringify(assigned));
  const name = await newTopic(client, 1);
  const grow = async (...brokers: number[][]) => {
    const asked = [{ name, count: 3, assignments: brokers.map((brokerIds) => ({ brokerIds })) }];
    const grown = await client.request(createPartitions, 3, { topics: asked, timeoutMs: 60_000, validateOnly: false });
    return grown?.results[0]?.errorCode;
  };
  t.is(await grow([1]), errors.INVALID_REPLICA_ASSIGNMENT);
  t.is(await grow([1], [7]), errors.INVALID_REPLICA_ASSIGNMENT);
  t.is(await grow([1], [1]), errors.NONE);
});

test('CreateTopics defaults and validates the partition count and replication factor', async (t) => {
  const client = await wire(t);
  let topics = 0;
  const create = async (numPartitions: number, replicationFactor: number) => {
    const wanted = { name: `counted-${++topics}`, numPartitions, replicationFactor, assignments: [], configs: [] };
    const answer = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: false });
    return [answer?.topics[0]?.errorCode, answer?.topics[0]?.numPartitions];
  };
  t.deepEqual(await create(-1, -1), [errors.NONE, 2]);
  t.deepEqual(await create(3, 1), [errors.NONE, 3]);
  for (const replicas of [0, 2, 3, -2])
    t.deepEqual(await create(1, replicas), [errors.INVALID_REPLICATION_FACTOR, -1], `${replicas}`);
  for (const partitions of [0, -2, 10_001, 2 ** 31 - 1])
    t.deepEqual(await create(partitions, 1), [errors.INVALID_PARTITIONS, -1], `${partitions}`);
});

test('CreateTopics returns the topic id and replication factor, and no configs on error', async (t) => {
  const client = await wire(t);
  const create = async (name: string) => {
    const wanted = { name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] };
    const made = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: false });
    return made?.topics[0];
  };
  // Kafka would treat these two names as colliding.
  for (const name of ['created.once', 'created_once']) {
    const made = await create(name);
    const known = await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name }] });
    t.like(made, { errorCode: errors.NONE, topicId: known?.topics[0]?.topicId ?? '', replicationFactor: 1 });
  }
  t.like(await create('created.once'), { errorCode: errors.TOPIC_ALREADY_EXISTS, topicId: NO_UUID, configs: [] });
});

test('CreatePartitions explains a count that is too low or too high', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 5);
  const refusal = async (count: number) => {
    const topics = [{ name, count, assignments: null }];
    const grown = await client.request(createPartitions, 3, { topics, timeoutMs: 60_000, validateOnly: false });
    return [grown?.results[0]?.errorCode, grown?.results[0]?.errorMessage];
  };
  for (const count of [5, 2])
    t.deepEqual(await refusal(count), [
      errors.INVALID_PARTITIONS,
      `${name} has 5 partitions; the new count must be higher, got ${count}`,
    ]);
  t.deepEqual(await refusal(10_001), [errors.INVALID_PARTITIONS, 'partition count must be 1 to 10000, got 10001']);
});

test('DescribeTopicPartitions paginates with a cursor', async (t) => {
  const client = await wire(t);
  const [one, two] = [await newTopic(client, 3, 'page-a'), await newTopic(client, 2, 'page-b')];
  const page = async (cursor: { topicName: string; partitionIndex: number } | null) => {
    const topics = [two, one].map((name) => ({ name }));
    const answer = await client.request(describeTopicPartitions, 0, { topics, responsePartitionLimit: 2, cursor });
    const told = answer?.topics.map(({ name, partitions }) => [name, partitions.map((each) => each.partitionIndex)]);
    return [told, answer?.nextCursor ?? null] as const;
  };
  const first = await page(null);
  t.deepEqual(first, [[[one, [0, 1]]], { topicName: one, partitionIndex: 2 }]);
  const second = await page(first[1]);
  t.deepEqual(second, [
    [
      [one, [2]],
      [two, [0]],
    ],
    { topicName: two, partitionIndex: 1 },
  ]);
  t.deepEqual(await page(second[1]), [[[two, [1]]], null]);
});

test('DescribeTopicPartitions without topics describes all topics', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 2);
  const { topicId } = (await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name }] }))?.topics[0] ?? {};
  const all = { topics: [], responsePartitionLimit: 2_000, cursor: null };
  const answer = await client.request(describeTopicPartitions, 0, all);
  const here = { leaderId: 1, leaderEpoch: 0, replicaNodes: [1], isrNodes: [1] };
  const nobody = { eligibleLeaderReplicas: [], lastKnownElr: [], offlineReplicas: [] };
  t.deepEqual(
    answer?.topics.find((one) => one.name === name),
    {
      ...{ errorCode: errors.NONE, name, topicId: topicId ?? '', isInternal: false, topicAuthorizedOperations: 3_576 },
      partitions: [0, 1].map((partitionIndex) => ({ errorCode: errors.NONE, partitionIndex, ...here, ...nobody })),
    },
  );
});

test('DescribeLogDirs reports the sizes of existing partitions in every version', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 2);
  await append(client, name, batch({ values: ['x'.repeat(10_000)] }));
  for (let version = 1; version <= 5; version++) {
    const asked = [
      { topic: name, partitions: [0, 1, 9] },
      { topic: 'nowhere', partitions: [0] },
    ];
    const answer = await client.request(describeLogDirs, version, { topics: asked });
    const [folder, ...others] = answer?.results ?? [];
    t.deepEqual([folder?.errorCode, others.length], [errors.NONE, 0]);
    t.true(existsSync(folder?.logDir ?? ''));
    t.true((folder?.totalBytes ?? 0) > 0 === version >= 4);
    t.true((folder?.usableBytes ?? 0) > 0 === version >= 4);
    t.deepEqual(
      folder?.topics.map((each) => [each.name, each.partitions.map((part) => part.partitionIndex)]),
      [[name, [0, 1]]],
    );
    const [full, empty] = folder?.topics[0]?.partitions ?? [];
    t.true((full?.partitionSize ?? 0) >= 10_000);
    t.is(empty?.partitionSize, 0);
    t.like(full, { offsetLag: 0, isFutureKey: false });
    const all = await client.request(describeLogDirs, version, { topics: null });
    t.true(all?.results[0]?.topics.some((each) => each.name === name));
  }
});

test('an empty Metadata topic list means all topics in v0 and none in later versions', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const tells = async (version: number, topics: [] | null) => {
    const answer = await client.request(metadata, version, { topics });
    return answer?.topics.some((one) => one.name === name && one.errorCode === errors.NONE);
  };
  t.true(await tells(0, []), 'version 0 has no null');
  for (const version of [1, 9, 13]) t.deepEqual([await tells(version, []), await tells(version, null)], [false, true]);
});

test('Metadata reports leader and replicas, deduplicates topics, and includes operations on request', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 2);
  const twice = [name, name].map((each) => ({ topicId: NO_UUID, name: each }));
  const operations = { includeTopicAuthorizedOperations: true, includeClusterAuthorizedOperations: true };
  const answer = await client.request(metadata, 9, { topics: twice, ...operations });
  t.like(answer, { controllerId: 1, clusterAuthorizedOperations: 8_096 });
  t.deepEqual(
    answer?.brokers.map((one) => [one.nodeId, one.host, one.port]),
    [[1, '127.0.0.1', own.node.kafka?.port]],
  );
  t.is(answer?.topics.length, 1);
  t.like(answer?.topics[0], { name, isInternal: false, topicAuthorizedOperations: 3_576 });
  const replicas = { leaderId: 1, replicaNodes: [1], isrNodes: [1], offlineReplicas: [] };
  for (const partitionIndex of [0, 1])
    t.like(answer?.topics[0]?.partitions[partitionIndex], { partitionIndex, ...replicas });
  const unasked = await client.request(metadata, 9, { topics: twice });
  t.deepEqual([unasked?.clusterAuthorizedOperations, unasked?.topics[0]?.topicAuthorizedOperations], [NONE, NONE]);
});
