/** The journal actor on a simulated disk: file recycling, fsync scheduling and recovery. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { makeJournal } from '../../../actors/journal/journal.ts';
import { ENTRY_BYTES, type Entry, INDEX_SEED, writeEntry } from '../../../src/core/log/format/entry.ts';
import { parseJournalName } from '../../../src/core/log/format/paths.ts';
import { GroupWriter } from '../../../src/core/log/format/write-group.ts';
import { id } from '../../../src/model/ids.ts';
import { BLOCK_BYTES, KIB, MIB } from '../../../src/model/limits.ts';
import { readCrc } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { batch, StorageWorld } from '../../support/storage-world.ts';

const P = 64;
const VICTIM = 65;

function fillFile(world: StorageWorld, partition = P): void {
  for (let sent = 0; sent < 85; sent++) world.appended(partition, batch(['x'.repeat(50 * KIB)]));
}

/** Builds a forged write group for journal file `sequence`, containing a record for the victim partition. */
function forged(sequence: number): Uint8Array {
  const body = batch(['never sent by anybody']);
  body[7] = 1; // base offset
  const entry = new Uint8Array(ENTRY_BYTES);
  const place: Entry = {
    partition: id(VICTIM),
    base: id(1),
    next: id(2),
    segment: id(0),
    position: BLOCK_BYTES,
    length: body.length,
    epoch: id(0),
    maxTimestamp: 1,
    crc: readCrc(body),
    durable: id(2),
    flags: 0,
  };
  writeEntry(entry, 0, place, INDEX_SEED);
  const writer = new GroupWriter(new Uint8Array(64 * KIB), crc32c);
  writer.begin(1);
  writer.copyIntoGroup(entry, body);
  return writer.finish({ shard: 0, shards: 1, sequence, number: 2_000, durable: 2_000, continued: false });
}

/** Builds a batch whose value contains forged groups aligned to the journal's blocks. */
function poison(sequences: readonly number[]): Uint8Array {
  const value = new Uint8Array(62_000);
  const build = (): Uint8Array => {
    const builder = new BatchBuilder();
    builder.add(1_000, null, value);
    return builder.finish(crc32c, {});
  };
  const valueAt = build().length - value.length - 1;
  // The batch follows the group header and one entry.
  let at = BLOCK_BYTES - 2 * ENTRY_BYTES - valueAt;
  for (let block = 0; at + BLOCK_BYTES <= value.length; block++, at += BLOCK_BYTES)
    value.set(forged(sequences[block % sequences.length] ?? 0), at);
  return build();
}

test('a write group forged in a record value is ignored unless it has the right sequence', (t) => {
  for (const guesses of ['right', 'wrong']) {
    const world = new StorageWorld();
    t.is(world.appended(VICTIM, batch(['mine'])), 0);
    const first = parseJournalName(world.journals()[0]?.slice('journal/'.length) ?? '')?.sequence ?? 0;
    const bytes = poison([3, 4, 5, 6, 7, 8].map((next) => (guesses === 'right' ? first - 1 : 0) + next));
    for (let sent = 0; sent < 200; sent++) t.is(world.appended(P, bytes), sent);
    world.restart('process');
    const found = world.readAll(VICTIM);
    if (guesses === 'wrong') t.deepEqual(found, [[0, 'mine']]);
    else t.notDeepEqual(found, [[0, 'mine']], 'the forgery must work with the right sequence');
  }
});

test('a sequence gap left by a recycled file is not reported as damage', (t) => {
  const world = new StorageWorld({ init: { journalFilesMax: 4 } });
  t.is(world.appended(P, batch(['a'])), 0);
  const effect = { kind: 'slow', ms: 20_000 } as const;
  world.disk.faults.add({ operations: ['write'], path: (path) => path.startsWith('partitions/64/'), effect });
  for (let file = 0; file < 4; file++) fillFile(world, VICTIM);
  const sequences = world.journals().map((path) => parseJournalName(path.slice('journal/'.length))?.sequence ?? 0);
  t.true((sequences[1] ?? 0) > (sequences[0] ?? 0) + 1, 'a file in between was recycled');
  world.restart('process');
  t.deepEqual(world.readAll(P), [[0, 'a']]);
  t.deepEqual(world.logged, []);
});

test('a journal file is deleted if preparing it fails', (t) => {
  for (const operation of ['rename', 'syncFolder'] as const) {
    const world = new StorageWorld();
    for (let file = 0; file < 8; file++) {
      const path = (name: string): boolean => name.startsWith('journal') && file > 0;
      const effect = { kind: 'error', code: 'EIO' } as const;
      world.disk.faults.add({ operations: [operation], path, effect, times: 1 });
      fillFile(world);
      world.run(1_000);
    }
    t.true(world.journals().length <= 4, `${operation}: ${world.journals().length} files`);
  }
});

