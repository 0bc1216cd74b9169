/** Writing, reading and merging packs, without faults. */
import test from 'ava';
import { id, type Offset, type Timestamp } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import { FIRST, PARTITIONS, PackWorld } from '../../../support/actors/packs/world.ts';
import { batch } from '../../../support/storage-world.ts';

test('partitions with little data go into packs and get no segment files', (t) => {
  const world = new PackWorld();
  world.pack(3);
  world.idle();
  t.deepEqual(world.segments(), []);
  t.true(world.journals().length <= 3 + world.packs().length + 1, 'journal files are reused');
  for (const bytesMax of [1, 10 * KIB, MIB]) t.deepEqual(world.wrong(PARTITIONS, bytesMax), []);
  t.deepEqual(world.logged, []);
});

test('a journal file with fewer partitions than the minimum is flushed to segments', (t) => {
  const world = new PackWorld();
  for (let round = 0; round < 80; round++) world.round(PARTITIONS.slice(0, 3));
  t.deepEqual(world.packs(), []);
  t.is(world.segments().length, 1);
});

test('a busy partition writes its own segment while the others are packed', (t) => {
  const world = new PackWorld();
  for (let round = 0; round < 12; round++) {
    world.round();
    world.round([FIRST], 60_000);
    world.run(60);
  }
  t.not(world.packs().length, 0);
  t.is(world.segments(FIRST).length, 1);
  t.deepEqual(world.segments(FIRST + 1), []);
  t.deepEqual(world.wrong(), []);
});

test('packs are merged at their limit, and again after that', (t) => {
  const world = new PackWorld({ packs: { countMax: 3 } });
  for (let merge = 0; merge < 3; merge++) {
    world.pack(3);
    world.run(3_000);
    t.true(world.packs().length < 3);
    world.idle();
  }
  t.is(world.segments().length, 1);
  world.restart('power');
  t.deepEqual(world.wrong(), []);
  t.deepEqual(world.logged, []);
});

test('the records of a deleted topic leave the packs at their maximum age', (t) => {
  const world = new PackWorld({ packs: { ageMsMax: 60_000 } });
  world.pack(2);
  world.gone.add(FIRST);
  world.restart('process');
  world.run(50_000);
  t.not(world.packs().length, 0);
  world.run(15_000);
  t.deepEqual(world.packs(), []);
  t.false(world.names('partitions').includes(String(FIRST)));
  t.deepEqual(world.wrong(PARTITIONS.slice(1)), []);
});

test('packs are merged early if they take much of the free space', (t) => {
  const world = new PackWorld();
  world.pack(3);
  world.disk.resize(5 * MIB);
  world.run(5_000);
  t.deepEqual(world.packs(), []);
  t.deepEqual(world.wrong(), []);
});

test('a partition merges by itself before it has more than 1 MiB in packs', (t) => {
  const world = new PackWorld({ packs: { countMax: 100 } });
  world.pack(14, PARTITIONS.slice(0, 4));
  t.deepEqual(world.segments(), []);
  world.pack(8, PARTITIONS.slice(0, 4));
  t.is(world.segments().length, 1);
  t.deepEqual(world.wrong(), []);
});

test('a large batch after packed ones is stored behind them', (t) => {
  const world = new PackWorld();
  world.pack(2);
  world.idle();
  world.round([FIRST], 300 * KIB);
  world.round();
  t.deepEqual(world.wrong(), []);
  world.restart('power');
  t.deepEqual(world.wrong(), []);
  t.deepEqual(world.logged, []);
});

test('a lookup by time finds records in the segment, in packs and in memory', (t) => {
  const world = new PackWorld({ packs: { countMax: 3 } });
  world.pack(3);
  world.run(3_000);
  world.pack(2);
  world.idle();
  world.round();
  const count = world.expected.get(FIRST)?.length ?? 0;
  for (let offset = 0; offset < count; offset++) {
    const timestamp = 1_000 + 10 * offset;
    t.like(world.ask(FIRST, { type: 'find', at: id<Timestamp>(timestamp - 5) }), { offset, timestamp });
    t.like(world.ask(FIRST, { type: 'measure', offset: id<Offset>(offset) }), { timestamp });
  }
  t.like(world.ask(FIRST, { type: 'find', at: id<Timestamp>(1_000 + 10 * count) }), { offset: count, timestamp: -1 });
});

