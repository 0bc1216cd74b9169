/** The rule by which users share a budget, for every budget of the table. */
import test from 'ava';
import { BUDGETS, type SharedBudgetName } from '../../../src/model/budgets/budgets.ts';
import { QUOTAS_MAX } from '../../../src/model/budgets/quota.ts';
import { type Budget, Usage } from '../../../src/model/budgets/usage.ts';

const SIZE = 1_000_000;
const NAMES = Object.entries(BUDGETS).flatMap(([name, row]) => ('sharing' in row ? [name as SharedBudgetName] : []));

/** Takes as much as the user can get, and returns what it then has. */
function fill(usage: Usage, user: string, budget: Budget, share = 0.5): number {
  for (let step = 2 ** 20; step >= 1; step /= 2)
    while (usage.check({ user, share }, step, budget) === null) usage.add(user, step);
  return usage.of(user);
}

for (const name of NAMES)
  test(`the shares of all apps never add up to more than the budget ${name}`, (t) => {
    for (const share of [0.01, 0.5, 0.9]) {
      const usage = new Usage();
      const taken = Array.from({ length: QUOTAS_MAX }, (_, app) =>
        fill(usage, `app${app}`, { name, size: SIZE }, share),
      );
      t.true(taken.reduce((sum, amount) => sum + amount) <= SIZE);
      t.true(Math.min(...taken) >= SIZE / 5_000);
    }
  });

test('users who come later get less, in steps', (t) => {
  const usage = new Usage();
  const taken = Array.from({ length: 16 }, (_, app) => fill(usage, `app${app}`, { name: 'topics', size: 100_000 }));
  t.deepEqual(taken, [50_000, 25_000, 5_000, 5_000, ...Array(10).fill(500), 50, 50]);
});

test('a user who is alone gets all of its share, and nine tenths of the connections', (t) => {
  for (const share of [0.001, 0.5, 0.9]) {
    t.true(fill(new Usage(), 'app', { name: 'topics', size: SIZE }, share) >= share * SIZE);
    t.is(fill(new Usage(), 'fleet', { name: 'connections', size: SIZE }, share), 0.9 * SIZE);
  }
});

test('a user beyond its share keeps it, and may make changes that take no more', (t) => {
  const usage = new Usage();
  const budget = { name: 'topics', size: 1_000 } as const;
  for (const user of ['one', 'two']) usage.add(user, 450);
  const one = { user: 'one', share: 0.5 };
  for (const added of [0, -1]) t.is(usage.check(one, added, budget), null);
  t.regex(usage.check(one, 1, budget)?.message ?? '', /may have 300 topics and has 450, because .*; delete some$/);
  t.is(usage.check({ user: 'admin', share: 1 }, 100, budget), null);
});

test('objects without a user and a shortage of memory bring the reserve closer', (t) => {
  const limitWith = (more: Partial<Budget>, name: SharedBudgetName = 'topics') =>
    /may have (\d+)/.exec(
      new Usage().check({ user: 'app', share: 0.5 }, SIZE, { name, size: 1_000, ...more })?.message ?? '',
    )?.[1];
  t.is(limitWith({ used: 600 }), '150');
  t.is(limitWith({ room: 400 }), '300');
  t.is(limitWith({ used: 1_000 }, 'transactions'), '500');
});
