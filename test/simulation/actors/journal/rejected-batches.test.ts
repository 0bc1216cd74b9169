/**
 * Batches that were journaled but then rejected must never replace the acknowledged batches that reused their offsets.
 */
import test, { type ExecutionContext } from 'ava';
import { GIB, KIB, MIB } from '../../../../src/model/limits.ts';
import { batch, type StorageOptions, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const OTHER = 65;
const inSegments = (path: string): boolean => path.startsWith('partitions/64/0');

/** A batch of an idempotent producer. */
const from = (producerId: number, baseSequence: number, values: readonly string[]): Uint8Array =>
  batch(values, 1_000, { producer: { producerId, producerEpoch: 0, baseSequence } } as never);
const numbered = (name: string, count: number): string[] => Array.from({ length: count }, (_, at) => `${name} ${at}`);

/** Stalls the partition's segment writes, so that its batches keep their journal files in use. */
function keepFromSegments(world: StorageWorld, partition: number): void {
  const path = (name: string): boolean => name.startsWith(`partitions/${partition}/`);
  world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'slow', ms: 60_000 } });
}

/**
 * Stores `a` at offset 0. Then fails the direct write of a large batch, which also rejects the already journaled
 * `batches`.
 */
function refused(
  t: ExecutionContext,
  batches: readonly Uint8Array[],
  options: StorageOptions = {},
  large: readonly string[] = ['large'.repeat(20 * KIB)],
): StorageWorld {
  const world = new StorageWorld(options);
  t.is(world.appended(P, from(7, 0, ['a'])), 0);
  const effect = { kind: 'error', code: 'ENOSPC' } as const;
  const full = world.disk.faults.add({ operations: ['write'], path: inSegments, effect });
  const requests = [batch(large), ...batches].map((one) => world.append(P, one));
  world.run(1_000);
  for (const request of requests) t.is(world.outcome(request), 'DISK_FULL');
  full.remove();
  world.run(3_000);
  return world;
}

test('in-flight batches are acknowledged when free space falls below the threshold', (t) => {
  const world = new StorageWorld({ init: { freeBytesMin: MIB } });
  const effect = { kind: 'slow', ms: 3_000 } as const;
  world.disk.faults.add({ operations: ['write'], path: (path) => path.startsWith('journal/'), effect, times: 1 });
  const sent = [from(7, 0, numbered('sent', 10)), from(7, 10, ['sent too'])].map((one) => world.append(P, one));
  world.run(1);
  world.disk.resize(world.disk.usedBytes + 500 * KIB);
  world.run(2_100);
  const late = world.append(P, from(7, 11, ['late']));
  world.run(3_000);
  t.deepEqual(
    [...sent, late].map((request) => world.outcome(request)),
    [0, 10, 'DISK_FULL'],
  );
  world.disk.resize(100 * GIB);
  world.run(3_000);
  t.is(world.appended(P, from(8, 0, ['next'])), 11);
  world.restart('process');
  t.is((world.readAll(P) as unknown[]).length, 12);
});

test('a rejected batch retried after a crash is not treated as a duplicate', (t) => {
  const precious = from(7, 1, numbered('precious', 10));
  const world = refused(t, [precious], { settings: { segmentBytes: 4 * KIB } });
  for (let at = 0; at < 21; at++)
    t.is(world.appended(P, from(8, at, [`of 8: ${at} ${'x'.repeat(at === 9 ? 0 : 500)}`])), 1 + at);
  world.run(1_000);
  world.restart('process');
  t.is(world.appended(P, precious), 22, 'stored, not deduplicated');
  t.is(world.appended(P, from(8, 20, [`of 8: 20 ${'x'.repeat(500)}`])), 21, 'a real duplicate');
  t.is((world.readAll(P) as unknown[]).length, 32);
});

test('rejected batches do not reappear after their replacements are flushed', (t) => {
  const world = refused(t, [from(7, 1, numbered('refused', 10)), from(7, 11, ['refused too'])]);
  const kept = [
    [0, 'a'],
    [1, 'b'],
  ];
  t.is(world.appended(P, from(8, 0, ['b'])), 1);
  world.fillJournalFile(OTHER);
  world.restart('process');
  t.deepEqual(world.readAll(P), kept as never);
  t.deepEqual(world.described(P).damaged, []);
});

/** Keeps the journal file with the rejected batches in use, while the file with their replacements is recycled. */
function forgotten(t: ExecutionContext, batches: readonly Uint8Array[], kept: readonly string[]): StorageWorld {
  const slow = 66;
  const world = refused(t, batches);
  t.is(world.appended(slow, batch(['has not got to its segment'])), 0);
  keepFromSegments(world, slow);
  world.fillJournalFile(OTHER);
  t.is(world.appended(P, from(8, 0, kept)), 1);
  world.fillJournalFile(OTHER);
  const before = world.journals();
  world.fillJournalFile(OTHER);
  t.notDeepEqual(world.journals(), before, 'a file was recycled');
  return world;
}

