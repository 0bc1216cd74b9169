/** Every RocketMQ request, over TLS: denied without a login or without any one of its rights, and allowed with them. */
import { connect } from 'node:http2';
import test, { type ExecutionContext } from 'ava';
import { HANDLERS } from '../../../actors/rocketmq/remoting/handlers.ts';
import type { GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import type { Type } from '../../../src/protocols/rocketmq/grpc/protobuf.ts';
import { METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { grpcStatus, signedHeaders } from '../../support/rocketmq/grpc.ts';
import { messagesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { rule, secureNode } from '../../support/secure-node.ts';

const CONSUME = 'read group g, read topic t';
const RECALL = 'write topic t, delete topic t';
const DECIDE = 'write topic t, write transaction t';
/** These need only a login, and list what the user may describe. */
const LISTS = [21, 201, 206, 224, 328];

const REMOTING: Record<string, number[]> = {
  '': [35, 46, 100, 101, 102, 106, 304, 305, ...LISTS],
  'write topic t': [10, 310, 320],
  'write topic DefaultCluster_REPLY_TOPIC': [324, 325],
  'read topic t': [12, 33],
  'describe topic t': [29, 30, 31, 32, 105, 202, 300, 315, 351],
  [CONSUME]: [11, 15, 36, 41, 42, 222, 309, 361, 400, 200_050, 200_051, 200_053, 200_151],
  [RECALL]: [370],
  [DECIDE]: [37],
  'describe group g, describe topic t': [14],
  'read group g': [34],
  'describe group g': [38, 203, 208, 307, 352],
  'describe group t': [204],
  'alterConfigs group g': [200, 401],
  'alterConfigs topic t': [17],
  'describe cluster': [28],
  'describeConfigs cluster': [26],
  'delete group g': [207],
  'delete topic t': [215, 216],
};

const GRPC: Record<GrpcMethod, string> = {
  Heartbeat: '',
  NotifyClientTermination: '',
  QueryRoute: 'describe topic t',
  SendMessage: 'write topic t',
  Telemetry: 'read group g',
  QueryAssignment: CONSUME,
  ReceiveMessage: CONSUME,
  AckMessage: CONSUME,
  ChangeInvisibleDuration: CONSUME,
  ForwardMessageToDeadLetterQueue: CONSUME,
  EndTransaction: DECIDE,
  RecallMessage: RECALL,
};

const secret = 'a-test-signing-key';
const broker = await secureNode({ 'rocketmq.port': 0, 'rocketmq.grpcPort': await freePorts() });
const wire = await Remoting.open(portOf(broker.node), broker.tls);
const users = new Map<string, string>();

async function userWith(...rights: string[]): Promise<string> {
  const user = users.get(rights.join()) ?? `user${users.size}`;
  if (users.has(rights.join())) return user;
  users.set(rights.join(), user);
  await broker.access.addUser(user, { signingKey: secret });
  await broker.access.addRules(rights.map((right) => rule(user, right)));
  return user;
}

function as(user: string): Remoting {
  wire.login = user === '' ? undefined : { user, secret };
  return wire;
}

async function checkRights(
  t: ExecutionContext,
  request: string | number,
  list: string,
  isDenied: (user: string) => Promise<boolean>,
) {
  const rights = list.split(', ').filter(Boolean);
  t.true(await isDenied(''), `${request} without a login`);
  for (const missing of rights)
    t.true(
      await isDenied(await userWith(...rights.filter((right) => right !== missing))),
      `${request} without ${missing}`,
    );
  t.false(await isDenied(await userWith(...rights)), `${request} with its rights`);
}

await as(await userWith('all topic', 'all group', 'all transaction')).send('t', 'stored');
await wire.request(200, {}, { groupName: 'g' });
await wire.request(34, {}, { clientID: 'c', producerDataSet: [{ groupName: 'g' }] });
const physical = messagesOf(await wire.pull('t'))[0]?.physical ?? '';
const recallHandle = (await wire.send('t', 'later', { DELAY: '18' })).fields.text('recallHandle');
const half = (await wire.send('t', 'half', { TRAN_MSG: 'true' })).fields;
const receiptHandle = '0 1 1 0 0 callboard 0 0';

test.after.always(() => broker.stop());

test.serial('a wrong signature is refused', async (t) => {
  wire.login = { user: await userWith('write topic other'), secret: 'wrong' };
  t.is((await wire.request(106)).code, 16);
});

test.serial('creating topics, half messages and retry topics need their own rights', async (t) => {
  await checkRights(
    t,
    'auto-create',
    'write topic new, create topic new',
    async (user) => (await as(user).send('new', 'x')).code === 16,
  );
  await checkRights(
    t,
    'half message',
    DECIDE,
    async (user) => (await as(user).send('t', 'x', { TRAN_MSG: 'true' })).code === 16,
  );
  await checkRights(t, 'retry', 'read group g', async (user) => (await as(user).send('%RETRY%g', 'x')).code === 16);
});

test.serial("reading a group's dead letters takes a right on their topic, and not one on the group", async (t) => {
  const topic = '%DLQ%dead';
  await as(await userWith('all topic')).send(topic, 'letter');
  const codesOf = async (user: string): Promise<number[]> => [
    (await as(user).request(105, { topic })).code,
    (await wire.request(202, { topic })).code,
    (await wire.pull(topic, 0, { consumerGroup: user })).code,
    (await wire.pop(topic, { consumerGroup: user })).code,
    (await wire.send(topic, 'forged')).code,
    (await wire.request(215, { topic })).code,
  ];
  async function readerWith(right: string): Promise<string> {
    const user = await userWith(right);
    await broker.access.addRules([rule(user, `read group ${user}`)]);
    return user;
  }
  t.deepEqual(await codesOf(await readerWith('read group dead')), [16, 16, 16, 16, 16, 16]);
  t.deepEqual(await codesOf(await readerWith('read topic .DLQ.dead')), [0, 0, 0, 0, 16, 16]);
});

test.serial('lists omit what the user may not describe', async (t) => {
  for (const code of LISTS) {
    t.notRegex(String((await as(await userWith()).request(code)).body), /"[tg]"/);
    t.regex(String((await as(await userWith('describe group g', 'describe topic t')).request(code)).body), /"[tg]"/);
  }
});

test.serial('a right that is withdrawn during a long poll stops the delivery', async (t) => {
  const user = await userWith('all topic polled', 'read group polled');
  await as(user).send('polled', 'first');
  const pulling = wire.pull('polled', 1);
  await broker.access.addRules([{ ...rule(user, 'read topic polled'), effect: 'deny' }]);
  await wire.send('polled', 'second');
  t.is((await pulling).code, 16);
});

test.serial('sends that arrive together are checked for their own users, with their present rights', async (t) => {
  const [writer, reader] = [await userWith('all topic shared'), await userWith('read topic shared')];
  const sendAs = async (...names: string[]): Promise<number[]> => {
    wire.socket.cork();
    const responses = names.map((user) => as(user).send('shared', 'x'));
    wire.socket.uncork();
    return (await Promise.all(responses)).map(({ code }) => code);
  };
  t.deepEqual([await sendAs(writer), await sendAs(reader)], [[0], [16]]);
  t.deepEqual(await sendAs(writer, reader, writer, ''), [0, 16, 0, 16]);
  await broker.access.addRules([{ ...rule(writer, 'write topic shared'), effect: 'deny' }]);
  t.deepEqual(await sendAs(writer, writer), [16, 16]);
});

test.serial("a gRPC login succeeds with the repeated headers of the Go client's retries", async (t) => {
  const session = connect(`https://127.0.0.1:${portOf(broker.node, 'rocketmq_grpc')}`, broker.tls);
  t.teardown(() => session.destroy());
  await broker.access.addUser('retrier', { signingKey: secret });
  const signed = signedHeaders('retrier', secret);
  const headers = { ...signed, 'x-mq-date-time': [signed['x-mq-date-time'] ?? '', '20260101T000001Z'] };
  t.not(await grpcStatus(session, 'Heartbeat', new Uint8Array(0), headers), 40_100);
});

test.serial('every gRPC method checks its rights', async (t) => {
  const session = connect(`https://127.0.0.1:${portOf(broker.node, 'rocketmq_grpc')}`, broker.tls);
  t.teardown(() => session.destroy());
  const [topic, group] = [{ name: 't' }, { name: 'g' }];
  const request = {
    topic,
    group,
    receiptHandle,
    recallHandle,
    queue: { topic },
    messages: [{ topic }],
    entries: [{ receiptHandle }],
    settings: { subscription: { group } },
    batchSize: 1,
    invisibleMs: 1_000,
    resolution: 1,
    transactionId: half.text('transactionId'),
  };
  for (const [method, rights] of Object.entries(GRPC)) {
    const encoded = (METHODS[method as GrpcMethod][0] as Type<unknown>).write(request);
    await checkRights(
      t,
      method,
      rights,
      async (user) =>
        (await grpcStatus(session, method, encoded, user ? signedHeaders(user, secret) : {})) ===
        (user ? 40_300 : 40_100),
    );
  }
});

test.serial('every remoting request checks its rights', async (t) => {
  t.deepEqual(Object.values(REMOTING).flat().sort(), [...HANDLERS.keys()].sort());
  const header = {
    topic: 't',
    group: 'g',
    groupName: 'g',
    consumerGroup: 'g',
    producerGroup: 't',
    queueId: 0,
    offset: physical,
    msgId: BigInt(physical).toString(16).padStart(32, '0'),
    clientId: 'absent',
    statsName: 'TOPIC_PUT_NUMS',
    statsKey: 't',
    commitOffset: 0,
    invisibleTime: 1_000,
    maxMsgNums: 1,
    readQueueNums: 1,
    writeQueueNums: 1,
    extraInfo: receiptHandle,
    recallHandle,
    commitOrRollback: 8,
    tranStateTableOffset: half.text('queueOffset'),
    commitLogOffset: Number.parseInt(half.text('msgId').slice(16), 16),
  };
  const body = {
    ...header,
    mode: 'POP',
    clientID: 'c',
    clientId: 'c',
    consumerDataSet: [header],
    mqSet: [header],
    acks: [{ c: 'g', t: 't', q: 0, so: 0, pt: 1 }],
  };
  for (const [rights, codes] of Object.entries(REMOTING))
    for (const code of codes)
      await checkRights(t, code, rights, async (user) => (await as(user).request(code, header, body)).code === 16);
});
