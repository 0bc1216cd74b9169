/** Durability guarantees across configuration changes, record deletion and disk faults. */
import test from 'ava';
import { id } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const OTHER = 65;
const INTERVAL = { durability: 'interval', flushIntervalMs: 500 } as const;
const LATER = { durability: 'interval', flushIntervalMs: 3_600_000 } as const;
const FULL = { kind: 'error', code: 'ENOSPC' } as const;
const inJournal = (path: string): boolean => path.startsWith('journal/');
const inSegments = (path: string): boolean => path.startsWith('partitions/64/0');

test('losing deleted, unsynced records in a power failure does not hide later ones', (t) => {
  for (let seed = 1; seed < 8; seed++) {
    const world = new StorageWorld({ seed, settings: { ...INTERVAL, segmentBytes: 4_096 } });
    t.is(world.appended(P, batch(['old'])), 0);
    world.stop();
    world.start();
    for (let at = 1; at < 10; at++) t.is(world.appended(P, batch([`${at}`])), at);
    t.like(world.ask(P, { type: 'trim', offset: id(10) }), { type: 'trimmed', begin: 10 });
    world.restart('power');
    t.is(world.appended(P, batch(['new'])), 10, 'no offset is given twice');
    t.is(world.appended(P, batch(['x'.repeat(8_000)])), 11);
    world.run(2_000);
    t.like(world.described(P), { begin: 10, end: 12, durable: 12 });
    t.deepEqual((world.readAll(P, 10) as [number, string][])[0], [10, 'new']);
    world.restart('power');
    t.deepEqual((world.readAll(P, 10) as [number, string][])[0], [10, 'new']);
  }
});

test('the rest of a partly deleted batch survives a crash', (t) => {
  for (const isListed of [false, true]) {
    const world = new StorageWorld();
    t.is(world.appended(P, batch(['a', 'b', 'c'])), 0);
    t.is(world.appended(P, batch(['d'])), 3);
    if (isListed) {
      world.stop();
      world.start();
    }
    t.like(world.ask(P, { type: 'trim', offset: id(1) }), { type: 'trimmed', begin: 1 });
    world.restart('process');
    t.like(world.described(P), { begin: 1, end: 4, damaged: [] });
    t.deepEqual((world.readAll(P, 1) as [number, string][]).slice(-3), [
      [1, 'b'],
      [2, 'c'],
      [3, 'd'],
    ]);
  }
});

test('acknowledged records survive a failed fsync after a switch to fsync durability', (t) => {
  const world = new StorageWorld({ settings: INTERVAL });
  t.is(world.appended(P, batch(['a'])), 0);
  t.is(world.appended(P, batch(['b'])), 1);
  world.settings = { ...world.settings, durability: 'fsync' };
  world.configure(P, world.settings);
  const effect = { kind: 'error', code: 'EIO' } as const;
  world.disk.faults.add({ operations: ['sync'], path: (path) => path.startsWith('journal'), effect, times: 1 });
  world.run(1_000);
  t.is(world.appended(P, batch(['c'])), 2);
  world.run(5_000);
  world.restart('process');
  t.deepEqual(world.readAll(P), [
    [0, 'a'],
    [1, 'b'],
    [2, 'c'],
  ]);
});

test('a shortened flush interval applies to the next direct write', (t) => {
  const world = new StorageWorld({ settings: LATER });
  t.is(world.appended(P, batch(['l'.repeat(600 * KIB)])), 0);
  world.settings = { ...world.settings, flushIntervalMs: 100 };
  world.configure(P, world.settings);
  t.is(world.appended(P, batch(['m'.repeat(600 * KIB)])), 1);
  world.run(5_000);
  world.restart('power');
  t.is(world.readAll(P).length, 2);
});

for (const groups of [1, 2])
  test(`acknowledged records survive a kill after ${groups} write groups hit a full disk`, (t) => {
    const world = new StorageWorld({ settings: LATER });
    for (let at = 0; at < 40; at++) t.is(world.appended(P, batch([`${at} ${'x'.repeat(40 * KIB)}`])), at);
    if (groups === 2) {
      const slow = { kind: 'slow', ms: 50 } as const;
      world.disk.faults.add({ operations: ['write'], path: inJournal, effect: slow, times: 1 });
    }
    world.disk.faults.add({ operations: ['write'], path: inJournal, effect: FULL, times: 1 });
    const refused = Array.from({ length: groups }, (_, at) => {
      const request = world.append(P, batch([`no room ${at}`]));
      world.run(10);
      return request;
    });
    const outcomes = (): unknown[] => refused.map((request) => world.outcome(request));
    t.true(world.until(() => !outcomes().includes('nothing yet'), 200));
    t.true(outcomes().every((outcome) => outcome === 'DISK_FULL'));
    let writes = 0;
    const path = (name: string): boolean => inJournal(name) && writes++ > 0;
    world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'slow', ms: 3_000 } });
    world.run(200);
    world.restart('process');
    t.is(world.readAll(P).length, 40);
  });

