/** Raw requests for classic groups and offsets, in every version, with Kafka's error codes. */
import test from 'ava';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { describeGroups } from '../../../src/protocols/kafka/calls/describe-groups.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { heartbeat } from '../../../src/protocols/kafka/calls/heartbeat.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { leaveGroup } from '../../../src/protocols/kafka/calls/leave-group.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetDelete } from '../../../src/protocols/kafka/calls/offset-delete.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import {
  commitRequest,
  type Joining,
  joinRequest,
  member,
  newGroup,
  subscription,
  syncRequest,
} from '../../support/kafka/group-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newTopic } from '../../support/kafka/requests.ts';

const own = inProcessNode({ 'groups.initialRebalanceMs': 0 });
const { wire } = own;

test('a member joins, syncs, heartbeats and leaves in every version', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  for (let version = 0; version <= 9; version++) {
    const groupId = newGroup();
    let joined = await client.request(joinGroup, version, joinRequest(groupId, topic));
    if (version >= 4) {
      t.is(joined?.errorCode, errors.MEMBER_ID_REQUIRED, `${version}`);
      joined = await client.request(
        joinGroup,
        version,
        joinRequest(groupId, topic, { memberId: joined?.memberId ?? '' }),
      );
    }
    const { memberId = '', generationId = -1 } = joined ?? {};
    t.like(joined, { errorCode: 0, generationId: 1, protocolName: 'range', leader: memberId, skipAssignment: false });
    t.is(joined?.protocolType, version >= 7 ? 'consumer' : null);
    t.deepEqual(
      joined?.members.map((each) => Buffer.from(each.metadata)),
      [subscription(topic)] as never,
    );
    const syncVersion = Math.min(5, version);
    const synced = await client.request(syncGroup, syncVersion, syncRequest(groupId, memberId, generationId));
    t.is(Buffer.from(synced?.assignment ?? []).toString(), 'all of it');
    const kind = syncVersion === 5 ? ['consumer', 'range'] : [null, null];
    t.deepEqual([synced?.protocolType, synced?.protocolName], kind);
    const alive = await client.request(heartbeat, Math.min(4, version), { groupId, generationId, memberId });
    t.is(alive?.errorCode, errors.NONE);
    const leaving = { groupId, memberId, members: [{ memberId }] };
    const left = await client.request(leaveGroup, Math.min(5, version), leaving);
    t.is(left?.errorCode, errors.NONE);
    const gone = await client.request(heartbeat, Math.min(4, version), { groupId, generationId, memberId });
    t.is(gone?.errorCode, errors.UNKNOWN_MEMBER_ID);
  }
});

test('an unused pending member id does not delay the first rebalance', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const groupId = newGroup();
  const gone = joinRequest(groupId, topic, { sessionTimeoutMs: 10_000 });
  t.is((await client.request(joinGroup, 5, gone))?.errorCode, errors.MEMBER_ID_REQUIRED);
  const begun = performance.now();
  t.like(await client.request(joinGroup, 3, joinRequest(groupId, topic)), { errorCode: errors.NONE, generationId: 1 });
  t.true(performance.now() - begun < 9_000, 'the join did not wait for the pending id to expire');
});

test('JoinGroup v0 uses the session timeout as the rebalance timeout', async (t) => {
  const [client, other] = [await wire(t), await wire(t)];
  const topic = await newTopic(client);
  const groupId = newGroup();
  const first = (await client.request(joinGroup, 0, joinRequest(groupId, topic))) ?? { memberId: '', generationId: -1 };
  await client.request(syncGroup, 0, syncRequest(groupId, first.memberId, first.generationId));
  const second = other.request(joinGroup, 0, joinRequest(groupId, topic));
  const state = async () => (await client.request(describeGroups, 5, { groups: [groupId] }))?.groups[0]?.groupState;
  const deadline = Date.now() + 30_000;
  while ((await state()) === 'Stable' && Date.now() < deadline) await new Promise((resolve) => setTimeout(resolve, 10));
  t.is(await state(), 'PreparingRebalance');
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  const { memberId, generationId } = first;
  t.is(
    (await client.request(heartbeat, 0, { groupId, memberId, generationId }))?.errorCode,
    errors.REBALANCE_IN_PROGRESS,
  );
  await client.request(joinGroup, 0, joinRequest(groupId, topic, { memberId }));
  t.like(await second, { errorCode: errors.NONE, generationId: 2, leader: memberId });
});

