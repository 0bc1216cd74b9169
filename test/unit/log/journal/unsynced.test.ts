/** After a failed fsync, the next journal file must begin with all the data that was already acknowledged. */
import { crc32c } from '@node-rs/crc32';
import test, { type ExecutionContext } from 'ava';
import { readHeader } from '../../../../src/core/log/format/write-group.ts';
import type { Store } from '../../../../src/core/log/journal/effect.ts';
import type { Journal } from '../../../../src/core/log/journal/journal.ts';
import { id } from '../../../../src/model/ids.ts';
import { KIB, MIB } from '../../../../src/model/limits.ts';
import {
  begin,
  clientsOf,
  type Effect,
  give,
  groupOf,
  kinds,
  store,
  synced,
  take,
  write,
  written,
} from '../../../support/log/journals.ts';

const PROMPT = 64;
const LAZY = [65, 66] as const;
const EIO = { full: false, message: 'EIO' };

const lazily = (partition: number, rest: Partial<Store<string>> = {}): Store<string> =>
  store(partition, 0, { flushIntervalMs: 1_000, ...rest });
const again = (partition: number, rest: Partial<Store<string>> = {}): Store<string> =>
  lazily(partition, { era: 2, ...rest });
const isContinued = (effects: readonly Effect[]): boolean | undefined =>
  readHeader(groupOf(effects), 0, crc32c)?.continued;

/**
 * Both LAZY partitions had a batch acknowledged, and its fsync failed. A new file is ready, and PROMPT has a batch
 * queued.
 */
function failed(t: ExecutionContext): Journal<string> {
  const journal = begin(4 * MIB);
  for (const partition of LAZY) journal.store(lazily(partition));
  journal.advance();
  journal.prepared(null);
  t.deepEqual(clientsOf(write(journal)), ['client 65', 'client 66']);
  journal.syncDue();
  synced(journal, EIO);
  t.deepEqual(clientsOf(take(journal), 'failed'), ['client 65', 'client 66']);
  give(journal, store(PROMPT, 0));
  journal.prepared(null);
  t.false(kinds(take(journal)).includes('write'), 'no write may start until the lost data is resubmitted');
  return journal;
}

test('resubmitted batches share the first group with the queued ones', (t) => {
  const journal = failed(t);
  give(journal, again(65));
  t.deepEqual(take(journal), []);
  give(journal, again(66));
  const effects = take(journal);
  t.like(readHeader(groupOf(effects), 0, crc32c), { number: 1, count: 3, continued: false });
  written(journal, null, 1);
  t.true(kinds(take(journal)).includes('replaced'));
});

test('a replacement chain is acknowledged only when its last group is durable', (t) => {
  const journal = failed(t);
  const body = new Uint8Array(300 * KIB);
  for (const partition of LAZY) journal.store(again(partition, { body }));
  journal.advance();
  t.true(isContinued(take(journal)));
  written(journal, null, 1);
  const last = take(journal);
  t.deepEqual(kinds(last), ['write']);
  t.false(isContinued(last));
  written(journal, null, 2);
  t.deepEqual(kinds(take(journal)), ['replaced', 'sync']);
  synced(journal, null);
  t.deepEqual(clientsOf(take(journal)), ['client 64', 'client 65', 'client 66']);
});

test('a replacement chain stays in one file beyond the size limit', (t) => {
  const journal = failed(t);
  const body = new Uint8Array(450 * KIB);
  for (let base = 1; base < 12; base++) journal.store(store(PROMPT, base, { body }));
  for (const partition of LAZY) journal.store(again(partition, { body }));
  journal.advance();
  let groups = 0;
  for (let effects = take(journal); !kinds(effects).includes('replaced'); effects = take(journal)) {
    t.deepEqual(kinds(effects.filter(({ kind }) => kind !== 'prepare')), ['write']);
    groups++;
    t.is(isContinued(effects), groups < 13);
    written(journal, null, groups);
  }
  t.is(groups, 13);
});

test('an empty group ends a chain whose remaining batches were discarded', (t) => {
  const journal = failed(t);
  const body = new Uint8Array(300 * KIB);
  for (const partition of LAZY) journal.store(again(partition, { body }));
  journal.advance();
  take(journal);
  journal.abandon(id(66), 2, { code: 'STORAGE_FAILED', message: 'its segment failed' } as never, 'client 66');
  written(journal, null, 1);
  t.like(readHeader(groupOf(take(journal)), 0, crc32c), { count: 0, continued: false });
  written(journal, null, 2);
  synced(journal, null);
  const told = take(journal);
  t.deepEqual(clientsOf(told), ['client 64', 'client 65']);
  t.deepEqual(clientsOf(told, 'failed'), ['client 66']);
});

test('lost data is awaited again if the replacement fails with EIO or ENOSPC', (t) => {
  for (const error of [EIO, { full: true, message: 'ENOSPC' }]) {
    const journal = failed(t);
    const body = new Uint8Array(300 * KIB);
    for (const partition of LAZY) journal.store(again(partition, { body }));
    journal.advance();
    take(journal);
    written(journal, null, 1);
    take(journal);
    written(journal, error, 2);
    t.deepEqual(clientsOf(take(journal), 'failed'), ['client 64', 'client 65', 'client 66']);
    give(journal, store(PROMPT, 0, { era: 2 }));
    journal.prepared(null);
    give(journal, again(65, { era: 3 }));
    t.false(kinds(take(journal)).includes('write'));
    give(journal, again(66, { era: 3 }));
    t.true(kinds(take(journal)).includes('write'));
  }
});

test('the journal stops waiting for a partition that flushed, restarted without the data, or timed out', (t) => {
  const ways: ((journal: Journal<string>) => void)[] = [
    (journal) => journal.flushed(id(66), 1),
    (journal) => {
      t.like(journal.forget(id(66)), { owed: id(1) });
      journal.release();
      t.deepEqual(take(journal), []);
      journal.limitResubmission(id(66), 0);
      journal.advance();
    },
    (journal) => {
      journal.remind();
      t.deepEqual(take(journal), []);
      journal.remind();
    },
  ];
  for (const way of ways) {
    const journal = failed(t);
    give(journal, again(65));
    t.deepEqual(take(journal), []);
    way(journal);
    t.true(kinds(take(journal)).includes('write'));
  }
});

test('a partition that fails after resubmitting does not block the journal', (t) => {
  const journal = begin();
  for (const partition of LAZY) journal.store(lazily(partition));
  journal.advance();
  journal.prepared(null);
  write(journal);
  journal.syncDue();
  synced(journal, EIO);
  for (const partition of LAZY) journal.store(again(partition));
  journal.advance();
  journal.prepared(null);
  t.deepEqual(clientsOf(write(journal)), ['client 65', 'client 66']);
  journal.abandon(id(66), 2, { code: 'STORAGE_FAILED', message: 'its segment failed' } as never, 'client 66');
  journal.advance();
  synced(journal, null);
  t.deepEqual(clientsOf(take(journal), 'failed'), ['client 66']);
  give(journal, store(PROMPT, 0));
  t.true(kinds(take(journal)).includes('write'));
});
