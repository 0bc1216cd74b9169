/** Writes of every protocol that an interceptor holds while a right or their topic ends. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { id, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import { errorName } from '../../simulation/transactions/client.ts';
import { append, batch } from '../../support/kafka/requests.ts';
import * as transactions from '../../support/kafka/transaction-requests.ts';
import { fixture } from '../../support/plugins.ts';
import { fetchAll } from '../../support/security/model/operations.ts';
import type { User } from '../../support/security/model/user.ts';
import { until } from '../../support/until.ts';
import { nodeWithAccounts } from '../../support/waits/accounts.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-gates-'));
const { admin, kafka, client, access, userWith, revocations } = await nodeWithAccounts({
  plugins: fixture('gate'),
  'plugin.deadlineMs': 60_000,
  'mqtt.port': 0,
  'amqp.port': 0,
  'rocketmq.port': 0,
});
test.after.always(() => rmSync(folder, { recursive: true }));

interface Target {
  readonly name: string;
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

interface Writer {
  /** The right that is revoked, if not that on the topic. */
  readonly right?: (name: string) => string;
  readonly denial: RegExp;
  /** Resolves to `stored`, or describes the error. */
  write(user: User, target: Target, value: string): Promise<string>;
}

const outcomeOf = (result: object | undefined) => (result && 'fault' in result ? JSON.stringify(result) : 'stored');

const mqtt = (prefix: string): Writer => ({
  right: (name) => `write mqtt ${name}/#`,
  denial: /^135$/,
  write: async (user, { name }, value) =>
    String((await (await user.mqtt()).publish(`${prefix}${name}/a`, value, { qos: 1 })) || 'stored'),
});

const rocketmq = (properties: Record<string, string>): Writer => ({
  denial: /^16$/,
  async write(user, { name }, value) {
    const wire = await user.rocketmq();
    // A connection's first send to a topic takes the general path.
    await wire.send(name, 'first');
    return String((await wire.send(name, value, properties)).code || 'stored');
  },
});

const WRITERS: Record<string, Writer> = {
  'a Kafka produce': {
    denial: /TOPIC_AUTHORIZATION_FAILED/,
    async write(user, { name }, value) {
      const response = await append(await user.kafka(), name, batch({ values: [value] }));
      return response?.errorCode === 0 ? 'stored' : errorName(response?.errorCode);
    },
  },
  'a native produce': {
    denial: /TOPIC_DENIED/,
    async write(user, { topic, partition }, value) {
      const parts = [{ topic, partition, batch: batch({ values: [value] }) }];
      const reply = await (await user.native()).call({ call: 'produce', acks: 'all', timeoutMs: 25_000, parts });
      return outcomeOf(reply.parts[0]);
    },
  },
  'a delayed message': {
    denial: /TOPIC_DENIED/,
    async write(user, { name, topic, partition }, value) {
      const message = { topic, partition, batch: batch({ values: [value] }), times: [Date.now()], token: name };
      return outcomeOf(await (await user.native()).call({ call: 'schedule', ...message }));
    },
  },
  'an enqueue': {
    denial: /TOPIC_DENIED/,
    async write(user, { name, topic }, value) {
      await client
        .admin()
        .queues.declare(name, { topics: [name], settings: { lengthMax: 10, overflow: 'reject-publish' } });
      const messages = [{ topic, key: null, value: Buffer.from(value), headers: [] }];
      return outcomeOf((await (await user.native()).call({ call: 'enqueue', queue: { name }, messages })).outcomes[0]);
    },
  },
  'an MQTT publish': mqtt(''),
  'a delayed MQTT publish': mqtt('$delayed/1/'),
  'an AMQP publish': {
    right: (name) => `write exchange ${name}`,
    denial: /ACCESS.REFUSED/,
    async write(user, { name }, value) {
      await (await admin.channel()).assertExchange(name, 'topic');
      const channel = await user.channel();
      return new Promise((resolve, reject) => {
        channel.on('error', reject);
        channel.publish(name, 'a', Buffer.from(value), {}, (error) => resolve(error?.message ?? 'stored'));
      });
    },
  },
  'a RocketMQ send': rocketmq({}),
  'a delayed RocketMQ send': rocketmq({ DELAY: '1' }),
};

const createTopic = (name: string) =>
  client.admin().createTopic(name, { settings: { mqttPrefix: name, amqpExchange: name } });
let topics = 0;

async function parked({ write, right = (name) => `write topic ${name}` }: Writer) {
  const name = `gated-${++topics}`;
  const topic = id<TopicId>((await createTopic(name)).id);
  const user = await userWith(`write topic ${name}`, right(name));
  const gate = join(folder, name);
  let early: string | undefined;
  const outcome = write(user, { name, topic, partition: id(0) }, `hold ${gate}`)
    .catch((error) => `${error.code} ${error.message}`)
    .then((text) => (early = text));
  await until(() => existsSync(gate) || early);
  if (early !== undefined) throw new Error(`the write did not wait: ${early}`);
  const release = () => {
    rmSync(gate);
    return outcome;
  };
  return { name, user, right: right(name), release };
}

const isStored = async (name: string) => (await fetchAll(admin, name)).includes('hold');

for (const [subject, writer] of Object.entries(WRITERS)) {
  test.serial(`${subject} that waits is stored after a change of other rules`, async (t) => {
    const { name, release } = await parked(writer);
    await userWith('read topic other');
    t.is(await release(), 'stored');
    await until(() => isStored(name));
  });

  for (const [what, revoke] of Object.entries(revocations))
    test.serial(`${subject} that waits is refused after ${what}`, async (t) => {
      const { name, user, right, release } = await parked(writer);
      await revoke(user, right);
      // A ban also closes the connection.
      if (what === 'a ban') t.not(await release(), 'stored');
      else t.regex(await release(), writer.denial);
      t.false(await isStored(name));
    });

  test.serial(`${subject} that waits is refused once its topic is read-only`, async (t) => {
    const { name, release } = await parked(writer);
    await access.setTopicMode(name, 'read-only');
    t.regex(await release(), writer.denial);
    t.false(await isStored(name));
  });

  test.serial(`${subject} that waits is neither confirmed nor stored once its topic is recreated`, async (t) => {
    const { name, release } = await parked(writer);
    await client.admin().deleteTopic(name);
    await createTopic(name);
    t.not(await release(), 'stored');
    t.false(await isStored(name));
  });
}

test.serial('a transactional produce that waits is refused once its producer is fenced', async (t) => {
  const writer = {
    right: (name: string) => `write transaction ${name}`,
    denial: /INVALID_PRODUCER_EPOCH/,
    async write(user: User, { name }: Target, value: string) {
      const wire = await user.kafka();
      const producer = await transactions.open(wire, name);
      return errorName(await transactions.write(wire, name, producer, 0, [value]));
    },
  };
  const { name, release } = await parked(writer);
  await transactions.open(kafka, name);
  t.regex(await release(), writer.denial);
  t.false(await isStored(name));
});
