/** Rights apply to topics that a request does not name: those of a queue or a check-back, and those that match a regex. */

import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import {
  type ConsumerGroupHeartbeatRequest,
  consumerGroupHeartbeat,
} from '../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import type { Wire } from '../../support/kafka/wire.ts';
import { rule, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const secure = await secureNode();
const admin = secure.admin.admin();
const DENIED = { code: 'TOPIC_DENIED' };
test.after.always(() => secure.stop());

for (const [name, settings] of Object.entries({ plain: {}, priority: { priorityMax: 5 }, limited: { lengthMax: 10 } }))
  test.serial(`revoking the topic right stops a waiting receiver of a ${name} queue`, async (t) => {
    const { id: topic } = await admin.createTopic(name);
    await admin.queues.declare(name, { topics: [name], settings });
    const client = await secure.open(await secure.addUser(name, `read group ${name}`, 'read topic *'));
    const rights = [rule(name, 'read topic *')];
    const places = name === 'plain' ? [{ topic, partition: 0 as never }] : [];
    const receive = async (waitMs: number) =>
      (await client.call({ call: 'receive', name, owner: 'worker', places, messagesMax: 1, bytesMax: 1_000, waitMs }))
        .parts;
    t.deepEqual(await receive(0), []);

    const waiting = receive(20_000);
    await until(async () =>
      (await secure.admin.call({ call: 'listQueues', name })).queues.some(({ consumers }) => consumers > 0),
    );
    await secure.access.removeRules(rights);
    await secure.admin.producer().send({ topic: name, value: 'secret' });
    t.deepEqual(
      (await waiting).map(({ messages, fault }) => [messages, fault?.code]),
      [[[], DENIED.code]],
    );
    t.like(
      await receive(0).then(
        ([part]) => part?.fault,
        (error) => error,
      ),
      DENIED,
    );
    const queue = { name, ...places[0] };
    await t.throwsAsync(client.call({ call: 'peekQueue', queue, from: 0, messagesMax: 1 }), DENIED);
    await t.throwsAsync(client.call({ call: 'removeMessages', queue, positions: [0] }), DENIED);

    await secure.access.addRules(rights);
    t.like((await receive(20_000))[0]?.messages[0], { offset: 0, deliveryCount: 1 });
  });

test.serial('a check-back goes only to a client that may write to its topic', async (t) => {
  const actions = ['describe', 'read', 'write'];
  const producer = secure.admin.halfMessages({ group: 'shop', check: () => 'unknown', pollMs: 3_600_000 });
  for (const action of actions) await producer.prepare({ topic: `half-${action}`, value: action }, { checkAfterMs: 0 });
  await producer.close();
  const rights = actions.map((action) => `${action} topic half-${action}`);
  const client = await secure.open(await secure.addUser('checker', 'write transaction shop', ...rights));
  const { checks } = await client.call({ call: 'claimChecks', group: 'shop' });
  t.deepEqual(
    checks.map(({ value }) => Buffer.from(value ?? []).toString()),
    ['write'],
  );
  const rest = await secure.admin.call({ call: 'claimChecks', group: 'shop' });
  t.deepEqual(
    rest.checks.map(({ attempt }) => attempt),
    [1, 1],
    'the others are still due, and have used no attempt',
  );
});

/** Returns a function that sends a heartbeat and resolves to the member's partitions in each topic. */
function regexMember(wire: Wire, memberId: string): () => Promise<string[]> {
  const subscription = {
    groupId: 'g',
    memberId,
    subscribedTopicRegex: 'logs-.*',
    rebalanceTimeoutMs: 60_000,
    serverAssignor: null,
    subscribedTopicNames: null,
  };
  let memberEpoch = 0;
  let topicPartitions: NonNullable<ConsumerGroupHeartbeatRequest['topicPartitions']> = [];
  return async () => {
    const reply = await wire.request(consumerGroupHeartbeat, 1, { ...subscription, memberEpoch, topicPartitions });
    if (reply?.errorCode !== 0) throw new Error(`the heartbeat failed: ${JSON.stringify(reply)}`);
    memberEpoch = reply.memberEpoch;
    topicPartitions = reply.assignment?.topicPartitions ?? topicPartitions;
    return topicPartitions.map(({ partitions }) => partitions.join()).sort();
  };
}

test.serial('a regex subscription follows the rights of each member', async (t) => {
  await admin.createTopic('logs-a');
  await admin.createTopic('logs-b', { partitions: 2 });
  const [a, b] = ['0', '0,1'];
  const join = async (user: string, ...rights: string[]) => {
    await secure.addUser(user, 'read group g', 'describe topic *', ...rights);
    const wire = await secure.kafkaAs(user);
    t.teardown(() => wire.end());
    return regexMember(wire, user);
  };
  const ann = await join('ann', 'read topic logs-a');
  t.deepEqual(await ann(), [a]);
  const bob = await join('bob');
  t.deepEqual(await bob(), []);
  const settlesAt = (...expected: string[][]) =>
    until(async () => isDeepStrictEqual([await ann(), await bob()], expected));

  await secure.access.addRules([rule('bob', 'read topic *')]);
  await settlesAt([a], [b]);
  await secure.access.removeRules([rule('ann', 'read topic logs-a')]);
  await settlesAt([], [a, b]);
  await secure.access.removeRules([rule('bob', 'read topic *')]);
  await settlesAt([], []);
});

test.serial('a job queue changes the settings of an existing topic only for a user who may', async (t) => {
  await admin.createTopic('borrowed');
  const rights = ['all group borrowed', 'read topic borrowed', 'write topic borrowed.results', 'create topic fresh'];
  const client = await secure.open(
    await secure.addUser('borrower', ...rights, 'all group fresh', 'read topic fresh', 'write topic fresh.results'),
  );
  const declare = (name: string) => client.admin().queues.declare(name, { topics: name, settings: { jobs: true } });
  await t.throwsAsync(declare('borrowed'), { ...DENIED, message: /alterConfigs/ });
  t.false((await admin.describeTopic('borrowed')).topic.settings.keyIndex);
  await declare('fresh');
  await secure.access.addRules([rule('borrower', 'alterConfigs topic borrowed')]);
  await declare('borrowed');
  for (const name of ['fresh', 'borrowed']) t.true((await admin.describeTopic(name)).topic.settings.keyIndex);
});