test('the shortest flush interval determines the next fsync', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 60_000 } });
  t.is(world.appended(P, batch(['a'])), 0);
  world.settings = { ...world.settings, flushIntervalMs: 100 };
  t.is(world.appended(VICTIM, batch(['b'])), 0);
  t.like(world.described(VICTIM), { durable: 0 });
  world.run(150);
  t.like(world.described(VICTIM), { durable: 1 });
});

test('a partition recovers after a failed flush followed by a failed append', (t) => {
  const world = new StorageWorld();
  t.is(world.appended(P, batch(['a'])), 0);
  world.crash('process');
  const fail = (operation: 'write' | 'read', code: 'ENOSPC' | 'EIO'): void => {
    const path = (name: string): boolean => name.endsWith('.log');
    world.disk.faults.add({ operations: [operation], path, effect: { kind: 'error', code }, times: 1 });
  };
  fail('write', 'ENOSPC');
  world.start();
  t.deepEqual(world.readAll(P), [[0, 'a']]);
  world.run(15_000);
  // Reading the tail block for the append fails, which restarts the partition.
  fail('read', 'EIO');
  world.append(P, batch(['b']));
  world.run(60_000);
  t.is(world.appended(P, batch(['c'])), 1);
});

test('a damaged journal file is preserved once its valid batches are flushed', (t) => {
  const world = new StorageWorld();
  for (let at = 0; at < 6; at++) t.is(world.appended(P, batch(['x'.repeat(100)])), at);
  world.crash('process');
  const [journal = ''] = world.journals();
  world.disk.flip(journal, 4096 + 64 + 64 + 80, 3);
  const before = world.disk.peek(journal);
  world.start();
  t.is(world.readAll(P), 'DATA_DAMAGED' as never);
  world.run(5_000);
  t.deepEqual(world.disk.peek(`${journal}.damaged`), before);
});

test('losing the first of two concurrent writes in a power failure is not damage', (t) => {
  const effect = { kind: 'slow', ms: 3_000 } as const;
  for (let seed = 1; seed < 12; seed++) {
    const world = new StorageWorld({ seed });
    world.disk.faults.add({ operations: ['write'], path: (path) => path.startsWith('journal/'), effect, times: 1 });
    const requests = ['one', 'two'].map((value) => {
      const request = world.append(P, batch([value]));
      world.run(20);
      return request;
    });
    world.run(500);
    for (const request of requests) t.is(world.outcome(request), 'nothing yet');
    world.restart('power');
    t.deepEqual(world.described(P).damaged, []);
    t.deepEqual(world.readAll(P), []);
  }
});

test('a file shared by several shards is deleted even if the mailbox of shard 0 was full', (t) => {
  let full = 3;
  const world = new StorageWorld({
    arenaBytes: 32 * MIB,
    makeJournal: (context, key, init) => {
      const send: typeof context.send = (to, message) =>
        message.type === 'released' && full-- > 0 ? 'full' : context.send(to, message);
      const get = (of: typeof context, name: keyof typeof context): unknown => {
        const value = name === 'send' ? send : of[name];
        return typeof value === 'function' ? value.bind(of) : value;
      };
      return makeJournal(new Proxy(context, { get } as ProxyHandler<typeof context>), key, init);
    },
  });
  t.is(world.appended(P, batch(['a'])), 0);
  t.is(world.appended(VICTIM, batch(['b'])), 0);
  const before = world.journals();
  world.restart('process', 2);
  world.run(30_000);
  t.true(full < 0);
  t.deepEqual(
    world.journals().filter((path) => before.includes(path)),
    [],
  );
});

test('reading partitions one by one after a crash does not scan the journal for each', (t) => {
  const world = new StorageWorld();
  const partitions = Array.from({ length: 100 }, (_, index) => P + index);
  for (const partition of partitions) world.appended(partition, batch([`${partition}`]));
  world.restart('process');
  const open = world.disk.open.bind(world.disk);
  let scans = 0;
  world.disk.open = (path, options, done) => {
    if (path.startsWith('journal/') && options.mode === 'read') scans++;
    open(path, options, done);
  };
  for (const partition of partitions) t.deepEqual(world.readAll(partition), [[0, `${partition}`]]);
  t.true(scans > 0 && scans < 20, `${scans} scans`);
});
