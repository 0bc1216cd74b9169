/** The scheduler's repeating messages and deduplication ids, across snapshots. */
import test from 'ava';
import fc from 'fast-check';
import { decodeValue, encodeValue } from '../../runtime/transport/envelope.ts';
import { decodeScheduleRecord, Schedule, type ScheduleRecord } from '../../src/delivery/schedule/schedule.ts';
import { id, type TopicId } from '../../src/model/ids.ts';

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
  fc.assert(property, { seed: 1 });
});
