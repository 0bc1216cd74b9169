/** Removing a segment during a read or lookup must not be reported as damage. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import type { DiskOperation } from '../../../../runtime/simulated/faults.ts';
import { id, type Offset, type Timestamp } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';
import type { TopicSettings } from '../../../../src/model/topics/topic.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import { records, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const RECORDS = 60;
const FIRST_MS = 10_000;
const STEP_MS = 10;
/** Long enough for a record deletion or compaction to finish. */
const SLOW_MS = 30_000;
/** Longer than the compaction check interval. */
const CHECK_MS = 20_000;
const SLOW_CALLS: readonly (readonly [DiskOperation, string])[] = [
  ['open', '.entries'],
  ['read', '.entries'],
  ['open', '.log'],
  ['read', '.log'],
];

/** Batches of one record each, all on disk and none in memory; every second one has the same key. */
function onDisk(settings: Partial<TopicSettings>): StorageWorld {
  const world = new StorageWorld({ settings: { segmentBytes: 20 * KIB, ...settings } });
  for (let i = 0; i < RECORDS; i++) {
    const builder = new BatchBuilder();
    builder.add(FIRST_MS + i * STEP_MS, i % 2 === 0 ? 'same' : `k${i}`, `${i} ${'v'.repeat(2 * KIB)}`);
    if (world.appended(P, builder.finish(crc32c)) !== i) throw new Error('refused');
  }
  world.stop();
  world.start();
  world.described(P);
  return world;
}

/** Path prefix of the first segment before compaction. */
const FIRST = `partitions/${P}/${'0'.repeat(20)}`;

/** Delays the next matching disk operation. Returns a function that reports whether it has started. */
function slow(world: StorageWorld, operation: DiskOperation, of: string, ms: number): () => boolean {
  let made = false;
  const path = (name: string): boolean => {
    made ||= name === of;
    return name === of;
  };
  world.disk.faults.add({ operations: [operation], path, times: 1, effect: { kind: 'slow', ms } });
  return () => made;
}

function names(world: StorageWorld): readonly string[] {
  let found: readonly string[] = [];
  world.disk.list(`partitions/${P}`, (_error, entries) => {
    found = (entries ?? []).map(({ name }) => name);
  });
  world.run(100);
  return found;
}

for (const [operation, ending] of SLOW_CALLS) {
  test(`deleting records during a read is not reported as damage: ${operation} ${ending}`, (t) => {
    const world = onDisk({});
    const made = slow(world, operation, FIRST + ending, SLOW_MS);
    const read = world.send(P, { type: 'read', offset: id<Offset>(1), bytesMax: 1 });
    world.run(10);
    t.true(made());
    const begin = id<Offset>(35);
    t.is(Number(world.ask<'trimmed'>(P, { type: 'trim', offset: begin }).begin), begin);
    world.run(SLOW_MS + 1_000);
    const answer = world.answer(read);
    // Returning data that was already read is also correct.
    if (answer?.type === 'records') t.is(records(answer.bytes)[0]?.[0], 1);
    else t.like(answer, { type: 'refused', fault: { code: 'OFFSET_OUT_OF_RANGE' } });
    t.deepEqual(world.described(P).damaged, []);
    t.deepEqual(world.logged, []);
  });

  test(`a timestamp lookup restarts if the log start offset advances: ${operation} ${ending}`, (t) => {
    const world = onDisk({});
    const made = slow(world, operation, FIRST + ending, SLOW_MS);
    const find = world.send(P, { type: 'find', at: id<Timestamp>(FIRST_MS) });
    world.run(10);
    t.true(made());
    const begin = id<Offset>(35);
    t.is(Number(world.ask<'trimmed'>(P, { type: 'trim', offset: begin }).begin), begin);
    world.run(SLOW_MS + 1_000);
    t.like(world.answer(find), { type: 'found', offset: begin, timestamp: FIRST_MS + begin * STEP_MS });
    t.deepEqual(world.logged, []);
  });

  test(`reads move to the new segment if compaction replaces theirs: ${operation} ${ending}`, (t) => {
    const world = onDisk({ cleanup: 'compact', dirtyRatioMin: 0 });
    // Wait until compaction is about to replace the first group of segments.
    t.true(world.until(slow(world, 'sync', `${FIRST}-1.log`, 1_000), CHECK_MS));
    // Read other segments to evict the index and file that compaction opened.
    for (const elsewhere of [30, 50])
      world.ask<'records'>(P, { type: 'read', offset: id<Offset>(elsewhere), bytesMax: 1 });
    const made = slow(world, operation, FIRST + ending, SLOW_MS);
    const read = world.send(P, { type: 'read', offset: id<Offset>(1), bytesMax: 1 });
    const find = world.send(P, { type: 'find', at: id<Timestamp>(FIRST_MS + STEP_MS) });
    const measure = world.send(P, { type: 'measure', offset: id<Offset>(1) });
    world.run(10);
    t.true(made());
    world.run(SLOW_MS - 5_000);
    t.false(names(world).some((name) => name === `${'0'.repeat(20)}.log`));
    t.is(world.answer(read), undefined);
    world.run(SLOW_MS);
    const answer = world.answer(read);
    t.is(answer?.type === 'records' ? records(answer.bytes)[0]?.[0] : JSON.stringify(answer), 1);
    t.like(world.answer(find), { type: 'found', offset: 1, timestamp: FIRST_MS + STEP_MS });
    t.like(world.answer(measure), { type: 'measured', timestamp: FIRST_MS + STEP_MS });
    t.deepEqual(world.logged, []);
  });
}

test('a measured timestamp is forgotten when compaction removes its record', (t) => {
  const world = onDisk({ cleanup: 'compact', dirtyRatioMin: 0 });
  const measure = () => world.ask(P, { type: 'measure', offset: id<Offset>(0) });
  t.true(world.until(slow(world, 'sync', `${FIRST}-1.log`, 1_000), CHECK_MS));
  t.like(measure(), { timestamp: FIRST_MS });
  world.run(3_000);
  t.like(measure(), { timestamp: FIRST_MS + STEP_MS });
});
