/** The produce stage between real connections and fake partitions: relaying between shards, and who suffers from a crash. */
import test from 'ava';
import { fieldsCodec } from '../../../../runtime/transport/envelope.ts';
import { encodeRequest } from '../../../../src/protocols/native/codec.ts';
import type { ProduceReply } from '../../../../src/requests/calls/produce.ts';
import type { Reply } from '../../../../src/requests/request.ts';
import { batchOf, type ConnectionWorld, inWorld, produce, topicOf } from '../../../support/actors/connection/world.ts';
import { until } from '../../../support/until.ts';

const outcomes = (reply: Reply): unknown[] =>
  (reply as ProduceReply).parts.map((part) => ('fault' in part ? part.fault.code : part.baseOffset));
const allocated = (world: ConnectionWorld): number =>
  [0, 1].reduce((sum, shard) => sum + world.shards.shard(shard).inspect().bytesLeased, 0);
/** Each arena keeps the block that small arena references are taken from. */
const SLAB_BYTES = 64 * 1024;

test('small batches for another shard share messages, and keep their bytes and order', async (t) => {
  await inWorld(async (world) => {
    const client = await world.client(0);
    await client.ask(produce([1, batchOf(1)]));
    const batches = Array.from({ length: 200 }, (_, index) => batchOf(1, index % 7 === 0 ? 6_000 : index));
    const before = world.counters.get('actor_messages') ?? 0;
    client.write(...batches.flatMap((batch, index) => encodeRequest(fieldsCodec, 100 + index, produce([1, batch]))));
    for (const index of batches.keys()) t.deepEqual(outcomes(await client.reply(100 + index)), [1 + index]);
    const stored = world.logOf(65).batches.slice(1);
    t.deepEqual(
      stored.map(({ bytes }) => bytes.subarray(16)),
      batches.map((batch) => Uint8Array.from(batch.subarray(16))),
    );
    // Each request passes to and from the stage, and to and from the partition. Far fewer go between the shards.
    const messages = (world.counters.get('actor_messages') ?? 0) - before - 4 * batches.length;
    t.true(messages < 0.75 * batches.length, `${messages} messages`);
    t.true(allocated(world) <= 2 * SLAB_BYTES);
  });
});

test('batches with a long transactional id are relayed without free arena memory', async (t) => {
  await inWorld(
    async (world) => {
      const client = await world.client(0);
      // Together, the copies of the id are larger than the arena.
      const parts = Array.from({ length: 500 }, (_, index) => [index, batchOf(1), 4] as const);
      world.topics.push(topicOf(4, 'wide', Array(parts.length).fill(65)));
      const transaction = { id: '€'.repeat(1_000), joins: true };
      const reply = await client.ask({ ...produce(...parts), timeoutMs: 5_000, transaction });
      t.deepEqual(outcomes(reply), [...parts.keys()]);
    },
    { arenaBytes: 1024 * 1024 },
  );
});

for (const [where, partition] of [
  ['its own shard', 0],
  ['another shard', 1],
] as const) {
  test(`the crash of a partition on ${where} fails only its batches`, async (t) => {
    await inWorld(async (world) => {
      const client = await world.client(0);
      const [crashing, other] = [world.logOf(64 + partition), world.logOf(65 - partition)];
      crashing.hold = other.hold = true;
      const both = client.send(produce([partition, batchOf(1)], [1 - partition, batchOf(1)]));
      await until(() => crashing.appends + other.appends === 2);
      world.crash(`partition/${64 + partition}`, partition);
      other.release();
      t.deepEqual(outcomes(await client.reply(both)), ['UNAVAILABLE', 0]);
      crashing.hold = false;
      t.deepEqual(outcomes(await client.ask(produce([partition, batchOf(1)]))), [1]);
    });
  });
}

test("the crash of another shard's stage fails only the batches that it was given", async (t) => {
  await inWorld(async (world) => {
    const client = await world.client(0);
    world.logOf(65).hold = true;
    const both = client.send(produce([0, batchOf(1)], [1, batchOf(1)]));
    await until(() => world.logOf(65).appends === 1);
    world.crash('produce/1', 1);
    t.deepEqual(outcomes(await client.reply(both)), [0, 'UNAVAILABLE']);
    world.logOf(65).release();
    t.deepEqual(outcomes(await client.ask(produce([1, batchOf(1)]))), [1]);
  });
});

test('the crash of a stage closes only the connections that wait for it, and leaks nothing', async (t) => {
  await inWorld(async (world) => {
    const [waiting, idle] = [await world.client(0), await world.client(0)];
    await idle.ask(produce([0, batchOf(1)]));
    const budget = world.heapBudget.bytes;
    world.topics.push({ ...world.topics[1], id: 4, name: 'wide', partitions: Array(40).fill(66) } as never);
    waiting.send(produce(...Array.from({ length: 40 }, (_, index) => [index, batchOf(1, 500), 4] as const)));
    await until(() => world.heapBudget.bytes > budget);
    world.crash('produce/0');
    await until(() => waiting.closed && world.connections() === 1);
    t.deepEqual(outcomes(await idle.ask(produce([0, batchOf(1)]))), [1]);
    t.true(world.heapBudget.bytes < budget);
    t.true(allocated(world) <= 2 * SLAB_BYTES);
  });
});

test('a request does not overtake one that waits for a lookup of the same topic', async (t) => {
  await inWorld(async (world) => {
    const client = await world.client(0);
    const known = world.metadata.topic;
    let lookups = 0;
    world.metadata.topic = (key) => (lookups++ === 0 ? undefined : known(key));
    client.write(
      ...[1, 2, 3].flatMap((records) => encodeRequest(fieldsCodec, records, produce([0, batchOf(records)]))),
    );
    const replies = [await client.reply(1), await client.reply(2), await client.reply(3)];
    t.deepEqual(replies.flatMap(outcomes), [0, 1, 3]);
  });
});