test('invalid member requests get specific error codes', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const group = newGroup();
  const { memberId, generationId } = await member(client, group, topic);
  const joinCode = async (groupId: string, how: Joining) =>
    (await client.request(joinGroup, 5, joinRequest(groupId, topic, how)))?.errorCode;
  t.is(await joinCode('', {}), errors.INVALID_GROUP_ID);
  t.is(await joinCode(`bell\u0007`, {}), errors.INVALID_GROUP_ID);
  t.is(await joinCode(group, { sessionTimeoutMs: 10 }), errors.INVALID_SESSION_TIMEOUT);
  t.is(await joinCode(group, { memberId: 'stranger' }), errors.UNKNOWN_MEMBER_ID);
  t.is(await joinCode(group, { protocols: ['other'] }), errors.INCONSISTENT_GROUP_PROTOCOL);
  t.is(await joinCode(newGroup(), { protocols: [] }), errors.INCONSISTENT_GROUP_PROTOCOL);
  const alive = async (generation: number, id = memberId) =>
    (await client.request(heartbeat, 4, { groupId: group, generationId: generation, memberId: id }))?.errorCode;
  t.is(await alive(generationId + 1), errors.ILLEGAL_GENERATION);
  t.is(await alive(generationId, 'stranger'), errors.UNKNOWN_MEMBER_ID);
  t.is(await alive(generationId), errors.NONE);
  const nameless = await client.request(syncGroup, 5, {
    ...syncRequest(group, memberId, generationId),
    protocolName: null,
  });
  t.is(nameless?.errorCode, errors.INCONSISTENT_GROUP_PROTOCOL);
  for (const other of [{ protocolType: 'connect' }, { protocolName: 'other' }]) {
    const synced = await client.request(syncGroup, 5, { ...syncRequest(group, memberId, generationId), ...other });
    t.is(synced?.errorCode, errors.INCONSISTENT_GROUP_PROTOCOL);
  }
  const stranger = await client.request(leaveGroup, 2, { groupId: group, memberId: 'stranger' });
  t.is(stranger?.errorCode, errors.UNKNOWN_MEMBER_ID);
  const several = [{ memberId: 'stranger' }, { memberId: '', groupInstanceId: 'nobody' }, { memberId }];
  const left = await client.request(leaveGroup, 4, { groupId: group, members: several });
  t.deepEqual(
    left?.members.map(({ errorCode }) => errorCode),
    [errors.UNKNOWN_MEMBER_ID, errors.UNKNOWN_MEMBER_ID, errors.NONE],
  );
});

test('a rejoining static member fences its previous instance', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const group = newGroup();
  const first = await client.request(joinGroup, 9, joinRequest(group, topic, { groupInstanceId: 'one' }));
  const { memberId = '', generationId = -1 } = first ?? {};
  t.like(first?.members, [{ memberId, groupInstanceId: 'one' }], 'the leader receives instance ids');
  await client.request(syncGroup, 5, syncRequest(group, memberId, generationId));
  const again = await client.request(joinGroup, 9, joinRequest(group, topic, { groupInstanceId: 'one' }));
  t.like(again, { errorCode: 0, generationId, skipAssignment: true });
  t.not(again?.memberId, memberId);
  const who = { groupId: group, generationId, groupInstanceId: 'one' };
  t.is((await client.request(heartbeat, 3, { ...who, memberId }))?.errorCode, errors.FENCED_INSTANCE_ID);
  const fenced = { ...syncRequest(group, memberId, generationId), groupInstanceId: 'one' };
  t.is((await client.request(syncGroup, 5, fenced))?.errorCode, errors.FENCED_INSTANCE_ID);
  const late = commitRequest(topic, 1, { ...who, memberId, generationIdOrMemberEpoch: generationId });
  const committed = await client.request(offsetCommit, 8, late);
  t.is(committed?.topics[0]?.partitions[0]?.errorCode, errors.FENCED_INSTANCE_ID);
  t.is((await client.request(heartbeat, 3, { ...who, memberId: again?.memberId ?? '' }))?.errorCode, errors.NONE);
  const described = await client.request(describeGroups, 5, { groups: [group] });
  t.like(described?.groups[0]?.members, [{ memberId: again?.memberId, groupInstanceId: 'one' }]);
  // Versions before 9 have no SkipAssignment, so the response names the old member id as leader.
  const older = await client.request(joinGroup, 8, joinRequest(group, topic, { groupInstanceId: 'one' }));
  t.like(older, { errorCode: 0, generationId, leader: again?.memberId, members: [] });
});

