/** TxnOffsetCommit on behalf of group members, with the error codes of Apache Kafka 4.4. */
import test from 'ava';
import { consumerGroupHeartbeat } from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { txnOffsetCommit } from '../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { commitRequest, heartbeatRequest, joinRequest, newGroup } from '../../support/kafka/group-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import { open } from '../../support/kafka/transaction-requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';

const { wire } = inProcessNode({ 'groups.initialRebalanceMs': 0 });

interface Member {
  readonly groupId: string;
  readonly memberId: string;
}
/** Initializes a producer and returns a function that sends TxnOffsetCommit for a member. */
async function committer(by: Wire, name: string) {
  const { id: transactionalId, producerId, producerEpoch } = await open(by);
  const described = await by.request(metadata, 12, { topics: [{ topicId: NO_UUID, name }] });
  const topicId = described?.topics[0]?.topicId ?? '';
  return async (member: Member, generationIdOrMemberEpoch: number, version = 5) => {
    const asked = commitRequest(name, 5, { ...member, generationIdOrMemberEpoch });
    const topics = asked.topics.map((topic) => ({ ...topic, topicId }));
    const who = { transactionalId, producerId, producerEpoch };
    const answer = await by.request(txnOffsetCommit, version, { ...asked, ...who, topics });
    return answer?.topics[0]?.partitions[0]?.errorCode;
  };
}

test('a stale member epoch is reported as the non-fatal ILLEGAL_GENERATION before v6', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const commit = await committer(client, topic);
  const one = { groupId: newGroup(), memberId: 'one' };
  const heartbeat = (more: object) => client.request(consumerGroupHeartbeat, 1, heartbeatRequest(one.groupId, more));
  const epoch = (await heartbeat({ ...one, subscribedTopicNames: [topic] }))?.memberEpoch ?? -1;
  t.is(await commit(one, epoch), errors.NONE);
  await heartbeat({ ...one, memberEpoch: epoch, subscribedTopicNames: [topic, 'another'] });
  for (const version of [5, 6]) {
    const isOld = version < 6;
    const wrong = isOld ? errors.ILLEGAL_GENERATION : errors.STALE_MEMBER_EPOCH;
    t.is(await commit(one, epoch - 1, version), wrong, `${version}`);
    t.is(await commit(one, epoch, version), errors.NONE, 'the member has owned the partitions since that epoch');
    t.is(await commit(one, epoch + 1, version), errors.NONE);
    t.is(await commit(one, epoch + 2, version), wrong);
    t.is(await commit({ ...one, memberId: 'nobody' }, epoch, version), errors.UNKNOWN_MEMBER_ID);
    t.is(await commit({ ...one, groupId: newGroup() }, epoch, version), errors.UNKNOWN_MEMBER_ID);
  }
});

test('a member that awaits its assignment can commit only in a transaction', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client, 2);
  const commit = await committer(client, topic);
  const groupId = newGroup();
  const { memberId = '', generationId = -1 } = (await client.request(joinGroup, 3, joinRequest(groupId, topic))) ?? {};
  const plain = commitRequest(topic, 5, { groupId, memberId, generationIdOrMemberEpoch: generationId });
  const refused = await client.request(offsetCommit, 8, plain);
  t.is(refused?.topics[0]?.partitions[0]?.errorCode, errors.REBALANCE_IN_PROGRESS);
  t.is(await commit({ groupId, memberId }, generationId), errors.NONE);
  t.is(await commit({ groupId, memberId }, generationId - 1), errors.ILLEGAL_GENERATION);
});
