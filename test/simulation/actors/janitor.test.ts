/** The janitor's free space threshold, reserve file, retention of unused partitions and scrubbing. */
import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { GIB, KIB, MIB } from '../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../support/storage-world.ts';

const P = 64;

test('writes are refused below the watermark and accepted again above it, without a restart', (t) => {
  const world = new StorageWorld({ init: { freeBytesMin: 1024 * GIB - 2 * MIB } });
  const large = 'L'.repeat(200 * KIB);
  for (let i = 0; i < 15; i++) t.is(world.appended(P, batch([large])), i);
  world.run(3_000);
  t.is(world.appended(P + 1, batch(['a'])), 'DISK_FULL');
  t.is(world.appended(3, batch(['the node itself may write, to make room'])), 0);
  t.is(world.readAll(P).length, 15);
  world.gone.add(P);
  world.crashActor(`partition/${P}`);
  world.run(5_000);
  t.is(world.appended(P + 1, batch(['a'])), 0);
});

test('DISK_FULL names the free space at which writes resume', (t) => {
  const world = new StorageWorld({ init: { freeBytesMin: 10 * MIB } });
  // The full margin applies only to a disk of at least twice the limit.
  for (let i = 0; i < 60; i++) world.appended(P, batch(['L'.repeat(200 * KIB)]));
  world.run(15_000);
  for (const freeBytes of [9 * MIB, 10.5 * MIB]) {
    world.disk.resize(world.disk.usedBytes + freeBytes);
    world.run(3_000);
    const response = world.ask(P, { type: 'append', acks: 'all', bytes: batch(['a']) });
    t.regex(JSON.stringify(response), new RegExp(`at least ${11 * MIB} are required`));
  }
  world.disk.resize(world.disk.usedBytes + 11 * MIB);
  world.run(3_000);
  t.is(world.appended(P, batch(['a'])), 60);
});

test('records can repeatedly be deleted on a completely full disk', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 100 * KIB } });
  for (const [first, to] of [
    [0, 95],
    [100, 195],
  ] as const) {
    for (let at = 0; at < 100; at++) t.is(world.appended(P, batch(['x'.repeat(10 * KIB)])), first + at);
    world.run(15_000);
    const before = world.disk.usedBytes;
    world.disk.resize(before);
    // Other partitions compete for the freed space.
    for (let other = 1; other < 20; other++) world.append(P + other, batch(['L'.repeat(200 * KIB)]));
    t.is(world.ask(P, { type: 'trim', offset: id(to) }, 30_000).type, 'trimmed');
    world.run(5_000);
    t.true(world.disk.usedBytes < before - 500 * KIB);
    world.disk.resize(GIB);
    world.run(5_000);
  }
});

test('retention and topic deletion reach partitions that are unused after a restart', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 20 * KIB } });
  const now = world.world.clock.now();
  for (let i = 0; i < 30; i++) world.appended(P, batch([`${i} ${'x'.repeat(2_000)}`], now));
  world.appended(P + 1, batch(['of a topic that will be deleted']));
  world.stop();
  world.gone.add(P + 1);
  world.settings = { ...world.settings, retentionMs: 60_000 };
  world.start();
  world.run(200_000);
  t.throws(() => world.disk.peek('partitions/65/manifest'));
  t.throws(() => world.disk.peek('partitions/64/00000000000000000000.log'));
  t.like(world.described(P), { begin: 30, end: 30 });
});

test('damage in a sealed segment is found without a reader', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 20 * KIB } });
  for (let i = 0; i < 30; i++) world.appended(P, batch([`${i} ${'x'.repeat(2_000)}`]));
  world.stop();
  world.disk.flip('partitions/64/00000000000000000000.log', 5_000, 2);
  world.start();
  world.run(60_000);
  t.regex(world.logged.join('\n'), /records are damaged: a scan found/);
  t.deepEqual(
    world.described(P).damaged.map((range) => range.map(Number)),
    [[2, 2]],
  );
});

test('a replaced shard keeps all acknowledged records', (t) => {
  const world = new StorageWorld({ shards: 2 });
  const kept: [number, string][] = [];
  for (let i = 0; i < 20; i++) {
    const value = i % 4 === 0 ? `${i} ${'L'.repeat(100 * KIB)}` : `${i}`;
    t.is(world.appended(65, batch([value])), i);
    kept.push([i, value]);
  }
  for (let i = 0; i < 5; i++) world.append(65, batch([`in flight ${i}`]));
  world.replaceShard(1);
  world.run(500);
  const found = world.readAll(65);
  t.deepEqual(found.slice(0, 20), kept);
  t.is(world.appended(65, batch(['on'])), found.length);
});

for (const [name, change] of Object.entries({ time: { retentionMs: 10_000 }, size: { retentionBytes: 0 } }))
  test(`a shorter retention by ${name} applies at once`, (t) => {
    const world = new StorageWorld({ settings: { segmentBytes: 15 * KIB } });
    for (let at = 0; at < 5; at++) world.appended(P, batch(['x'.repeat(10 * KIB)]));
    world.run(15_000);
    world.configure(P, { ...world.settings, ...change });
    world.run(500);
    t.like(world.described(P), { begin: name === 'time' ? 5 : 4 });
  });

test('on a full disk, deleted records leave the active segment and the spare file within seconds', (t) => {
  const world = new StorageWorld({ init: { freeBytesMin: 10 * MIB } });
  for (let at = 0; at < 20; at++) world.appended(P, batch(['L'.repeat(200 * KIB)]));
  world.run(15_000);
  world.disk.resize(world.disk.usedBytes + 9 * MIB);
  world.run(3_000);
  t.is(world.appended(P, batch(['a'])), 'DISK_FULL');
  world.ask(P, { type: 'trim', offset: id(20) });
  world.run(7_000);
  t.is(world.appended(P, batch(['a'])), 20);
});
