/** Fetches, joins and heartbeats that wait on a real node while a right, a topic or a membership ends. */
import test from 'ava';
import { id, type Offset, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { leaveGroup } from '../../../src/protocols/kafka/calls/leave-group.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { errorName } from '../../simulation/transactions/client.ts';
import { joinRequest, member, syncRequest } from '../../support/kafka/group-requests.ts';
import { fetched, newName } from '../../support/kafka/requests.ts';
import type { User } from '../../support/security/model/user.ts';
import { until } from '../../support/until.ts';
import { nodeWithAccounts } from '../../support/waits/accounts.ts';

const { admin, kafka, client, access, userWith, revocations } = await nodeWithAccounts();
const producer = client.producer();
const WAIT_MS = 20_000;
const BYTES_MIN = 5_000;

/** The node has one shard, so it has begun what was sent earlier by the time it has stored two records. */
async function settle() {
  for (const value of ['one', 'two']) await producer.send({ topic: 'unrelated', value });
}

async function recreate(name: string) {
  await client.admin().deleteTopic(name);
  return client.admin().createTopic(name);
}

type Read = (user: User, topic: { name: string; id: TopicId }, offset: number, bytesMin: number) => Promise<string>;

/** Each reads two partitions, and describes the errors and the size of the records. */
const FETCHES: Record<string, Read> = {
  async Kafka(user, { name }, fetchOffset, minBytes) {
    const positions = [0, 1].map((partition) => ({ partition, fetchOffset }));
    const { parts } = await fetched(await user.kafka(), name, positions, { minBytes, maxWaitMs: WAIT_MS });
    const bytes = parts.reduce((sum, { records }) => sum + (records?.length ?? 0), 0);
    return `${bytes} bytes: ${parts.map(({ errorCode }) => errorName(errorCode))}`;
  },
  async native(user, { id: topic }, offset, bytesMin) {
    const { parts } = await (await user.native()).call({
      ...{ call: 'fetch', session: 0, drop: [], bytesMin, bytesMax: MIB, waitMs: WAIT_MS },
      add: [0, 1].map((index) => ({
        topic,
        partition: id<PartitionIndex>(index),
        offset: id<Offset>(offset),
        bytesMax: MIB,
      })),
    });
    return `${parts.reduce((sum, { bytes }) => sum + bytes.length, 0)} bytes: ${parts.map(({ fault }) => fault?.code)}`;
  },
};

const DENIED = /TOPIC_AUTHORIZATION_FAILED|TOPIC_DENIED/;
const TOPIC_CHANGES: [string, (user: User, topic: string) => Promise<unknown>, RegExp][] = [
  ['a removed rule', (user, topic) => revocations['a removed rule'](user, `read topic ${topic}`), DENIED],
  ['a deny rule', (user, topic) => revocations['a deny rule'](user, `read topic ${topic}`), DENIED],
  ['a ban', revocations['a ban'], /NOT_LEADER_OR_FOLLOWER|UNAVAILABLE|BANNED/],
  ['a topic mode', (_, topic) => access.setTopicMode(topic, 'write-only'), DENIED],
  ['a recreated topic', (_, topic) => recreate(topic), /UNKNOWN_(TOPIC|PARTITION)/],
];

async function readerOfNewTopic() {
  const topic = await client.admin().createTopic(newName(), { partitions: 2 });
  await producer.sendBatch([0, 1].map((partition) => ({ topic: topic.name, partition, value: 'old' })));
  const user = await userWith(`read topic ${topic.name}`);
  await Promise.all([user.kafka(), user.native()]);
  return { topic: { name: topic.name, id: id<TopicId>(topic.id) }, user };
}

async function fill(topic: string) {
  for (const value of ['x'.repeat(BYTES_MIN), 'new'])
    await admin.http(`POST /topics/${topic}/messages`, { messages: [{ partition: 0, value }] });
}

for (const [what, change, error] of TOPIC_CHANGES) {
  for (const [protocol, read] of Object.entries(FETCHES))
    for (const [cause, offset, bytesMin] of [
      ['a record', 1, 1],
      ['its minimum size', 0, BYTES_MIN],
    ] as const)
      test.serial(`a ${protocol} fetch that waits for ${cause} gets no records after ${what}`, async (t) => {
        const { topic, user } = await readerOfNewTopic();
        const outcome = read(user, topic, offset, bytesMin);
        await settle();
        await change(user, topic.name);
        await fill(topic.name);
        t.regex(await outcome, /^0 bytes/);
        t.regex(await outcome, error);
      });

  test.serial(`an HTTP read that waits gets no messages after ${what}`, async (t) => {
    const { topic, user } = await readerOfNewTopic();
    const response = user.http.attempt(`GET /topics/${topic.name}/messages?order=oldest&offset=1&waitMs=${WAIT_MS}`);
    // A second read does all that the first does before it waits, and more.
    await user.http(`GET /topics/${topic.name}/messages`);
    await settle();
    await change(user, topic.name);
    await fill(topic.name);
    t.regex((await response).body.error.code, error);
  });
}

test.serial('the next fetch of a session reports a right that was lost on an idle partition', async (t) => {
  const { topic, user } = await readerOfNewTopic();
  const wire = await user.kafka();
  const { sessionId } = await fetched(wire, topic.name, [{ partition: 0, fetchOffset: 1 }], { sessionEpoch: 0 });
  await revocations['a removed rule'](user, `read topic ${topic.name}`);
  const { parts } = await fetched(wire, topic.name, [], { sessionId, sessionEpoch: 1 });
  t.like(parts, [{ errorCode: errors.TOPIC_AUTHORIZATION_FAILED }]);
});

/** The user's member waits in the given call for the administrator's, which `proceed` lets go on. */
async function waitingMember(call: string) {
  const group = newName();
  const user = await userWith(`read group ${group}`);
  const wire = await user.kafka();
  const first = await member(kafka, group, 'orders');
  const { memberId = '' } = (await wire.request(joinGroup, 5, joinRequest(group, 'orders'))) ?? {};
  const joining = wire.request(joinGroup, 5, joinRequest(group, 'orders', { memberId }));
  await until(async () => (await client.admin().describeGroup(group)).members.length === 2);
  const rejoin = () => kafka.request(joinGroup, 3, joinRequest(group, 'orders', { memberId: first.memberId }));
  if (call === 'JoinGroup') return { group, user, memberId, response: joining, proceed: rejoin };
  await rejoin();
  const sync = syncRequest(group, memberId, (await joining)?.generationId ?? -1);
  const response = wire.request(syncGroup, 3, sync);
  await settle();
  const proceed = () => kafka.request(syncGroup, 3, { ...sync, memberId: first.memberId });
  return { group, user, memberId, response, proceed };
}

for (const call of ['JoinGroup', 'SyncGroup']) {
  for (const [what, revoke] of Object.entries(revocations))
    test.serial(`a waiting ${call} is refused after ${what}`, async (t) => {
      const { group, user, response, proceed } = await waitingMember(call);
      await revoke(user, `read group ${group}`);
      t.like(await proceed(), { errorCode: errors.NONE });
      const expected = what === 'a ban' ? /COORDINATOR/ : /GROUP_AUTHORIZATION_FAILED/;
      t.regex(errorName((await response)?.errorCode), expected);
    });

  test.serial(`a waiting ${call} is refused once its member is removed`, async (t) => {
    const { group, memberId, response } = await waitingMember(call);
    await kafka.request(leaveGroup, 3, { groupId: group, memberId: '', members: [{ memberId }] });
    t.is(errorName((await response)?.errorCode), 'UNKNOWN_MEMBER_ID');
  });
}

async function waitingHeartbeat() {
  const topic = await client.admin().createTopic(newName());
  const group = topic.name;
  const user = await userWith(`read group ${group}`, `read topic ${topic.name}`);
  const own = await user.native();
  const heartbeat = { call: 'heartbeat', group, member: 'a-member', waitMs: WAIT_MS } as const;
  const { epoch } = await own.call({ ...heartbeat, epoch: 0, topics: [topic.name], sessionMs: 600_000 });
  const reply = own.call({ ...heartbeat, epoch }).catch(({ code }) => code);
  await settle();
  return { topic, group, user, heartbeat, reply };
}

for (const what of ['a removed rule', 'a deny rule'] as const)
  test.serial(`a waiting heartbeat gets no assignment after ${what}`, async (t) => {
    const { topic, group, user, reply } = await waitingHeartbeat();
    await revocations[what](user, `read group ${group}`);
    await client.admin().alterTopic(topic.name, { partitions: 2 });
    t.is(await reply, 'GROUP_DENIED');
  });

test.serial('a waiting heartbeat takes away the partitions of a topic that is recreated', async (t) => {
  const { topic, reply } = await waitingHeartbeat();
  await recreate(topic.name);
  t.deepEqual((await reply).assignment, []);
});

test.serial('a waiting heartbeat is refused once its member is removed', async (t) => {
  const { group, heartbeat, reply } = await waitingHeartbeat();
  await kafka.request(leaveGroup, 3, { groupId: group, memberId: '', members: [{ memberId: heartbeat.member }] });
  t.is(await reply, 'FENCED_MEMBER');
});
