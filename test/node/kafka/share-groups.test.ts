/** Raw requests for share groups (KIP-932). The Java client is tested by `npm run test:long -- share`. */
import test, { type ExecutionContext } from 'ava';
import fc from 'fast-check';
import { connect } from '../../../src/client/index.ts';
import { alterShareGroupOffsets } from '../../../src/protocols/kafka/calls/alter-share-group-offsets.ts';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { describeShareGroupOffsets } from '../../../src/protocols/kafka/calls/describe-share-group-offsets.ts';
import { listConfigResources } from '../../../src/protocols/kafka/calls/list-config-resources.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { settlementsOf } from '../../../src/protocols/kafka/share/delivery.ts';
import { alter, configValues, operations, resources } from '../../support/kafka/config-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, batch, newTopic } from '../../support/kafka/requests.ts';
import { ShareMember } from '../../support/kafka/share-member.ts';
import { finish, open, write } from '../../support/kafka/transaction-requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';
import { seedOf } from '../../support/seeds.ts';
import { shardsOr } from '../../support/shards.ts';

const own = inProcessNode({ 'topics.partitions': 1, shards: shardsOr(2) });
const RESET = 'share.auto.offset.reset';

/** Fills a topic with three records, and joins the share group of the same name. */
async function join(t: ExecutionContext, groupId: string) {
  const client = await connect({ server: own.node.native });
  await client.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic: groupId, value })));
  await client.close();
  const wire = await own.wire(t);
  const member = new ShareMember(groupId);
  await member.heartbeat(wire);
  return {
    wire,
    member,
    heartbeat: (epoch: number) => member.heartbeat(wire, epoch),
    fetch: (epoch: number, maxWaitMs = 30_000) => member.fetch(wire, epoch, { maxWaitMs }),
    ack: (epoch: number, ...types: number[]) => member.ack(wire, epoch, ...types),
  };
}

/** Joins a group that starts at the beginning of an empty topic of the same name. */
async function joinEmpty(wire: Wire, ...configs: (readonly [string, number, string])[]) {
  const topic = await newTopic(wire);
  await alter(wire, resources.GROUP, topic, [RESET, operations.SET, 'earliest'], ...configs);
  const member = new ShareMember(topic);
  await member.heartbeat(wire);
  return { topic, member };
}

const range = (firstOffset: number, lastOffset: number) => ({ firstOffset, lastOffset, deliveryCount: 1 });

test('a queue with limits cannot be joined', async (t) => {
  await using client = await connect({ server: own.node.native });
  await client.admin().queues.declare('throttled', { topics: 'throttled', settings: { rateMax: 1 } });
  t.is((await new ShareMember('throttled').heartbeat(await own.wire(t)))?.errorCode, errors.GROUP_ID_NOT_FOUND);
});

test('a released record returns with a higher delivery count, and accepted or rejected ones do not', async (t) => {
  const { wire, fetch, ack } = await join(t, 'acks');
  t.is(await alter(wire, resources.GROUP, 'acks', [RESET, operations.SET, 'soon']), errors.INVALID_CONFIG);
  t.is(await alter(wire, resources.GROUP, 'acks', [RESET, operations.SET, 'by_duration:PT1H']), errors.NONE);
  t.like(await configValues(wire, resources.GROUP, 'acks'), { [RESET]: 'by_duration:PT1H' });
  t.is(await ack(1, 1), errors.SHARE_SESSION_NOT_FOUND);
  t.deepEqual(await fetch(0), [{ firstOffset: 0, lastOffset: 2, deliveryCount: 1 }]);
  t.is(await ack(7, 1), errors.INVALID_SHARE_SESSION_EPOCH);
  t.is(await ack(1, 1, 2, 3), errors.NONE);
  t.is(await ack(2, 1), errors.INVALID_RECORD_STATE);
  t.is(await ack(3, 9), errors.INVALID_REQUEST);
  t.deepEqual(await fetch(4), [{ firstOffset: 1, lastOffset: 1, deliveryCount: 2 }]);
});

