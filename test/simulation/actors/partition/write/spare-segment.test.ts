/** Recycling the files of deleted segments must not affect reads or recovery. */
import test from 'ava';
import { id, type Offset } from '../../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../../src/model/limits.ts';
import type { TopicSettings } from '../../../../../src/model/topics/topic.ts';
import { batch, StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
/** Large enough for a direct write; two or three fill a segment. */
const BATCH_BYTES = 70 * KIB;
const SETTINGS: Partial<TopicSettings> = { segmentBytes: 200 * KIB, retentionBytes: 400 * KIB };
/** Longer than the lifetime of an unused spare file. */
const IDLE_MS = 40_000;

/** Lists the partition's directory. */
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

/** Counts renames of segment and spare files. */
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
  test(`records in recycled files survive a ${crash} failure`, (t) => {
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

test('an idle log deletes its spare file', (t) => {
  const world = new StorageWorld({ settings: SETTINGS });
  fill(world, 0, 40);
  t.true(names(world).includes('spare'));
  world.run(IDLE_MS);
  t.false(names(world).includes('spare'));
});

test('oversized files are not recycled after the segment size is lowered', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 2 * MIB, retentionBytes: 8 * MIB } });
  fill(world, 0, 150);
  world.configure(P, { ...world.settings, segmentBytes: 200 * KIB });
  const others = world.disk.usedBytes - world.described(P).sizeBytes;
  fill(world, 150, 400);
  const more = world.disk.usedBytes - world.described(P).sizeBytes - others;
  t.true(more < 4 * MIB, `disk overhead grew by ${more} bytes`);
});

for (const isRelieved of [false, true])
  test(`a segment whose first write hit a full disk keeps later writes${isRelieved ? ', also if a reserve makes room' : ''}`, (t) => {
    const world = new StorageWorld({ settings: SETTINGS });
    fill(world, 0, 40);
    let isFull = true;
    const path = (name: string): boolean => isFull && name.endsWith('.log');
    const times = isRelieved ? 1 : Number.POSITIVE_INFINITY;
    world.disk.faults.add({ operations: ['write'], path, times, effect: { kind: 'error', code: 'ENOSPC' } });
    if (isRelieved) fill(world, 40, 41);
    else t.throws(() => fill(world, 40, 41), { message: 'refused' });
    isFull = false;
    world.run(2_000);
    fill(world, isRelieved ? 41 : 40, 42);
    world.run(IDLE_MS);
    world.restart('power');
    t.deepEqual(numbers(world, 40), [40, 41]);
    t.deepEqual(world.described(P).damaged, []);
  });

for (const seed of [1, 2, 3, 4])
  test(`the spare never replaces a file whose directory entry is already durable: seed ${seed}`, (t) => {
    const world = new StorageWorld({ seed, settings: { segmentBytes: 1024 * KIB } });
    fill(world, 0, 2);
    let manifests = 0;
    const path = (name: string): boolean => {
      if (name.endsWith('manifest.new')) manifests++;
      return manifests === 1;
    };
    // Delay the manifest that deletes the first segment, so that the spare appears after the next segment's file was
    // created.
    world.disk.faults.add({ operations: ['rename'], path, times: 1, effect: { kind: 'slow', ms: 3_000 } });
    world.configure(P, { ...world.settings, retentionMs: 1_000 });
    t.true(world.until(() => manifests === 1, 400_000));
    world.configure(P, world.settings);
    const isNext = (name: string): boolean => name.endsWith('2.log');
    const effect = { kind: 'error', code: 'ENOSPC' } as const;
    world.disk.faults.add({ operations: ['write'], path: isNext, times: 1, effect });
    t.throws(() => fill(world, 2, 3), { message: 'refused' });
    // Wait until idle files are closed.
    world.run(16_000);
    fill(world, 2, 3);
    world.restart('power');
    t.deepEqual(numbers(world, 2), [2]);
  });

test('recycling a segment during a scrub is not reported as damage', (t) => {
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

test('a read of a segment that is being recycled returns OFFSET_OUT_OF_RANGE', (t) => {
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
