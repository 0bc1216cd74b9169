/** The journal's writes through the page cache: dense groups, and fsyncs that run beside the writes. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { regionsOf } from '../../../../src/core/log/inspect/inspect-journal.ts';
import { classifyFiles, FileScan, reportGroup, WINDOW_BYTES_MIN } from '../../../../src/core/log/journal/scan.ts';
import { BLOCK_BYTES, MIB } from '../../../../src/model/limits.ts';
import {
  begin,
  clientsOf,
  type Effect,
  give,
  kinds,
  store,
  synced,
  take,
  written,
} from '../../../support/log/journals.ts';

const EIO = { full: false, message: 'EIO' };

/** A journal whose writes go to a file with stale bytes. Partition 1 has `interval` durability. */
function open(fileBytes = 8 * MIB) {
  const clock = { now: 0 };
  const journal = begin(fileBytes, () => clock.now);
  const file = new Uint8Array(fileBytes).fill(7);
  const writes: (Effect & { kind: 'write' })[] = [];
  let base = 0;
  journal.isDense = true;
  /** Completes all operations but fsyncs, and returns the effects. */
  const run = (): Effect[] =>
    take(journal).flatMap((effect) => {
      if (effect.kind === 'prepare') journal.prepared(null);
      if (effect.kind === 'write') {
        file.set(effect.bytes, effect.position);
        writes.push(effect);
        written(journal, null, effect.number);
      }
      return [effect, ...run()];
    });
  const queue = (partition = 1) =>
    give(journal, store(partition, base++, { flushIntervalMs: partition === 1 ? 1_000 : 0 }));
  const append = (partition = 1) => {
    queue(partition);
    return run();
  };
  const sync = () => {
    journal.syncDue();
    synced(journal, null);
    return run();
  };
  return { clock, journal, file, writes, run, queue, append, sync };
}

const storedOf = (effects: readonly Effect[]) =>
  effects.flatMap((effect) =>
    effect.kind === 'stored' ? `${effect.partition} ${effect.durable ? 'durable' : 'written'} to ${effect.upTo}` : [],
  );

function recover(file: Uint8Array) {
  const scan = new FileScan(1, crc32c);
  const groups = [];
  for (let position = 0, ended = false; !ended; ) {
    const end = position + WINDOW_BYTES_MIN;
    const found = scan.scan(file.subarray(position, end), position, end >= file.length);
    groups.push(...found.groups.map(reportGroup));
    ({ next: position, ended } = found);
  }
  return classifyFiles([{ name: '0-1', sequence: 1, shard: 0, shards: 1, groups, unfinished: scan.unfinished }])[0];
}

test('groups share a block until an fsync covers it, and the first write to a block fills it', (t) => {
  const { writes, append, sync } = open();
  append();
  append();
  sync();
  append();
  const size = writes[1]?.position ?? 0;
  t.true(size < 400);
  t.deepEqual(
    writes.map(({ position, bytes }) => [position, bytes.length]),
    [
      [0, BLOCK_BYTES],
      [size, size],
      [BLOCK_BYTES, BLOCK_BYTES],
    ],
  );
});

test('an fsync holds up no interval batch, and covers only the writes before it', (t) => {
  const { journal, append, run } = open();
  append();
  t.deepEqual(kinds(append(2)), ['write', 'sync']);
  t.deepEqual(storedOf([...append(), ...append(2)]), ['1 written to 3']);
  synced(journal, null);
  t.deepEqual(storedOf(run()).sort(), ['1 durable to 1', '2 durable to 2']);
  synced(journal, null);
  t.deepEqual(storedOf(run()).sort(), ['1 durable to 3', '2 durable to 4']);
});

test('nothing is acknowledged while an earlier batch has outlasted its flush interval', (t) => {
  const { clock, journal, append, run } = open();
  append();
  journal.syncDue();
  clock.now = 999;
  t.deepEqual(storedOf(append()), ['1 written to 2']);
  clock.now = 1_000;
  t.deepEqual(append(), []);
  synced(journal, null);
  t.deepEqual(storedOf(run()), ['1 durable to 1', '1 written to 3']);
});

test('synchronous writes return once interval batches have ended and all pages are clean', (t) => {
  const { clock, journal, writes, append } = open();
  append();
  clock.now = 3_600_000;
  append(2);
  synced(journal, null);
  append(2);
  t.deepEqual(
    writes.map(({ durable }) => durable),
    [false, false, true],
  );
});

for (const failing of ['fsync', 'write'])
  test(`a failed ${failing} abandons the file once the other operation has ended`, (t) => {
    const { journal, append, queue } = open();
    append();
    journal.syncDue();
    append();
    queue();
    take(journal);
    if (failing === 'fsync') synced(journal, EIO);
    else written(journal, EIO, 3);
    t.deepEqual(take(journal), []);
    if (failing === 'fsync') written(journal, null, 3);
    else synced(journal, null);
    t.true(clientsOf(take(journal), 'failed').includes('client 1'));
    t.like(journal.files.lost, failing === 'fsync' ? { from: 1, behind: 4 } : { from: 2, behind: 3 });
  });

test('a group that a full disk has refused is not overwritten in a durable block', (t) => {
  const { journal, append, queue } = open();
  append();
  queue();
  written(journal, { full: true, message: 'ENOSPC' }, 2);
  synced(journal, null);
  t.deepEqual(kinds(take(journal)).slice(0, 4), ['write', 'sync', 'stored', 'retire']);
});

test('recovery and the inspection find every dense group, across fsyncs and windows', (t) => {
  const { file, append, sync } = open();
  for (let count = 1; count <= 4_000; count++) {
    append();
    if (count % 37 === 0) sync();
  }
  t.like(recover(file), { numbers: [1, 4_001], cutAt: null, damaged: [] });
  t.is([...regionsOf(file, 1, crc32c)].length, 4_001);
});

test('a page that the kernel has skipped ends the journal, and is damage only if an fsync has covered it', (t) => {
  for (const isCovered of [false, true]) {
    const { file, append, sync } = open(MIB / 16);
    for (let count = 0; count < 50; count++) append();
    if (isCovered) sync();
    append();
    const { cutAt, damaged } = recover(file.fill(7, BLOCK_BYTES, 2 * BLOCK_BYTES)) ?? {};
    t.is(cutAt === null, isCovered);
    t.is(Boolean(damaged?.length), isCovered);
  }
});

test('a flipped byte anywhere in a dense group damages only that group', (t) => {
  const { file, writes, append, sync } = open(MIB / 32);
  for (let count = 0; count < 3; count++) append();
  sync();
  append();
  for (let at = writes[1]?.position ?? 0; at < (writes[2]?.position ?? 0); at++)
    t.like(recover(file.with(at, (file[at] ?? 0) ^ 1)), { numbers: [1, 5], cutAt: null, damaged: [2] });
});

test('a first file that takes many fsyncs is replaced by a preallocated one', (t) => {
  const { append } = open(16 * MIB);
  const effects = Array.from({ length: 1_100 }, () => append(2)).flat();
  t.deepEqual(
    effects.flatMap((effect) => (effect.kind === 'prepare' ? effect.fillBytes : [])),
    [0, 16 * MIB],
  );
  t.is(kinds(effects).filter((kind) => kind === 'use').length, 2);
});
