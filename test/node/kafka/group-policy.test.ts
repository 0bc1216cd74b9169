/** The migration policy decides whether a non-empty group may switch between the classic and KIP-848 protocols. */
import test, { type ExecutionContext } from 'ava';
import { consumerGroupHeartbeat } from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { heartbeat } from '../../../src/protocols/kafka/calls/heartbeat.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { leaveGroup } from '../../../src/protocols/kafka/calls/leave-group.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { readAssignment, writeAssignment } from '../../../src/protocols/kafka/subscription.ts';
import { heartbeatRequest, joinRequest, newGroup } from '../../support/kafka/group-requests.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { startNode } from '../../support/start.ts';

type Policy = 'bidirectional' | 'upgrade' | 'downgrade' | 'disabled';

async function connected(t: ExecutionContext, policy: Policy): Promise<Wire> {
  const node = await startNode({ engine: 'memory', 'groups.initialRebalanceMs': 0, 'groups.migration': policy });
  const client = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => {
    client.end();
    return node.stop();
  });
  return client;
}

/** Joins and syncs as a classic-protocol consumer. */
async function classic(by: Wire, groupId: string, topic: string) {
  const {
    memberId = '',
    generationId = -1,
    leader,
  } = (await by.request(joinGroup, 3, joinRequest(groupId, topic))) ?? {};
  const assignment = writeAssignment([{ topic, partitions: [0, 1] }]);
  const assignments = leader === memberId ? [{ memberId, assignment }] : [];
  const request = { ...{ groupId, memberId, generationId }, assignments, protocolType: null, protocolName: null };
  const synced = await by.request(syncGroup, 3, request);
  return { memberId, generationId, errorCode: synced?.errorCode, assignment: synced?.assignment ?? new Uint8Array(0) };
}

async function consumer(by: Wire, groupId: string, topic: string) {
  const asked = heartbeatRequest(groupId, { memberId: 'consumer', subscribedTopicNames: [topic] });
  return (await by.request(consumerGroupHeartbeat, 1, asked))?.errorCode;
}

async function typeOf(by: Wire, groupId: string): Promise<string | undefined> {
  const listed = await by.request(listGroups, 5, { statesFilter: [], typesFilter: [] });
  return listed?.groups.find((one) => one.groupId === groupId)?.groupType;
}

for (const policy of ['bidirectional', 'upgrade', 'downgrade', 'disabled'] as const) {
  const mayUpgrade = policy === 'bidirectional' || policy === 'upgrade';
  const mayDowngrade = policy === 'bidirectional' || policy === 'downgrade';

  test(`${policy}: a classic group ${mayUpgrade ? 'upgrades for' : 'rejects'} a KIP-848 member`, async (t) => {
    const client = await connected(t, policy);
    const topic = await newTopic(client, 2);
    const groupId = newGroup();
    const member = await classic(client, groupId, topic);
    t.is(member.errorCode, errors.NONE);
    t.is(await consumer(client, groupId, topic), mayUpgrade ? errors.NONE : errors.GROUP_ID_NOT_FOUND);
    t.is((await typeOf(client, groupId))?.toLowerCase(), mayUpgrade ? 'consumer' : 'classic');
    if (mayUpgrade) return;
    const { memberId, generationId } = member;
    t.is((await client.request(heartbeat, 3, { groupId, memberId, generationId }))?.errorCode, errors.NONE);
    await client.request(leaveGroup, 3, {
      groupId,
      memberId,
      members: [{ memberId, groupInstanceId: null, reason: null }],
    });
    t.is(await consumer(client, groupId, topic), errors.NONE, 'the policy does not apply to an empty group');
  });

  test(`${policy}: a group left with only classic members ${mayDowngrade ? 'downgrades' : 'keeps its type'}`, async (t) => {
    const client = await connected(t, policy);
    const topic = await newTopic(client, 2);
    const groupId = newGroup();
    t.is(await consumer(client, groupId, topic), errors.NONE);
    const guest = await classic(client, groupId, topic);
    t.is(guest.errorCode, errors.NONE);
    t.is(await typeOf(client, groupId), 'consumer');
    await client.request(
      consumerGroupHeartbeat,
      1,
      heartbeatRequest(groupId, { memberId: 'consumer', memberEpoch: -1 }),
    );
    t.is(await typeOf(client, groupId), mayDowngrade ? 'classic' : 'consumer');
    const { memberId, generationId } = guest;
    const beat = await client.request(heartbeat, 3, { groupId, memberId, generationId });
    t.is(beat?.errorCode, errors.REBALANCE_IN_PROGRESS);
    const again = await client.request(joinGroup, 3, joinRequest(groupId, topic, { memberId }));
    t.is(again?.errorCode, errors.NONE);
    t.is(again?.leader === memberId, mayDowngrade);
    if (mayDowngrade) return;
    const request = { groupId, memberId, generationId: again?.generationId ?? -1 };
    const synced = await client.request(syncGroup, 3, { ...request, assignments: [] });
    t.deepEqual(readAssignment(synced?.assignment ?? new Uint8Array(0)), [{ topic, partitions: [0, 1] }]);
  });
}

test('the policy is reported as group.consumer.migration.policy', async (t) => {
  const client = await connected(t, 'upgrade');
  const configurationKeys = ['group.consumer.migration.policy'];
  const resources = [{ resourceType: 4, resourceName: '1', configurationKeys }];
  const asked = { resources, includeSynonyms: false, includeDocumentation: false };
  const told = (await client.request(describeConfigs, 4, asked))?.results[0]?.configs;
  t.deepEqual(
    told?.map(({ name, value, readOnly }) => [name, value, readOnly]),
    [['group.consumer.migration.policy', 'upgrade', false]],
  );
});
