/** The documents that hold the totals of apps, and the report from them. */

import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { appTotals, totalsCsv } from '../../../src/model/activity/app-report.ts';
import {
  appIdOf,
  DAY_MS,
  dayOf,
  TOTALS_DOCUMENTS,
  TotalsDocuments,
  type TrafficBatch,
} from '../../../src/model/activity/app-totals.ts';
import { ShardActivity } from '../../../src/model/activity/shard-activity.ts';
import type { AppRecord } from '../../../src/model/budgets/app.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { Documents, type DocumentWrite } from '../../../src/model/metadata/documents.ts';

const at = (day: string): number => Date.parse(`${day}T12:00Z`);

function store() {
  const documents = new Documents();
  const read = () => new TotalsDocuments(documents.list(TOTALS_DOCUMENTS));
  const write = (writes: readonly DocumentWrite[]): boolean => {
    const record = documents.decide(TOTALS_DOCUMENTS, writes);
    if (record.ok) documents.apply(record.value);
    return record.ok;
  };
  const measure = (day: string, bytes: number) => write(read().storedWrites(at(day), { 'shop/0': bytes }));
  const stored = (now: string, by: string, from?: string, to?: string) =>
    appTotals(read(), at(now), ['shop/0'], { by, from, to }).map((row) => [row.period, row.storedBytes]);
  return { documents, read, write, measure, stored };
}

test('a batch counts once, whatever is repeated, stale or committed late', (t) => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = new SeededRandom(seed);
    const pick = (count: number): number => random.below(count);
    const { read, write } = store();
    const runs = ['a', 'b', 'c'].map((run) => ({
      saved: 0,
      batches: Array.from({ length: 10 }, (_, index): TrafficBatch => {
        const day = index < 5 ? '2027-01-31' : '2027-02-01';
        return { run, sequence: index + 1, day, traffic: { 'shop/0': [1, 10, 2, 20] } };
      }),
    }));
    const [views, late] = [[read()], [[]] as DocumentWrite[][]];
    while (runs.some(({ saved }) => saved < 10)) {
      const run = runs[pick(3)] as (typeof runs)[number];
      // A node that starts from an old file repeats batches.
      if (pick(20) === 0) run.saved = pick(run.saved + 1);
      const batch = run.batches[run.saved];
      if (batch === undefined) continue;
      const writes = (pick(3) === 0 ? (views[pick(views.length)] as TotalsDocuments) : read()).trafficWrites(batch);
      if (pick(4) === 0) late.push(writes);
      else if (write(writes) && pick(4) > 0) run.saved++;
      write(late[pick(late.length)] as DocumentWrite[]);
      views.push(read());
    }
    const rows = appTotals(read(), at('2027-02-01'), [], { by: 'month' });
    const counts = rows.map((row) => [row.period, row.messagesIn, row.bytesIn, row.messagesOut, row.bytesOut].join());
    t.deepEqual(counts, ['2027-01,15,150,30,300', '2027-02,15,150,30,300'], `seed ${seed}`);
  }
});

test('a period has the peak of the stored bytes, and the last measurement applies while nothing is written', (t) => {
  const { read, measure, stored } = store();
  for (const bytes of [5, 90, 40]) measure('2027-01-30', bytes);
  for (const day of ['2027-01-30', '2027-01-31', '2027-03-15'])
    t.deepEqual(read().storedWrites(at(day), { 'shop/0': 40 }), []);
  measure('2027-03-15', 7);
  t.deepEqual(stored('2027-04-02', 'month'), [
    ['2027-01', 90],
    ['2027-02', 40],
    ['2027-03', 40],
    ['2027-04', 7],
  ]);
  t.deepEqual(stored('2027-04-02', 'day', '2027-03-15', '2027-03-16'), [
    ['2027-03-15', 40],
    ['2027-03-16', 7],
  ]);
  t.is(stored('2027-04-02', 'day', '2027-02', '2027-02').length, 28);
});

test('13 whole months are kept, with stored bytes that were measured before them', (t) => {
  const { documents, read, write, measure, stored } = store();
  measure('2025-06-01', 1);
  measure('2025-07-01', 2);
  for (const day of ['2025-11-30', '2025-12-01'])
    write(read().trafficWrites({ run: 'a', sequence: 1, day, traffic: { 'shop/0': [1, 1, 1, 1] } }));
  write(read().expiryWrites(at('2027-01-31')));
  t.deepEqual(
    documents.list(TOTALS_DOCUMENTS).map(({ key }) => key),
    ['stored/2025-07-02', 'traffic/2025-12-01'],
  );
  const months = stored('2027-01-31', 'month');
  t.deepEqual([months.length, months[0], months.at(-1)], [14, ['2025-12', 2], ['2027-01', 2]]);
});

test('the store has room for 200 busy apps over the whole time', (t) => {
  const { documents, read, write } = store();
  const ids = Array.from({ length: 200 }, (_, index) =>
    appIdOf({ name: `a-rather-long-name-${index}`, createdAt: at('2025-01-01') } as AppRecord),
  );
  const traffic = Object.fromEntries(ids.map((one) => [one, [1e9, 1e12, 5e9, 5e12]]));
  const now = at('2027-01-31');
  for (let time = at('2025-12-01'); time <= now; time += DAY_MS) {
    const stored = Object.fromEntries(ids.map((one) => [one, time]));
    const writes = read().trafficWrites({ run: 'a', sequence: 1, day: dayOf(time), traffic });
    t.true(write(writes) && write(read().storedWrites(time, stored)));
  }
  t.true(documents.chars < 12 * MIB, `${documents.chars} characters`);
  t.is(appTotals(read(), now, ids, { by: 'month' }).length, 14 * 200);
});

test("a shard gives an app's traffic once, and none from before the user became an app", (t) => {
  let app: string | undefined;
  const shard = new ShardActivity(
    10,
    () => true,
    undefined,
    undefined,
    () => app,
  );
  shard.produced('shop', 'kafka', id(1), 7, 70);
  shard.tick(0);
  app = 'shop/1';
  shard.produced('shop', 'kafka', id(1), 1, 10);
  shard.tick(1_000);
  shard.forgetUsers(['shop']);
  shard.produced('shop', 'mqtt', id(1), 1, 10);
  shard.consumed('shop', 'amqp', id(1), '', 3, 30);
  t.deepEqual([shard.takeAppTraffic(), shard.takeAppTraffic()], [{ 'shop/1': [2, 20, 3, 30] }, {}]);
});

test('a name that a spreadsheet would convert stays text in the CSV', (t) => {
  const counts = { messagesIn: 1, bytesIn: 2, messagesOut: 3, bytesOut: 4, storedBytes: 5 };
  const names = ['shop', 'market-1', 'true', 'sept2', 'march-2027'];
  t.deepEqual(totalsCsv(names.map((app) => ({ period: '2027-01', app, deleted: false, ...counts }))).split('\r\n'), [
    'period,app,deleted,messagesIn,bytesIn,messagesOut,bytesOut,storedBytes',
    ...['shop', 'market-1', "'true", "'sept2", "'march-2027"].map((app) => `2027-01,${app},false,1,2,3,4,5`),
    '',
  ]);
});