test('offsets are committed and fetched in every version, by name and by id', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const described = await client.request(metadata, 12, { topics: [{ topicId: NO_UUID, name: topic }] });
  const topicId = described?.topics[0]?.topicId ?? '';
  const groupId = newGroup();
  for (let version = 2; version <= 10; version++) {
    const request = commitRequest(topic, version, { groupId });
    const topics = request.topics.map((each) => ({ ...each, topicId }));
    const answer = await client.request(offsetCommit, version, { ...request, topics });
    t.deepEqual(
      answer?.topics[0]?.partitions.map(({ errorCode }) => errorCode),
      [0, 0],
      `${version}`,
    );
    t.is(answer?.topics[0]?.topicId, version < 10 ? NO_UUID : topicId);
  }
  for (let version = 1; version <= 10; version++) {
    const named = { name: topic, topicId, partitionIndexes: [1, 7] };
    const answer = await client.request(offsetFetch, version, {
      ...{ groupId, topics: [named], groups: [{ groupId, topics: [named] }] },
    });
    const parts = (version < 8 ? answer?.topics[0] : answer?.groups[0]?.topics[0])?.partitions;
    t.deepEqual(
      parts?.map(({ partitionIndex, committedOffset, metadata: note }) => [partitionIndex, committedOffset, note]),
      [
        [1, 10, 'note'],
        [7, -1, ''],
      ],
      `${version}`,
    );
    if (version < 2) continue;
    const all = await client.request(offsetFetch, version, {
      groupId,
      topics: null,
      groups: [{ groupId, topics: null }],
    });
    const found = version < 8 ? all?.topics : all?.groups[0]?.topics;
    t.deepEqual(
      found?.[0]?.partitions.map(({ committedOffset }) => committedOffset),
      [10, 10],
      `all, ${version}`,
    );
    if (version === 10) t.is(all?.groups[0]?.topics[0]?.topicId, topicId, 'topics carry their ids');
  }
  const unknown = { name: 'nowhere', topicId: 'ab'.repeat(16), partitionIndexes: [0] };
  const byName = await client.request(offsetFetch, 9, { groups: [{ groupId, topics: [unknown] }] });
  t.like(byName?.groups[0]?.topics[0]?.partitions[0], { committedOffset: -1, errorCode: errors.NONE });
  const [lost] = commitRequest('', 1).topics.map((each) => ({ ...each, topicId: unknown.topicId }));
  const refused = await client.request(offsetCommit, 10, {
    ...commitRequest('', 1, { groupId }),
    topics: lost ? [lost] : [],
  });
  t.is(refused?.topics[0]?.partitions[0]?.errorCode, errors.UNKNOWN_TOPIC_ID);
  const byId = await client.request(offsetFetch, 10, { groups: [{ groupId, topics: [unknown] }] });
  t.is(byId?.groups[0]?.topics[0]?.partitions[0]?.errorCode, errors.UNKNOWN_TOPIC_ID);
});

test('a batched OffsetFetch returns a separate result for each group', async (t) => {
  const client = await wire(t);
  const [one, two] = [await newTopic(client, 2), await newTopic(client, 2)];
  const [first, second] = [newGroup(), newGroup()];
  await client.request(offsetCommit, 9, commitRequest(one, 3, { groupId: first }));
  await client.request(offsetCommit, 9, commitRequest(two, 4, { groupId: second }));
  const named = (name: string) => [{ name, topicId: NO_UUID, partitionIndexes: [1] }];
  const groups = [
    { groupId: second, topics: [...named(one), ...named(two)] },
    { groupId: '', topics: named(one) },
    { groupId: first, topics: null },
    { groupId: 'nobody', topics: named(one) },
  ];
  const answer = await client.request(offsetFetch, 8, { groups });
  const told = answer?.groups.map(({ groupId, errorCode, topics }) => {
    const parts = topics.flatMap(({ name, partitions }) =>
      partitions.map((part) => `${name} ${part.committedOffset} of epoch ${part.committedLeaderEpoch}`),
    );
    return [groupId, errorCode, ...parts];
  });
  t.deepEqual(told, [
    [second, errors.NONE, `${one} -1 of epoch -1`, `${two} 4 of epoch 0`],
    ['', errors.INVALID_GROUP_ID],
    [first, errors.NONE, `${one} 3 of epoch 0`, `${one} 3 of epoch 0`],
    ['nobody', errors.NONE, `${one} -1 of epoch -1`],
  ]);
});