test('measuring a lag again reads neither a pack nor an index', (t) => {
  const world = new PackWorld({ packs: { countMax: 3 } });
  world.pack(3);
  world.run(3_000);
  const inPack = world.expected.get(FIRST)?.length ?? 0;
  world.pack(2);
  let reads = 0;
  const path = (): boolean => {
    reads++;
    return false;
  };
  world.disk.faults.add({ operations: ['read'], path, times: 1, effect: { kind: 'slow', ms: 1 } });
  const readsFor = (offset: number): number => {
    world.idle();
    reads = 0;
    t.like(world.ask(FIRST, { type: 'measure', offset: id<Offset>(offset) }), { timestamp: 1_000 + 10 * offset });
    return reads;
  };
  t.deepEqual([0, inPack, 0, inPack].map(readsFor), [1, 1, 0, 0]);
});

test('the newest timestamp is found in a pack after earlier records were deleted', (t) => {
  const world = new PackWorld({ packs: { countMax: 3 } });
  world.pack(3);
  world.run(3_000);
  const newest = world.appended(FIRST, batch(['newest'], 999_000));
  world.expected.get(FIRST)?.push([newest as number, 'newest']);
  world.pack(2);
  world.idle();
  world.ask(FIRST, { type: 'trim', offset: id<Offset>(1) });
  t.like(world.ask(FIRST, { type: 'find', at: 'newest' }), { offset: newest, timestamp: 999_000 });
});

for (const restart of ['power', 'process'] as const)
  test(`deleted records of a partition without segments stay deleted after a ${restart} failure`, (t) => {
    const world = new PackWorld();
    world.pack(3);
    world.idle();
    t.like(world.ask(FIRST, { type: 'trim', offset: id<Offset>(9) }), { begin: 9 });
    world.expected.get(FIRST)?.splice(0, 9);
    world.restart(restart);
    t.is(world.readAll(FIRST, 8), 'OFFSET_OUT_OF_RANGE');
    world.pack(1);
    world.idle();
    t.deepEqual(world.wrong(), []);
    t.deepEqual(world.logged, []);
  });

test('retention deletes packed records', (t) => {
  const world = new PackWorld({ settings: { segmentMs: 5_000 } });
  world.pack(2);
  world.configure(FIRST, { ...world.settings, retentionMs: 1_000 });
  world.run(310_000);
  t.like(world.described(FIRST), { begin: world.expected.get(FIRST)?.length, sizeBytes: 0 });
  world.restart('power');
  t.like(world.described(FIRST), { begin: world.expected.get(FIRST)?.length, sizeBytes: 0 });
});

test('a clean stop leaves the packs for the next start', (t) => {
  const world = new PackWorld();
  world.pack(2);
  world.round();
  t.deepEqual(world.stop(), []);
  world.start();
  t.deepEqual(world.segments(), []);
  t.deepEqual(world.wrong(), []);
});

test('packs are merged after a change of the shard count', (t) => {
  const world = new PackWorld();
  for (const shards of [3, 2, 1]) {
    world.pack(2);
    const before = world.packs();
    world.restart('power', shards);
    t.deepEqual(world.wrong(), []);
    world.run(5_000);
    t.false(world.packs().some((path) => before.includes(path)));
  }
  t.deepEqual(world.logged, []);
});

test('appends that fill the arena do not keep the merges from freeing it', (t) => {
  const world = new PackWorld({ arenaBytes: 14 * MIB, packs: { countMax: 2 }, init: { journalFileBytes: 4 * MIB } });
  const many = Array.from({ length: 900 }, (_, index) => FIRST + index);
  let acked = 0;
  for (let round = 0; round < 6; round++) {
    const sent = many.map((partition) => world.append(partition, batch(['x'.repeat(500)])));
    world.until(() => sent.every((request) => world.answer(request) !== undefined));
    acked += sent.filter((request) => typeof world.outcome(request) === 'number').length;
  }
  world.run(5_000);
  t.is(world.appended(FIRST + 2_000, batch(['last'])), 0);
  t.is(
    many.reduce((sum, partition) => sum + world.readAll(partition).length, 0),
    acked,
  );
  t.not(world.segments().length, 0);
});
