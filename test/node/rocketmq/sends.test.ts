/** Sends that arrive together: their order, their refusals, and what they cost the broker. */
import { connect as connectHttp2 } from 'node:http2';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { encodeFrame, FLAG } from '../../../src/protocols/rocketmq/frame.ts';
import { CODE, METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { costOf, startMeasuredNode } from '../../support/cost.ts';
import { freePort } from '../../support/node.ts';
import { grpcStatus } from '../../support/rocketmq/grpc.ts';
import { bodiesOf, frameOf, javaSendHeader, Remoting } from '../../support/rocketmq-wire.ts';

const [port, grpcPort] = [await freePort(), await freePort()];
const node = await startMeasuredNode({
  flags: [
    '--rocketmq-port',
    String(port),
    '--rocketmq-grpc-port',
    String(grpcPort),
    '--rocketmq-body-bytes-max',
    '2048',
  ],
});
const wire = await Remoting.open(port);
const native = await connect({ server: `127.0.0.1:${node.port}` });

test.after.always(() => native.close().finally(() => node.dispose()));

/** Stores a first message in a topic that exists already, after which the connection knows the topic. */
async function start(topic: string, settings = {}): Promise<void> {
  await native.admin().createTopic(topic, { partitions: 1, settings });
  await wire.send(topic, 'first');
}

/** Everything that `send` sends arrives in one read. */
function together<T>(send: () => Promise<T>[]): Promise<T[]> {
  wire.socket.cork();
  const responses = send();
  wire.socket.uncork();
  return Promise.all(responses);
}

test.serial('plain sends and others keep their order, and get their own offsets', async (t) => {
  await Promise.all([start('mixed'), start('other')]);
  const numbers = Array.from({ length: 24 }, (_, index) => index + 1);
  const topicOf = (number: number): string => (number % 7 === 0 ? 'other' : 'mixed');
  const responses = await together(() =>
    numbers.map((number) => wire.send(topicOf(number), String(number), number % 3 === 0 ? { name: 'größe' } : {})),
  );
  for (const topic of ['mixed', 'other']) {
    const sent = numbers.filter((number) => topicOf(number) === topic);
    t.deepEqual(bodiesOf(await wire.pull(topic, 1)), sent.map(String));
    t.deepEqual(
      sent.map((number) => responses[number - 1]?.fields.count('queueOffset')),
      sent.map((_, index) => index + 1),
    );
  }
});

test.serial('a refused send does not affect those around it', async (t) => {
  await start('strict', { batchBytesMax: 1_024 });
  const responses = await together(() => [
    wire.send('strict', 'a'),
    wire.send('strict', 'no such queue', {}, { e: 1 }),
    wire.send('strict', 'x'.repeat(2_049)),
    wire.send('strict', 'x'.repeat(1_500)),
    wire.send('strict', 'b'),
  ]);
  t.deepEqual(
    responses.map(({ code, remark }) => [code, remark.split(' ', 2).join(' ')]),
    [
      [0, ''],
      [29, 'queueId is'],
      [13, 'the body'],
      [13, 'the message'],
      [0, ''],
    ],
  );
  t.deepEqual(bodiesOf(await wire.pull('strict')), ['first', 'a', 'b']);
});

test.serial('a one-way send is stored and not answered', async (t) => {
  await start('one-way');
  const fields = { b: 'one-way', e: 0 };
  const answer = wire.response(-1).then(() => 'answered');
  wire.socket.write(
    encodeFrame({ opaque: -1, flag: FLAG.oneWay, binary: false }, { code: 310, fields, body: Buffer.from('silent') }),
  );
  t.is((await wire.send('one-way', 'last')).fields.count('queueOffset'), 2);
  t.is(await Promise.race([answer, 'silent']), 'silent');
});

test.serial('changes of a topic apply to a connection that has already sent to it', async (t) => {
  const update = (more: object) =>
    wire.request(17, { topic: 'changing', readQueueNums: 1, writeQueueNums: 1, perm: 6, ...more });
  const send = async (properties = {}) => (await wire.send('changing', 'x', properties)).code;
  t.deepEqual([await send(), await send()], [0, 0]);
  await update({ attributes: '+message.type=NORMAL' });
  t.deepEqual([await send(), await send({ __SHARDINGKEY: 'key' })], [0, 0]);
  await update({ perm: 4 });
  t.is(await send(), 16);
  await native.admin().deleteTopic('changing');
  t.is(await send(), 0);
  t.deepEqual(bodiesOf(await wire.pull('changing')), ['x']);
});

const SENDERS = 64;
const body = Buffer.alloc(1_024, 'x');

test.serial('a remoting send costs a fraction of an actor message and few allocations', async (t) => {
  await wire.send('cost', 'first', {}, { d: 4 });
  let opaque = 1_000_000;
  const sendRounds = async (rounds: number, count: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) {
      const opaques = Array.from({ length: count }, () => ++opaque);
      wire.socket.write(Buffer.concat(opaques.map((each) => frameOf(javaSendHeader('cost', each % 4, each), body))));
      const responses = await Promise.all(opaques.map((each) => wire.response(each)));
      t.true(responses.every(({ code }) => code === 0));
    }
  };
  // Code that has not been optimized yet allocates more.
  await sendRounds(20, 1_000);
  const bound = { messages: 1, bytes: 5_000 };
  const cost = await costOf(node, 80 * SENDERS, bound, () => sendRounds(80, SENDERS));
  t.log(cost);
  t.true(cost.messages < bound.messages && cost.bytes < bound.bytes, JSON.stringify(cost));
});

test.serial('concurrent gRPC sends share their actor messages', async (t) => {
  await wire.send('grpc-cost', 'first');
  const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
  t.teardown(() => session.destroy());
  const request = METHODS.SendMessage[0].write({
    messages: [
      { topic: { name: 'grpc-cost' }, system: { messageId: '0'.repeat(34), bornAt: 1e12, bornHost: 'host' }, body },
    ],
  });
  const bound = { messages: 1.5, bytes: 90_000 };
  const cost = await costOf(node, 4 * SENDERS, bound, async () => {
    for (let round = 0; round < 4; round++) {
      const codes = await Promise.all(
        Array.from({ length: SENDERS }, () => grpcStatus(session, 'SendMessage', request)),
      );
      t.true(codes.every((code) => code === CODE.ok));
    }
  });
  t.log(cost);
  t.true(cost.messages < bound.messages && cost.bytes < bound.bytes, JSON.stringify(cost));
});
