/** Raw requests for share groups (KIP-932). The Java client is tested by `npm run test:share`. */
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { connect } from '../../../src/client/index.ts';
import { alterShareGroupOffsets } from '../../../src/protocols/kafka/calls/alter-share-group-offsets.ts';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { describeShareGroupOffsets } from '../../../src/protocols/kafka/calls/describe-share-group-offsets.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { shareAcknowledge } from '../../../src/protocols/kafka/calls/share-acknowledge.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { settlementsOf } from '../../../src/protocols/kafka/share/delivery.ts';
import { alter, configValues, operations, resources } from '../../support/kafka/config-requests.ts';
import { inProcessNode } from './own-node.ts';

const own = inProcessNode({ 'topics.partitions': 1 });
const RESET = 'share.auto.offset.reset';

/** Fills a topic with three records, and joins the share group of the same name. */
async function join(t: ExecutionContext, groupId: string) {
  const client = await connect({ server: own.node.native });
  await client.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic: groupId, value })));
  await client.close();
  const wire = await own.wire(t);
  const member = { groupId, memberId: 'member', isRenewAck: false };
  const heartbeat = (memberEpoch: number) =>
    wire.request(shareGroupHeartbeat, 1, { ...member, memberEpoch, rackId: null, subscribedTopicNames: [groupId] });
  const topicId = (await heartbeat(0))?.assignment?.topicPartitions[0]?.topicId ?? '';
  const topics = (acknowledgeTypes: number[]) => {
    const batch = { firstOffset: 0, lastOffset: acknowledgeTypes.length - 1, acknowledgeTypes };
    return [
      { topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches: batch.lastOffset < 0 ? [] : [batch] }] },
    ];
  };
  const limits = {
    minBytes: 1,
    maxBytes: 1e6,
    maxRecords: 10,
    batchSize: 10,
    shareAcquireMode: 0,
    forgottenTopicsData: [],
  };
  return {
    wire,
    heartbeat,
    fetch: async (shareSessionEpoch: number, maxWaitMs = 30_000) =>
      (await wire.request(shareFetch, 2, { ...member, ...limits, maxWaitMs, shareSessionEpoch, topics: topics([]) }))
        ?.responses[0]?.partitions[0]?.acquiredRecords,
    ack: async (shareSessionEpoch: number, ...types: number[]) => {
      const response = await wire.request(shareAcknowledge, 2, { ...member, shareSessionEpoch, topics: topics(types) });
      return response?.errorCode || response?.responses[0]?.partitions[0]?.errorCode;
    },
  };
}

test('a released record returns with a higher delivery count, and accepted or rejected ones do not', async (t) => {
  const { wire, fetch, ack } = await join(t, 'acks');
  t.is(await alter(wire, resources.GROUP, 'acks', [RESET, operations.SET, 'soon']), errors.INVALID_CONFIG);
  t.is(await alter(wire, resources.GROUP, 'acks', [RESET, operations.SET, 'by_duration:PT1H']), errors.NONE);
  t.like(await configValues(wire, resources.GROUP, 'acks'), { [RESET]: 'by_duration:PT3600S' });
  t.is(await ack(1, 1), errors.SHARE_SESSION_NOT_FOUND);
  t.deepEqual(await fetch(0), [{ firstOffset: 0, lastOffset: 2, deliveryCount: 1 }]);
  t.is(await ack(7, 1), errors.INVALID_SHARE_SESSION_EPOCH);
  t.is(await ack(1, 1, 2, 3), errors.NONE);
  t.is(await ack(2, 1), errors.INVALID_RECORD_STATE);
  t.is(await ack(3, 9), errors.INVALID_REQUEST);
  t.deepEqual(await fetch(4), [{ firstOffset: 1, lastOffset: 1, deliveryCount: 2 }]);
});

test('a share group starts at the end, and can be reset and deleted only when it is empty', async (t) => {
  const groupId = 'admin';
  const { wire, fetch, heartbeat } = await join(t, groupId);
  const offsets = async () =>
    (await wire.request(describeShareGroupOffsets, 1, { groups: [{ groupId, topics: null }] }))?.groups[0]?.topics[0]
      ?.partitions[0];
  const reset = () =>
    wire.request(alterShareGroupOffsets, 0, {
      groupId,
      topics: [{ topicName: groupId, partitions: [{ partitionIndex: 0, startOffset: 1 }] }],
    });
  const remove = async () => (await wire.request(deleteGroups, 2, { groupsNames: [groupId] }))?.results[0]?.errorCode;
  t.deepEqual(await fetch(0, 0), []);
  t.like(await offsets(), { startOffset: 3, lag: 0 });
  t.deepEqual([(await reset())?.errorCode, await remove()], [errors.NON_EMPTY_GROUP, errors.NON_EMPTY_GROUP]);
  t.is((await heartbeat(9))?.errorCode, errors.FENCED_MEMBER_EPOCH);
  await heartbeat(-1);
  t.is((await heartbeat(1))?.errorCode, errors.UNKNOWN_MEMBER_ID);
  t.like(await wire.request(listGroups, 5, { statesFilter: ['Empty'], typesFilter: ['Share'] }), {
    groups: [{ groupId }],
  });
  await reset();
  t.like(await offsets(), { startOffset: 1, lag: 2 });
  t.deepEqual([await remove(), await remove(), await offsets()], [errors.NONE, errors.GROUP_ID_NOT_FOUND, undefined]);
});

test('acknowledgement batches convert to ranges that give each offset its action', (t) => {
  for (const types of fc.sample(fc.array(fc.nat(4), { minLength: 1 }), { seed: 1 })) {
    const ranges = settlementsOf([{ firstOffset: 0, lastOffset: types.length - 1, acknowledgeTypes: types }]);
    const actions = types.map(
      (_, offset) => ranges.ok && ranges.value.find(({ first, last }) => first <= offset && offset <= last)?.action,
    );
    t.deepEqual(
      actions,
      types.map((type) => ['ack', 'ack', 'nack', 'reject', 'extend'][type]),
    );
  }
});
