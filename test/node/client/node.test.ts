/** Tests the client against real nodes: embedded ones, and child processes that are killed under load. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { CallboardError } from '../../../src/client/errors.ts';
import { type Client, connect, type ServerAddress } from '../../../src/client/index.ts';
import { LONG } from '../../support/long.ts';
import { TestNode } from '../../support/node.ts';
import { shardsOr } from '../../support/shards.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

type Teardown = { teardown(run: () => Promise<void>): void };

/** Starts an in-memory node and a client, and closes both after the test. */
async function embedded(t: Teardown): Promise<Client> {
  const node = await startNode({ engine: 'memory' });
  const client = await connect({ server: node.native });
  t.teardown(async () => {
    await client.close();
    await node.stop();
  });
  return client;
}

test('connecting to the admin or Kafka port explains the mistake', async (t) => {
  const node = await startNode({ engine: 'memory' });
  t.teardown(() => node.stop());
  const failure = async (server: ServerAddress | null) => {
    if (server === null) throw new Error('the node has no such port');
    const error = await t.throwsAsync(connect({ server, connectTimeoutMs: 2_000 }), { instanceOf: CallboardError });
    return error?.message ?? '';
  };
  t.regex(await failure(node.admin), /HTTP; this may be the admin port/);
  t.regex(await failure(node.kafka), /may be the Kafka port/);
});

test.serial('an embedded node picks distinct ports even if Math.random repeats', async (t) => {
  const { random } = Math;
  Math.random = () => 0.75;
  const node = await startNode({ engine: 'memory' }).finally(() => {
    Math.random = random;
  });
  t.teardown(() => node.stop());
  t.not(node.native.port, node.kafka?.port);
});

test('an embedded node rejects an unknown engine', async (t) => {
  await t.throwsAsync(startNode({ engine: 'mem' as 'memory' }), {
    message: /^engine .*"memory".*"mem"/,
  });
});

const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

for (const compression of ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const) {
  test.serial(`messages survive a round trip with compression ${compression}`, async (t) => {
    const client = await embedded(t);
    await using producer = client.producer({ compression });
    // Recent enough to stay within the topic's retention.
    const timestamp = Date.now() - 60_000;
    const value = Uint8Array.from({ length: 300 }, (_, index) => index);
    const sent = await producer.send({
      topic: 'things',
      key: 'key',
      value,
      headers: [
        ['twice', 'ä'],
        ['twice', null],
      ],
      timestamp,
    });
    await producer.send({ topic: 'things', key: 'key', value: null });
    await using reader = client.reader({ topic: 'things', partitions: [sent.partition] });
    const [first, second] = [...(await reader.poll({ max: 1 })), ...(await reader.poll({ max: 1 }))];
    t.deepEqual<unknown, unknown>(first && { ...first, value: Uint8Array.from(first.value ?? []) }, {
      topic: 'things',
      partition: sent.partition,
      offset: 0,
      timestamp,
      key: Buffer.from('key'),
      value,
      headers: [
        { key: 'twice', value: Buffer.from('ä') },
        { key: 'twice', value: null },
      ],
    });
    t.is(second?.value, null);
  });
}

test.serial('two members of a group share a topic, a third takes over, and every message is processed', async (t) => {
  const client = await embedded(t);
  await client.admin().createTopic('jobs', { partitions: 6 });
  const producer = client.producer();
  const seen: number[] = [];
  const consume = (group: string): ReturnType<Client['consumer']> => {
    const consumer = client.consumer({ group, topics: 'jobs', from: 'begin', autoCommitMs: 50 });
    void consumer.run((message) => void seen.push(Number(message.value?.toString())));
    return consumer;
  };
  const members = [consume('g'), consume('g')];
  await producer.sendBatch(upTo(3_000).map((value) => ({ topic: 'jobs', key: `${value}`, value: `${value}` })));
  await until(() => members.every((member) => member.assignment().length === 3));
  const third = consume('g');
  await until(() => third.assignment().length === 2);
  await members[0]?.close();
  await producer.sendBatch(upTo(3_000).map((value) => ({ topic: 'jobs', key: `${value}`, value: `${3_000 + value}` })));
  await until(() => new Set(seen).size === 6_000);
  t.deepEqual(
    [...new Set(seen)].sort((a, b) => a - b),
    upTo(6_000),
  );
  const described = await client.admin().describeGroup('g');
  t.is(described.members.length, 2);
  await Promise.all([members[1]?.close(), third.close()]);
  const { partitions } = await client.admin().describeGroup('g');
  t.is(
    partitions.reduce((sum, { committed }) => sum + committed, 0),
    6_000,
  );
  for (const { lag } of partitions) t.deepEqual(lag, { messages: 0, bytes: 0, seconds: 0 });
  await client.admin().deleteGroup('g');
  t.deepEqual(await client.admin().listGroups(), []);
});

test.serial('a group reads an in-memory topic from offset 0 after a restart, despite its older commit', async (t) => {
  const data = await mkdtemp(join(tmpdir(), 'callboard-client-'));
  t.teardown(() => rm(data, { recursive: true, force: true }));
  const offsetsOf = async (count: number, from: 'begin' | 'end'): Promise<number[]> => {
    const node = await startNode({ engine: 'memory', data });
    const client = await connect({ server: node.native });
    await client.producer().sendBatch(upTo(count).map((n) => ({ topic: 'things', partition: 0, value: `${n}` })));
    const consumer = client.consumer({ group: 'g', topics: 'things', from });
    const offsets: number[] = [];
    for await (const message of consumer) {
      offsets.push(message.offset);
      consumer.markProcessed(message);
      if (message.offset === count - 1) break;
    }
    await client.close();
    await node.stop();
    return offsets;
  };
  t.deepEqual(await offsetsOf(10, 'begin'), upTo(10));
  t.deepEqual(await offsetsOf(15, 'end'), upTo(15));
});

