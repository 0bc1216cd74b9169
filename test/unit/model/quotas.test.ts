/** Quota precedence, throttle times and persistence. */
import test from 'ava';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { decideQuota } from '../../../src/core/catalog/decide.ts';
import {
  DEBT_MS_MAX,
  QUOTAS_MAX,
  type QuotaChange,
  THROTTLE_MS_MAX,
  USER_MARK,
} from '../../../src/model/budgets/quota.ts';
import { Quotas, throttleOf } from '../../../src/model/metadata/quotas.ts';
import { replayed } from '../../support/catalog/replayed.ts';

test('a client quota overrides the default quota, separately for each kind', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: null, produceRate: 10, fetchRate: 20 });
  quotas.put({ client: '__proto__', produceRate: 5 });
  t.is(quotas.rateOf('__proto__', 'produce'), 5);
  t.is(quotas.rateOf('__proto__', 'fetch'), 20);
  t.is(quotas.rateOf('constructor', 'produce'), 10);
  quotas.put({ client: null });
  t.is(quotas.rateOf('constructor', 'produce'), null);
  t.is(quotas.charge('constructor', 'produce', 1e9, 0), 0);
});

test('a client that honours throttling achieves its rate at any request size', (t) => {
  for (const piece of [100, 5_000, 40_000]) {
    const quotas = new Quotas();
    quotas.put({ client: 'a', produceRate: 100_000 });
    let now = 0;
    let sent = 0;
    while (now < 10_000) {
      now += 1 + quotas.charge('a', 'produce', piece, now);
      sent += piece;
    }
    t.true(sent > 900_000 && sent < 1_100_000, `${sent} in pieces of ${piece}`);
  }
});

test('request quotas are a percentage of a thread and throttle for at most one second at a time', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: 'a', requestPercentage: 0.5 });
  t.is(quotas.rateOf('a', 'request'), 5);
  t.is(quotas.charge('a', 'request', 1, 0), 0, '1 ms is within the burst allowance');
  let now = 0;
  let spent = 0;
  while (now < 100_000) {
    now += 1 + quotas.charge('a', 'request', 2, now);
    spent += 2;
  }
  t.true(spent > 450 && spent < 560, `${spent} ms of 100,000`);
  t.is(throttleOf('request', quotas.charge('a', 'request', 1_000, now)), 1_000);
  t.is(throttleOf('request', quotas.charge('a', 'request', 0, now + 1_000)), 1_000);
});

test('the connections of a client share one quota', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: 'a', fetchRate: 1_000_000 });
  const quietUntil = Array.from({ length: 100 }, () => 0);
  let given = 0;
  for (let now = 0; now < 1_000_000; now += 100) {
    const asking = quietUntil.flatMap((until, one) => (until <= now ? [one] : []));
    const admitted = asking.filter((one) => {
      const throttleMs = quotas.charge('a', 'fetch', 0, now);
      quietUntil[one] = now + throttleMs;
      return throttleMs === 0;
    });
    // All admitted connections fetch a full response concurrently.
    for (const _ of admitted) {
      quotas.charge('a', 'fetch', 1_000_000, now);
      given += 1_000_000;
    }
  }
  t.true(given < 1_200_000_000, `${given} in 1,000 s`);
});

test('debt is counted in bytes, so a higher rate clears it sooner', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: 'a', fetchRate: 1_000 });
  quotas.charge('a', 'fetch', 100_000, 0);
  t.is(quotas.charge('a', 'fetch', 0, 0), 99_750);
  quotas.put({ client: 'a', fetchRate: 100_000 });
  t.true(quotas.charge('a', 'fetch', 0, 0) <= 1_000);
});

test('usage is tracked per client id, and throttle time and debt are capped', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: null, fetchRate: 1_000 });
  t.is(quotas.charge('a', 'fetch', 1_250, 0), 1_000);
  t.is(quotas.charge('a', 'fetch', 1_000, 0), 2_000);
  t.is(quotas.charge('b', 'fetch', 250, 0), 0);
  t.is(quotas.charge('a', 'fetch', 1e12, 0), DEBT_MS_MAX);
  t.is(throttleOf('fetch', DEBT_MS_MAX), THROTTLE_MS_MAX);
  t.is(quotas.charge('a', 'fetch', 0, DEBT_MS_MAX - 1), 1);
  t.is(quotas.charge('a', 'fetch', 0, DEBT_MS_MAX), 0);
});

test('an app is overdrawn until its debt fits one throttle time, or its quota changes', (t) => {
  const quotas = new Quotas();
  quotas.put({ client: `${USER_MARK}shop`, produceRate: 1_000 });
  for (const user of ['shop', 'unlimited']) quotas.noteDebt(user, 3 * THROTTLE_MS_MAX, 0);
  t.regex(quotas.checkDebt('shop', 2 * THROTTLE_MS_MAX - 1)?.message ?? '', /over its produce rate of 1000 bytes/);
  t.is(quotas.checkDebt('shop', 2 * THROTTLE_MS_MAX), null);
  t.is(quotas.checkDebt('unlimited', 0), null);
  quotas.put({ client: `${USER_MARK}bank`, produceRate: 1_000 });
  t.truthy(quotas.checkDebt('shop', 0));
  quotas.put({ client: `${USER_MARK}shop`, produceRate: 2_000 });
  t.is(quotas.checkDebt('shop', 0), null);
});

test('quota changes are incremental, limited in number and survive a replay', (t) => {
  const catalog = new Catalog();
  const change = (one: QuotaChange): string => {
    const decision = decideQuota(catalog, one);
    if (decision.ok) catalog.apply(decision.value);
    return decision.ok ? 'done' : decision.fault.code;
  };
  change({ client: 'a', produceRate: 5 });
  change({ client: 'a', fetchRate: 7 });
  t.deepEqual(catalog.quotas.get('a'), { client: 'a', produceRate: 5, fetchRate: 7 });
  change({ client: 'a', produceRate: null });
  t.deepEqual(catalog.quotas.get('a'), { client: 'a', fetchRate: 7 });
  for (let count = 1; count < QUOTAS_MAX; count++) t.is(change({ client: `c${count}`, fetchRate: 1 }), 'done');
  t.is(change({ client: 'one more', fetchRate: 1 }), 'INVALID_REQUEST');
  t.is(change({ client: 'x'.repeat(256), fetchRate: 1 }), 'INVALID_REQUEST');
  t.deepEqual([...replayed(catalog.snapshot()).quotas.all()], [...catalog.quotas.all()]);
  change({ client: 'a', requestPercentage: 0.5 });
  change({ client: 'a', fetchRate: null });
  t.deepEqual(catalog.quotas.get('a'), { client: 'a', requestPercentage: 0.5 });
  change({ client: 'a', requestPercentage: null });
  t.is(catalog.quotas.get('a'), undefined);
});
