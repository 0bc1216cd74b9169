/** Appends that the journal makes for packed partitions, and how the partitions catch up with them. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { stampProducer } from '../../../src/model/batch.ts';
import { id } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { batch, records, type StorageOptions } from '../../support/storage-world.ts';
import { FIRST, PARTITIONS, PackWorld } from './world.ts';

const OTHERS = PARTITIONS.slice(1);
const inJournal = (path: string): boolean => path.startsWith('journal/');

/** All partitions are packed, have no chunk and have lent their ends. */
function coldWorld(options: StorageOptions = {}): PackWorld {
  const world = new PackWorld(options);
  world.pack();
  // The janitor's first scrub counts as a use.
  world.run(25_000);
  world.pack();
  return world;
}

const endOf = (world: PackWorld, partition = FIRST): number => world.expected.get(partition)?.length ?? 0;

function idempotent(sequence: number, epoch = 0): Uint8Array {
  const bytes = batch([`sequence ${sequence}`]);
  stampProducer(bytes, { producerId: id(7), producerEpoch: id(epoch), baseSequence: sequence }, crc32c);
  return bytes;
}

test('a partition that nobody reads is written and packed without a chunk', (t) => {
  const world = coldWorld();
  const [before, end] = [world.journaledFirst, endOf(world)];
  world.pack(3);
  t.is(world.journaledFirst - before, (endOf(world) - end) * PARTITIONS.length);
  for (const partition of PARTITIONS) t.like(world.inspect(`partition/${partition}`), { chunks: 0 });
  t.deepEqual(world.wrong(), []);
  world.restart('power');
  t.deepEqual(world.wrong(), []);
});

test('the ring frees its memory once the partitions have taken their batches', (t) => {
  const world = coldWorld();
  world.round();
  t.like(world.inspect('journal/0'), { coldLogs: PARTITIONS.length, ringBytes: 256 * KIB });
  t.deepEqual(world.wrong(), []);
  world.run(2_500);
  t.like(world.inspect('journal/0'), { coldLogs: PARTITIONS.length, ringBytes: 0 });
});

test('a batch is neither acknowledged nor read before it is durable', (t) => {
  const world = coldWorld();
  const end = endOf(world);
  world.disk.faults.add({ operations: ['write'], path: inJournal, effect: { kind: 'slow', ms: 500 }, times: 2 });
  const before = world.journaledFirst;
  const requests = [world.append(FIRST, batch(['one']))];
  world.run(100);
  requests.push(world.append(FIRST, batch(['two'])));
  world.run(100);
  t.is(world.journaledFirst, before + 2);
  t.deepEqual(world.readAll(FIRST, end), []);
  const outcomes = () => requests.map((request) => world.outcome(request));
  t.deepEqual(outcomes(), ['nothing yet', 'nothing yet']);
  world.run(1_000);
  t.deepEqual(outcomes(), [end, end + 1]);
});

test('a write acknowledges only its own batches', (t) => {
  const world = coldWorld();
  world.disk.faults.add({ operations: ['write'], path: inJournal, effect: { kind: 'slow', ms: 500 }, times: 2 });
  const first = world.append(FIRST, batch(['one']));
  world.run(300);
  const second = world.append(FIRST, batch(['two']));
  world.run(300);
  t.deepEqual([world.outcome(first), world.outcome(second)], [endOf(world), 'nothing yet']);
});

test('a waiting reader gets the batch', (t) => {
  const world = coldWorld();
  const end = endOf(world);
  const watch = world.send(FIRST, { type: 'watch', offset: id(end), bytesMax: MIB });
  world.run(20_000);
  const before = world.journaledFirst;
  t.is(world.appended(FIRST, batch(['awaited'])), end);
  t.is(world.journaledFirst, before + 1);
  world.run(5);
  const answer = world.answer(watch);
  t.deepEqual(answer?.type === 'records' && records(answer.bytes), [[end, 'awaited']]);
});

test('sequences are checked against batches that are still in the ring', (t) => {
  const world = coldWorld();
  const end = endOf(world);
  t.is(world.appended(FIRST, idempotent(0)), end);
  const before = world.journaledFirst;
  for (const sequence of [1, 2]) t.is(world.appended(FIRST, idempotent(sequence)), end + sequence);
  t.is(world.journaledFirst, before + 2);
  t.is(world.appended(FIRST, idempotent(1)), end + 1);
  t.is(world.appended(FIRST, idempotent(4)), 'OUT_OF_ORDER_SEQUENCE');
  t.is(world.appended(FIRST, idempotent(0, 1)), end + 3);
  t.is(world.appended(FIRST, idempotent(3)), 'PRODUCER_FENCED');
  world.pack(2, OTHERS);
  world.restart('power');
  t.is(world.appended(FIRST, idempotent(0, 1)), end + 3);
});

