/** Raw requests for KIP-848 consumer groups, including groups with classic-protocol members. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { consumerGroupDescribe } from '../../../src/protocols/kafka/calls/consumer-group-describe.ts';
import { consumerGroupHeartbeat } from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { heartbeat } from '../../../src/protocols/kafka/calls/heartbeat.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { leaveGroup } from '../../../src/protocols/kafka/calls/leave-group.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetDelete } from '../../../src/protocols/kafka/calls/offset-delete.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { readAssignment } from '../../../src/protocols/kafka/subscription.ts';
import {
  commitRequest,
  heartbeatRequest,
  joinRequest,
  member,
  newGroup,
  syncRequest,
} from '../../support/kafka/group-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';

const own = inProcessNode({ 'groups.initialRebalanceMs': 0 });
const { wire } = own;

test('the broker assigns partitions for name and regex subscriptions', async (t) => {
  const client = await wire(t);
  const base = `assigned-${newGroup().length}`;
  const [one] = [await newTopic(client, 2, `${base}.one`), await newTopic(client, 2, `${base}.two`)];
  const groupId = newGroup();
  const first = await client.request(
    ...([
      consumerGroupHeartbeat,
      0,
      heartbeatRequest(groupId, { subscribedTopicNames: [one], serverAssignor: 'uniform' }),
    ] as const),
  );
  t.like(first, { errorCode: 0, memberEpoch: 1, heartbeatIntervalMs: 5_000 });
  t.not(first?.memberId ?? '', '', 'the broker generates a missing member id');
  t.deepEqual(
    first?.assignment?.topicPartitions.map((each) => each.partitions),
    [[0, 1]],
  );
  const memberId = first?.memberId ?? '';
  const pattern = heartbeatRequest(groupId, {
    ...{ memberId, memberEpoch: 1, rebalanceTimeoutMs: -1, topicPartitions: null },
    ...{ subscribedTopicRegex: `${base}\\..*` },
  });
  const wider = await client.request(consumerGroupHeartbeat, 1, pattern);
  t.deepEqual(
    wider?.assignment?.topicPartitions.map((each) => each.partitions),
    [
      [0, 1],
      [0, 1],
    ],
  );
  const described = await client.request(consumerGroupDescribe, 1, {
    groupIds: [groupId],
    includeAuthorizedOperations: false,
  });
  t.like(described?.groups[0], { errorCode: 0, groupState: 'Stable', assignorName: 'uniform' });
  t.like(described?.groups[0]?.members[0], { memberId, subscribedTopicRegex: `${base}\\..*`, memberType: 1 });
  t.deepEqual(described?.groups[0]?.members[0]?.assignment.topicPartitions.map((each) => each.topicName).sort(), [
    `${base}.one`,
    `${base}.two`,
  ]);
  const listed = await client.request(listGroups, 5, { statesFilter: [], typesFilter: ['consumer'] });
  t.like(
    listed?.groups.find((each) => each.groupId === groupId),
    { groupState: 'Stable', protocolType: 'consumer' },
  );
  const left = await client.request(
    ...([
      consumerGroupHeartbeat,
      1,
      heartbeatRequest(groupId, { memberId, memberEpoch: -1, topicPartitions: null }),
    ] as const),
  );
  t.like(left, { errorCode: 0, memberEpoch: -1 });
});

test('uniform balances across topics, range balances per topic, and a regex can be cleared', async (t) => {
  const client = await wire(t);
  const base = `shared-${newGroup().length}`;
  const topics = [await newTopic(client, 3, `${base}.one`), await newTopic(client, 3, `${base}.two`)];
  const shares = async (serverAssignor: string) => {
    const groupId = newGroup();
    for (const memberId of ['a', 'b']) {
      const subscribed = { memberId, subscribedTopicNames: topics, serverAssignor };
      t.is(
        (await client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, subscribed)))?.errorCode,
        errors.NONE,
      );
    }
    const [group] = (await client.request(consumerGroupDescribe, 1, { groupIds: [groupId] } as never))?.groups ?? [];
    t.is(group?.assignorName, serverAssignor);
    const count = (of: { topicPartitions: readonly { partitions: readonly number[] }[] }) =>
      of.topicPartitions.reduce((sum, each) => sum + each.partitions.length, 0);
    t.deepEqual(
      group?.members.map((one) => count(one.assignment)).sort(),
      [0, 6],
      'the first member has not revoked anything yet',
    );
    return group?.members.map((one) => count(one.targetAssignment)).sort();
  };
  t.deepEqual(await shares('uniform'), [3, 3]);
  t.deepEqual(await shares('range'), [2, 4]);
  const groupId = newGroup();
  const beat = async (more: object) => {
    const answer = await client.request(
      consumerGroupHeartbeat,
      1,
      heartbeatRequest(groupId, { memberId: 'm', ...more }),
    );
    return answer?.assignment?.topicPartitions.length;
  };
  t.is(await beat({ subscribedTopicRegex: `${base}.*` }), 2);
  const names = { subscribedTopicNames: topics.slice(1), subscribedTopicRegex: '' };
  t.is(await beat({ ...names, memberEpoch: 1, rebalanceTimeoutMs: -1, topicPartitions: null }), 1);
});

test('a new topic is assigned only if it matches the subscribed regex', async (t) => {
  const client = await wire(t);
  const groupId = newGroup();
  const beat = async (memberEpoch: number, more: object) =>
    client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, { memberId: 'm', memberEpoch, ...more }));
  let member = await beat(0, { subscribedTopicRegex: 'later\\.(a|b)' });
  t.deepEqual(member?.assignment?.topicPartitions, []);
  for (const name of ['later.c', 'later.b']) await newTopic(client, 2, name);
  const deadline = Date.now() + 30_000;
  while (member?.assignment?.topicPartitions.length !== 1 && Date.now() < deadline) {
    await new Promise((resolve) => setTimeout(resolve, 50));
    member = await beat(member?.memberEpoch ?? -1, { rebalanceTimeoutMs: -1, topicPartitions: null });
  }
  t.deepEqual(member?.assignment?.topicPartitions[0]?.partitions, [0, 1]);
  t.is(member?.memberEpoch, 2, 'the non-matching topic did not bump the epoch');
});

test('invalid consumer group requests get specific error codes', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  const code = async (more: object, group = groupId) =>
    (await client.request(consumerGroupHeartbeat, 1, heartbeatRequest(group, { memberId: 'm', ...more })))?.errorCode;
  const topics = { subscribedTopicNames: [topic] };
  t.is(await code({ ...topics, serverAssignor: 'nonesuch' }), errors.UNSUPPORTED_ASSIGNOR);
  t.is(await code({ subscribedTopicRegex: '(a)\\1' }), errors.INVALID_REGULAR_EXPRESSION);
  t.is(await code({}), errors.INVALID_REQUEST);
  t.is(await code({ ...topics, memberEpoch: 5 }), errors.UNKNOWN_MEMBER_ID);
  t.is(await code({ ...topics, instanceId: 'one' }), errors.NONE);
  t.is(await code({ ...topics, instanceId: 'one', memberId: 'n' }), errors.UNRELEASED_INSTANCE_ID);
  t.is(await code({ ...topics, instanceId: 'one', memberEpoch: 9, topicPartitions: null }), errors.FENCED_MEMBER_EPOCH);
  const stale = commitRequest(topic, 1, { groupId, memberId: 'm', generationIdOrMemberEpoch: 7 });
  const committed = await client.request(offsetCommit, 9, stale);
  t.is(committed?.topics[0]?.partitions[0]?.errorCode, errors.STALE_MEMBER_EPOCH);
  const asked = { groupId, memberId: 'm', memberEpoch: 7, topics: null };
  t.is((await client.request(offsetFetch, 9, { groups: [asked] }))?.groups[0]?.errorCode, errors.STALE_MEMBER_EPOCH);
  const classic = await member(client, newGroup(), topic);
  const described = await client.request(consumerGroupDescribe, 0, {
    groupIds: [classic.groupId, 'nobody'],
    includeAuthorizedOperations: false,
  });
  t.deepEqual(
    described?.groups.map(({ errorCode }) => errorCode),
    Array(2).fill(errors.GROUP_ID_NOT_FOUND),
  );
  // The classic member's assignment cannot be parsed, so the group cannot be upgraded.
  t.is(await code(topics, classic.groupId), errors.GROUP_ID_NOT_FOUND);
  await client.request(leaveGroup, 0, classic);
  t.is(await code(topics, classic.groupId), errors.NONE, 'an empty group can change its protocol');
});

test('ConsumerGroupDescribe returns all member fields, for any rebalance timeout', async (t) => {
  const client = await wire(t);
  const groupId = newGroup();
  const names = [await newTopic(client, 1), 'not there yet'];
  const said = { memberId: 'm', instanceId: 'one', rackId: 'cellar', subscribedTopicNames: names };
  for (const rebalanceTimeoutMs of [0, 0x7fff_ffff]) {
    const left = heartbeatRequest(groupId, {
      memberId: 'm',
      instanceId: 'one',
      memberEpoch: -1,
      topicPartitions: null,
    });
    const joined = await client.request(
      consumerGroupHeartbeat,
      1,
      heartbeatRequest(groupId, { ...said, rebalanceTimeoutMs }),
    );
    t.is(joined?.errorCode, errors.NONE);
    const asked = { groupIds: [groupId], includeAuthorizedOperations: false };
    const [group] = (await client.request(consumerGroupDescribe, 1, asked))?.groups ?? [];
    const { memberEpoch = -1 } = joined ?? {};
    t.like(group, { groupEpoch: memberEpoch, assignmentEpoch: memberEpoch });
    const { subscribedTopicNames, ...rest } = said;
    t.like(group?.members[0], { ...rest, memberEpoch, clientId: 'wire', clientHost: '/127.0.0.1' });
    t.deepEqual([...(group?.members[0]?.subscribedTopicNames ?? [])].sort(), [...subscribedTopicNames].sort());
    await client.request(consumerGroupHeartbeat, 1, left);
  }
});

test('a commit with an older epoch is accepted for partitions owned since that epoch', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  const beat = async (memberId: string, memberEpoch: number, more: object = {}) => {
    const asked = heartbeatRequest(groupId, {
      memberId,
      memberEpoch,
      topicPartitions: memberEpoch === 0 ? [] : null,
      ...more,
    });
    return (await client.request(consumerGroupHeartbeat, 1, asked))?.memberEpoch ?? -1;
  };
  const commit = async (memberId: string, generationIdOrMemberEpoch: number) => {
    const asked = commitRequest(topic, 5, { groupId, memberId, generationIdOrMemberEpoch });
    return (await client.request(offsetCommit, 9, asked))?.topics[0]?.partitions[0]?.errorCode;
  };
  const first = await beat('one', 0, { subscribedTopicNames: [topic] });
  const second = await beat('one', first, { subscribedTopicNames: [topic, 'another'] });
  t.is(second, first + 1);
  t.is(await commit('one', first), errors.NONE);
  await beat('one', -1);
  const third = await beat('two', 0, { subscribedTopicNames: [topic] });
  t.is(await commit('two', third), errors.NONE);
  t.is(await commit('two', third - 1), errors.STALE_MEMBER_EPOCH, 'the member owned nothing in that epoch');
});

test('a member that misses its rebalance timeout is removed, and a static member can leave and return', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  const beat = async (memberId: string, memberEpoch: number, more: object = {}) => {
    const asked = heartbeatRequest(groupId, {
      memberId,
      memberEpoch,
      topicPartitions: memberEpoch === 0 ? [] : null,
      ...more,
    });
    return client.request(consumerGroupHeartbeat, 1, asked);
  };
  const names = { subscribedTopicNames: [topic] };
  const slow = await beat('slow', 0, { ...names, rebalanceTimeoutMs: 1_000 });
  const still = { rebalanceTimeoutMs: -1 };
  await beat('one', 0, { ...names, instanceId: 'static' });
  const deadline = Date.now() + 30_000;
  let code: number | undefined = errors.NONE;
  while (code === errors.NONE && Date.now() < deadline) {
    code = (await beat('slow', slow?.memberEpoch ?? -1, still))?.errorCode;
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
  t.is(code, errors.UNKNOWN_MEMBER_ID);
  const whole = await beat('one', 2, still);
  t.deepEqual(whole?.assignment?.topicPartitions[0]?.partitions, [0, 1]);
  const away = await beat('one', -2, { ...still, instanceId: 'static' });
  t.like(away, { errorCode: errors.NONE, memberEpoch: -2 });
  await beat('other', 0, names);
  const back = await beat('two', 0, { ...names, instanceId: 'static' });
  t.is(back?.assignment?.topicPartitions[0]?.partitions.length, 1, 'its share');
});

test('committed offsets are shared by both group protocols and the native admin client', async (t) => {
  const client = await wire(t);
  const [topic, other] = [await newTopic(client, 2), await newTopic(client, 2)];
  const groupId = 'of-every-kind';
  const commit = async (name: string, offset: number, memberId: string, generationIdOrMemberEpoch: number) => {
    const asked = commitRequest(name, offset, { groupId, memberId, generationIdOrMemberEpoch });
    return (await client.request(offsetCommit, 9, asked))?.topics[0]?.partitions[0]?.errorCode;
  };
  const fetched = async (memberId: string | null, memberEpoch: number) => {
    const topics = [{ name: topic, topicId: NO_UUID, partitionIndexes: [1] }];
    const answer = await client.request(offsetFetch, 9, { groups: [{ groupId, memberId, memberEpoch, topics }] });
    return answer?.groups[0]?.topics[0]?.partitions[0]?.committedOffset;
  };
  const classic = await member(client, groupId, topic);
  t.is(await commit(topic, 7, classic.memberId, classic.generationId), errors.NONE);
  await client.request(leaveGroup, 0, classic);
  const joined = await client.request(
    ...([
      consumerGroupHeartbeat,
      1,
      heartbeatRequest(groupId, { memberId: 'm', subscribedTopicNames: [topic] }),
    ] as const),
  );
  const epoch = joined?.memberEpoch ?? -1;
  t.is(await fetched('m', epoch), 7);
  t.deepEqual([await commit(topic, 5, 'm', epoch), await commit(other, 5, 'm', epoch)], [errors.NONE, errors.NONE]);
  const partitions = [{ partitionIndex: 0 }];
  const names = [topic, other].map((name) => ({ name, partitions }));
  const dropped = await client.request(offsetDelete, 0, { groupId, topics: names });
  t.deepEqual(
    dropped?.topics.map((each) => each.partitions[0]?.errorCode),
    [errors.GROUP_SUBSCRIBED_TO_TOPIC, errors.NONE],
  );
  await client.request(leaveGroup, 4, { groupId, members: [{ memberId: 'm' }] });
  await member(client, groupId, topic);
  t.is(await fetched(null, -1), 5);
  const admin = await connect({ server: own.node.native });
  t.teardown(() => admin.close());
  const told = (await admin.admin().describeGroup(groupId)).partitions.map(({ committed }) => committed);
  t.deepEqual(told, [5, 5, 5]);
});

test('LeaveGroup removes members by instance id or member id in both group types', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  const subscribed = { memberId: 'm', instanceId: 'one', subscribedTopicNames: [topic] };
  await client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, subscribed));
  const remove = async (memberId: string, groupInstanceId: string | null) =>
    (await client.request(leaveGroup, 4, { groupId, members: [{ memberId, groupInstanceId }] }))?.members[0]?.errorCode;
  t.is(await remove('', 'two'), errors.UNKNOWN_MEMBER_ID);
  t.is(await remove('stranger', null), errors.UNKNOWN_MEMBER_ID);
  t.is(await remove('stranger', 'one'), errors.FENCED_INSTANCE_ID);
  t.is(await remove('', 'one'), errors.NONE);
  const gone = heartbeatRequest(groupId, { memberId: 'm', memberEpoch: 1, topicPartitions: null });
  t.is((await client.request(consumerGroupHeartbeat, 1, gone))?.errorCode, errors.UNKNOWN_MEMBER_ID);
  await client.request(
    consumerGroupHeartbeat,
    1,
    heartbeatRequest(groupId, { memberId: 'n', subscribedTopicNames: [topic] }),
  );
  t.is(await remove('n', null), errors.NONE);
  t.is(await remove('n', null), errors.UNKNOWN_MEMBER_ID);
  const classic = await client.request(joinGroup, 5, joinRequest(groupId, topic, { groupInstanceId: 'one' }));
  t.is(classic?.errorCode, errors.NONE);
  t.is(await remove('', 'one'), errors.NONE);
});

test('a classic member can take part in a KIP-848 group with old and new JoinGroup versions', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  for (const version of [0, 3, 4, 5, 9]) {
    const groupId = newGroup();
    const first = heartbeatRequest(groupId, { memberId: 'new', subscribedTopicNames: [topic] });
    t.like(await client.request(consumerGroupHeartbeat, 1, first), { errorCode: 0, memberEpoch: 1 });
    let joined = await client.request(joinGroup, version, joinRequest(groupId, topic));
    if (version >= 4) {
      t.is(joined?.errorCode, errors.MEMBER_ID_REQUIRED);
      joined = await client.request(
        joinGroup,
        version,
        joinRequest(groupId, topic, { memberId: joined?.memberId ?? '' }),
      );
    }
    t.like(joined, { errorCode: 0, generationId: 2, protocolName: 'range', leader: '', members: [] });
    const here = { groupId, memberId: joined?.memberId ?? '', generationId: 2 };
    t.is((await client.request(heartbeat, 3, here))?.errorCode, errors.NONE);
    const synced = await client.request(syncGroup, Math.min(version, 5), syncRequest(groupId, here.memberId, 2));
    t.deepEqual(readAssignment(synced?.assignment ?? new Uint8Array()), [], 'the other member must revoke first');
    const given = [{ topicId: await idOf(client, groupId), partitions: [0] }];
    const beat = { memberId: 'new', memberEpoch: 1, rebalanceTimeoutMs: -1 };
    await client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, { ...beat, topicPartitions: null }));
    await client.request(consumerGroupHeartbeat, 1, heartbeatRequest(groupId, { ...beat, topicPartitions: given }));
    t.is((await client.request(heartbeat, 3, here))?.errorCode, errors.REBALANCE_IN_PROGRESS);
    await client.request(joinGroup, version, joinRequest(groupId, topic, { memberId: here.memberId }));
    const again = await client.request(syncGroup, Math.min(version, 5), syncRequest(groupId, here.memberId, 2));
    t.deepEqual(readAssignment(again?.assignment ?? new Uint8Array()), [{ topic, partitions: [1] }]);
    t.is((await client.request(heartbeat, 3, here))?.errorCode, errors.NONE);
    t.is((await client.request(heartbeat, 3, { ...here, generationId: 1 }))?.errorCode, errors.ILLEGAL_GENERATION);
    const commit = commitRequest(topic, 7, { groupId, memberId: here.memberId, generationIdOrMemberEpoch: 1 });
    const codes = async (asked: typeof commit) =>
      (await client.request(offsetCommit, 9, asked))?.topics[0]?.partitions[0]?.errorCode;
    t.is(await codes(commit), errors.ILLEGAL_GENERATION);
    t.is(await codes({ ...commit, generationIdOrMemberEpoch: 2 }), errors.NONE);
    const left = await client.request(leaveGroup, 0, here);
    t.is(left?.errorCode, errors.NONE);
    t.is((await client.request(heartbeat, 3, here))?.errorCode, errors.UNKNOWN_MEMBER_ID);
  }
});

async function idOf(client: Wire, groupId: string): Promise<string> {
  const asked = { groupIds: [groupId], includeAuthorizedOperations: false };
  const described = await client.request(consumerGroupDescribe, 1, asked);
  const members = described?.groups[0]?.members ?? [];
  return members[0]?.assignment.topicPartitions[0]?.topicId ?? '';
}

test('classic members of a KIP-848 group have their own member type and need compatible protocols', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const groupId = newGroup();
  await client.request(
    consumerGroupHeartbeat,
    1,
    heartbeatRequest(groupId, { memberId: 'new', subscribedTopicNames: [topic] }),
  );
  const guest = await client.request(joinGroup, 3, joinRequest(groupId, topic));
  t.is(guest?.errorCode, errors.NONE);
  const asked = { groupIds: [groupId], includeAuthorizedOperations: false };
  const members = (await client.request(consumerGroupDescribe, 1, asked))?.groups[0]?.members ?? [];
  t.deepEqual(
    members.map(({ memberId, memberType }) => [memberId === 'new', memberType]),
    [
      [true, 1],
      [false, 0],
    ],
  );
  const refused = async (how: object) =>
    (await client.request(joinGroup, 3, joinRequest(groupId, topic, how)))?.errorCode;
  t.is(await refused({ protocols: ['roundrobin'] }), errors.INCONSISTENT_GROUP_PROTOCOL);
  t.is(await refused({ protocolType: 'connect' }), errors.INCONSISTENT_GROUP_PROTOCOL);
  t.is(await refused({ memberId: 'new' }), errors.UNKNOWN_MEMBER_ID, 'the id belongs to a KIP-848 member');
  const beat = heartbeatRequest(groupId, { memberId: guest?.memberId, memberEpoch: 2, topicPartitions: null });
  t.is((await client.request(consumerGroupHeartbeat, 1, beat))?.errorCode, errors.UNKNOWN_MEMBER_ID);
});
