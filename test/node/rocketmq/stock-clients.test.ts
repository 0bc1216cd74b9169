/** What RocketMQ's own clients and tools rely on beyond sending and receiving, as single requests against one node. */
import { connect as connectHttp2 } from 'node:http2';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { alterClientQuotas } from '../../../src/protocols/kafka/calls/alter-client-quotas.ts';
import { deleteGroups } from '../../../src/protocols/kafka/calls/delete-groups.ts';
import { describeGroups } from '../../../src/protocols/kafka/calls/describe-groups.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetDelete } from '../../../src/protocols/kafka/calls/offset-delete.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import type { Command } from '../../../src/protocols/rocketmq/frame.ts';
import { CODE, type GrpcRequest } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { GrpcCall } from '../../support/rocketmq/grpc.ts';
import { bodiesOf, type Header, messagesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const grpcPort = await freePorts();
const vipPort = await freePorts(3);
const node = await startNode({
  engine: 'memory',
  'rocketmq.port': vipPort + 2,
  'rocketmq.vipPort': vipPort,
  'rocketmq.grpcPort': grpcPort,
  'rocketmq.delayLevels': '10ms 1h',
  'topics.partitions': 1,
});
const open = () => Remoting.open(portOf(node));
const wire = await open();
const native = await connect({ server: `127.0.0.1:${node.native.port}` });
const admin = native.admin();
const http2 = connectHttp2(`http://127.0.0.1:${grpcPort}`);

test.after.always(async () => {
  http2.destroy();
  await native.close();
  await node.stop();
});

const json = ({ body }: Command) => JSON.parse(String(body));
const update = (topic: string, queues: number, more: Header = {}) =>
  wire.request(17, { topic, readQueueNums: queues, writeQueueNums: queues, ...more });
const physicalOf = (msgId = ''): string => String(BigInt(`0x${msgId.slice(16)}`));

/** Null if the broker leaves the choice to the client. */
async function startOf(topic: string, queueId: number, more: Header = {}): Promise<number | null> {
  const { code, fields } = await wire.request(14, { consumerGroup: topic, topic, queueId, ...more });
  return code === 22 ? null : fields.count('offset');
}

/** A topic whose first queue has two messages from last year. */
async function oldTopic(topic: string): Promise<void> {
  await admin.createTopic(topic, { partitions: 2, settings: { retentionMs: -1 } });
  const timestamp = Date.now() - 365 * 24 * 3_600_000;
  for (const partition of [0, 0, 1]) await native.producer().send({ topic, partition, value: 'old', timestamp });
}

async function receive(name: string, more: GrpcRequest<'ReceiveMessage'> = {}) {
  const call = new GrpcCall(http2, 'ReceiveMessage');
  call.write({ group: { name }, queue: { topic: { name } }, batchSize: 16, invisibleMs: 600_000, ...more });
  const responses = await call.all();
  return { responses, bodies: responses.flatMap(({ message }) => (message ? String(message.body) : [])).join('') };
}

test('a new group starts at the first message of a recent queue', async (t) => {
  await wire.send('recent', 'first');
  t.is(await startOf('recent', 0, { setZeroIfNotFound: false }), null);
  t.is(await startOf('recent', 0), 0);
  await wire.join('recent', 'a');
  t.is(await startOf('recent', 0), 0);
});

test('on an old topic a new group starts where it joined, and reads added queues from their beginning', async (t) => {
  const topic = 'old';
  await oldTopic(topic);
  t.is(await startOf(topic, 0), null);
  await wire.join(topic, 'a');
  await wire.send(topic, 'after the start');
  t.deepEqual([await startOf(topic, 0), await startOf(topic, 1)], [2, 1]);
  await update(topic, 3);
  await until(async () => (await wire.send(topic, 'added', {}, { e: 2 })).code === 0);
  t.is(await startOf(topic, 2), 0);
});

test('a POP group that starts at the end reads added queues from their beginning', async (t) => {
  const topic = 'old-popped';
  await oldTopic(topic);
  t.is((await wire.pop(topic, { initMode: 1, pollTime: 0 })).code, 210);
  await update(topic, 3);
  await until(async () => (await wire.send(topic, 'added', {}, { e: 2 })).code === 0);
  t.deepEqual(bodiesOf(await (await open()).pop(topic, { initMode: 1 })), ['added']);
});

test('zero and negative numbers mean what they mean to RocketMQ', async (t) => {
  const topic = 'lenient';
  await wire.send(topic, 'x');
  t.deepEqual(bodiesOf(await wire.pull(topic, 0, { maxMsgNums: 0, sysFlag: 5, commitOffset: -1 })), ['x']);
  t.deepEqual(bodiesOf(await wire.pop(topic, { maxMsgNums: 0 })), ['x']);
  t.is((await wire.pull(topic, -1)).code, 21);
  t.is((await wire.request(15, { consumerGroup: topic, topic, queueId: 0, commitOffset: -1 })).code, 0);
  t.deepEqual(bodiesOf(await wire.pull(topic, 0, { subscription: `${'t'.repeat(20_000)} || *`, sysFlag: 4 })), []);
  t.is((await update(topic, 0)).code, 0);
  t.is((await wire.pop(topic, { pollTime: 1 })).code, 210);
  t.is((await wire.send(topic, 'x', {}, { e: -1 })).code, 16);
});

test('topic attributes are applied, listed and removed', async (t) => {
  const topic = 'attributes';
  await update(topic, 1, { attributes: '+message.type=FIFO,+cleanup.policy=COMPACTION,+reserve.time=2' });
  t.like((await admin.describeTopic(topic)).topic.settings, { retentionMs: -1 });
  await update(topic, 1, { attributes: '-cleanup.policy,+queue.type=SimpleCQ' });
  t.like((await admin.describeTopic(topic)).topic.settings, { retentionMs: 7_200_000 });
  t.deepEqual(json(await wire.request(351, { topic })).attributes, {
    'message.type': 'FIFO',
    'queue.type': 'SimpleCQ',
    'reserve.time': '2',
  });
  for (const attributes of ['+colour=red', '+message.type', 'message.type=FIFO', '+reserve.time=x'])
    t.is((await update(topic, 1, { attributes })).code, 29, attributes);
});

test('names may have a bar, and send responses switch tracing on', async (t) => {
  for (const body of 'ab') t.is((await wire.send('a|b%c', body)).fields.text('TRACE_ON'), 'true');
  t.like(messagesOf(await wire.pull('a|b%c')), [{ topic: 'a|b%c' }, { body: 'b' }]);
});

test('routes and message ids name the main port also on the VIP channel', async (t) => {
  const vip = await Remoting.open(vipPort);
  t.is(json(await vip.request(106)).brokerAddrTable.callboard.brokerAddrs[0], `127.0.0.1:${vipPort + 2}`);
  t.is(Number.parseInt((await vip.send('vip', 'x')).fields.text('msgId').slice(8, 16), 16), vipPort + 2);
});

test('a delayed message keeps its level, and can be looked up while it waits', async (t) => {
  const topic = 'levels';
  const sent = [await wire.send(topic, 'one', { DELAY: '2' }), await wire.send(topic, 'two', { DELAY: '2' })];
  const offset = physicalOf(sent[1]?.fields.text('msgId'));
  t.like(messagesOf(await wire.request(33, { offset })), [{ body: 'two', physical: offset }]);
  t.is((await wire.request(33, { offset: String(BigInt(offset) + 9n) })).code, 22);
  await wire.send(topic, 'due', { DELAY: '1' });
  t.is(messagesOf(await wire.pull(topic))[0]?.properties.get('DELAY'), '1');
});

test('a lookup by key returns the newest matches', async (t) => {
  const topic = 'newest';
  // Sends that wait for the topic's first lookup can be overtaken.
  for (const body of ['creates the topic', 'looks it up']) await wire.send(topic, body);
  const numbers = Array.from({ length: 150 }, (_, index) => String(index));
  await Promise.all(numbers.map((body) => wire.send(topic, body, { KEYS: `all ${Number(body) < 70 ? 'early' : ''}` })));
  for (const maxNum of [1, 7, 64])
    for (const [key, count] of Object.entries({ all: 150, early: 70 })) {
      const found = await wire.request(12, { topic, key, maxNum, beginTimestamp: 0, endTimestamp: 2 ** 52 });
      t.deepEqual(bodiesOf(found), numbers.slice(count - maxNum, count));
    }
});

test('the newest filter of a group applies to all its members, until they leave', async (t) => {
  const topic = 'rolling';
  const [older, newer] = [await open(), await open()];
  for (const tag of 'AB') await wire.send(topic, tag, { TAGS: tag });
  const pulled = async (): Promise<string> => bodiesOf(await older.pull(topic, 0, { sysFlag: 0 })).join('');
  await older.join(topic, 'older', 'A');
  t.is(await pulled(), 'A');
  t.is((await newer.join(topic, 'newer', 'A || B')).code, 0);
  await older.join(topic, 'older', 'A');
  t.is(await pulled(), 'AB');
  newer.socket.destroy();
  await until(async () => (await pulled()) === 'A');
  t.deepEqual(bodiesOf(await wire.pull(topic, 0, { sysFlag: 0 })), ['A'], 'also on a connection without heartbeats');
});

test('the newest filter also applies to POP consumers', async (t) => {
  const topic = 'rolling-pops';
  const [older, newer] = [await open(), await open()];
  await update(topic, 1);
  await older.pop(topic, { exp: 'A', pollTime: 0 });
  await newer.pop(topic, { exp: 'A || B', pollTime: 0 });
  await wire.send(topic, 'B', { TAGS: 'B' });
  t.deepEqual(bodiesOf(await older.pop(topic, { exp: 'A' })), ['B']);
});

test('a receive without a timeout waits, and every response ends with the delivery time', async (t) => {
  await update('waits', 1);
  t.like((await receive('waits', { waitMs: 1 })).responses, [{ status: { code: CODE.messageNotFound } }]);
  const receiving = receive('waits');
  await wire.pull('waits', 0, { suspendTimeoutMillis: 200 });
  await wire.send('waits', 'x');
  const { responses, bodies } = await receiving;
  t.is(bodies, 'x');
  t.true((responses.at(-1)?.deliveredAt ?? 0) > 0);
});

test('a group can become FIFO, and then gets the same messages for the same attempt id', async (t) => {
  const topic = 'reordered';
  await update(topic, 3);
  for (const body of 'abcd') await wire.send(topic, body, { __SHARDINGKEY: 'key' });
  const first = await receive(topic, { batchSize: 1 });
  await wire.request(200, {}, { groupName: topic, consumeMessageOrderly: true });
  t.is((await receive(topic, { waitMs: 1 })).bodies, '', 'the first message is still leased');
  const extraInfo = first.responses[1]?.message?.system?.receiptHandle ?? '';
  t.is((await wire.request(200_051, { consumerGroup: topic, topic, extraInfo })).code, 0);
  t.is((await receive(topic, { attemptId: 'one' })).bodies, 'bcd');
  t.is((await receive(topic, { attemptId: 'two', waitMs: 1 })).bodies, '');
  await wire.send(topic, 'z', { __SHARDINGKEY: 'other' }, { e: 1 });
  const again = await receive(topic, { attemptId: 'one', invisibleMs: 1 });
  t.is(again.bodies, 'bcd');
  t.is(again.responses[1]?.message?.system?.deliveryAttempt, 1);
  const singles = [await receive(topic, { batchSize: 1 }), await receive(topic, { batchSize: 1 })];
  t.deepEqual(singles.map(({ bodies }) => bodies).sort(), ['b', 'z']);
  t.is(
    (await receive(topic, { waitMs: 20 })).bodies,
    '',
    'the rest of an expired batch waits behind its first message',
  );
});

test('a FIFO receive gets all waiting messages of a key, also those that were not read yet', async (t) => {
  const topic = 'runs';
  await update(topic, 1);
  await wire.request(200, {}, { groupName: topic, consumeMessageOrderly: true });
  await receive(topic, { waitMs: 1 });
  for (const body of 'abcdefgh') await wire.send(topic, body, { __SHARDINGKEY: 'key' });
  t.is((await receive(topic)).bodies, 'abcdefgh');
});

test("members of both protocols appear in RocketMQ's and Callboard's group requests", async (t) => {
  const group = 'listed';
  const member = await open();
  await update(group, 1);
  await member.join(group, 'remoting');
  const stream = new GrpcCall(http2, 'Telemetry', { 'x-mq-client-id': 'grpc' });
  stream.write({ settings: { subscription: { group: { name: group } } } });
  const members = async () => (await admin.describeGroup(group)).members.map((one) => one.member).sort();
  await until(async () => (await members()).length === 2);
  t.deepEqual(await members(), ['grpc', 'remoting']);
  t.like(
    (await admin.listGroups()).find((one) => one.group === group),
    { members: 2, state: 'stable' },
  );
  t.is(json(await wire.request(203, { consumerGroup: group })).connectionSet.length, 2);
  t.is(await wire.members(group), 'remoting', 'queues are assigned only to remoting members');
  t.true(group in json(await wire.request(201)).subscriptionGroupTable);
  t.deepEqual(json(await wire.request(300, { topic: group })).groupList, [group]);
  await t.throwsAsync(admin.deleteGroup(group), { code: 'GROUP_NOT_EMPTY' });
  const leaving = new GrpcCall(http2, 'NotifyClientTermination', { 'x-mq-client-id': 'grpc' });
  leaving.write({ group: { name: group } });
  await leaving.all();
  t.deepEqual(await members(), ['remoting']);
});

test('a group that only pops is listed with its lag, and can be reset and deleted', async (t) => {
  const group = 'administered';
  await update(group, 2);
  for (const body of 'abc') await wire.send(group, body);
  const extraInfo = (await receive(group, { batchSize: 1 })).responses[1]?.message?.system?.receiptHandle ?? '';
  await wire.request(200_051, { consumerGroup: group, topic: group, extraInfo });
  await wire.send(group, 'd', {}, { e: 1 });
  const listed = async () => (await admin.listGroups()).find((one) => one.group === group);
  const lags = async () =>
    (await admin.describeGroup(group)).partitions.map(({ lag }) => lag !== 'unknown' && lag.messages);
  t.like(await listed(), { state: 'empty' });
  t.like(await admin.resetGroup(group, group, 'end', { dryRun: true }), [{ from: 1, to: 3 }]);
  t.deepEqual(await lags(), [2, 1]);
  const scraped = await (await fetch(`http://127.0.0.1:${node.admin.port}/metrics`)).text();
  t.regex(scraped, /^callboard_group_lag_messages\{group="administered",.* 3$/m);
  await admin.resetGroup(group, group, 'end');
  t.deepEqual(await lags(), [0, 0]);
  t.is((await (await open()).pop(group, { pollTime: 0 })).code, 210);
  await admin.resetGroup(group, group, 'beginning');
  t.deepEqual(bodiesOf(await wire.pop(group, { queueId: 0 })), [...'abc']);
  await admin.deleteGroup(group);
  t.is(await listed(), undefined);
  t.deepEqual(bodiesOf(await wire.pop(group, { queueId: 0 })), [...'abc']);
  await admin.deleteGroup(group);
  await t.throwsAsync(admin.deleteGroup(group), { code: 'UNKNOWN_GROUP' });
});

test("Kafka's admin requests see RocketMQ consumers, and change a group only while it has none", async (t) => {
  const groupId = 'guarded';
  const kafka = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => kafka.end());
  const topics = [
    { name: groupId, topicId: NO_UUID, partitions: [{ partitionIndex: 0, committedOffset: 1, committedMetadata: '' }] },
  ];
  const alter = async () =>
    (await kafka.request(offsetCommit, 8, { groupId, memberId: '', topics }))?.topics[0]?.partitions[0]?.errorCode;
  const drop = async () => (await kafka.request(offsetDelete, 0, { groupId, topics }))?.errorCode;
  const remove = async () => (await kafka.request(deleteGroups, 2, { groupsNames: [groupId] }))?.results[0]?.errorCode;
  const described = async () => (await kafka.request(describeGroups, 4, { groups: [groupId] }))?.groups[0];
  const popped = async () => bodiesOf(await wire.pop(groupId)).join('');
  for (const body of 'ab') await wire.send(groupId, body);
  const member = await open();
  await member.join(groupId, 'live');
  t.is(await popped(), 'ab');
  t.like(await described(), { groupState: 'Stable', protocolType: 'consumer', members: [{ clientId: 'live' }] });
  const listed = (await kafka.request(listGroups, 4, { statesFilter: [], typesFilter: [] }))?.groups.find(
    (one) => one.groupId === groupId,
  );
  t.like(listed, { groupState: 'Stable', protocolType: 'consumer' });
  t.deepEqual(
    [await alter(), await drop(), await remove()],
    [errors.UNKNOWN_MEMBER_ID, errors.NON_EMPTY_GROUP, errors.NON_EMPTY_GROUP],
  );
  member.socket.destroy();
  await until(async () => (await described())?.groupState === 'Empty');
  t.deepEqual([await alter(), await popped()], [errors.NONE, 'b']);
  t.deepEqual([await drop(), await popped()], [errors.NONE, 'ab']);
  t.deepEqual([await remove(), await popped()], [errors.NONE, 'ab']);
});

test('a paused group gets no messages until it is resumed, also from polls that were waiting', async (t) => {
  const group = 'paused';
  await update(group, 1);
  await wire.pop(group, { pollTime: 0 });
  const [pulling, popping] = [wire.pull(group), wire.pop(group)];
  await wire.pull(group, 0, { sysFlag: 4 });
  await admin.limitGroup(group, { paused: true });
  await until(async () => (await wire.pull(group, 0, { sysFlag: 4 })).code === 20);
  await wire.send(group, 'held');
  const held = await Promise.all([wire.pull(group, 0, { sysFlag: 4 }), wire.pop(group, { pollTime: 0 }), popping]);
  t.deepEqual(held.flatMap(bodiesOf), []);
  await admin.limitGroup(group, { paused: false });
  t.deepEqual([await pulling, await wire.pop(group)].flatMap(bodiesOf), ['held', 'held']);
});

test('a dead letter is resent to a consumer of either protocol, which also reports its status', async (t) => {
  const group = 'resent';
  await wire.send(group, 'poison');
  await wire.request(200, {}, { groupName: group, retryMaxTimes: 0 });
  await wire.pop(group, { invisibleTime: 1 });
  const letter = await until(async () => messagesOf(await wire.pull(`%DLQ%${group}`))[0]);
  t.is(letter.properties.get('RETRY_TOPIC'), group);
  const request = { consumerGroup: group, msgId: letter.properties.get('ORIGIN_MESSAGE_ID') ?? '' };
  t.is((await wire.request(309, { ...request, clientId: 'absent' })).code, 206);

  const member = await open();
  await member.join(group, 'remoting');
  for (const code of [309, 307]) {
    const asking = wire.request(code, { ...request, clientId: 'remoting' });
    const question = await until(() => member.pushed.find((pushed) => pushed.code === code));
    if (code === 309) t.like(messagesOf(question), [{ topic: group, body: 'poison' }]);
    member.respond(question, { body: Buffer.from('answer') });
    t.is(String((await asking).body), 'answer');
  }

  const stream = new GrpcCall(http2, 'Telemetry', { 'x-mq-client-id': 'verifier' });
  stream.write({ settings: { subscription: { group: { name: group }, entries: [{ topic: { name: group } }] } } });
  const status = () => wire.request(307, { ...request, clientId: 'verifier' });
  await until(async () => (await status()).code === 0);
  t.like(json(await status()).subscriptionSet, [{ topic: group }]);
  const asking = wire.request(309, { ...request, clientId: 'verifier' });
  const { nonce, message } = await until(() => stream.responses.find(({ verify }) => verify)?.verify);
  t.is(String(message?.body), 'poison');
  stream.write({ status: { code: CODE.ok }, verified: { nonce } });
  t.is(json(await asking).consumeResult, 'CR_SUCCESS');
});

test('monitoring requests report traffic, producers and the configuration', async (t) => {
  const topic = 'measured';
  await wire.request(34, {}, { clientID: 'sender', producerDataSet: [{ groupName: topic }] });
  for (const body of 'abc') await wire.send(topic, body);
  await wire.pull(topic, 1);
  const sum = async (statsName: string, statsKey: string): Promise<number> =>
    json(await wire.request(315, { statsName, statsKey })).statsHour.sum;
  await until(async () => (await sum('GROUP_GET_NUMS', `${topic}@${topic}`)) === 2);
  t.is(await sum('TOPIC_PUT_NUMS', topic), 3);
  t.true(Number(json(await wire.request(28)).table.msgPutTotalTodayNow) >= 3);
  t.like(json(await wire.request(328)).data[topic], [{ clientId: 'sender' }]);
  t.regex(String((await wire.request(26)).body), /^messageDelayLevel=0.01s 3600s$/m);
});

test('quotas hold back the sends and the reads of a client', async (t) => {
  const topic = 'limited';
  const client = await open();
  const kafka = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => kafka.end());
  const entity = [{ entityType: 'client-id', entityName: 'limited' }];
  const limit = (key: string) =>
    kafka.request(alterClientQuotas, 0, {
      entries: [{ entity, ops: [{ key, value: 1_000, remove: false }] }],
      validateOnly: false,
    });
  await client.join(topic, 'limited');
  await limit('consumer_byte_rate');
  for (const body of 'ab') await client.send(topic, body.repeat(100_000));
  t.is(bodiesOf(await client.pull(topic)).length, 1);
  t.is((await client.pull(topic, 1, { sysFlag: 4 })).code, 20);
  t.is((await client.pop(topic, { pollTime: 0 })).code, 210);
  await limit('producer_byte_rate');
  await client.send(topic, 'c'.repeat(100_000));
  await wire.pull(topic, 3, { suspendTimeoutMillis: 200 });
  client.send(topic, 'held back').catch(() => t.log('the connection closed'));
  t.is((await wire.pull(topic, 3, { suspendTimeoutMillis: 500 })).code, 19);
});
