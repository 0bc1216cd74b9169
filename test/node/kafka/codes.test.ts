/** Error codes for unusual requests. The expected codes are those that Apache Kafka 4.4 returned for the same bytes. */
import test from 'ava';
import { alterClientQuotas } from '../../../src/protocols/kafka/calls/alter-client-quotas.ts';
import { alterConfigs } from '../../../src/protocols/kafka/calls/alter-configs.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { consumerGroupDescribe } from '../../../src/protocols/kafka/calls/consumer-group-describe.ts';
import { consumerGroupHeartbeat } from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { createAcls } from '../../../src/protocols/kafka/calls/create-acls.ts';
import { createPartitions } from '../../../src/protocols/kafka/calls/create-partitions.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { deleteAcls } from '../../../src/protocols/kafka/calls/delete-acls.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { describeAcls } from '../../../src/protocols/kafka/calls/describe-acls.ts';
import { describeClientQuotas } from '../../../src/protocols/kafka/calls/describe-client-quotas.ts';
import { describeGroups } from '../../../src/protocols/kafka/calls/describe-groups.ts';
import { describeProducers } from '../../../src/protocols/kafka/calls/describe-producers.ts';
import { describeTopicPartitions } from '../../../src/protocols/kafka/calls/describe-topic-partitions.ts';
import { describeUserScramCredentials } from '../../../src/protocols/kafka/calls/describe-user-scram-credentials.ts';
import { electLeaders } from '../../../src/protocols/kafka/calls/elect-leaders.ts';
import { leaveGroup } from '../../../src/protocols/kafka/calls/leave-group.ts';
import { listPartitionReassignments } from '../../../src/protocols/kafka/calls/list-partition-reassignments.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { alter, altered, configValues, resources } from '../../support/kafka/config-requests.ts';
import { commitRequest, heartbeatRequest, member, newGroup } from '../../support/kafka/group-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, batch, newTopic, produceRequest } from '../../support/kafka/requests.ts';

const { wire } = inProcessNode({ 'groups.initialRebalanceMs': 0 });
const { TOPIC, GROUP } = resources;
const NO_OPERATIONS = -2_147_483_648;

test('an invalid topic name and an unknown topic get different errors', async (t) => {
  const client = await wire(t);
  const names = ['no-such-topic', 'a b', '', '..'];
  const expected = [errors.UNKNOWN_TOPIC_OR_PARTITION, ...Array(3).fill(errors.INVALID_TOPIC_EXCEPTION)];
  for (const version of [4, 9, 12, 13]) {
    const topics = names.map((name) => ({ name, topicId: NO_UUID }));
    const answer = await client.request(metadata, version, { topics, allowAutoTopicCreation: false });
    t.deepEqual(
      answer?.topics.map(({ errorCode }) => errorCode),
      expected,
      `${version}`,
    );
  }
  const topics = names.map((name) => ({ name, partitionIndexes: [0] }));
  const producers = await client.request(describeProducers, 0, { topics });
  t.deepEqual(
    producers?.topics.map(({ partitions }) => partitions[0]?.errorCode),
    expected,
  );
  for (const [index, name] of names.entries()) {
    if (name === '') continue;
    t.is(await configValues(client, TOPIC, name), expected[index], name);
    t.is(await alter(client, TOPIC, name, ['retention.ms', 0, '5000']), expected[index], name);
    const page = { topics: [{ name }], responsePartitionLimit: 10, cursor: null };
    t.is((await client.request(describeTopicPartitions, 0, page))?.topics[0]?.errorCode, expected[index], name);
  }
});

test('ApiVersions v5 checks the cluster id and node id together', async (t) => {
  const client = await wire(t);
  const clusterId = (await client.request(metadata, 12, { topics: [] }))?.clusterId ?? '';
  const ask = async (asked: { clusterId: string | null; nodeId: number }) =>
    (await client.request(apiVersions, 5, { clientSoftwareName: 'test', clientSoftwareVersion: '1', ...asked }))
      ?.errorCode;
  t.is(await ask({ clusterId: null, nodeId: -1 }), errors.NONE);
  t.is(await ask({ clusterId, nodeId: 1 }), errors.NONE);
  t.is(await ask({ clusterId: 'other', nodeId: 1 }), errors.REBOOTSTRAP_REQUIRED);
  t.is(await ask({ clusterId, nodeId: 7 }), errors.REBOOTSTRAP_REQUIRED);
  t.is(await ask({ clusterId, nodeId: -1 }), errors.INVALID_REQUEST);
  t.is(await ask({ clusterId: null, nodeId: 1 }), errors.INVALID_REQUEST);
});

