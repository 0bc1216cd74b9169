/** The scheduler's index and state agree with a sorted array, and survive a snapshot. */
import test from 'ava';
import fc from 'fast-check';
import { type DueEntry, packEntries } from '../../../src/core/delivery/schedule/due-index.ts';
import { Schedule, storedEntries, type Target, type TargetId } from '../../../src/core/delivery/schedule/schedule.ts';
import { formatHandle, parseHandle, type ScheduleHandle } from '../../../src/model/queues/schedule.ts';
import { seedOf } from '../../support/seeds.ts';

const id = { topic: 1, partition: 0 } as TargetId;
const NOW = 1_800_000_000_000;

function restored(schedule: Schedule): Schedule {
  const copy = new Schedule();
  for (const record of schedule.snapshot()) copy.apply(structuredClone(record));
  return copy;
}

test('entries stay in due order through inserts, cancellations and snapshots', (t) => {
  let schedule = new Schedule();
  const model: DueEntry[] = [];
  for (const [step, random] of fc.sample(fc.noBias(fc.nat()), { seed: seedOf(1), numRuns: 12_000 }).entries()) {
    const [victim] = random % 5 < (step < 8_000 ? 1 : 4) ? model.splice((random >> 3) % model.length, 1) : [];
    const entry = { deliverAt: NOW + (random % 997), id: step, offset: 2 ** 40 + step, size: random % 100 };
    if (victim === undefined) model.push(entry);
    schedule.apply(
      victim === undefined
        ? { ...id, type: 'scheduled', entries: packEntries([entry]) }
        : { ...id, ...victim, type: 'cancelled' },
    );
    if (step % 2_000 !== 1_999) continue;
    const { waiting } = schedule.target(id) as Target;
    const due = model.filter(({ deliverAt }) => deliverAt <= NOW + 700).sort((a, b) => a.deliverAt - b.deliverAt);
    t.is(JSON.stringify([...waiting.dueBy(NOW + 700)]), JSON.stringify(due));
    t.is(schedule.count, model.length);
    t.is(schedule.lowestOffset, model[0]?.offset ?? -1);
    t.is(
      waiting.payloadBytes,
      model.reduce((sum, { size }) => sum + size, 0),
    );
    schedule = restored(schedule);
  }
});

test('an entry keeps its hash through splits, removals, relocations, new due times, moves and snapshots', (t) => {
  let schedule = new Schedule();
  const model: Required<DueEntry>[] = [];
  const target = () => schedule.target(id) as Target;
  const hashOf = (number: number): number => Math.imul(number % 3_000, 0x9e37_79b1) >>> 0;
  const shown = (entries: readonly DueEntry[]): string[] =>
    entries.map((entry) => `${entry.id} ${entry.deliverAt} ${entry.offset} ${entry.hash ?? 0}`).sort();
  for (const [step, random] of fc.sample(fc.noBias(fc.nat()), { seed: seedOf(2), numRuns: 9_000 }).entries()) {
    // The index grows and then shrinks. Its first blocks start without hashes.
    const action = random % (step < 6_000 ? 12 : 5);
    const [old] = action < 4 ? model.splice((random >> 4) % model.length, 1) : [];
    const [deliverAt, hash] = [NOW + (random % 997), step < 1_200 || step % 5 === 0 ? 0 : hashOf(random)];
    if (old === undefined) {
      model.push({ deliverAt, id: step, offset: step, size: 1, hash });
      schedule.apply({ ...id, type: 'scheduled', ...storedEntries(model.slice(-1)) });
    } else if (action === 0) schedule.apply({ ...id, ...old, type: 'cancelled' });
    else if (action === 1) {
      model.push({ ...old, deliverAt });
      schedule.apply({ ...id, ...old, type: 'rescheduled', to: deliverAt });
    } else if (action === 2) {
      model.push({ ...old, offset: step });
      const [stored] = target().waiting.from(old);
      schedule.apply({ ...id, type: 'relocated', ...storedEntries([{ ...(stored as DueEntry), offset: step }]) });
    } else {
      schedule.apply({ ...id, type: 'moveStarted', ...storedEntries([old]) });
      if (step % 50 === 0) t.deepEqual(shown(restored(schedule).target(id)?.moving ?? []), shown([old]));
      schedule.apply({ ...id, type: 'moveFinished' });
    }
    if (step % 500 !== 499) continue;
    const wanted = new Set(Array.from({ length: 300 }, (_, index) => hashOf(step + 7 * index)).filter(Boolean));
    t.deepEqual(shown(target().waiting.withHashes(wanted)), shown(model.filter((entry) => wanted.has(entry.hash))));
    t.deepEqual(shown([...target().waiting.storedBelow(Infinity)]), shown(model));
    if (step % 1_000 === 999) schedule = restored(schedule);
  }
});

test('an unfinished move keeps its sequence and payload across a snapshot and a relocation', (t) => {
  const schedule = new Schedule();
  const entry = (n: number, offset = n): Uint8Array => packEntries([{ deliverAt: NOW, id: n, offset, size: 1 }]);
  for (const n of [0, 1]) schedule.apply({ ...id, type: 'scheduled', entries: entry(n) });
  schedule.apply({ ...id, type: 'moveStarted', entries: entry(0) });
  schedule.apply({ ...id, type: 'moveFinished' });
  schedule.apply({ ...id, type: 'moveStarted', entries: entry(1) });
  schedule.apply({ ...id, type: 'relocated', entries: entry(1, 9) });
  const copy = restored(schedule);
  t.like(copy.target(id), { sequence: 1, nextId: 2, moving: [{ id: 1, offset: 1 }] });
  t.deepEqual([copy.count, copy.lowestOffset], [0, 1]);
});

test('handles round-trip, and other text is rejected', (t) => {
  const field = fc.nat(2 ** 48 - 1);
  for (const handle of fc.sample(fc.record({ topic: field, partition: field, deliverAt: field, id: field }), {
    seed: seedOf(1),
  }))
    t.deepEqual(parseHandle(formatHandle(handle as ScheduleHandle)), { ...handle });
  for (const text of ['', '1-2-3', '1-2-3-4-5', '1-2-3-x', '1-2--3-4']) t.is(parseHandle(text), null);
});

test('a shift moves only delays, also after relocations and snapshots', (t) => {
  let schedule = new Schedule();
  const model = fc
    .sample(fc.noBias(fc.nat()), { seed: seedOf(2), numRuns: 3_000 })
    .map((random, n) => ({ deliverAt: NOW + (random % 997), id: n, offset: n, size: 1, isDate: random % 3 === 0 }));
  for (const entry of model)
    schedule.apply({ ...id, type: 'scheduled', isDate: entry.isDate, ...storedEntries([entry]) });
  const packed = (of: Schedule) =>
    packEntries([...(of.target(id) as Target).waiting.from({ deliverAt: 0, id: 0 })]).join();
  for (const shiftMs of [300, -700, 5_000]) {
    schedule.apply({ type: 'payloadEnd', offset: schedule.payloadEnd, shiftMs });
    for (const entry of model) if (!entry.isDate) entry.deliverAt += shiftMs;
    model.sort((a, b) => a.deliverAt - b.deliverAt || a.id - b.id);
    t.true(packed(schedule) === packEntries(model).join());
    schedule.apply({ ...id, type: 'relocated', ...storedEntries(model) });
    schedule = restored(schedule);
  }
  const withoutMarks = new Schedule();
  for (const record of schedule.snapshot())
    withoutMarks.apply(Object.assign(structuredClone(record), { isDate: false }));
  t.true(packed(withoutMarks) === packed(schedule), 'a release that ignores the mark reads the same order');
});