test('OffsetFetch returns the offsets of a recreated topic on a connection that cached the old one', async (t) => {
  const [client, other] = [await wire(t), await wire(t)];
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  await client.request(offsetCommit, 9, commitRequest(topic, 10, { groupId }));
  await other.request(deleteTopics, 6, { topics: [{ name: topic, topicId: NO_UUID }], timeoutMs: 60_000 });
  await newTopic(other, 2, topic);
  await other.request(offsetCommit, 9, commitRequest(topic, 7, { groupId }));
  const groups = [{ groupId, topics: [{ name: topic, topicId: NO_UUID, partitionIndexes: [0] }] }];
  const found = await client.request(offsetFetch, 9, { groups });
  t.is(found?.groups[0]?.topics[0]?.partitions[0]?.committedOffset, 7);
});

test('a rejected commit reports the error for every partition', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const { groupId, memberId, generationId } = await member(client, newGroup(), topic);
  const code = async (offset: number, more: object) =>
    (await client.request(offsetCommit, 8, commitRequest(topic, offset, more)))?.topics[0]?.partitions.map(
      ({ errorCode }) => errorCode,
    );
  const here = { groupId, memberId, generationIdOrMemberEpoch: generationId };
  t.deepEqual(await code(1, here), [0, 0]);
  t.deepEqual(await code(1, { ...here, generationIdOrMemberEpoch: 99 }), Array(2).fill(errors.ILLEGAL_GENERATION));
  t.deepEqual(await code(1, { ...here, memberId: 'stranger' }), Array(2).fill(errors.UNKNOWN_MEMBER_ID));
  t.deepEqual(await code(1, { groupId }), Array(2).fill(errors.UNKNOWN_MEMBER_ID));
  t.deepEqual(await code(1, { groupId: '' }), Array(2).fill(errors.INVALID_GROUP_ID));
  t.deepEqual(
    await code(1, { ...here, groupId: 'never heard of', generationIdOrMemberEpoch: 1 }),
    Array(2).fill(errors.UNKNOWN_MEMBER_ID),
  );
  const long = commitRequest(topic, 1, here);
  const [named] = long.topics;
  const partitions = named?.partitions.map((each) => ({ ...each, committedMetadata: 'x'.repeat(5_000) })) ?? [];
  const refused = await client.request(offsetCommit, 8, {
    ...long,
    topics: [
      { name: topic, topicId: NO_UUID, partitions },
      { name: 'nowhere', topicId: NO_UUID, partitions: partitions.slice(0, 1) },
    ],
  });
  t.deepEqual(
    refused?.topics.flatMap((each) => each.partitions.map(({ errorCode }) => errorCode)),
    [errors.OFFSET_METADATA_TOO_LARGE, errors.OFFSET_METADATA_TOO_LARGE, errors.UNKNOWN_TOPIC_OR_PARTITION],
  );
});

test('during CompletingRebalance, heartbeats succeed and commits must be retried', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  const { memberId = '', generationId = -1 } = (await client.request(joinGroup, 3, joinRequest(groupId, topic))) ?? {};
  const state = async () => (await client.request(describeGroups, 5, { groups: [groupId] }))?.groups[0]?.groupState;
  const commit = async () => {
    const here = { groupId, memberId, generationIdOrMemberEpoch: generationId };
    return (await client.request(offsetCommit, 8, commitRequest(topic, 1, here)))?.topics[0]?.partitions[0]?.errorCode;
  };
  t.is(await state(), 'CompletingRebalance');
  t.is((await client.request(heartbeat, 4, { groupId, generationId, memberId }))?.errorCode, errors.NONE);
  t.is(await commit(), errors.REBALANCE_IN_PROGRESS);
  t.is((await client.request(syncGroup, 5, syncRequest(groupId, memberId, generationId)))?.errorCode, errors.NONE);
  t.deepEqual([await state(), await commit()], ['Stable', errors.NONE]);
});