test('DeleteTopics requires a name or an id', async (t) => {
  const client = await wire(t);
  const gone = await client.request(deleteTopics, 6, { topics: [{ name: null, topicId: NO_UUID }], timeoutMs: 60_000 });
  t.is(gone?.responses[0]?.errorCode, errors.INVALID_REQUEST);
});

test('a DescribeTopicPartitions cursor must point into a requested topic', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 2);
  const ask = (topicName: string, partitionIndex: number) =>
    client.request(describeTopicPartitions, 0, {
      ...{ topics: [{ name }], responsePartitionLimit: 10 },
      cursor: { topicName, partitionIndex },
    });
  t.is((await ask(name, 1))?.topics[0]?.partitions.length, 1);
  t.is((await ask('a topic behind', 0))?.topics[0]?.errorCode, errors.INVALID_REQUEST);
  const page = await ask(name, -1);
  t.deepEqual(
    page?.topics.map(({ errorCode, partitions }) => [errorCode, partitions.length]),
    [[errors.INVALID_REQUEST, 0]],
  );
});

test('numeric configs reject null, allow whitespace, and treat Long.MAX_VALUE as unlimited', async (t) => {
  const client = await wire(t);
  const create = async (value: string | null) => {
    const configs = [{ name: 'retention.ms', value }];
    const wanted = { name: 'settings', numPartitions: 1, replicationFactor: 1, assignments: [], configs };
    const answer = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: true });
    return answer?.topics[0]?.errorCode;
  };
  t.is(await create(null), errors.INVALID_CONFIG);
  t.is(await create('5e3'), errors.INVALID_CONFIG);
  t.is(await create('9223372036854775808'), errors.INVALID_CONFIG);
  const topic = await newTopic(client);
  const nothing = { resourceType: TOPIC, resourceName: topic, configs: [{ name: 'retention.ms', value: null }] };
  const altered = await client.request(alterConfigs, 2, { resources: [nothing], validateOnly: false });
  t.is(altered?.responses[0]?.errorCode, errors.INVALID_REQUEST);
  for (const [value, shown] of [
    [' 5000 ', '5000'],
    ['+6000', '6000'],
    ['9223372036854775807', '9223372036854775807'],
  ] as const) {
    t.is(await alter(client, TOPIC, topic, ['retention.ms', 0, value]), errors.NONE);
    t.deepEqual(await configValues(client, TOPIC, topic, ['retention.ms']), { 'retention.ms': shown });
  }
});

test('Long.MAX_VALUE round-trips for durations that have no other value for unlimited', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const largest = '9223372036854775807';
  for (const name of ['segment.ms', 'min.compaction.lag.ms', 'delete.retention.ms', 'flush.ms']) {
    t.is(await alter(client, TOPIC, topic, [name, 0, largest]), errors.NONE, name);
    t.deepEqual(await configValues(client, TOPIC, topic, [name]), { [name]: largest });
  }
  for (const name of ['segment.bytes', 'max.message.bytes'])
    t.is(await alter(client, TOPIC, topic, [name, 0, largest]), errors.INVALID_CONFIG, name);
});

