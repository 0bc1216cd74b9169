/** What partitions hold of their shard's memory: those that many write to, or wait at, leave enough for each other. */
import test from 'ava';
import type { Held } from '../../../runtime/kernel/resource-tracker.ts';
import { ProducerBudget } from '../../../src/log/producers-room.ts';
import { id, type ProducerEpoch, type ProducerId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { batch, StorageWorld } from '../storage-world.ts';

const FIRST = 64;
const SMALL = { arenaBytes: 8 * MIB, init: { journalFileBytes: MIB, journalFilesMax: 2 } };

/** Each of so many partitions gets a batch. @returns what became of them. */
function round(world: StorageWorld, partitions: number, bytes: number): (number | string)[] {
  const asked = Array.from({ length: partitions }, (_, at) => world.append(FIRST + at, batch(['x'.repeat(bytes)])));
  world.until(() => asked.every((request) => world.answer(request) !== undefined));
  return asked.map((request) => world.outcome(request));
}

test('partitions that never pause have memory for each other', (t) => {
  const world = new StorageWorld(SMALL);
  for (let each = 0; each < 100; each++) {
    t.deepEqual(new Set(round(world, 40, 10 * KIB)), new Set([each]));
    world.run(50);
  }
});

test('partitions where nobody writes any more let go of memory, though readers wait there', (t) => {
  const world = new StorageWorld(SMALL);
  for (let partition = FIRST; partition < FIRST + 20; partition++) {
    for (let each = 0; each < 100; each++) {
      t.is(world.appended(partition, batch(['x'.repeat(10 * KIB)])), each);
      world.run(50);
      if (each % 20 === 0) for (let before = FIRST; before < partition; before++) world.described(before);
    }
  }
  // What comes after all goes on in the midst of a block.
  t.is(world.appended(FIRST, batch(['last'])), 100);
  world.stop();
  world.start();
  t.is(world.readAll(FIRST).length, 101);
  t.deepEqual(world.logged, []);
});

/** What the first partition holds of the machine. */
function held(world: StorageWorld): Held | undefined {
  return world.system
    .shard(0)
    .inspect()
    .actors.find(({ name }) => name === `partition/${FIRST}`)?.held;
}

/** Readers wait at the end for longer than until files and memory are let go that nobody uses. */
function wait(world: StorageWorld): void {
  for (let seconds = 0; seconds < 15; seconds++) {
    world.described(FIRST);
    world.run(1_000);
  }
}

test('where readers wait, and nobody writes any more, no file stays open', (t) => {
  const world = new StorageWorld(SMALL);
  // So much that the journal has it flushed.
  for (let each = 0; each < 120; each++) world.appended(FIRST, batch(['x'.repeat(10 * KIB)]));
  world.run(100);
  t.not(held(world)?.files, 0);
  wait(world);
  t.is(held(world)?.files, 0);
});

test('who has read from the disk and waits at the end holds neither memory nor files', (t) => {
  const world = new StorageWorld();
  for (let each = 0; each < 3; each++) world.appended(FIRST, batch([`${each}`]));
  world.stop();
  world.start();
  // Until the janitor was there, who reads as well.
  wait(world);
  t.is(world.readAll(FIRST).length, 3);
  t.not(held(world)?.leases, 0);
  t.not(held(world)?.files, 0);
  wait(world);
  t.like(held(world), { leases: 0, files: 0 });
});

test('producers that come and go do not fill the heap, however many partitions they write to', (t) => {
  const world = new StorageWorld({ init: { producers: new ProducerBudget(400 * KIB) } });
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
  // What the disk has of them may be more.
  world.restart('power');
  for (const partition of partitions) t.is(known(partition).at(-1), 300);
});

test('a partition in memory that crashes goes on behind what it has lost: nobody takes new records for old ones', (t) => {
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
