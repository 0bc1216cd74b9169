/** The journal state machine: group commit, acknowledgements, failures and file reuse. */
import { crc32c } from '@node-rs/crc32';
import test, { type ExecutionContext } from 'ava';
import { readHeader } from '../../../../src/core/log/format/write-group.ts';
import type { Journal } from '../../../../src/core/log/journal/journal.ts';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import {
  begin,
  clientsOf,
  type Effect,
  give,
  groupOf,
  kinds,
  numberOf,
  store,
  synced,
  take,
  write,
  written,
} from '../../../support/log/journals.ts';

test('batches that arrive during a write form the next group, with one response per partition', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  t.deepEqual(kinds(take(journal)), ['prepare']);
  journal.prepared(null);
  t.deepEqual(kinds(journal.effects), ['use', 'write']);
  const first = take(journal).slice(1);
  t.is(readHeader(groupOf(first), 0, crc32c)?.count, 1);
  for (const [partition, base] of [
    [64, 1],
    [64, 2],
    [65, 0],
  ] as const)
    give(journal, store(partition, base));
  t.deepEqual(take(journal), []);
  t.like(first[0], { kind: 'write', durable: true });
  written(journal, null, 1);
  const second = take(journal);
  t.deepEqual(kinds(second), ['stored', 'write']);
  t.like(readHeader(groupOf(second), 0, crc32c), { count: 3, number: 2, durable: 1, sequence: 1 });
  written(journal, null, 2);
  const answers = take(journal).filter((effect) => effect.kind === 'stored');
  t.deepEqual(
    answers
      .map((answer) => (answer.kind === 'stored' ? [answer.client, Number(answer.upTo), answer.durable] : []))
      .sort(),
    [
      ['client 64', 3, true],
      ['client 65', 1, true],
    ],
  );
});

test('batches submitted together share a group even when the journal is idle', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  for (const partition of [65, 66, 67]) journal.store(store(partition, 0));
  t.deepEqual(take(journal), [], 'storing alone does not start a write');
  journal.advance();
  const effects = take(journal);
  t.deepEqual(kinds(effects), ['write']);
  t.like(readHeader(groupOf(effects), 0, crc32c), { count: 3, number: 2 });
});

/** Starts one write and queues enough for a second, concurrent one. Returns the write effects in order. */
function besideEachOther(journal: Journal<string>, flushIntervalMs = 0): Effect[] {
  const body = new Uint8Array(70 * KIB);
  give(journal, store(64, 0, { flushIntervalMs }));
  journal.prepared(null);
  const first = take(journal);
  give(journal, store(65, 0, { body, flushIntervalMs }));
  const waiting = take(journal);
  give(journal, store(66, 0, { body, flushIntervalMs }));
  return [...first, ...waiting, ...take(journal)].filter(({ kind }) => kind === 'write');
}

test('a large backlog is written concurrently and acknowledged in order', (t) => {
  const journal = begin(MIB);
  const [first, second, ...others] = besideEachOther(journal);
  t.deepEqual(others, [], 'only two writes are started');
  t.like(first, { kind: 'write', number: 1, position: 0, durable: true });
  t.like(second, { kind: 'write', number: 2, position: 4_096, durable: true });
  t.like(readHeader(groupOf([second as Effect]), 0, crc32c), { number: 2, durable: 0, count: 2 });
  written(journal, null, 2);
  t.deepEqual(take(journal), []);
  written(journal, null, 1);
  t.deepEqual(clientsOf(take(journal)), ['client 64', 'client 65', 'client 66']);
});

test('a failed write also fails the concurrent write after it', (t) => {
  for (const full of [false, true]) {
    const journal = begin(MIB);
    besideEachOther(journal);
    written(journal, { full, message: 'failed' }, 1);
    t.deepEqual(take(journal), [], 'the second write is still in flight');
    written(journal, null, 2);
    const effects = take(journal);
    t.deepEqual(clientsOf(effects, 'failed'), ['client 64', 'client 65', 'client 66']);
    const retired = effects.find(({ kind }) => kind === 'retire');
    t.deepEqual(
      retired,
      { kind: 'retire', cutAt: 0, replacedFrom: null },
      'the file is truncated so that recovery cannot find the second group',
    );
    give(journal, store(64, 0, { era: 2 }));
    journal.prepared(null);
    t.like(readHeader(groupOf(take(journal)), 0, crc32c), { number: 1, durable: 0, sequence: 2 });
  }
});

test('a group that overwrites a refused one is durable before the next is written', (t) => {
  for (const flushIntervalMs of [0, 50]) {
    const journal = begin(MIB);
    give(journal, store(64, 0));
    journal.prepared(null);
    written(journal, { full: true, message: 'ENOSPC' }, 1);
    take(journal);
    give(journal, store(65, 0, { flushIntervalMs }));
    give(journal, store(66, 0, { body: new Uint8Array(140 * KIB), flushIntervalMs }));
    const writes = take(journal).filter(({ kind }) => kind === 'write');
    t.is(writes.length, 1);
    t.like(writes[0], { number: 1, position: 0, durable: true });
  }
});

