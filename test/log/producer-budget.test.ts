/** The shard-wide limit on tracked producers. */
import test from 'ava';
import { ProducerBudget } from '../../src/log/budgets.ts';
import { KIB, PRODUCERS_PER_PARTITION_MAX } from '../../src/model/limits.ts';

test('a partition is limited to an equal share only while the budget is exceeded', (t) => {
  const budget = new ProducerBudget(1_000 * KIB);
  const [one, other] = [{}, {}];
  budget.note(one, 900);
  budget.note(other, 100);
  t.is(budget.each, PRODUCERS_PER_PARTITION_MAX);
  budget.note(other, 101);
  t.is(budget.each, 500);
  budget.note(one, 500);
  t.is(budget.each, PRODUCERS_PER_PARTITION_MAX, 'only current usage counts');
  budget.note(other, 501);
  budget.note(one, 0);
  t.is(budget.each, PRODUCERS_PER_PARTITION_MAX, 'a removed partition frees its share');
});

test('every partition may track a minimum number of producers', (t) => {
  const budget = new ProducerBudget(1_000 * KIB);
  for (let partition = 0; partition < 100; partition++) budget.note({}, 50);
  t.is(budget.each, 100);
});