test('validateOnly runs all checks and changes nothing', async (t) => {
  const client = await wire(t);
  const create = async (name: string, configs: [string, string][], validateOnly: boolean) => {
    const named = configs.map(([config, value]) => ({ name: config, value }));
    const wanted = { name, numPartitions: 3, replicationFactor: 1, assignments: [], configs: named };
    const answer = await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly });
    return answer?.topics[0];
  };
  const compacted: [string, string][] = [['cleanup.policy', 'compact']];
  for (const validateOnly of [true, false]) {
    t.is((await create('__consumer_offsets', [], validateOnly))?.errorCode, errors.INVALID_TOPIC_EXCEPTION);
    // This node uses the memory engine, which does not support compaction.
    t.is((await create('in-memory', compacted, validateOnly))?.errorCode, errors.INVALID_CONFIG);
  }
  t.like(await create('imagined', [], true), { errorCode: errors.NONE, topicId: NO_UUID, numPartitions: 3 });
  const found = await client.request(metadata, 12, {
    topics: [{ topicId: NO_UUID, name: 'imagined' }],
    allowAutoTopicCreation: false,
  });
  t.is(found?.topics[0]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION);
  const topic = await newTopic(client, 2);
  t.is((await create(topic, [], true))?.errorCode, errors.TOPIC_ALREADY_EXISTS);
  const alterOnly = async (name: string, value: string) =>
    (await altered(client, TOPIC, topic, [[name, 0, value]], true))?.errorCode;
  t.is(await alterOnly('cleanup.policy', 'compact'), errors.INVALID_CONFIG);
  t.is(await alterOnly('callboard.engine', 'local'), errors.INVALID_CONFIG);
  t.is(await alterOnly('retention.ms', '5000'), errors.NONE);
  t.deepEqual(await configValues(client, TOPIC, topic, ['retention.ms']), { 'retention.ms': '604800000' });
  const grow = async (count: number) => {
    const topics = [{ name: topic, count, assignments: null }];
    const grown = await client.request(createPartitions, 3, { topics, timeoutMs: 60_000, validateOnly: true });
    return grown?.results[0]?.errorCode;
  };
  t.is(await grow(3), errors.NONE);
  t.is(await grow(2), errors.INVALID_PARTITIONS);
  const still = await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name: topic }] });
  t.is(still?.topics[0]?.partitions.length, 2);
});

test('share group configs are accepted, and streams group configs are rejected as unknown', async (t) => {
  const client = await wire(t);
  for (const name of ['share.session.timeout.ms', 'share.record.lock.duration.ms'])
    t.is(await alter(client, GROUP, 'shared', [name, 0, '50000']), errors.NONE, name);
  t.is(await alter(client, GROUP, 'shared', ['streams.session.timeout.ms', 0, '50000']), errors.INVALID_CONFIG);
});

test('quota requests reject empty entity names and invalid filters', async (t) => {
  const client = await wire(t);
  const entity = [{ entityType: 'client-id', entityName: '' }];
  const ops = [{ key: 'producer_byte_rate', value: 1_000, remove: false }];
  const altered = await client.request(alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: true });
  t.is(altered?.entries[0]?.errorCode, errors.INVALID_REQUEST);
  const filter = async (...types: string[]) => {
    const components = types.map((entityType) => ({ entityType, matchType: 0, match: 'x' }));
    return (await client.request(describeClientQuotas, 1, { components, strict: false }))?.errorCode;
  };
  t.is(await filter(''), errors.INVALID_REQUEST);
  t.is(await filter('ip', 'user'), errors.INVALID_REQUEST);
  t.is(await filter('nonsense'), errors.UNSUPPORTED_VERSION);
  t.is(await filter('user', 'client-id'), errors.NONE);
});

test('authorized operations are reported only for existing groups', async (t) => {
  const client = await wire(t);
  const { groupId } = await member(client, newGroup(), await newTopic(client));
  const groups = [groupId, 'nobody'];
  const classic = await client.request(describeGroups, 6, { groups, includeAuthorizedOperations: true });
  // READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS
  t.deepEqual(
    classic?.groups.map(({ authorizedOperations }) => authorizedOperations),
    [3_400, NO_OPERATIONS],
  );
  const asked = { groupIds: ['', 'nobody'], includeAuthorizedOperations: true };
  const consumer = await client.request(consumerGroupDescribe, 1, asked);
  t.deepEqual(
    consumer?.groups.map((one) => [one.errorCode, one.authorizedOperations]),
    [
      [errors.INVALID_GROUP_ID, NO_OPERATIONS],
      [errors.GROUP_ID_NOT_FOUND, NO_OPERATIONS],
    ],
  );
});

test('LeaveGroup on an unknown group returns UNKNOWN_MEMBER_ID', async (t) => {
  const client = await wire(t);
  const members = [{ memberId: 'a' }, { memberId: '', groupInstanceId: 'b' }];
  const several = await client.request(leaveGroup, 5, { groupId: newGroup(), members });
  t.is(several?.errorCode, errors.NONE);
  t.deepEqual(
    several?.members.map((one) => [one.memberId, one.groupInstanceId, one.errorCode]),
    [
      ['a', null, errors.UNKNOWN_MEMBER_ID],
      ['', 'b', errors.UNKNOWN_MEMBER_ID],
    ],
  );
  const one = await client.request(leaveGroup, 2, { groupId: newGroup(), memberId: 'a' });
  t.is(one?.errorCode, errors.UNKNOWN_MEMBER_ID);
});