test.serial('offsets are found by time; a group is reset; topics are altered and deleted', async (t) => {
  const client = await embedded(t);
  const admin = client.admin();
  await admin.createTopic('times', { partitions: 1, settings: { retentionMs: -1 } });
  await using producer = client.producer({ batchBytes: 200 });
  for (const n of upTo(20)) await producer.send({ topic: 'times', value: `${n}`, timestamp: 1_000 * n });
  t.is((await admin.offsets('times', { timestamp: 7_500 }))[0]?.offset, 8);
  await using reader = client.reader({ topic: 'times', from: { timestamp: 12_000 } });
  t.is((await reader.poll({ max: 1 }))[0]?.value?.toString(), '12');
  const consumer = client.consumer({ group: 'g', topics: ['times'], from: 'begin' });
  for await (const message of consumer) {
    if (message.offset < 19) continue;
    consumer.markProcessed(message);
    break;
  }
  const refused = await t.throwsAsync(admin.resetGroup('g', 'times', 'begin'), { instanceOf: CallboardError });
  t.is(refused?.code, 'GROUP_NOT_EMPTY');
  await consumer.close();
  t.like((await admin.resetGroup('g', 'times', { offset: 5 }, { dryRun: true }))[0], { from: 20, to: 5 });
  t.like((await admin.resetGroup('g', 'times', { offset: 5 }))[0], { from: 20, to: 5 });
  t.is((await admin.describeGroup('g')).partitions[0]?.committed, 5);
  t.is((await admin.alterTopic('times', { partitions: 3 })).partitions.length, 3);
  await admin.deleteTopic('times');
  t.false((await admin.listTopics()).some(({ name }) => name === 'times'));
  const gone = await t.throwsAsync(admin.describeTopic('times'), { instanceOf: CallboardError });
  t.is(gone?.code, 'UNKNOWN_TOPIC');
});

test.serial('acknowledged messages are stored once and in order across node kills', async (t) => {
  const node = await TestNode.start({ shards: shardsOr(2) });
  t.teardown(() => node.dispose());
  const client = await connect({ server: node.server });
  const producer = client.producer({ lingerMs: 1 });
  const offsets: number[] = [];
  let stopped = false;
  const sending = (async () => {
    for (let value = 0; !stopped; value++) {
      const { offset } = await producer.send({ topic: 'kept', partition: 0, value: `${value}` });
      offsets.push(offset);
    }
  })();
  for (let kill = 0; kill < (LONG ? 3 : 1); kill++) {
    const before = offsets.length;
    await until(() => offsets.length > before + 50);
    await node.kill();
    await node.startAgain();
  }
  stopped = true;
  await sending;
  t.deepEqual(offsets, upTo(offsets.length));
  await using reader = client.reader({ topic: 'kept', partitions: [0] });
  const values: number[] = [];
  while (values.length < offsets.length)
    values.push(...(await reader.poll()).map((message) => Number(message.value?.toString())));
  t.deepEqual(values, upTo(offsets.length));
  await client.close();
});

test.serial('a consumer skips no message and commits all of them across node kills', async (t) => {
  const node = await TestNode.start({ shards: shardsOr(2) });
  t.teardown(() => node.dispose());
  const client = await connect({ server: node.server });
  const total = 3_000;
  await using producer = client.producer();
  await producer.sendBatch(upTo(total).map((value) => ({ topic: 'kept', partition: value % 4, value: `${value}` })));
  const seen: number[] = [];
  const consumer = client.consumer({ group: 'g', topics: 'kept', from: 'begin', autoCommitMs: 20 });
  const running = consumer.run(async (message) => {
    seen.push(Number(message.value?.toString()));
    if (seen.length % 20 === 0) await new Promise((resolve) => setTimeout(resolve, 5));
  });
  for (const mark of LONG ? [500, 1_500] : [500]) {
    await until(() => seen.length >= mark);
    await node.kill();
    await node.startAgain();
  }
  await until(() => new Set(seen).size === total);
  await consumer.close();
  await running;
  for (const partition of upTo(4)) {
    const mine = [...new Set(seen.filter((value) => value % 4 === partition))];
    t.deepEqual(
      mine,
      [...mine].sort((a, b) => a - b),
    );
  }
  const { partitions } = await client.admin().describeGroup('g');
  t.is(
    partitions.reduce((sum, { committed }) => sum + committed, 0),
    total,
  );
  await client.close();
});

test('a new group that ends before it has committed a message goes on where it started', async (t) => {
  const client = await embedded(t);
  const options = { group: 'new', topics: 'events', autoCommitMs: 0 };
  const send = (value: string) => client.producer().send({ topic: 'events', key: 'k', value });
  await send('before');
  const assigned = Promise.withResolvers<void>();
  const first = client.consumer({ ...options, onAssigned: () => assigned.resolve() });
  first.join();
  await assigned.promise;
  await send('between');
  await first.close();
  const restarted = client.consumer({ ...options, onAssigned: () => void send('after') });
  const { value: message } = await restarted[Symbol.asyncIterator]().next();
  t.is(message?.text(), 'between');
});