test('a share group that went on while its topic was emptied gets its records back with the undo', async (t) => {
  await using client = await connect({ server: own.node.native });
  await client.admin().createTopic('emptied', { settings: { engine: 'local' } });
  const { wire, fetch, ack } = await join(t, 'emptied');
  await alter(wire, resources.GROUP, 'emptied', [RESET, operations.SET, 'earliest']);
  await fetch(0);
  await ack(1, 2, 1, 2);
  const { undo } = await client.admin().emptyTopic('emptied');
  await client.producer().send({ topic: 'emptied', value: 'd' });
  t.deepEqual(await fetch(2), [range(3, 3)]);
  await client.admin().undo.apply(undo?.id ?? '');
  t.deepEqual(await fetch(3), [range(0, 0), range(2, 2)]);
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

test('a partition that is added starts at its beginning, and one that the group has not fetched yet does not', async (t) => {
  await using client = await connect({ server: own.node.native });
  const wire = await own.wire(t);
  const topic = await newTopic(wire, 2);
  const member = new ShareMember(topic);
  await member.heartbeat(wire);
  await member.fetch(wire, 0, { maxWaitMs: 0 });
  await client.admin().alterTopic(topic, { partitions: 3 });
  await client.producer().sendBatch([1, 2].map((partition) => ({ topic, partition, value: 'a' })));
  t.deepEqual(await member.fetch(wire, 1, { maxWaitMs: 0, partitions: [1] }), []);
  t.deepEqual(await member.fetch(wire, 2, { partitions: [2] }), [range(0, 0)]);
});

test('after crashes, a member gets a last attempt only while it holds no record of any partition', async (t) => {
  await using client = await connect({ server: own.node.native });
  const wire = await own.wire(t);
  const topic = await newTopic(wire, 3);
  const limit = ['share.delivery.count.limit', operations.SET, '2'] as const;
  await alter(wire, resources.GROUP, topic, [RESET, operations.SET, 'earliest'], limit);
  await client.producer().sendBatch([0, 1, 1, 2, 2].map((partition) => ({ topic, partition, value: 'a' })));
  const member = new ShareMember(topic);
  await member.heartbeat(wire);
  const last = (offset: number) => ({ ...range(offset, offset), deliveryCount: 2 });
  const fetch = (partition: number, maxWaitMs = 30_000) =>
    member.fetch(wire, 0, { maxWaitMs, partitions: [partition] });
  for (const partition of [1, 2]) {
    await fetch(partition);
    await member.ack(wire, -1);
  }
  t.deepEqual(await fetch(0), [range(0, 0)]);
  t.deepEqual(await fetch(1), [], 'the member holds a new record');
  await client.producer().send({ topic, partition: 0, value: 'b' });
  t.deepEqual(await fetch(0, 0), [], 'new records must not keep the last attempt waiting');
  t.is(await member.ack(wire, 1, 1), errors.NONE);
  t.deepEqual(await fetch(1), [last(0)]);
  t.deepEqual(await fetch(2), [], 'the member holds a last attempt');
  t.deepEqual(await fetch(0, 1_500), [], 'the pause lasts as long as that attempt');
  await fetch(1, 0);
  await member.ack(wire, -1);
  t.deepEqual(await fetch(0), [range(1, 1)], 'the pause ends');
});

test('a member may acknowledge, and close its session, on other connections than it fetches on', async (t) => {
  const { wire, member, fetch } = await join(t, 'connections');
  await alter(wire, resources.GROUP, 'connections', [RESET, operations.SET, 'earliest']);
  t.deepEqual(await fetch(0), [range(0, 2)]);
  t.is(await member.ack(await own.wire(t), 1, 1), errors.NONE);
  t.deepEqual(await fetch(2, 0), []);
  t.is(await member.ack(await own.wire(t), -1), errors.NONE);
  t.is(await member.ack(wire, 3), errors.SHARE_SESSION_NOT_FOUND);
  t.deepEqual(await fetch(0), [{ ...range(1, 2), deliveryCount: 2 }]);
});

test('the acknowledgements of a member that has lost its session still take effect', async (t) => {
  const { wire, member, fetch } = await join(t, 'lost');
  await alter(wire, resources.GROUP, 'lost', [RESET, operations.SET, 'earliest']);
  t.deepEqual(await fetch(0), [range(0, 2)]);
  // Closing a session without the partition leaves the member its leases.
  await member.fetch(wire, 0, { partitions: [], maxWaitMs: 0 });
  await member.ack(wire, -1);
  t.is(await member.ack(wire, 1, 1, 2), errors.SHARE_SESSION_NOT_FOUND);
  t.deepEqual(await fetch(0), [{ ...range(1, 1), deliveryCount: 2 }]);
});

test('only the first batch of a ShareFetch may exceed MaxBytes, and batches are acquired whole', async (t) => {
  const wire = await own.wire(t);
  const { topic, member } = await joinEmpty(wire);
  const pair = batch({ values: ['x'.repeat(500), 'y'.repeat(500)] });
  for (let count = 0; count < 5; count++) await append(wire, topic, pair);
  t.deepEqual(await member.fetch(wire, 0, { maxBytes: 1 }), [range(0, 1)]);
  t.deepEqual(await member.fetch(wire, 1, { maxBytes: 2 * pair.length - 1 }), [range(2, 3)]);
  t.deepEqual(await member.fetch(wire, 2, { maxBytes: 2 * pair.length }), [range(4, 7)]);
});

test('the configs for renewals and for copying dead letters accept only true', async (t) => {
  const wire = await own.wire(t);
  for (const name of ['share.renew.acknowledge.enable', 'errors.deadletterqueue.copy.record.enable']) {
    const set = (value: string) => alter(wire, resources.GROUP, 'switches', [name, operations.SET, value]);
    t.deepEqual([await set('true'), await set('false')], [errors.NONE, errors.INVALID_CONFIG]);
    t.like(await configValues(wire, resources.GROUP, 'switches'), { [name]: 'true' });
  }
});

test('a share group reads open and aborted transactions unless it is set to read_committed', async (t) => {
  const wire = await own.wire(t);
  const { topic, member: dirty } = await joinEmpty(wire);
  const clean = new ShareMember('clean', topic);
  const level = 'share.isolation.level';
  t.is(await alter(wire, resources.GROUP, 'clean', [level, operations.SET, 'dirty']), errors.INVALID_CONFIG);
  const configs = [[level, operations.SET, 'read_committed'] as const, [RESET, operations.SET, 'earliest'] as const];
  await alter(wire, resources.GROUP, 'clean', ...configs);
  const listed = await wire.request(listConfigResources, 1, { resourceTypes: [resources.GROUP] });
  t.true(listed?.configResources.some(({ resourceName }) => resourceName === 'clean'));
  await clean.heartbeat(wire);
  t.like(await configValues(wire, resources.GROUP, topic), { [level]: 'read_uncommitted' });
  t.like(await configValues(wire, resources.GROUP, 'clean'), { [level]: 'read_committed' });

  const writer = await open(wire);
  await write(wire, topic, writer, 0, ['open']);
  t.deepEqual(await dirty.fetch(wire, 0), [range(0, 0)]);
  const waiting = dirty.fetch(await own.wire(t), 1);
  await write(wire, topic, writer, 1, ['awaited']);
  t.deepEqual(await waiting, [range(1, 1)]);
  await write(wire, topic, writer, 2, ['aborted']);
  t.deepEqual(await clean.fetch(wire, 0, { maxWaitMs: 0 }), []);
  await finish(wire, writer, false);
  const { baseOffset = -1 } = (await append(wire, topic, batch())) ?? {};
  t.deepEqual(await clean.fetch(wire, 1), [range(baseOffset, baseOffset)]);
  t.deepEqual((await dirty.fetch(wire, 2))?.[0], range(2, 2));
});

test('a queue that a native client created reads committed records for share consumers too', async (t) => {
  const wire = await own.wire(t);
  const topic = await newTopic(wire);
  const client = await connect({ server: own.node.native });
  await client.admin().queues.declare(topic, { topics: topic });
  await client.close();
  await new ShareMember(topic).heartbeat(wire);
  t.like(await configValues(wire, resources.GROUP, topic), { 'share.isolation.level': 'read_committed' });
});

test('acknowledgement batches convert to ranges that give each offset its action', (t) => {
  for (const types of fc.sample(fc.array(fc.nat(4), { minLength: 1 }), { seed: seedOf(1) })) {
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
