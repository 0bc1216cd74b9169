/** Tests consumer edge cases: failing handlers, deleted topics, node restarts and races with `close`. */
import test from 'ava';
import { crc32c } from '../../../src/client/checksum.ts';
import { fault } from '../../../src/model/faults.ts';
import type { Offset, PartitionIndex } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { stampBatch } from '../../../src/records/batch.ts';
import { markerBatch } from '../../../src/records/control.ts';
import { FakePartition } from '../../support/client/fake-node.ts';
import { batchOf, connected, type TestWorld } from '../../support/client/world.ts';

const OPTIONS = { group: 'g', topics: ['t'], from: 'begin' } as const;

/** A topic with the messages 0 to 3 in each partition. */
function fill({ node }: TestWorld, partitions: number): void {
  node.createTopic('t', partitions);
  for (let index = 0; index < partitions; index++) node.partition('t', index).append(batchOf(['0', '1', '2', '3']));
}

test('a message whose handler failed is redelivered first in the next run', async (t) => {
  const world = await connected();
  fill(world, 1);
  const consumer = world.client.consumer(OPTIONS);
  const seen: string[] = [];
  const run = (): Promise<void> =>
    consumer.run(({ value }) => {
      seen.push(String(value));
      if (seen.length === 2) throw new Error('once');
    });
  await t.throwsAsync(world.clock.until(run()), { message: 'once' });
  const running = run();
  await world.clock.advance(1_000);
  t.deepEqual(seen, ['0', '1', '1', '2', '3']);
  await world.clock.until(consumer.close());
  await running;
});

test('a failed handler does not delay the revocation of its partition', async (t) => {
  const world = await connected();
  fill(world, 2);
  const first = world.client.consumer(OPTIONS);
  const failing = first.run(() => {
    throw new Error('always');
  });
  await t.throwsAsync(world.clock.until(failing), { message: 'always' });
  const second = world.client.consumer(OPTIONS);
  second.join();
  await world.clock.advance(10_000);
  t.is(second.assignment().length, 1);
  await world.clock.until(world.client.close());
});

test('close ends a run that is yielding to the event loop', async (t) => {
  const world = await connected();
  fill(world, 1);
  const consumer = world.client.consumer(OPTIONS);
  let closed: Promise<void> | undefined;
  const running = consumer.run(async ({ value }) => {
    if (String(value) !== '3') return;
    world.clock.pass(20);
    await Promise.resolve();
    closed = consumer.close();
  });
  await world.clock.until(running, 5_000);
  await world.clock.until(closed as Promise<void>, 5_000);
  t.deepEqual(world.node.groups.members('g'), []);
});

test('a consumer that is closed while joining leaves the group', async (t) => {
  const world = await connected();
  fill(world, 1);
  const consumer = world.client.consumer(OPTIONS);
  let closed: Promise<void> | undefined;
  world.node.fate = (request) => {
    // Close after the node has received the join and before it responds.
    if (request.call === 'heartbeat') closed ??= consumer.close();
    return undefined;
  };
  consumer.join();
  await world.clock.advance(1_000);
  await world.clock.until(closed as Promise<void>);
  t.deepEqual(world.node.groups.members('g'), []);
});

test('deleting one topic during assignment does not stop a consumer of several', async (t) => {
  const world = await connected();
  const { node, clock, client } = world;
  fill(world, 1);
  const { id } = node.createTopic('gone', 1) as Topic;
  const consumer = client.consumer({ ...OPTIONS, topics: ['t', 'gone'] });
  node.fate = (request) => {
    if (request.call !== 'offsets' || !node.topics.delete('gone')) return undefined;
    node.partitions.delete(`${id}/0`);
    // The coordinator learns of the deletion later.
    clock.after(500, () => node.groups.forget(id));
    return undefined;
  };
  const first = consumer[Symbol.asyncIterator]().next();
  t.is(String((await clock.until(first)).value?.value), '0');
  await clock.until(client.close());
});