// The replacements end inside a rejected batch, or exactly at its end.
for (const kept of [['b', 'c', 'd'], ['b']])
  test(`rejected batches do not reappear if they outlive their replacements in the journal: ${kept}`, (t) => {
    const world = forgotten(t, [from(7, 1, numbered('refused', 10)), from(7, 11, ['refused too'])], kept);
    world.restart('process');
    t.deepEqual(world.readAll(P), ['a', ...kept].map((value, offset) => [offset, value]) as never);
    t.deepEqual(world.described(P).damaged, []);
    t.is(world.appended(P, from(8, kept.length, ['e'])), 1 + kept.length);
  });

test('the end of a torn tail is not replayed once the file with its beginning is recycled', (t) => {
  const slow = 66;
  const world = new StorageWorld({ init: { journalFilesMax: 4 } });
  t.is(world.appended(P, batch(['a'])), 0);
  world.disk.faults.add({ operations: ['open'], path: inSegments, effect: { kind: 'slow', ms: 600_000 } });
  world.append(P, batch(['large'.repeat(20 * KIB)]));
  world.fillJournalFile(OTHER);
  world.append(P, batch(['never acknowledged']));
  t.is(world.appended(slow, batch(['has not got to its segment'])), 0);
  const [first] = world.journals();
  world.crash('process');
  world.disk.faults.clear();
  keepFromSegments(world, slow);
  world.start();
  world.run(5_000);
  t.is(world.appended(OTHER + 2, batch(['opens a file'])), 0);
  t.not(world.journals()[0], first);
  world.restart('process');
  t.like(world.described(P), { end: 1, damaged: [] });
});

test('a batch following the replacement of a rejected batch is recovered', (t) => {
  const world = forgotten(t, [], ['b']);
  t.is(world.appended(P, from(8, 1, ['c'])), 2);
  world.restart('process');
  t.is(world.readAll(P).length, 3);
});

test('a batch appended while a flush is being reported stays in the journal', (t) => {
  const world = refused(t, [from(7, 1, numbered('refused', 100))]);
  const slowly = (path: (name: string) => boolean, ms: number): void => {
    world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'slow', ms }, times: 1 });
  };
  slowly((path) => path.startsWith('partitions/64/producers'), 500);
  const begun = (): boolean => {
    try {
      return world.disk.peek('partitions/64/producers.new').length >= 0;
    } catch {
      return false;
    }
  };
  for (let sent = 0; sent < 90 && !begun(); sent++) world.appended(OTHER, batch(['x'.repeat(50 * KIB)]));
  t.true(world.until(begun, 2_000), 'the producer snapshot is being written');
  slowly(inSegments, 3_000);
  t.is(world.appended(P, from(8, 0, ['acked'])), 1);
  world.run(1_000);
  world.crashActor('partition/64');
  world.run(8_000);
  t.deepEqual(world.readAll(P), [
    [0, 'a'],
    [1, 'acked'],
  ]);
});

test('recovery restores the producer state of a replacement batch', (t) => {
  const large = 'large'.repeat(20 * KIB);
  const world = refused(t, [from(7, 1, ['refused'])], { settings: { segmentBytes: 4 * KIB } }, [large, large]);
  const precious = from(8, 0, ['b', 'c', 'd'.repeat(3 * KIB)]);
  t.is(world.appended(P, precious), 1);
  t.is(world.appended(P, batch(['e'.repeat(3 * KIB)])), 4);
  world.run(1_000);
  world.restart('process');
  t.is(world.appended(P, precious), 1, 'deduplicated');
  t.is(world.readAll(P).length, 5);
});

test('a retried large batch is recovered from its final segment position', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 20 * KIB } });
  t.is(world.appended(P, batch(['a'.repeat(16 * KIB)])), 0);
  const effect = { kind: 'error', code: 'ENOSPC' } as const;
  world.disk.faults.add({ operations: ['write'], path: inSegments, effect, times: 1 });
  const large = batch(['large'.repeat(20 * KIB)]);
  t.is(world.appended(P, large), 'DISK_FULL', 'the first attempt rolls a new segment');
  world.settings = { ...world.settings, segmentBytes: MIB };
  world.configure(P, world.settings);
  world.run(3_000);
  t.is(world.appended(P, large), 1);
  world.restart('process');
  t.is(world.readAll(P).length, 2);
});

