/** Read-ahead for sequential consumers: shared prefetches, memory limits and corruption handling. */
import test from 'ava';
import { PageCachePolicy } from '../../../../../actors/partition/read/page-cache-policy.ts';
import { ReadAheadBudget } from '../../../../../actors/partition/read/read-ahead.ts';
import { id, type Offset } from '../../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../../src/model/limits.ts';
import { batch, records, StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
const RECORDS = 60;

interface OnDisk {
  readonly world: StorageWorld;
  readonly budget: ReadAheadBudget;
  readonly rereads: PageCachePolicy;
  readonly kept: [number, string][];
  /** Reads of segments so far. */
  reads(): number;
}

/** Partitions with batches of one record each, all on disk and none in memory. */
function onDisk({
  rangesMax = 8,
  partitions = 1,
  segmentBytes = MIB,
  valueBytes = 2 * KIB,
  cachedBytes = MIB,
} = {}): OnDisk {
  const budget = new ReadAheadBudget(rangesMax);
  const rereads = new PageCachePolicy(cachedBytes);
  const world = new StorageWorld({ settings: { segmentBytes }, init: { readAhead: budget, rereads } });
  const kept = Array.from({ length: RECORDS }, (_, i): [number, string] => [i, `${i} ${'v'.repeat(valueBytes)}`]);
  for (let p = P; p < P + partitions; p++)
    for (const [, value] of kept) if (typeof world.appended(p, batch([value])) === 'string') throw new Error('refused');
  world.stop();
  world.start();
  let reads = 0;
  const count = (path: string): boolean => {
    if (path.endsWith('.log')) reads++;
    return false;
  };
  for (let p = P; p < P + partitions; p++) world.described(p);
  world.disk.faults.add({ operations: ['read'], path: count, effect: { kind: 'error', code: 'EIO' } });
  return { world, budget, rereads, kept, reads: () => reads };
}

function readFrom(world: StorageWorld, offset: number, bytesMax: number, partition = P): [number, string][] {
  const answer = world.ask<'records'>(partition, { type: 'read', offset: id<Offset>(offset), bytesMax });
  return records(answer.bytes);
}

test('small sequential fetches are served by a few large disk reads', (t) => {
  const { world, kept, reads } = onDisk();
  t.deepEqual(world.readAll(P, 0, 5_000), kept);
  t.true(reads() <= 4, `${reads()} reads`);
});

test('consumers at nearby positions share prefetched data', (t) => {
  const { world, kept, reads } = onDisk();
  for (let at = 0; at < RECORDS; at += 2)
    for (let reader = 0; reader < 3; reader++) t.deepEqual(readFrom(world, at, 5_000), kept.slice(at, at + 2));
  t.deepEqual(readFrom(world, 31, 1), kept.slice(31, 32));
  t.true(reads() <= 8, `${reads()} reads`);
});

test('prefetching waits for the taken hint or the next fetch', (t) => {
  const { world, kept, reads } = onDisk({ segmentBytes: 16 * MIB, valueBytes: 100 * KIB });
  const read = (at: number): void => {
    t.deepEqual(readFrom(world, at, 250 * KIB), kept.slice(at, at + 2));
    world.run(10);
  };
  const taken = (): void => {
    world.send(P, { type: 'taken' });
    world.run(10);
  };
  for (let at = 0; at < 4; at += 2) read(at);
  const first = reads();
  for (let at = 4; at < 20; at += 2) {
    taken();
    const before = reads();
    read(at);
    t.is(reads(), before);
  }
  const second = reads();
  t.true(second > first, 'after the hint');
  for (let at = 20; at < 32; at += 2) read(at);
  t.true(reads() > second, 'without a hint');
});

test('random access triggers no read-ahead', (t) => {
  const { world, budget, reads } = onDisk();
  for (let at = RECORDS - 2; at >= 0; at -= 2) t.is(readFrom(world, at, 5_000).length, 2);
  t.is(reads(), RECORDS / 2);
  t.is(budget.ranges, 0);
  t.is(readFrom(world, 6, 5_000).length, 2);
});

test('prefetched ranges are limited per shard and expire when unused', (t) => {
  const { world, budget, kept } = onDisk({ rangesMax: 2, partitions: 5 });
  for (let at = 0; at < 20; at += 2)
    for (let p = P; p < P + 5; p++) {
      t.deepEqual(readFrom(world, at, 5_000, p), kept.slice(at, at + 2));
      t.true(budget.ranges <= 2);
    }
  t.is(budget.ranges, 2);
  world.run(1_100);
  t.is(budget.ranges, 0);
  t.deepEqual(world.readAll(P, 20, 5_000), kept.slice(20));
});

test('reads work without any read-ahead budget', (t) => {
  const { world, kept, reads } = onDisk({ rangesMax: 0 });
  t.deepEqual(world.readAll(P, 0, 5_000), kept);
  t.is(reads(), RECORDS / 2);
});

test('read-ahead crosses segments and drops the ranges of deleted ones', (t) => {
  const { world, budget, kept, reads } = onDisk({ segmentBytes: 50 * KIB });
  t.deepEqual(world.readAll(P, 0, 5_000), kept);
  t.true(reads() <= 12, `${reads()} reads`);
  t.true(budget.ranges > 0);
  world.ask(P, { type: 'trim', offset: id<Offset>(RECORDS) });
  t.true(budget.ranges <= 1);
});

test('damage found by a prefetch is reported only when the consumer reaches it', (t) => {
  const { world, kept } = onDisk();
  world.disk.flip('partitions/64/00000000000000000000.log', 30 * 2_200, 0);
  const read: [number, string][] = [];
  let at = 0;
  for (;;) {
    const answer = world.ask<'records' | 'refused'>(P, { type: 'read', offset: id<Offset>(at), bytesMax: 5_000 });
    if (answer.type === 'refused') break;
    read.push(...records(answer.bytes));
    at = Number(answer.next);
  }
  t.true(at > 25 && at < 35, `damaged at ${at}`);
  t.deepEqual(read, kept.slice(0, at));
  t.deepEqual(world.readAll(P, at + 1, 5_000), kept.slice(at + 1));
});

test('newly detected damage invalidates prefetched ranges', (t) => {
  const { world, kept } = onDisk({ segmentBytes: 50 * KIB });
  for (const at of [0, 2, 4]) t.deepEqual(readFrom(world, at, 5_000), kept.slice(at, at + 2));
  world.disk.flip('partitions/64/00000000000000000000.log', 10 * 2_200, 0);
  world.ask(P, { type: 'scrub' });
  const [[first] = []] = world.described(P).damaged;
  t.true(first !== undefined && first >= 8 && first < 12);
  for (let at = 6; at < Number(first); at++) t.deepEqual(readFrom(world, at, 5_000)[0], kept[at]);
  t.is(world.readAll(P, Number(first), 5_000), 'DATA_DAMAGED');
});

test('a partition crash releases its read-ahead budget', (t) => {
  const { world, budget } = onDisk();
  for (const at of [0, 2, 4]) readFrom(world, at, 5_000);
  t.is(budget.ranges, 1);
  world.crashActor(`partition/${P}`);
  world.run(50);
  t.is(budget.ranges, 0);
  t.is(readFrom(world, 6, 5_000).length, 2);
});

test('a bad page cache read is retried from disk', (t) => {
  const { world, rereads, kept } = onDisk();
  t.deepEqual(world.readAll(P, 0, 5_000), kept);
  t.true(rereads.bytesCached > 0);
  world.run(1_100);
  const isLog = (path: string): boolean => path.endsWith('.log');
  world.disk.faults.add({ operations: ['read'], path: isLog, times: 1, effect: { kind: 'flip' } });
  // Read the whole log, so that the flipped bit falls within the verified batches.
  t.deepEqual(readFrom(world, 0, MIB), kept);
  t.is(world.disk.faults.take('read', 'x.log').length, 0);
  t.deepEqual(world.readAll(P, 0, 5_000), kept);
  t.deepEqual(world.described(P).damaged, []);
});

test('a page-cached segment holds only one prefetched range', (t) => {
  const { world, budget, rereads, kept } = onDisk({
    segmentBytes: 16 * MIB,
    valueBytes: 100 * KIB,
    cachedBytes: 16 * MIB,
  });
  const rangesMost = (): number => {
    let most = 0;
    for (let at = 0; at < RECORDS; at += 10) {
      t.deepEqual(readFrom(world, at, MIB), kept.slice(at, at + 10));
      world.send(P, { type: 'taken' });
      world.run(10);
      most = Math.max(most, budget.ranges);
    }
    return most;
  };
  t.is(rangesMost(), 4, 'direct I/O holds three ranges ahead and one behind');
  t.true(rereads.bytesCached > 0);
  world.run(1_100);
  t.is(rangesMost(), 1);
});

test('disk corruption in a page-cached segment is reported', (t) => {
  const { world, rereads } = onDisk();
  world.readAll(P, 0, 5_000);
  t.true(rereads.bytesCached > 0);
  world.run(1_100);
  world.disk.flip('partitions/64/00000000000000000000.log', 30 * 2_200, 0);
  t.is(world.readAll(P, 0, 5_000), 'DATA_DAMAGED');
});