test('a fetch is retried while the node does not know a new partition yet', async (t) => {
  const { node, clock, client } = await connected();
  const { id } = node.createTopic('t', 1);
  node.partition('t', 0).append(batchOf(['0']));
  const handshakeHint = fault('UNKNOWN_PARTITION', 'topic t has 0 partitions');
  let fetches = 0;
  node.fate = (request) => {
    if (request.call !== 'fetch' || ++fetches > 3) return undefined;
    const part = { topic: id, partition: 0 as PartitionIndex, begin: 0 as Offset, end: 0 as Offset };
    return { call: 'fetch', session: 0, parts: [{ ...part, bytes: new Uint8Array(0), fault: handshakeHint }] };
  };
  const first = client.consumer(OPTIONS)[Symbol.asyncIterator]().next();
  t.is(String((await clock.until(first, 10_000)).value?.value), '0');
  await clock.until(client.close());
});

test('an assignment is retried after a failed metadata lookup', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('t', 1);
  node.partition('t', 0).append(batchOf(['0']));
  const away = fault('UNAVAILABLE', 'the metadata cache is restarting');
  const calls = { heartbeat: 0, resolve: 0 };
  node.fate = (request) => {
    if (request.call === 'heartbeat' && request.epoch >= 0 && ++calls.heartbeat > 1) return 'hold';
    if (request.call !== 'resolve' || ++calls.resolve > 1) return undefined;
    return { call: 'resolve', topics: [{ name: 't', fault: away }] };
  };
  const first = client.consumer(OPTIONS)[Symbol.asyncIterator]().next();
  t.is(String((await clock.until(first, 10_000)).value?.value), '0');
  await clock.until(client.close());
});

test('a consumer commits past a trailing transaction marker', async (t) => {
  const { node, clock, client } = await connected();
  const topic = node.createTopic('t', 1);
  const partition = node.partition('t', 0);
  partition.append(batchOf(['0', '1']));
  const marker = markerBatch({ producer: 7, epoch: 0, commit: true, coordinatorEpoch: 0, at: 1 }, crc32c);
  stampBatch(marker, 0, 2 as Offset, 0 as never);
  partition.batches.push(marker);
  partition.end = 3;
  const consumer = client.consumer(OPTIONS);
  const running = consumer.run(() => undefined);
  await clock.advance(3_000);
  t.is(consumer.position({ topic: 't', partition: 0 }), 3);
  t.is(node.groups.committed('g', topic, 0), 3);
  await clock.until(client.close());
  await running;
});

for (const kind of ['consumer', 'reader'] as const) {
  test(`a ${kind} rewinds an in-memory topic after a node restart`, async (t) => {
    const { node, clock, client } = await connected();
    const { id, ...rest } = node.createTopic('t', 1);
    node.topics.set('t', { id, ...rest, settings: { ...rest.settings, engine: 'memory' } });
    node.partition('t', 0).append(batchOf(['0', '1']));
    const seen: string[] = [];
    const source = kind === 'consumer' ? client.consumer(OPTIONS) : client.reader({ topic: 't' });
    const reading = (async () => {
      for await (const { value } of source) seen.push(String(value));
    })();
    await clock.advance(1_000);
    node.startedAt = 2;
    node.partitions.set(`${id}/0`, new FakePartition());
    node.partition('t', 0).append(batchOf(['a', 'b', 'c', 'd']));
    node.disconnect();
    await clock.advance(5_000);
    t.deepEqual(seen, ['0', '1', 'a', 'b', 'c', 'd']);
    node.disconnect();
    await clock.advance(5_000);
    t.is(seen.length, 6, 'a reconnect without a restart does not rewind');
    await clock.until(client.close());
    await reading;
  });
}

for (const target of ['consumer', 'client'] as const) {
  test(`awaiting ${target}.close() in a handler commits its message and leaves the group`, async (t) => {
    const world = await connected();
    fill(world, 1);
    const { node, clock, client } = world;
    const consumer = client.consumer(OPTIONS);
    const running = consumer.run(async ({ offset }) => {
      await clock.pause(1);
      if (offset === 1) await (target === 'client' ? client : consumer).close();
    });
    await clock.until(running, 5_000);
    t.is(node.groups.committed('g', node.topics.get('t') as Topic, 0), 2);
    t.deepEqual(node.groups.members('g'), []);
  });
}

test('awaiting close in a rebalance callback does not deadlock', async (t) => {
  const world = await connected();
  fill(world, 1);
  const consumer = world.client.consumer({ ...OPTIONS, onAssigned: (): Promise<void> => consumer.close() });
  await world.clock.until(
    consumer.run(() => undefined),
    5_000,
  );
  t.deepEqual(world.node.groups.members('g'), []);
});