test('a rejected heartbeat returns no member id or epoch', async (t) => {
  const client = await wire(t);
  const groupId = newGroup();
  const topics = { memberId: 'm', subscribedTopicNames: [await newTopic(client)] };
  const nothing = { memberId: null, memberEpoch: 0, assignment: null };
  const ask = (more: object) =>
    client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, { ...topics, ...more }));
  t.like(await ask({ rackId: '' }), { ...nothing, errorCode: errors.INVALID_REQUEST });
  t.like(await ask({ memberId: '' }), { ...nothing, errorCode: errors.INVALID_REQUEST });
  t.like(await ask({ memberEpoch: -2 }), { ...nothing, errorCode: errors.INVALID_REQUEST });
  t.like(await ask({ memberEpoch: -3 }), { ...nothing, errorCode: errors.INVALID_REQUEST });
  t.like(await ask({ memberEpoch: 5 }), { ...nothing, errorCode: errors.UNKNOWN_MEMBER_ID });
});

test('a commit by the removed last member of a group without offsets gets UNKNOWN_MEMBER_ID', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const classic = await member(client, newGroup(), topic);
  const groupId = newGroup();
  const beat = await client.request(
    consumerGroupHeartbeat,
    1,
    heartbeatRequest(groupId, { memberId: 'm', subscribedTopicNames: [topic] }),
  );
  for (const one of [classic, { groupId, memberId: 'm', generationId: beat?.memberEpoch ?? -1 }]) {
    const leaving = {
      groupId: one.groupId,
      memberId: '',
      members: [{ memberId: one.memberId, groupInstanceId: null, reason: null }],
    };
    t.is((await client.request(leaveGroup, 5, leaving))?.members[0]?.errorCode, errors.NONE);
    const asked = commitRequest(topic, 1, { ...one, generationIdOrMemberEpoch: one.generationId });
    for (const version of [8, 9]) {
      const answer = await client.request(offsetCommit, version, asked);
      t.is(answer?.topics[0]?.partitions[0]?.errorCode, errors.UNKNOWN_MEMBER_ID, `${version}`);
    }
  }
});

test('OffsetFetch checks the member epoch and returns -1 for nonexistent partitions', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const groupId = newGroup();
  const joining = heartbeatRequest(groupId, { memberId: 'm', subscribedTopicNames: [name] });
  t.is((await client.request(consumerGroupHeartbeat, 1, joining))?.errorCode, errors.NONE);
  const described = await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name }] });
  const topicId = described?.topics[0]?.topicId ?? '';
  const ask = async (memberId: string | null, memberEpoch: number) => {
    const topics = [{ name, topicId, partitionIndexes: [-1, 7] }];
    const answer = await client.request(offsetFetch, 10, { groups: [{ groupId, memberId, memberEpoch, topics }] });
    const { errorCode, topics: parts } = answer?.groups[0] ?? {};
    return [errorCode, parts?.[0]?.partitions.map((one) => [one.errorCode, one.committedOffset])];
  };
  const nothing = Array(2).fill([errors.NONE, -1]);
  t.deepEqual(await ask(null, -1), [errors.NONE, nothing]);
  t.deepEqual(await ask('m', 1), [errors.NONE, nothing]);
  t.deepEqual(await ask('m', -1), [errors.STALE_MEMBER_EPOCH, undefined]);
});

test('DeleteRecords is rejected on a compact-only topic', async (t) => {
  const client = await wire(t);
  const configs = [
    { name: 'cleanup.policy', value: 'compact' },
    { name: 'callboard.engine', value: 'local' },
  ];
  const wanted = { name: 'compacted', numPartitions: 1, replicationFactor: 1, assignments: [], configs };
  await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: false });
  const topics = [{ name: 'compacted', partitions: [{ partitionIndex: 0, offset: 0 }] }];
  const gone = await client.request(deleteRecords, 2, { topics, timeoutMs: 60_000 });
  t.like(gone?.topics[0]?.partitions[0], { errorCode: errors.POLICY_VIOLATION, lowWatermark: -1 });
});

