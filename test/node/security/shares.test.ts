/** A user who creates objects without end is stopped at its share, and another user can still create them. */
import test from 'ava';
import type { PartitionIndex } from '../../../src/model/ids.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { batch } from '../../support/kafka/requests.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { SIGNING_KEY, User } from '../../support/security/model/user.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const node = await startNode({
  engine: 'memory',
  'auth.enabled': true,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin',
  'auth.userShare': 0.0001,
  'admin.password': PASSWORD,
  'scheduler.messagesMax': 50_000,
  'topics.partitions': 1,
  'mqtt.port': 0,
  'amqp.port': 0,
  'rocketmq.port': 0,
  'log.level': 'error',
});
const users: User[] = [];
async function userNamed(name: string): Promise<User> {
  users.push(new User(node, name, await tokenFor(name)));
  return users.at(-1) as User;
}
const admin = await (await userNamed('admin')).native();
const TYPES = ['topic', 'group', 'transaction', 'queue', 'exchange', 'mqtt', 'mqttClient'];
await admin.access().addRules(TYPES.map((type) => rule('*', `all ${type}`)));
const place = { topic: (await admin.admin().createTopic('t')).id, partition: 0 as PartitionIndex };
test.after.always(async () => {
  await Promise.all(users.map((user) => user.close()));
  await node.stop();
});

const ATTEMPTS_MAX = 200;
const TOPICS_SHARE = 10;

const CREATIONS: Record<string, (user: User, name: string) => Promise<unknown>> = {
  topics: (user, name) => user.http('POST /topics', { name }),
  partitions: (user, name) => user.http('POST /topics', { name, partitions: 60 }),
  async 'automatic topics'(user, name) {
    const [found] = (await (await user.native()).call({ call: 'resolve', names: [name], create: true })).topics;
    if (found !== undefined && 'fault' in found) throw new Error(found.fault.message);
  },
  async 'RocketMQ topics'(user, name) {
    const { code, remark } = await (await user.rocketmq()).send(name, 'text');
    if (code !== 0) throw new Error(remark);
  },
  'named queues': (user, name) => user.http('POST /queues', { name, topics: ['t'] }),
  'partition queues': async (user, name) =>
    (await user.native()).call({ call: 'declareQueue', queue: { name, ...place } }),
  'AMQP queues': async (user, name) => (await user.channel()).assertQueue(name),
  exchanges: async (user, name) => (await user.channel()).assertExchange(name, 'direct'),
  bindings: async (user, name) => (await user.channel()).bindExchange('amq.direct', 'amq.fanout', name),
  'MQTT sessions': (user, clientId) => user.mqtt({ clientId }),
  async groups(user, consumerGroup) {
    const { code, remark } = await (await user.rocketmq()).request(15, {
      consumerGroup,
      topic: 't',
      queueId: 0,
      commitOffset: 0,
    });
    if (code !== 0) throw new Error(remark);
  },
  'transactional ids': async (user, transaction) =>
    (await user.native()).call({
      call: 'openProducer',
      transaction,
      timeoutMs: 60_000,
      before: { producer: -1, epoch: -1 },
    }),
  'delayed messages': async (user) =>
    (await user.native()).call({ call: 'schedule', ...place, batch: batch(), times: [60_000], relative: true }),
  'half messages': async (user, group) =>
    (await user.native()).call({ call: 'prepareMessage', ...place, group, batch: batch() }),
};

for (const [index, [objects, create]] of Object.entries(CREATIONS).entries())
  test.serial(`one user cannot take all ${objects}`, async (t) => {
    const [greedy, other] = [await userNamed(`greedy${index}`), await userNamed(`other${index}`)];
    for (const { name } of [greedy, other]) await admin.access().addUser(name, { signingKey: SIGNING_KEY });
    let created = 0;
    const createAll = async (): Promise<void> => {
      for (; created < ATTEMPTS_MAX; created++) await create(greedy, `${greedy.name}-${created}`);
    };
    await t.throwsAsync(createAll, {
      message: objects === 'MQTT sessions' ? `CONNACK ${REASON.quotaExceeded}` : /auth\.userShare/,
    });
    t.true(created > 0);
    await t.notThrowsAsync(create(other, other.name));
  });

test.serial("dead letters are parked with a reason while their topic exceeds the user's share", async (t) => {
  const owner = await userNamed('owner');
  const queues = (await owner.native()).admin().queues;
  for (let index = 0; index < TOPICS_SHARE; index++) await owner.http('POST /topics', { name: `owned-${index}` });
  const settings = { lengthMax: 10, messageTtlMs: 0, deadLetterExpired: true };
  await queues.declare('owned', { topics: 'owned-0', settings });
  await owner.http.send('owned-0', ['text']);
  const stuck = await until(() => queues.describe('owned'), { accept: ({ parked }) => parked === 1 });
  t.regex(
    stuck.parkedReason ?? '',
    /^failed to create the dead-letter topic owned\.dlq: user owner may have 10 topics/,
  );
  await admin.admin().deleteTopic('owned-1');
  const moved = await until(() => queues.describe('owned'), { accept: ({ totals }) => totals.deadLettered === 1 });
  t.like(moved, { parked: 0, parkedReason: undefined });
});

test.serial('a refusal says what was asked for, and is a policy violation for Kafka clients', async (t) => {
  const wide = await userNamed('wide');
  await t.throwsAsync(wide.http('POST /topics', { name: 'wide', partitions: 300 }), {
    message: /may have 100 partitions, has 0 and asked for 300 more.*"hint":"Use less of this budget/,
  });
  for (let index = 0; index < TOPICS_SHARE; index++) await wide.http('POST /topics', { name: `wide-${index}` });
  const kafka = await wide.kafka();
  const name = 'wide-extra';
  const found = await kafka.request(metadata, 4, {
    topics: [{ name, topicId: NO_UUID }],
    allowAutoTopicCreation: true,
  });
  const topics = [{ name, numPartitions: 1, replicationFactor: 1, assignments: [], configs: [] }];
  const created = await kafka.request(createTopics, 4, { topics, timeoutMs: 5_000, validateOnly: false });
  for (const response of [found, created]) t.is(response?.topics[0]?.errorCode, errors.POLICY_VIOLATION);
});

test.serial('one user cannot take all waiting HTTP reads', async (t) => {
  const [greedy, other] = [await userNamed('reader'), await userNamed('neighbour')];
  await admin.admin().createTopic('quiet');
  const read = async ({ http }: User, waitMs: number, offset = 0) =>
    (await http.attempt(`GET /topics/quiet/messages?waitMs=${waitMs}&offset=${offset}`)).status;
  const reads = [read(greedy, 20_000), read(greedy, 20_000)];
  t.is(await Promise.race(reads), 503);
  t.is(await read(other, 1), 200);
  await other.http.send('quiet', ['text']);
  t.deepEqual((await Promise.all(reads)).sort(), [200, 503]);
  t.is(await read(greedy, 1, 1), 200);
});