test('groups are listed, described and deleted, and their offsets deleted', async (t) => {
  const client = await wire(t);
  const [topic, other] = [await newTopic(client, 2), await newTopic(client, 2)];
  const here = await member(client, newGroup(), topic);
  const { groupId, memberId } = here;
  const commit = { groupId, memberId, generationIdOrMemberEpoch: here.generationId };
  for (const name of [topic, other]) await client.request(offsetCommit, 8, commitRequest(name, 3, commit));
  const list = async (statesFilter: string[], typesFilter: string[]) =>
    (await client.request(listGroups, 5, { statesFilter, typesFilter }))?.groups.find((one) => one.groupId === groupId);
  t.like(await list([], []), { protocolType: 'consumer', groupState: 'Stable', groupType: 'classic' });
  t.truthy(await list(['stable'], ['Classic']));
  t.is(await list(['Empty'], []), undefined);
  t.is(await list([], ['consumer']), undefined);
  const described = await client.request(describeGroups, 6, {
    groups: [groupId, 'nobody'],
    includeAuthorizedOperations: true,
  });
  t.like(described?.groups[0], { errorCode: 0, groupState: 'Stable', protocolData: 'range', protocolType: 'consumer' });
  t.like(described?.groups[0]?.members[0], { memberId, clientId: 'wire', clientHost: '/127.0.0.1' });
  t.is(Buffer.from(described?.groups[0]?.members[0]?.memberAssignment ?? []).toString(), 'all of it');
  t.deepEqual(Buffer.from(described?.groups[0]?.members[0]?.memberMetadata ?? []), subscription(topic) as Buffer);
  t.like(described?.groups[1], { errorCode: errors.GROUP_ID_NOT_FOUND, groupState: 'Dead' });
  const older = await client.request(describeGroups, 5, { groups: ['nobody'] });
  t.like(older?.groups[0], { errorCode: 0, groupState: 'Dead' });
  const partitions = [{ partitionIndex: 0 }];
  const names = [topic, other, 'nowhere'].map((name) => ({ name, partitions }));
  const dropped = await client.request(offsetDelete, 0, { groupId, topics: names });
  t.deepEqual(
    dropped?.topics.map((each) => each.partitions[0]?.errorCode),
    [errors.GROUP_SUBSCRIBED_TO_TOPIC, errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION],
  );
  const odd = [{ name: other, partitions: [{ partitionIndex: -1 }, { partitionIndex: 1 }] }];
  const [told] = (await client.request(offsetDelete, 0, { groupId, topics: odd }))?.topics ?? [];
  t.deepEqual(
    told?.partitions.map(({ errorCode }) => errorCode),
    [errors.UNKNOWN_TOPIC_OR_PARTITION, errors.NONE],
  );
  t.is(
    (await client.request(offsetDelete, 0, { groupId: 'nobody', topics: [] }))?.errorCode,
    errors.GROUP_ID_NOT_FOUND,
  );
  const remove = async () =>
    (await client.request(deleteGroups, 2, { groupsNames: [groupId, 'nobody'] }))?.results.map((one) => one.errorCode);
  t.deepEqual(await remove(), [errors.NON_EMPTY_GROUP, errors.GROUP_ID_NOT_FOUND]);
  await client.request(leaveGroup, 1, { groupId, memberId });
  t.like(await list([], []), { groupState: 'Empty', groupType: 'classic' });
  t.deepEqual(await remove(), [errors.NONE, errors.GROUP_ID_NOT_FOUND]);
});

test('OffsetDelete is rejected when subscriptions cannot be parsed', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const odd = { protocols: [{ name: 'range', metadata: Buffer.from('?') }] };
  const forgotten = async (how: object) => {
    const groupId = newGroup();
    await client.request(offsetCommit, 8, commitRequest(topic, 3, { groupId }));
    t.is((await client.request(joinGroup, 3, { ...joinRequest(groupId, topic), ...how }))?.errorCode, errors.NONE);
    const topics = [{ name: topic, partitions: [{ partitionIndex: 0 }] }];
    const answer = await client.request(offsetDelete, 0, { groupId, topics });
    return [answer?.errorCode, answer?.topics[0]?.partitions[0]?.errorCode];
  };
  t.deepEqual(await forgotten({ protocolType: 'connect' }), [errors.NON_EMPTY_GROUP, undefined]);
  t.deepEqual(await forgotten(odd), [errors.NONE, errors.GROUP_SUBSCRIBED_TO_TOPIC]);
});

test('the node coordinates every group with a valid id', async (t) => {
  const client = await wire(t);
  const coordinatorKeys = ['a group: 1', '__proto__', ''];
  const found = await client.request(findCoordinator, 6, { keyType: 0, coordinatorKeys });
  t.deepEqual(
    found?.coordinators.map(({ errorCode, nodeId }) => [errorCode, nodeId]),
    [
      [errors.NONE, 1],
      [errors.NONE, 1],
      [errors.INVALID_GROUP_ID, -1],
    ],
  );
  for (const version of [0, 3]) {
    const [one, none] = [await client.request(findCoordinator, version, { key: 'one' }), { key: '' }];
    t.like(one, { errorCode: errors.NONE, nodeId: 1, host: '127.0.0.1', port: own.node.kafka?.port });
    t.like(await client.request(findCoordinator, version, none), { errorCode: errors.INVALID_GROUP_ID, nodeId: -1 });
  }
  const topic = await newTopic(client);
  for (const name of ['__proto__', 'constructor', 'toString']) {
    const here = await member(client, name, topic);
    t.is((await client.request(heartbeat, 1, here))?.errorCode, errors.NONE);
    await client.request(leaveGroup, 1, here);
  }
});