test('a restarted partition ignores a write group whose fsync failed with ENOSPC', (t) => {
  const world = new StorageWorld();
  t.is(world.appended(P, from(7, 0, ['a'])), 0);
  const effect = { kind: 'error', code: 'ENOSPC' } as const;
  world.disk.faults.add({ operations: ['sync'], path: (path) => path.startsWith('journal/'), effect, times: 1 });
  const precious = from(7, 1, ['b']);
  t.is(world.appended(P, precious), 'DISK_FULL');
  world.run(3_000);
  world.crashActor(`partition/${P}`);
  world.run(100);
  t.is(world.appended(P, precious), 1);
  t.is(world.appended(P, from(7, 2, ['c'])), 2);
  world.restart('process');
  t.is(world.readAll(P).length, 3);
});

for (const lives of [1, 2])
  test(`a batch rejected by a failed fsync is not recovered from the old file after ${lives} restarts`, (t) => {
    const [slow, lazy] = [66, 67];
    const world = new StorageWorld();
    for (const partition of [slow, lazy, P]) t.is(world.appended(partition, batch(['a'])), 0);
    keepFromSegments(world, slow);
    // Unsynced data makes the next write group use a separate fsync.
    world.configure(lazy, { ...world.settings, durability: 'interval', flushIntervalMs: 60_000 });
    t.is(world.appended(lazy, batch(['b'])), 1);
    const effect = { kind: 'error', code: 'EIO' } as const;
    world.disk.faults.add({ operations: ['sync'], path: (path) => path.startsWith('journal/'), effect, times: 1 });
    const precious = from(7, 0, ['precious']);
    t.is(world.appended(P, precious), 'STORAGE_FAILED');
    world.run(3_000);
    t.is(world.appended(P, batch(['b'])), 1);
    for (let life = 0; life < lives; life++) {
      for (let file = 0; file < 3; file++) world.fillJournalFile(OTHER);
      world.restart('process');
    }
    t.is(world.appended(P, precious), 2, 'stored, not deduplicated');
    t.deepEqual(world.readAll(P), [
      [0, 'a'],
      [1, 'b'],
      [2, 'precious'],
    ]);
  });

test('the first idempotent batch is not deduplicated after a segment failure rejected it', (t) => {
  const slow = 66;
  const world = new StorageWorld();
  t.is(world.appended(P, batch(['a'])), 0);
  for (let file = 0; file < 2; file++) world.fillJournalFile(OTHER);
  t.is(world.appended(slow, batch(['has not got to its segment'])), 0);
  keepFromSegments(world, slow);
  const effect = { kind: 'error', code: 'EIO' } as const;
  world.disk.faults.add({ operations: ['sync'], path: inSegments, times: 1, effect });
  const precious = from(7, 0, ['large'.repeat(60 * KIB)]);
  t.is(world.appended(P, precious), 'STORAGE_FAILED');
  world.run(3_000);
  world.fillJournalFile(OTHER);
  t.is(world.appended(P, batch(['b'])), 1);
  for (let file = 0; file < 3; file++) world.fillJournalFile(OTHER);
  world.restart('process');
  t.is(world.appended(P, precious), 2, 'stored, not deduplicated');
  t.is(world.readAll(P).length, 3);
});

test('a full journal does not wait for batches truncated during recovery', (t) => {
  const world = new StorageWorld({ init: { journalFilesMax: 1 } });
  t.is(world.appended(P, batch(['kept'])), 0);
  // A write that is in flight at the crash could still reach the disk.
  const path = (name: string): boolean => name.startsWith(`partitions/${P}/`);
  world.disk.faults.add({ operations: ['open'], path, effect: { kind: 'slow', ms: 60_000 } });
  for (const value of ['large'.repeat(20 * KIB), 'small', 'small']) world.append(P, batch([value]));
  world.run(100);
  world.crash('process');
  world.disk.faults.clear();
  world.start();
  t.is(world.appended(P, batch(['next'])), 1);
  t.is(world.appended(OTHER, batch(['other'])), 0);
});

test('a full journal does not wait for batches truncated at run time', (t) => {
  const filling = batch(['x'.repeat(50 * KIB)]);
  // One of these counts fills the file exactly, so that the next append must wait for a new file.
  for (let count = 76; count <= 81; count++) {
    const world = refused(t, [batch(['small']), batch(['small'])], { init: { journalFilesMax: 1 } });
    for (let sent = 0; sent < count; sent++) world.appended(OTHER, filling);
    const next = [world.append(OTHER, filling), world.append(P, batch(['next']))];
    world.run(10_000);
    t.deepEqual(
      next.map((request) => world.outcome(request)),
      [count, 1],
    );
  }
});
