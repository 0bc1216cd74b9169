/** Each way to revoke a right, while RocketMQ clients of a real node wait for messages and replies. */
import { connect } from 'node:http2';
import test from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { messagesOf } from '../../simulation/rocketmq/client.ts';
import { GrpcCall, signedHeaders } from '../../support/rocketmq/grpc.ts';
import { bodiesOf, portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { rule, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const FORBIDDEN = 16;
const GRPC = { unauthenticated: 40_100, forbidden: 40_300 };
const secret = 'a-test-signing-key';
const broker = await secureNode({ 'rocketmq.port': 0, 'rocketmq.grpcPort': await freePorts() });
const { access } = broker;
const session = connect(`https://127.0.0.1:${portOf(broker.node, 'rocketmq_grpc')}`, broker.tls);

async function clientOf(user: string, ...rights: string[]): Promise<Remoting> {
  await access.addUser(user, { signingKey: secret });
  await access.addRules(rights.map((right) => rule(user, right)));
  const client = await Remoting.open(portOf(broker.node), broker.tls);
  client.login = { user, secret };
  return client;
}

const other = await clientOf('other', 'all topic', 'all group');
const createTopic = (topic: string) => other.request(17, { topic, readQueueNums: 1, writeQueueNums: 1 });

test.after.always(() => {
  session.destroy();
  return broker.stop();
});

/** The user, the topic and the group have one name. */
type Revoke = (name: string) => Promise<unknown>;

const OF_LOGIN: Record<string, Revoke> = {
  ban: (name) => access.ban({ type: 'user', name }),
  'deleted user': (name) => access.deleteUser(name),
  'new signing key': (name) => access.alterUser(name, { signingKey: `another-${secret}` }),
};
const OF_GROUP: Record<string, Revoke> = {
  ...OF_LOGIN,
  'removed group rule': (name) => access.removeRules([rule(name, `read group ${name}`)]),
  'deny rule': (name) => access.addRules([{ ...rule(name, 'read topic'), effect: 'deny' }]),
};
const OF_TOPIC: Record<string, Revoke> = {
  ...OF_GROUP,
  'removed topic rule': (name) => access.removeRules([rule(name, `read topic ${name}`)]),
  'topic mode': (name) => access.setTopicMode(name, 'write-only'),
};

/** A poll that follows others on a connection and times out has given them the time to suspend. */
const suspended = (client: Remoting, topic: string, consumerGroup: string) =>
  client.pop(topic, { consumerGroup, pollTime: 20 });

for (const [change, revoke] of Object.entries(OF_TOPIC))
  test(`a ${change} stops waiting pulls, POP and ReceiveMessage, and leaves the messages to others`, async (t) => {
    const name = `topic-${change.replaceAll(' ', '-')}`;
    const client = await clientOf(name, `read topic ${name}`, `read group ${name}`);
    const receive = (waitMs: number) => {
      const call = new GrpcCall(session, 'ReceiveMessage', signedHeaders(name, secret));
      call.write({ group: { name }, queue: { topic: { name } }, invisibleMs: 600_000, waitMs });
      return call.all();
    };
    await createTopic(name);
    const lite = { consumerGroup: name, topic: name, queueId: 0, queueOffset: 0, sysFlag: 6 };
    const polls = [client.pull(name), client.request(361, { ...lite, suspendTimeoutMillis: 60_000 }), client.pop(name)];
    const receiving = receive(60_000);
    await Promise.all([suspended(client, name, name), receive(20)]);
    await revoke(name);
    await other.send(name, 'secret');
    for (const { code } of await Promise.all(polls)) t.is(code, FORBIDDEN);
    t.is(
      (await receiving)[0]?.status?.code,
      change in OF_LOGIN && change !== 'ban' ? GRPC.unauthenticated : GRPC.forbidden,
    );
    await access.setTopicMode(name, 'read-write');
    t.like(messagesOf(await other.pop(name)), [{ body: 'secret', reconsumeTimes: 0 }]);
  });

for (const [change, revoke] of Object.entries(OF_GROUP))
  for (const kind of ['RETRY', 'DLQ'])
    test(`a ${change} stops waiting polls of a group's ${kind} topic`, async (t) => {
      const name = `${kind}-${change.replaceAll(' ', '-')}`;
      // The right on its group opens a retry topic, also to another group. Dead letters need a right on their topic.
      const [topic, consumerGroup, further] =
        kind === 'RETRY'
          ? [`%RETRY%${name}`, `${name}-readers`, `read group ${name}-readers`]
          : [`%DLQ%${name}-workers`, name, `read topic .DLQ.${name}-workers`];
      const client = await clientOf(name, `read group ${name}`, further);
      await other.send(topic, 'first');
      t.deepEqual(bodiesOf(await client.pop(topic, { consumerGroup })), ['first']);
      const polls = [client.pull(topic, 1, { consumerGroup }), client.pop(topic, { consumerGroup })];
      await suspended(client, topic, consumerGroup);
      await revoke(name);
      await other.send(topic, 'secret');
      for (const { code } of await Promise.all(polls)) t.is(code, FORBIDDEN);
    });

for (const [change, revoke] of Object.entries(OF_LOGIN))
  test(`a ${change} withholds the reply to a request`, async (t) => {
    const name = `requester-${change.replaceAll(' ', '-')}`;
    const client = await clientOf(name, `all topic ${name}`);
    const reply = (body: string) => other.request(325, { b: name, i: `REPLY_TO_CLIENT\x01${name}\x02` }, body);
    await client.send(name, 'request', { REPLY_TO_CLIENT: name });
    await reply('before');
    await until(() => client.pushed.length > 0);
    await revoke(name);
    await reply('after');
    // This response would follow the reply.
    t.is((await client.request(106)).code, FORBIDDEN);
    t.deepEqual(
      client.pushed.map(({ body }) => String(body)),
      ['before'],
    );
  });