test('groups for the page cache are written one at a time', (t) => {
  const journal = begin(MIB);
  t.deepEqual(kinds(besideEachOther(journal, 50)), ['write']);
  give(journal, store(67, 0, { body: new Uint8Array(140 * KIB) }));
  written(journal, null, 1);
  t.like(take(journal), [{ kind: 'stored' }, { kind: 'syncLater' }, { kind: 'write', durable: false }]);
  journal.syncDue();
  t.deepEqual(take(journal), [], 'the fsync waits for the write');
  written(journal, null, 2);
  t.is(kinds(take(journal)).at(-1), 'sync');
});

test('interval batches are acknowledged after the write and fsynced later', (t) => {
  const journal = begin();
  give(journal, store(64, 0, { flushIntervalMs: 50 }));
  journal.prepared(null);
  t.like(take(journal).at(-1), { kind: 'write', durable: false });
  written(journal, null, 1);
  const effects = take(journal);
  t.deepEqual(kinds(effects), ['stored', 'syncLater']);
  t.like(effects[0], { durable: false });
  t.like(effects[1], { ms: 37 });
  journal.syncDue();
  t.deepEqual(kinds(take(journal)), ['sync']);
  synced(journal, null);
  t.like(take(journal)[0], { kind: 'stored', durable: true });
});

test('a group after an unsynced one uses an fsync instead of a synchronous write', (t) => {
  const journal = begin();
  give(journal, store(64, 0, { flushIntervalMs: 50 }));
  journal.prepared(null);
  take(journal);
  give(journal, store(65, 0));
  written(journal, null, 1);
  const effects = take(journal);
  t.deepEqual(kinds(effects), ['stored', 'syncLater', 'write']);
  t.like(effects[2], { durable: false });
  t.like(readHeader(groupOf(effects), 0, crc32c), { number: 2, durable: 0 });
  written(journal, null, 2);
  t.deepEqual(kinds(take(journal)), ['sync']);
  give(journal, store(65, 1));
  t.like(take(journal), [{ kind: 'write', durable: false }]);
  written(journal, null, 3);
  synced(journal, null);
  t.deepEqual(kinds(take(journal)), ['stored', 'stored', 'sync']);
});

for (const failing of ['durable write', 'fsync']) {
  test(`after a failed ${failing}, a new file reuses the group number and the old write epoch is fenced`, (t) =>
    failed(t, failing === 'fsync'));
}

function failed(t: ExecutionContext, isFsync: boolean): void {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  t.deepEqual(kinds(write(journal)), ['stored']);
  give(journal, store(64, 1, { flushIntervalMs: isFsync ? 50 : 0 }));
  take(journal);
  if (isFsync) written(journal, null, 2);
  if (isFsync) journal.syncDue();
  take(journal);
  give(journal, store(64, 2));
  if (isFsync) written(journal, null, 3);
  if (isFsync) synced(journal, { full: false, message: 'EIO' });
  else written(journal, { full: false, message: 'EIO' }, 2);
  const effects = take(journal);
  t.true(kinds(effects).includes('failed') && kinds(effects).includes('retire'));
  give(journal, store(64, 3));
  t.deepEqual(kinds(take(journal)), []);
  give(journal, store(64, 1, { era: 2 }));
  take(journal);
  journal.prepared(null);
  t.like(readHeader(groupOf(take(journal)), 0, crc32c), { number: 2, durable: 1, sequence: 2 });
}

test('a partition that fails before storing anything restarts with a usable write epoch', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  const { era: second } = journal.forget(id(64));
  journal.abandon(id(64), second, fault('STORAGE_FAILED', 'its segment failed'), 'client 64');
  journal.advance();
  t.deepEqual(kinds(take(journal)), ['failed']);
  const { era: third } = journal.forget(id(64));
  t.true(third > second);
  give(journal, store(64, 1, { era: third }));
  t.deepEqual(kinds(take(journal)), ['write']);
});

test('flush requests exclude offsets lost to a failed fsync', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  give(journal, store(64, 1, { flushIntervalMs: 50 }));
  t.deepEqual(kinds(write(journal)), ['stored', 'syncLater']);
  journal.syncDue();
  take(journal);
  synced(journal, { full: false, message: 'EIO' });
  t.like(
    take(journal).find(({ kind }) => kind === 'flush'),
    { partition: 64, upTo: 1 },
  );
  journal.flushed(id(64), 1);
  t.false(kinds(take(journal)).includes('remove'), 'the failed file has the only copy of acknowledged data');
  give(journal, store(64, 1, { era: 2 }));
  take(journal);
  journal.prepared(null);
  write(journal);
  journal.collect();
  t.like(take(journal)[0], { kind: 'remove', name: '0-1' });
});

