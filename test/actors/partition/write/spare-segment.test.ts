/** A log at its full length writes its next segment over the file of the one that has just gone, and nobody notices. */
import test from 'ava';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import type { TopicSettings } from '../../../../src/model/topic.ts';
import { batch, StorageWorld } from '../../storage-world.ts';

const P = 64;
/** Two or three of them fill a segment, and they go past the journal. */
const BATCH_BYTES = 70 * KIB;
const SETTINGS: Partial<TopicSettings> = { segmentBytes: 200 * KIB, retentionBytes: 400 * KIB };
/** More than a spare file is kept for. */
const IDLE_MS = 40_000;

/** What is in the partition's folder. */
function names(world: StorageWorld): readonly string[] {
  let found: readonly string[] = [];
  world.disk.list(`partitions/${P}`, (_error, entries = []) => {
    found = entries.map(({ name }) => name);
  });
  world.run(100);
  return found;
}

/** The numbers of the batches from `from` on. */
function numbers(world: StorageWorld, from: number): readonly number[] {
  const read = world.readAll(P, from);
  if (typeof read === 'string') throw new Error(`${read}: ${JSON.stringify(world.described(P))}`);
  return read.map(([, value]) => Number(value));
}
const upTo = (from: number, to: number): readonly number[] => Array.from({ length: to - from }, (_, at) => from + at);

/** Counts how often a file was put into another's place. */
function watchRenames(world: StorageWorld): () => number {
  let count = 0;
  const path = (name: string): boolean => {
    if (name.endsWith('.log') || name.endsWith('/spare')) count++;
    return false;
  };
  world.disk.faults.add({ operations: ['rename'], path, effect: { kind: 'slow', ms: 0 } });
  return () => count;
}

function fill(world: StorageWorld, from: number, to: number): void {
  for (let each = from; each < to; each++)
    if (world.appended(P, batch([`${each}`.padEnd(BATCH_BYTES)])) !== each) throw new Error('refused');
}

for (const crash of ['process', 'power'] as const)
  test(`what was written over older segments is there after a crash: ${crash}`, (t) => {
    const world = new StorageWorld({ settings: SETTINGS });
    const renames = watchRenames(world);
    fill(world, 0, 40);
    t.true(renames() > 10, `${renames()} files were used again`);
    world.restart(crash);
    world.described(P);
    world.run(1_000);
    const { begin } = world.described(P);
    t.true(begin > 25);
    t.deepEqual(numbers(world, begin), upTo(begin, 40));
    fill(world, 40, 60);
    world.restart(crash);
    t.deepEqual(numbers(world, 58), [58, 59]);
    t.deepEqual(world.described(P).damaged, []);
    t.deepEqual(world.logged, []);
  });

test('a log that rests keeps no spare file', (t) => {
  const world = new StorageWorld({ settings: SETTINGS });
  fill(world, 0, 40);
  t.true(names(world).includes('spare'));
  world.run(IDLE_MS);
  t.false(names(world).includes('spare'));
});

test('segments that are to be smaller from now on do not keep the room of the larger ones', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 2 * MIB, retentionBytes: 8 * MIB } });
  fill(world, 0, 150);
  world.configure(P, { ...world.settings, segmentBytes: 200 * KIB });
  const others = world.disk.usedBytes - world.described(P).sizeBytes;
  fill(world, 150, 400);
  const more = world.disk.usedBytes - world.described(P).sizeBytes - others;
  t.true(more < 4 * MIB, `${more} bytes more than before, beside what the log has`);
});

test('a segment that begins anew after a full disk has all that it is given', (t) => {
  const world = new StorageWorld({ settings: SETTINGS });
  fill(world, 0, 40);
  const path = (name: string): boolean => name.endsWith('.log');
  world.disk.faults.add({ operations: ['write'], path, times: 1, effect: { kind: 'error', code: 'ENOSPC' } });
  t.throws(() => fill(world, 40, 41), { message: 'refused' });
  world.run(2_000);
  fill(world, 40, 42);
  world.run(IDLE_MS);
  world.restart('power');
  t.deepEqual(numbers(world, 40), [40, 41]);
  t.deepEqual(world.described(P).damaged, []);
});

for (const seed of [1, 2, 3, 4])
  test(`a file whose name was told is not put into another's place, where a power cut would not find it: ${seed}`, (t) => {
    const world = new StorageWorld({ seed, settings: { segmentBytes: 1024 * KIB } });
    fill(world, 0, 2);
    let manifests = 0;
    const path = (name: string): boolean => {
      if (name.endsWith('manifest.new')) manifests++;
      return manifests === 2;
    };
    // The manifest that lets go of the first segment takes longer than the next one needs to get a file, in vain.
    world.disk.faults.add({ operations: ['rename'], path, times: 1, effect: { kind: 'slow', ms: 3_000 } });
    world.configure(P, { ...world.settings, retentionMs: 1_000 });
    t.true(world.until(() => manifests === 2, 400_000));
    world.configure(P, world.settings);
    const isNext = (name: string): boolean => name.endsWith('2.log');
    const effect = { kind: 'error', code: 'ENOSPC' } as const;
    world.disk.faults.add({ operations: ['write'], path: isNext, times: 1, effect });
    t.throws(() => fill(world, 2, 3), { message: 'refused' });
    // Nobody needs files for a while.
    world.run(16_000);
    fill(world, 2, 3);
    world.restart('power');
    t.deepEqual(numbers(world, 2), [2]);
  });

test('a segment that is written over while a scrub reads it is not damaged', (t) => {
  const world = new StorageWorld({ settings: { ...SETTINGS, cleanup: 'compact', dirtyRatioMin: 0 } });
  fill(world, 0, 8);
  let reads = 0;
  const path = (name: string): boolean => {
    const isFirst = name.endsWith(`/${'0'.repeat(20)}.log`);
    if (isFirst) reads++;
    return isFirst;
  };
  world.disk.faults.add({ operations: ['read'], path, effect: { kind: 'slow', ms: 20_000 } });
  t.true(world.until(() => reads > 0, 2 * IDLE_MS));
  world.configure(P, { ...world.settings, cleanup: 'delete' });
  fill(world, 8, 30);
  world.run(2 * IDLE_MS);
  t.deepEqual(world.described(P).damaged, []);
  t.deepEqual(world.logged, []);
});

test('who reads a segment while it is written over hears that it is gone', (t) => {
  const world = new StorageWorld({ settings: SETTINGS });
  fill(world, 0, 8);
  world.stop();
  world.start();
  world.described(P);
  world.run(1_000);
  const { begin } = world.described(P);
  let made = false;
  const path = (name: string): boolean => {
    const isFirst = name.endsWith(`/${String(begin).padStart(20, '0')}.log`);
    made ||= isFirst;
    return isFirst;
  };
  world.disk.faults.add({ operations: ['read'], path, times: 1, effect: { kind: 'slow', ms: 20_000 } });
  const read = world.send(P, { type: 'read', offset: id<Offset>(begin), bytesMax: 1 });
  t.true(world.until(() => made));
  const renames = watchRenames(world);
  fill(world, 8, 30);
  t.true(renames() > 0);
  world.run(30_000);
  t.like(world.answer(read), { type: 'refused', fault: { code: 'OFFSET_OUT_OF_RANGE' } });
  t.deepEqual(world.described(P).damaged, []);
  t.deepEqual(world.logged, []);
});