for (const code of ['ENOSPC', 'EIO'] as const)
  test(`a write that fails with ${code} rolls back offsets and sequences`, (t) => {
    const world = coldWorld();
    const end = endOf(world);
    for (const sequence of [0, 1]) world.appended(FIRST, idempotent(sequence));
    world.disk.faults.add({ operations: ['write'], path: inJournal, effect: { kind: 'error', code }, times: 1 });
    const before = world.journaledFirst;
    t.is(world.appended(FIRST, idempotent(2)), code === 'EIO' ? 'STORAGE_FAILED' : 'DISK_FULL');
    t.is(world.journaledFirst, before + 1);
    world.run(1_000);
    t.is(world.appended(FIRST, idempotent(2)), end + 2);
    world.restart('power');
    t.deepEqual(
      world.readAll(FIRST, end),
      [0, 1, 2].map((sequence) => [end + sequence, `sequence ${sequence}`]),
    );
  });

for (const actor of [`partition/${FIRST}`, 'journal/0'])
  test(`batches in the ring survive a crash of ${actor}`, (t) => {
    const world = coldWorld();
    world.round();
    world.crashActor(actor);
    world.run(500);
    t.deepEqual(world.wrong(), []);
    world.pack(2);
    t.deepEqual(world.wrong(), []);
    t.false(world.logged.some((line) => /assert/i.test(line)));
  });

test('the limits of a topic apply, also after they change', (t) => {
  const world = coldWorld({ settings: { segmentMs: 60_000 } });
  world.configure(FIRST, { ...world.settings, batchBytesMax: KIB });
  t.is(world.appended(FIRST, batch(['x'.repeat(2 * KIB)])), 'BATCH_TOO_LARGE');
  world.run(60_000);
  t.is(world.appended(FIRST, batch(['late'])), endOf(world));
  t.is(world.described(FIRST).segments, 2);

  const { sizeBytes } = world.described(FIRST + 1);
  world.configure(FIRST + 1, { ...world.settings, segmentMs: 600_000, segmentBytes: sizeBytes + 4 * KIB });
  for (let round = 0; round < 2; round++) world.round([FIRST + 1]);
  t.is(world.described(FIRST + 1).segments, 2);
});

test('a lookup by time and the statistics include the batches in the ring', (t) => {
  const world = coldWorld();
  world.round();
  const last = endOf(world) - 1;
  t.like(world.metrics(`partition/${FIRST}`), { topic_enqueued_messages: last + 1 });
  const { topic_stored_bytes: stored } = world.metrics(`partition/${FIRST}`);
  t.like(world.ask(FIRST, { type: 'find', at: id(1_000 + 10 * last) }), { offset: last });
  t.is(world.described(FIRST).sizeBytes, stored as number);
  t.like(world.metrics(`partition/${FIRST}`), { topic_enqueued_messages: last + 1 });
});

test('deleting a topic refuses the batches in flight and frees the ring', (t) => {
  const world = coldWorld();
  world.disk.faults.add({ operations: ['write'], path: inJournal, effect: { kind: 'slow', ms: 20 }, times: 1 });
  const request = world.append(FIRST, batch(['too late']));
  world.delete(FIRST);
  world.run(3_000);
  t.is(world.outcome(request), 'UNKNOWN_PARTITION');
  t.deepEqual(world.wrong(OTHERS), []);
  world.run(2_500);
  t.like(world.inspect('journal/0'), { coldLogs: OTHERS.length, ringBytes: 0 });
  t.deepEqual(world.logged, []);
});

test('a partition without memory for its batches answers once there is some', (t) => {
  const world = coldWorld();
  world.round();
  const end = endOf(world);
  const release = world.exhaustMemory();
  const described = world.send(FIRST, { type: 'describe' });
  world.run(1);
  t.is(world.answer(described), undefined);
  const appended = world.append(FIRST, batch(['behind the others']));
  release();
  world.run(1_000);
  t.like(world.answer(described), { end });
  t.is(world.outcome(appended), end);
  world.expected.get(FIRST)?.push([end, 'behind the others']);
  t.deepEqual(world.wrong(), []);
});