test('a failed file without fsynced data is deleted', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  for (let era = 1; era < 5; era++) {
    give(journal, store(64, 1, { era }));
    if (era > 1) journal.prepared(null);
    written(journal, { full: false, message: 'EIO' }, numberOf(take(journal)));
    t.true(kinds(take(journal)).includes('failed'), `write epoch ${era}`);
  }
  t.deepEqual(journal.files.names, ['0-1'], 'only the first file has data');
});

/** Returns a journal whose first file is full, with one batch each of partitions 64 and 65. */
function ofTwoPartitions(): Journal<string> {
  const journal = begin(8_192);
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  give(journal, store(65, 0));
  write(journal);
  return journal;
}

test('a file is recycled once all its partitions have flushed', (t) => {
  const journal = ofTwoPartitions();
  give(journal, store(64, 1));
  const full = take(journal);
  t.deepEqual(kinds(full), ['retire', 'flush'], 'partitions flush one at a time while the next file is prepared');
  journal.prepared(null);
  write(journal);
  journal.flushed(id(64), 1);
  t.like(
    take(journal).find((effect) => effect.kind === 'flush'),
    { partition: 65 },
  );
  give(journal, store(64, 2));
  write(journal);
  journal.flushed(id(65), 1);
  give(journal, store(64, 3));
  t.like(
    take(journal).find((effect) => effect.kind === 'prepare'),
    { recycle: '0-1', name: '0-3' },
  );
});

test('one flush request covers all retired files', (t) => {
  const journal = ofTwoPartitions();
  journal.prepared(null);
  give(journal, store(65, 1));
  write(journal);
  give(journal, store(65, 2));
  write(journal);
  give(journal, store(65, 3));
  t.like(
    take(journal).find((effect) => effect.kind === 'flush'),
    { partition: 65, upTo: 3 },
  );
  journal.flushed(id(64), 1);
  journal.flushed(id(65), 3);
  t.deepEqual(kinds(take(journal)), ['prepare'], 'both files are free');
});

test('the next file is prepared in advance and used without waiting', (t) => {
  const journal = begin(16_384);
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  give(journal, store(64, 1));
  const half = write(journal);
  t.like(
    half.find((effect) => effect.kind === 'prepare'),
    { name: '0-2', recycle: null, fillBytes: 16_384 },
  );
  for (let base = 2; base < 4; base++) {
    give(journal, store(64, base));
    t.false(kinds(write(journal)).includes('prepare'), 'once');
  }
  journal.prepared(null);
  give(journal, store(64, 4));
  t.deepEqual(kinds(journal.effects), ['retire', 'flush', 'use', 'write']);
  t.like(readHeader(groupOf(take(journal)), 0, crc32c), { sequence: 2, number: 5, durable: 4 });
});

test('a failure to prepare a file in advance is retried when the file is needed', (t) => {
  const journal = begin(8_192);
  give(journal, store(64, 0));
  journal.prepared(null);
  const early = write(journal);
  t.true(kinds(early).includes('prepare'));
  journal.prepared({ full: true, message: 'ENOSPC' });
  give(journal, store(64, 1));
  t.false(kinds(write(journal)).some((kind) => kind === 'failed' || kind === 'prepare'));
  give(journal, store(64, 2));
  t.deepEqual(kinds(take(journal)), ['retire', 'flush', 'prepare']);
  journal.prepared({ full: true, message: 'ENOSPC' });
  t.deepEqual(kinds(take(journal)), ['failed'], 'a batch is waiting for the file this time');
});

test('ENOSPC scans the queue once, not once per rejected batch', (t) => {
  const journal = begin();
  const refused = Array.from({ length: 100 }, (_, at) => store(64 + at, 0));
  for (const request of refused) journal.store(request);
  journal.advance();
  journal.prepared(null);
  const number = numberOf(take(journal));
  let looks = 0;
  for (let at = 0; at < 100; at++) {
    const waiting = store(1_000 + at, 0);
    const look = (): number => {
      looks++;
      return waiting.partition;
    };
    journal.store(Object.defineProperty({ ...waiting }, 'partition', { get: look }));
  }
  looks = 0;
  journal.written({ full: true, message: 'ENOSPC' }, number);
  t.is(looks, 100);
  journal.advance();
  t.is(clientsOf(take(journal), 'failed').length, 100);
});

test('files left empty by a full disk do not count against the file limit', (t) => {
  const journal = begin();
  for (let era = 1; era <= 20; era++) {
    give(journal, store(64, 0, { era }));
    const begun = take(journal);
    if (kinds(begun).includes('prepare')) journal.prepared(null);
    const effects = [...begun, ...take(journal)];
    t.true(kinds(effects).includes('write'), `attempt ${era}`);
    written(journal, { full: true, message: 'ENOSPC' }, numberOf(effects));
    take(journal);
  }
});
