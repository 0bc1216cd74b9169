/** The shard-wide limit on unindexed bytes. */
import test from 'ava';
import { UnindexedBudget } from '../../../src/core/log/budgets.ts';
import { MIB } from '../../../src/model/limits.ts';

test('a single partition may defer indexing up to 32 MiB', (t) => {
  const budget = new UnindexedBudget(1_024 * MIB);
  budget.note(t, 31 * MIB);
  t.true(budget.admits(31 * MIB, 'fsync'));
  t.false(budget.admits(32 * MIB, 'fsync'));
});

test('an interval topic may defer twice as much', (t) => {
  const budget = new UnindexedBudget(1_024 * MIB);
  budget.note(t, 63 * MIB);
  t.true(budget.admits(63 * MIB, 'interval'));
  t.false(budget.admits(64 * MIB, 'interval'));
});

test('when the budget is used up, partitions above the minimum must index', (t) => {
  const budget = new UnindexedBudget(128 * MIB);
  const [one, other] = [{}, {}];
  budget.note(one, 9 * MIB);
  t.true(budget.admits(9 * MIB, 'fsync'));
  budget.note(other, 7 * MIB);
  t.false(budget.admits(9 * MIB, 'fsync'));
  t.true(budget.admits(7 * MIB, 'fsync'));
  budget.note(other, 6 * MIB);
  t.true(budget.admits(9 * MIB, 'fsync'), 'only current usage counts');
  budget.note(other, 7 * MIB);
  budget.note(one, 0);
  t.true(budget.admits(15 * MIB, 'fsync'), 'a removed partition frees its share');
});
