/** Partitions share their shard's memory and release it when idle. */
import test from 'ava';
import type { ResourceCounts } from '../../../../runtime/kernel/resource-tracker.ts';
import { ShardProducers } from '../../../../src/core/log/producers/shard-producers.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { id, type ProducerEpoch, type ProducerId } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const FIRST = 64;
const SMALL = { arenaBytes: 8 * MIB, init: { journalFileBytes: MIB, journalFilesMax: 2 } };

/** Appends one batch to each partition and returns the outcomes. */
function round(world: StorageWorld, partitions: number, bytes: number): (number | string)[] {
  const asked = Array.from({ length: partitions }, (_, at) => world.append(FIRST + at, batch(['x'.repeat(bytes)])));
  world.until(() => asked.every((request) => world.answer(request) !== undefined));
  return asked.map((request) => world.outcome(request));
}

test('continuously written partitions do not starve each other of memory', (t) => {
  const world = new StorageWorld(SMALL);
  for (let each = 0; each < 100; each++) {
    t.deepEqual(new Set(round(world, 40, 10 * KIB)), new Set([each]));
    world.run(50);
  }
});

test('partitions without writes release memory even while consumers poll', (t) => {
  const world = new StorageWorld(SMALL);
  for (let partition = FIRST; partition < FIRST + 20; partition++) {
    for (let each = 0; each < 100; each++) {
      t.is(world.appended(partition, batch(['x'.repeat(10 * KIB)])), each);
      world.run(50);
      if (each % 20 === 0) for (let before = FIRST; before < partition; before++) world.described(before);
    }
  }
  // This append continues a partial block that was evicted.
  t.is(world.appended(FIRST, batch(['last'])), 100);
  world.stop();
  world.start();
  t.is(world.readAll(FIRST).length, 101);
  t.deepEqual(world.logged, []);
});

/** The runtime resources held by the first partition. */
function held(world: StorageWorld): ResourceCounts | undefined {
  return world.system
    .shard(0)
    .inspect()
    .actors.find(({ name }) => name === `partition/${FIRST}`)?.held;
}

/** Polls the partition for longer than the idle timeout. */
function wait(world: StorageWorld): void {
  for (let seconds = 0; seconds < 15; seconds++) {
    world.described(FIRST);
    world.run(1_000);
  }
}

test('partitions without writes close their files even while consumers poll', (t) => {
  const world = new StorageWorld(SMALL);
  // Write enough to trigger a flush.
  for (let each = 0; each < 120; each++) world.appended(FIRST, batch(['x'.repeat(10 * KIB)]));
  world.run(100);
  t.not(held(world)?.files, 0);
  wait(world);
  t.is(held(world)?.files, 0);
});

test('read caches and files are released once a consumer has caught up', (t) => {
  const world = new StorageWorld();
  for (let each = 0; each < 3; each++) world.appended(FIRST, batch([`${each}`]));
  world.stop();
  world.start();
  // Wait for the janitor's scrub, which also reads.
  wait(world);
  t.is(world.readAll(FIRST).length, 3);
  t.not(held(world)?.leases, 0);
  t.not(held(world)?.files, 0);
  wait(world);
  t.like(held(world), { leases: 0, files: 0 });
});

test('producer state is bounded across partitions', (t) => {
  const world = new StorageWorld({ init: { producers: new ShardProducers(new HeapBudget(397 * KIB)) } });
  const partitions = [FIRST, FIRST + 1, FIRST + 2];
  const known = (partition: number): readonly number[] =>
    world.ask<'producers'>(partition, { type: 'producers' }).producers.map(({ producer }) => producer);
  for (let producer = 1; producer <= 300; producer++) {
    const who = { producerId: id<ProducerId>(producer), producerEpoch: id<ProducerEpoch>(0), baseSequence: 0 };
    for (const partition of partitions) world.append(partition, batch(['x'], 1_000, { producer: who }));
    world.run(5);
  }
  const counts = partitions.map((partition) => known(partition).length);
  t.true(counts.reduce((sum, count) => sum + count) <= 400, counts.join());
  for (const partition of partitions)
    t.deepEqual(
      known(partition).slice(-100),
      Array.from({ length: 100 }, (_, at) => 201 + at),
    );
  // Recovery may restore more producers than were in memory.
  world.restart('power');
  for (const partition of partitions) t.is(known(partition).at(-1), 300);
});

test('an in-memory partition does not reuse offsets after a crash', (t) => {
  const world = new StorageWorld({ settings: { engine: 'memory' } });
  for (let each = 0; each < 3; each++) t.is(world.appended(FIRST, batch([`old ${each}`])), each);
  for (const first of [3, 4]) {
    world.crashActor(`partition/${FIRST}`);
    world.run(100);
    t.like(world.described(FIRST), { begin: first, end: first });
    t.is(world.readAll(FIRST, 1), 'OFFSET_OUT_OF_RANGE');
    t.deepEqual(world.readAll(FIRST, first), []);
    t.is(world.appended(FIRST, batch([`new ${first}`])), first);
    t.deepEqual(world.readAll(FIRST, first), [[first, `new ${first}`]]);
  }
});

test("a busy partition's producers outlive the older ones of idle partitions, also after a restart", (t) => {
  const budget = new HeapBudget(50 * KIB);
  const world = new StorageWorld({ init: { producers: new ShardProducers(budget) } });
  const write = (partition: number, producer: number) => {
    const who = { producerId: id<ProducerId>(producer), producerEpoch: id<ProducerEpoch>(0), baseSequence: 0 };
    return world.appended(partition, batch(['x'], 1_000, { producer: who }));
  };
  const count = (partition: number) => world.ask<'producers'>(partition, { type: 'producers' }).producers.length;
  const idle = Array.from({ length: 10 }, (_, index) => FIRST + 1 + index);
  for (let producer = 1; producer <= 6; producer++) for (const partition of idle) write(partition, producer);
  for (let producer = 1; producer <= 40; producer++) write(FIRST, producer);
  t.is(write(FIRST, 1), 0, 'a retry is recognized');
  for (const partition of idle) world.crashActor(`partition/${partition}`);
  world.run(1_000);
  for (const partition of idle) t.is(write(partition, 6), 5);
  t.is(count(FIRST), 40);
  t.is(
    budget.bytes,
    [FIRST, ...idle].reduce((sum, partition) => sum + (count(partition) - 1) * KIB, 0),
  );
  t.true(budget.bytes <= budget.bytesMax);
});
