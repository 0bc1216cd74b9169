/** What the lookup actor keeps between searches, and when it lets go of it. */
import test from 'ava';
import { type CachedIndex, IndexCache } from '../../../actors/lookup/index-cache.ts';
import type { LocalReplica } from '../../../actors/lookup/local-replica.ts';
import { runTask } from '../../../actors/messaging/task.ts';
import { packEntries } from '../../../src/core/log/search/key-run.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';

const replica = { log: 1 } as unknown as LocalReplica;
replica.verified = function* () {
  yield (resume) => resume(undefined);
  return [];
};

function open(cache: IndexCache, { begin = 0, version = 'a' } = {}): CachedIndex {
  const opened: CachedIndex[] = [];
  runTask(cache.open(replica, { begin, stable: 1e6, end: 1e6, version }, false), (index) => opened.push(index));
  return opened[0] as CachedIndex;
}

/** Each record's hash is its offset's last digit, plus one. */
function extend(cache: IndexCache, index: CachedIndex, from: number, next: number): void {
  const pairs = Array.from({ length: next - from }, (_, at) => [((from + at) % 10) + 1, from + at]).flat();
  cache.extendTail(index, from, { packed: packEntries(pairs), next, lastCrc: 0 });
}

test('hashes are kept until the log has another version, or an undo lowers its start', (t) => {
  for (const change of [{ begin: 10, version: 'b' }, { begin: 0 }, { begin: 50 }]) {
    const cache = new IndexCache(new HeapBudget());
    const index = open(cache, { begin: 10 });
    for (const from of [10, 10, 20, 30]) extend(cache, index, from, from + 10);
    t.deepEqual(open(cache, { begin: 15 }).tail.offsetsOf(4), [13, 23, 33]);
    t.like(open(cache, change).tail, { first: change.begin, next: change.begin });
  }
});

test('the cache stays within its budget, and returns all of it when idle', (t) => {
  const budget = new HeapBudget(30_000);
  const cache = new IndexCache(budget);
  const index = open(cache);
  for (let from = 0; from < 5_000; from += 100) extend(cache, index, from, from + 100);
  t.is(index.tail.next, 200);
  t.true(budget.bytes > index.tail.bytes && budget.bytes <= 10_000);
  for (let seconds = 0; seconds < 60; seconds++) cache.age();
  t.is(budget.bytes, 0);
  extend(cache, index, 200, 210);
  t.is(budget.bytes, 0, 'a search that outlasts its index is not charged');
});
