/** The scheduler's repeating messages and deduplication ids, across snapshots. */
import test from 'ava';
import fc from 'fast-check';
import { decodeValue, encodeValue } from '../../../runtime/transport/envelope.ts';
import { decodeScheduleRecord, Schedule, type ScheduleRecord } from '../../../src/core/delivery/schedule/schedule.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';
import { seedOf } from '../../support/seeds.ts';

const topic = fc.nat(1).map((index) => id<TopicId>(index));
const name = fc.constantFrom('a', 'b', 'c');
const content = { key: null, value: Buffer.from('x'), headers: [] };
const records = fc.array(
  fc.oneof(
    fc.tuple(topic, name, fc.nat(9), name).map(
      ([topic, name, until, user]): ScheduleRecord => ({
        type: 'idsSeen',
        topic,
        user,
        rows: [[name, until, 0, 0, until]],
      }),
    ),
    fc.nat(9).map((now): ScheduleRecord => ({ type: 'idsExpired', now })),
    fc.tuple(topic, name).map(
      ([topic, name]): ScheduleRecord => ({
        type: 'repeat',
        topic,
        name,
        content,
        timing: { everyMs: 100, catchUpMs: 0 },
        nextAt: 0,
        ticks: 0,
      }),
    ),
    fc
      .tuple(topic, name, fc.nat())
      .map(([topic, name, ticks]): ScheduleRecord => ({ type: 'repeatTicked', topic, name, nextAt: ticks, ticks })),
    fc.tuple(topic, name).map(([topic, name]): ScheduleRecord => ({ type: 'repeatRemoved', topic, name })),
  ),
  { maxLength: 30 },
);

const view = ({ seen, repeats }: Schedule) => ({
  originals: [0, 1].flatMap((topic) => ['a', 'b', 'c'].map((name) => seen.original(id(topic), name, 4))),
  ticks: repeats.all().map(({ topic, name, nextAt, ticks }) => [topic, name, nextAt, ticks]),
  bytes: [seen.bytes, repeats.bytes, seen.bytesByUser.entries().sort()],
});

test('a snapshot restores the ids, the ticks and their memory, and expiry frees all of it', (t) => {
  const property = fc.property(records, (log) => {
    const [live, restored] = [new Schedule(), new Schedule()];
    for (const record of log) live.apply(record);
    for (const record of live.snapshot())
      restored.apply(decodeScheduleRecord(decodeValue(encodeValue(record))) as ScheduleRecord);
    t.deepEqual(view(restored), view(live));
    live.apply({ type: 'idsExpired', now: 9 });
    t.deepEqual([live.seen.bytes, live.seen.bytesByUser.entries(), live.seen.nextExpiry], [0, [], Infinity]);
  });
  fc.assert(property, { seed: seedOf(1) });
});

test('a step of expiry forgets a limited number of ids, and frees their memory', (t) => {
  const budget = new HeapBudget();
  const schedule = new Schedule(budget);
  schedule.apply({ type: 'idsSeen', topic: id(1), rows: [...'abc'].map((name) => [name, 1, 0, 0, 0]) });
  const each = budget.bytes / 3;
  schedule.apply({ type: 'idsExpired', now: 1, countMax: 2 });
  t.deepEqual([budget.bytes, schedule.seen.nextExpiry], [each, 0]);
  schedule.apply({ type: 'idsExpired', now: 1, countMax: 2 });
  t.deepEqual([budget.bytes, schedule.seen.nextExpiry], [0, Infinity]);
});

test('old receipts make way when memory is short', (t) => {
  const budget = new HeapBudget(1e9);
  const schedule = new Schedule(budget);
  for (let firstId = 0; firstId < 3_000; firstId++)
    schedule.apply({ type: 'receipt', token: `${firstId}`, firstId, baseTime: 0 });
  t.truthy(schedule.receipt('0'));
  budget.note(1e9);
  schedule.recharge();
  t.deepEqual([schedule.receipt('1999'), schedule.receipt('2000')?.firstId], [undefined, 2_000]);
});