test('segment data is rewritten after its fsync fails with ENOSPC', (t) => {
  const world = new StorageWorld();
  const path = (name: string): boolean => inSegments(name) && name.endsWith('.log');
  world.disk.faults.add({ operations: ['sync'], path, effect: FULL, times: 1 });
  const acked = world.fillJournalFile(P);
  world.fillJournalFile(OTHER);
  world.fillJournalFile(OTHER);
  t.true(world.logged.some((line) => line.includes('partition write failed (sync)')));
  world.run(5_000);
  world.restart('power');
  t.is(world.readAll(P).length, acked);
});

test('deleting unflushed records leaves the remaining ones intact', (t) => {
  const world = new StorageWorld();
  for (let at = 0; at < 5; at++) t.is(world.appended(P, batch([`${at}`])), at);
  t.like(world.ask(P, { type: 'trim', offset: id(2) }), { type: 'trimmed' });
  world.restart('process');
  world.fillJournalFile(OTHER);
  world.fillJournalFile(OTHER);
  world.restart('process');
  t.is(world.readAll(P, 2).length, 3);
  t.deepEqual(world.described(P).damaged, []);
  t.deepEqual(
    world.logged.filter((line) => line.includes('damaged')),
    [],
  );
});

for (const to of [2, 3])
  test(`deleting up to offset ${to}, reused after a rejected batch, leaves later records intact`, (t) => {
    const world = new StorageWorld();
    t.is(world.appended(P, batch(['a'])), 0);
    const full = world.disk.faults.add({ operations: ['write'], path: inSegments, effect: FULL });
    const refused = [['large'.repeat(20 * KIB)], Array.from({ length: 10 }, () => 'no')];
    const requests = refused.map((values) => world.append(P, batch(values)));
    world.run(1_000);
    for (const request of requests) t.is(world.outcome(request), 'DISK_FULL');
    full.remove();
    world.run(3_000);
    t.is(world.appended(P, batch(['b'])), 1);
    t.is(world.appended(P, batch(['c', 'd'])), 2);
    t.is(world.appended(P, batch(['e'])), 4);
    t.like(world.ask(P, { type: 'trim', offset: id(to) }), { type: 'trimmed' });
    world.restart('process');
    const left = [
      [2, 'c'],
      [3, 'd'],
      [4, 'e'],
    ];
    t.deepEqual(world.readAll(P, to) as unknown[], left.slice(to - 2));
    t.deepEqual(world.described(P).damaged, []);
  });

test('direct writes are fsynced soon after a restart even if their partitions are unused', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 1_000 } });
  const partitions = Array.from({ length: 12 }, (_, at) => P + at);
  for (const partition of partitions) t.is(world.appended(partition, batch(['l'.repeat(600 * KIB)])), 0);
  // Make fsyncs too slow for sequential flushes to meet the deadline.
  const slow = { kind: 'slow', ms: 200 } as const;
  world.disk.faults.add({ operations: ['sync'], path: (path) => path.startsWith('partitions/'), effect: slow });
  world.restart('process');
  world.run(1_000);
  world.restart('power');
  for (const partition of partitions) t.is(world.readAll(partition).length, 1, `${partition}`);
});

test('a partition resends batches lost by the journal before a segment failure restarts it', (t) => {
  const world = new StorageWorld({ settings: LATER });
  t.is(world.appended(P, batch(['a'])), 0);
  const effect = { kind: 'error', code: 'EIO' } as const;
  world.disk.faults.add({ operations: ['sync'], path: inJournal, effect, times: 1 });
  world.disk.faults.add({ operations: ['write'], path: inSegments, effect, times: 1 });
  t.is(world.appended(P, batch(['large'.repeat(60 * KIB)])), 'STORAGE_FAILED');
  world.run(5_000);
  t.deepEqual(world.readAll(P), [[0, 'a']]);
});