test('a produce request with a tiny or negative timeout still waits for the disk', async (t) => {
  const client = await wire(t);
  const configs = [{ name: 'callboard.engine', value: 'local' }];
  const wanted = { name: 'on-disk', numPartitions: 1, replicationFactor: 1, assignments: [], configs };
  await client.request(createTopics, 7, { topics: [wanted], timeoutMs: 60_000, validateOnly: false });
  // Open the partition first: on a busy machine that takes longer than a write.
  t.like(await append(client, 'on-disk', batch()), { baseOffset: 0 });
  for (const timeoutMs of [-1, 0, 1]) {
    const answer = await client.request(produce, 9, { ...produceRequest('on-disk', batch()), timeoutMs });
    t.is(answer?.responses[0]?.partitionResponses[0]?.errorCode, errors.NONE, `${timeoutMs}`);
  }
  t.like(await append(client, 'on-disk', batch()), { baseOffset: 4 });
});

test('ElectLeaders returns ELECTION_NOT_NEEDED for both election types', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const elect = async (topicPartitions: { topic: string; partitions: number[] }[] | null, electionType = 0) => {
    const answer = await client.request(electLeaders, 2, { electionType, topicPartitions, timeoutMs: 60_000 });
    const codes = answer?.replicaElectionResults.map((one) => one.partitionResult.map(({ errorCode }) => errorCode));
    return [answer?.errorCode, codes];
  };
  const { NONE, ELECTION_NOT_NEEDED, UNKNOWN_TOPIC_OR_PARTITION, INVALID_REQUEST } = errors;
  t.deepEqual(await elect(null), [NONE, []]);
  const asked = [
    { topic, partitions: [0, 2, -1, 0] },
    { topic: 'no-such-topic', partitions: [0] },
    { topic: 'a b', partitions: [0] },
    { topic, partitions: [1] },
  ];
  const missing = [UNKNOWN_TOPIC_OR_PARTITION];
  const told = [ELECTION_NOT_NEEDED, ...missing, ...missing, ELECTION_NOT_NEEDED];
  t.deepEqual(await elect(asked), [NONE, [told, missing, missing, [ELECTION_NOT_NEEDED]]]);
  t.deepEqual(await elect(asked, 1), [NONE, [told, missing, missing, [ELECTION_NOT_NEEDED]]]);
  t.deepEqual(await elect([{ topic, partitions: [0] }], 7), [INVALID_REQUEST, [[INVALID_REQUEST]]]);
});

test('ListPartitionReassignments returns an empty list', async (t) => {
  const client = await wire(t);
  const names = [await newTopic(client), 'no-such-topic', 'a b'];
  for (const topics of [null, [], names.map((name) => ({ name, partitionIndexes: [0, 9] }))]) {
    const answer = await client.request(listPartitionReassignments, 0, { timeoutMs: 60_000, topics });
    t.like(answer, { errorCode: errors.NONE, topics: [] });
  }
});

test('DescribeUserScramCredentials finds no credentials', async (t) => {
  const client = await wire(t);
  const told = async (names: readonly string[] | null) => {
    const users = names?.map((name) => ({ name })) ?? null;
    const answer = await client.request(describeUserScramCredentials, 0, { users });
    return [answer?.errorCode, answer?.results.map(({ user, errorCode }) => [user, errorCode])];
  };
  t.deepEqual(await told(null), [errors.NONE, []]);
  t.deepEqual(await told([]), [errors.NONE, []]);
  const twice = ['twice', errors.DUPLICATE_RESOURCE];
  t.deepEqual(await told(['one', 'twice', 'twice']), [errors.NONE, [['one', errors.RESOURCE_NOT_FOUND], twice]]);
});

test('ACL requests return SECURITY_DISABLED, like Kafka without an authorizer', async (t) => {
  const client = await wire(t);
  const disabled = { errorCode: errors.SECURITY_DISABLED, errorMessage: 'No Authorizer is configured.' };
  const any = { resourceTypeFilter: 1, patternTypeFilter: 1, operation: 1, permissionType: 1 };
  const filter = { ...any, resourceNameFilter: null, principalFilter: null, hostFilter: null };
  t.like(await client.request(describeAcls, 3, filter), { ...disabled, resources: [] });
  const topic = { resourceType: 2, resourceName: 'orders', resourcePatternType: 3 };
  const rule = { ...topic, principal: 'User:somebody', host: '*', operation: 3, permissionType: 3 };
  const created = await client.request(createAcls, 3, { creations: [rule, rule] });
  t.deepEqual(created?.results, [disabled, disabled]);
  const deleted = await client.request(deleteAcls, 3, { filters: [filter, filter] });
  t.deepEqual(deleted?.filterResults, Array(2).fill({ ...disabled, matchingAcls: [] }));
});
