/** How the kinds of state share a shard's heap. */
import test from 'ava';
import fc from 'fast-check';
import { PartitionMemory } from '../../../src/core/log/partition-memory.ts';
import { HEAP_KINDS, HeapAccount, HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { RequestMemory } from '../../../src/model/budgets/request-memory.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { seedOf } from '../../support/seeds.ts';

const SIZE = 64 * MIB;
const accountOf = (clustered = false) => new HeapAccount({ heapBytes: SIZE, accountBytes: SIZE }, clustered);

test('caches shrink first, then indexes, then producers, and only then is something refused', (t) => {
  const { budgets } = accountOf();
  const kinds = ['producers', 'indexes', 'records'] as const;
  for (const kind of kinds) budgets[kind].note(8 * MIB);
  const shrunk: string[] = [];
  while (budgets.partitions.take(64 * KIB))
    for (const kind of kinds.filter((one) => budgets[one].freeBytes < 0)) {
      budgets[kind].note(budgets[kind].freeBytes);
      if (shrunk.at(-1) !== kind) shrunk.push(kind);
    }
  t.deepEqual(shrunk, ['records', 'indexes', 'producers']);
  for (const kind of kinds) t.is(budgets[kind].bytes, budgets[kind].reserveBytes);
  t.is(
    budgets.partitions.refusal('OVERLOADED', 'one more').message,
    'no room for one more: partition memory is full (54 of 54 MiB used on this shard); raise the memory setting',
  );
});

test('in any order, every kind gets its reserve, and only reserves exceed the account', (t) => {
  fc.assert(
    fc.property(fc.shuffledSubarray(HEAP_KINDS, { minLength: HEAP_KINDS.length }), (order) => {
      const account = accountOf();
      const budgets = order.map((kind) => account.budgets[kind]);
      for (const budget of budgets) budget.take(Math.max(0, budget.freeBytes));
      for (const kind of ['watches', 'records', 'indexes', 'producers'] as const)
        account.budgets[kind].note(Math.min(0, account.budgets[kind].freeBytes));
      t.true(budgets.every(({ bytes, reserveBytes }) => bytes >= reserveBytes));
      t.true(budgets.reduce((sum, { bytes, reserveBytes }) => sum + (bytes > reserveBytes ? bytes : 0), 0) <= SIZE);
    }),
    { seed: seedOf(1) },
  );
});

test('open connections keep room for their requests when other kinds fill the account later', (t) => {
  const { connections, partitions } = accountOf().budgets;
  const admits = () => connections.fits(10 * KIB + connections.spareRequestBytes);
  while (admits()) connections.noteConnection(10 * KIB);
  t.true(connections.bytes > connections.reserveBytes);
  partitions.take(partitions.freeBytes);
  t.false(admits());
  t.true(connections.take(6 * MIB));
  t.false(connections.take(MIB));
});

test('the connection memory that one user has left stays free when other kinds fill the account later', (t) => {
  const account = accountOf();
  const { connections, partitions } = account.budgets;
  const fill = (user: string, bytes: number): boolean =>
    new RequestMemory(connections).take(bytes, { user, share: 0.5 });
  account.keepHeadroom();
  while (fill('greedy', 100 * KIB));
  partitions.take(partitions.freeBytes);
  t.false(fill('greedy', 100 * KIB));
  t.true(fill('modest', 100 * KIB));
});

test('a full cluster node has room for the coordinators of an equally full one', (t) => {
  const account = accountOf(true);
  const { partitions, queues, groups, scheduler } = account.budgets;
  partitions.note(8 * MIB);
  for (const budget of [groups, queues]) budget.take(budget.freeBytes);
  t.is(account.usedRatio, 1);
  t.is(scheduler.limit, scheduler.reserveBytes);
  for (const budget of [groups, queues]) budget.note(budget.bytes);
  t.is(account.storedBytes, SIZE);
});

test('a survivor that has taken over half of a full node has room for its clients', (t) => {
  const account = accountOf(true);
  const { queues } = account.budgets;
  queues.note(1.5 * queues.freeBytes);
  t.true(queues.full);
  account.standsIn = true;
  t.true(queues.fits(2 * MIB));
});

test('a heap that stays fuller than estimated shrinks the account, and freed state counts at once', (t) => {
  const account = accountOf();
  const { queues } = account.budgets;
  queues.note(10 * MIB);
  account.measured(-MIB);
  t.false(queues.full);
  account.measured(-MIB);
  t.is(queues.freeBytes, -MIB);
  queues.release(3 * MIB);
  t.is(queues.freeBytes, 2 * MIB);
  account.measured(SIZE);
  t.is(queues.limit, queues.bytesMax);
});

test('only partitions whose histories fill the shard refuse appends', (t) => {
  const budget = new HeapBudget(MIB);
  const memory = new PartitionMemory(budget);
  memory.noteHistory(300);
  budget.note(MIB);
  t.is(memory.checkHistory(300), null);
  memory.noteHistory(1_000);
  t.regex(memory.checkHistory(1_200)?.message ?? '', /1200 segments and aborted transactions/);
  t.is(memory.checkHistory(100), null);
  budget.release(MIB);
  t.is(memory.checkHistory(1_200), null);
});

test('a kind keeps its headroom when others fill the account, and its own growth uses it up', (t) => {
  const account = accountOf();
  const { metadata, queues } = account.budgets;
  metadata.note(24 * MIB);
  account.keepHeadroom();
  queues.take(queues.freeBytes);
  account.keepHeadroom();
  t.is(metadata.freeBytes, 2 * MIB);
  for (let round = 0; round < 5; round++) {
    for (const budget of [metadata, queues]) budget.take(budget.freeBytes);
    account.keepHeadroom();
  }
  t.deepEqual([metadata.bytes, queues.bytes], [26 * MIB, 40 * MIB]);
});

test('a kind keeps its headroom if it and others grow between two regular calls', (t) => {
  const account = accountOf();
  const { groups, queues, transactions } = account.budgets;
  account.keepHeadroom();
  groups.take(12 * MIB);
  for (const budget of [queues, transactions]) budget.take(budget.freeBytes);
  t.is(groups.freeBytes, MIB);
});
