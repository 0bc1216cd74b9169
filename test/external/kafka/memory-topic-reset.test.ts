/**
 * In-memory topics are empty after a restart. A consumer that reconnects after the new log has grown past its old
 * position must detect the reset from the leader epoch and read from the start.
 */
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { describeTopicPartitions } from '../../../src/protocols/kafka/calls/describe-topic-partitions.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetForLeaderEpoch } from '../../../src/protocols/kafka/calls/offset-for-leader-epoch.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { GatedProxy } from '../../support/kafka/gated-proxy.ts';
import { memberKinds } from '../../support/kafka/members.ts';
import { POLLS_MAX } from '../../support/kafka/own-node.ts';
import { fetchRequest, fetchTopic, leaderEpochOf } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';

const TOPIC = 'news';

async function start(t: ExecutionContext, flags: readonly string[] = []): Promise<TestNode> {
  const inMemory = ['--topics-engine', 'memory', '--topics-partitions', '1', '--log-level', 'error'];
  const node = await TestNode.start({ flags: [...inMemory, ...flags] });
  t.teardown(() => node.dispose());
  return node;
}

async function send({ server }: TestNode, name: string, count: number): Promise<string[]> {
  const client = await connect({ server, connectTimeoutMs: 60_000 });
  const producer = client.producer();
  const values = Array.from({ length: count }, (_, n) => `${name}-${n}`);
  for (const value of values) await producer.send({ topic: TOPIC, value });
  await client.close();
  return values;
}

for (const kind of memberKinds.filter((each) => each.validates === true))
  needs(kind.need)(
    `${kind.name}: misses no records when an in-memory topic is reset while it is disconnected`,
    async (t) => {
      const door = new GatedProxy();
      const port = await door.listen();
      t.teardown(() => door.close());
      const node = await start(t, ['--kafka-advertised', `127.0.0.1:${port}`]);
      door.to = node.kafkaPort;
      const values = await send(node, 'first', 5);
      const member = await kind.join(`127.0.0.1:${port}`, 'readers', TOPIC);
      const readAll = async (): Promise<void> => {
        for (let looks = 0; looks < POLLS_MAX && !values.every((value) => member.read.includes(value)); looks++)
          await new Promise((resolve) => setTimeout(resolve, 25));
      };
      await readAll();
      door.shut();
      await node.kill();
      await node.startAgain();
      values.push(...(await send(node, 'second', 20)));
      door.open();
      await readAll();
      t.deepEqual([...member.read], values);
      await member.leave();
    },
  );

/** Sends the requests with which a client validates its position (KIP-320). */
class Careful {
  readonly #wire: Wire;

  constructor(wire: Wire) {
    this.#wire = wire;
  }

  async described(): Promise<number | undefined> {
    const request = { topics: [{ name: TOPIC }], responsePartitionLimit: 1, cursor: null };
    return (await this.#wire.request(describeTopicPartitions, 0, request))?.topics[0]?.partitions[0]?.leaderEpoch;
  }

  async end(currentLeaderEpoch: number, leaderEpoch: number) {
    const topics = [{ topic: TOPIC, partitions: [{ partition: 0, currentLeaderEpoch, leaderEpoch }] }];
    return (await this.#wire.request(offsetForLeaderEpoch, 4, { replicaId: -1, topics }))?.topics[0]?.partitions[0];
  }

  async begin(currentLeaderEpoch: number) {
    const topics = [{ name: TOPIC, partitions: [{ partitionIndex: 0, currentLeaderEpoch, timestamp: -2 }] }];
    const request = { replicaId: -1, isolationLevel: 0, topics, timeoutMs: 60_000 };
    return (await this.#wire.request(listOffsets, 10, request))?.topics[0]?.partitions[0];
  }

  async fetch(fetchOffset: number, currentLeaderEpoch: number, lastFetchedEpoch = -1) {
    const topic = fetchTopic(TOPIC, [{ partition: 0, fetchOffset }]);
    const partitions = topic.partitions.map((one) => ({ ...one, currentLeaderEpoch, lastFetchedEpoch }));
    const request = { ...fetchRequest(TOPIC, []), topics: [{ ...topic, partitions }] };
    return (await this.#wire.request(fetch, 12, request))?.responses[0]?.partitions[0];
  }
}

/** The leader epoch in the first batch's header. */
const stamped = (records: Uint8Array | null | undefined): number => Buffer.from(records ?? []).readInt32BE(12);

test('every API reports the same leader epoch, which increases on restart', async (t) => {
  const node = await start(t);
  await send(node, 'first', 5);
  const first = await Wire.connect(node.kafkaPort);
  const before = await leaderEpochOf(TOPIC, first);
  t.is(stamped((await new Careful(first).fetch(0, before))?.records), before);
  first.end();
  await node.kill();
  await node.startAgain();
  await send(node, 'second', 20);
  const second = await Wire.connect(node.kafkaPort);
  t.teardown(() => second.end());
  const client = new Careful(second);
  const now = await leaderEpochOf(TOPIC, second);
  t.true(now > before);
  t.is(await client.described(), now);
  t.like(await client.begin(now), { errorCode: errors.NONE, offset: 0, leaderEpoch: now });
  t.is(stamped((await client.fetch(5, now))?.records), now);
  t.like(await client.end(now, now), { errorCode: errors.NONE, leaderEpoch: now, endOffset: 20 });
  t.like(await client.end(now, before), { errorCode: errors.NONE, leaderEpoch: before, endOffset: 0 });
  t.like(await client.end(now, now + 1), { errorCode: errors.NONE, leaderEpoch: -1, endOffset: -1 });
  const parted = { errorCode: errors.NONE, divergingEpoch: { epoch: before, endOffset: 0 } };
  t.like(await client.fetch(5, now, before), parted, 'the last fetched record came from the previous log');
  t.is((await client.fetch(0, now, before))?.errorCode, errors.NONE);
  for (const [epoch, errorCode] of [
    [before, errors.FENCED_LEADER_EPOCH],
    [now + 1, errors.UNKNOWN_LEADER_EPOCH],
  ] as const) {
    t.like(await client.fetch(5, epoch), { errorCode });
    t.like(await client.begin(epoch), { errorCode });
    t.like(await client.end(epoch, now), { errorCode });
  }
});

test('a position in the lost log that is committed after the restart skips no record of the new one', async (t) => {
  const node = await start(t);
  await send(node, 'first', 5);
  const before = await leaderEpochOf(TOPIC, await Wire.connect(node.kafkaPort));
  await node.kill();
  await node.startAgain();
  await send(node, 'second', 20);
  const wire = await Wire.connect(node.kafkaPort);
  t.teardown(() => wire.end());
  await using client = await connect({ server: node.server });
  const commit = async (committedLeaderEpoch: number) => {
    const partitions = [{ partitionIndex: 0, committedOffset: 5, committedLeaderEpoch, committedMetadata: '' }];
    const group = { groupId: 'readers', generationIdOrMemberEpoch: -1, memberId: '', groupInstanceId: null };
    await wire.request(offsetCommit, 8, { ...group, topics: [{ name: TOPIC, partitions }] } as never);
    return (await client.admin().describeGroup('readers')).partitions[0]?.committed;
  };
  t.is(await commit(before), 0);
  for (const epoch of [await leaderEpochOf(TOPIC, wire), -1, 0]) t.is(await commit(epoch), 5);
});
