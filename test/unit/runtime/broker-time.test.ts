/** How the broker's time starts, and what it says about steps. The clock keeper is tested in test/simulation/clocks. */
import test from 'ava';
import { BrokerTime, type SavedTime } from '../../../runtime/broker-time.ts';

const HOUR = 3_600_000;
const DAY = 24 * HOUR;
const TODAY = Date.UTC(2026, 5, 1);

function start(wall: number, saved: SavedTime | null = null) {
  const machine = { wall, awake: 1, slept: 0, uptimeReads: 0 };
  const time = new BrokerTime({
    now: () => machine.wall,
    monotonic: () => machine.awake,
    uptimeMs: () => {
      machine.uptimeReads++;
      return machine.awake + machine.slept;
    },
  });
  time.start(saved);
  time.settle(time.skewMs);
  time.tick();
  const run = (ms: number): void => {
    for (let left = ms; left > 0; left -= 1_000) {
      machine.wall += 1_000;
      machine.awake += 1_000;
      time.tick();
    }
  };
  return { time, machine, run };
}

for (const [title, wall, saved, now, pendingMs] of [
  ['a first start takes the clock', TODAY, null, TODAY, 0],
  ['downtime counts', TODAY + DAY, { at: TODAY, pendingMs: 0 }, TODAY + DAY, 0],
  ['a start before the last run continues that run', TODAY - DAY, { at: TODAY, pendingMs: 0 }, TODAY, -DAY],
  ['a step before the stop is not downtime', TODAY + DAY + HOUR, { at: TODAY, pendingMs: DAY }, TODAY + HOUR, DAY],
  ['a step that has ended by the start is forgotten', TODAY + HOUR, { at: TODAY, pendingMs: DAY }, TODAY + HOUR, 0],
  ['a run without a date is not followed by downtime', TODAY, { at: 5_000, pendingMs: 0 }, 5_000, TODAY - 5_000],
] as const)
  test(title, (t) => {
    const { time } = start(wall, saved && { ...saved, skewMs: saved.pendingMs, steps: [] });
    t.deepEqual([time.now(), time.pendingMs], [now, pendingMs]);
  });

test('a step of the clock does not move the time, and is saved at once', (t) => {
  const { time, machine, run } = start(TODAY);
  machine.wall += DAY;
  run(5_000);
  t.deepEqual(time.saved, { at: TODAY + 5_000, pendingMs: 0, skewMs: DAY, steps: [] });
  t.is(time.skippedMs, 0);
});

test('sleep advances the time, and is skipped but no step', (t) => {
  const { time, machine, run } = start(TODAY);
  machine.wall += HOUR;
  machine.slept += HOUR;
  run(1_000);
  t.deepEqual([time.now(), time.skippedMs, time.steppedMs], [TODAY + HOUR + 1_000, HOUR, 0]);
});

for (const skewMs of [0, DAY, -DAY])
  test(`sleep counts before the next tick, and only once, with a clock that is off by ${skewMs / DAY} days`, (t) => {
    const { time, machine, run } = start(TODAY);
    machine.wall += skewMs;
    run(1_000);
    machine.wall += HOUR;
    machine.slept += HOUR;
    t.deepEqual([time.now(), time.skippedMs], [TODAY + HOUR + 1_000, HOUR]);
    time.adjust(0);
    time.tick();
    machine.uptimeReads = 0;
    t.deepEqual([time.now(), time.skippedMs, machine.uptimeReads], [TODAY + HOUR + 1_000, HOUR, 0]);
  });

test('a pause of the process is skipped before the next tick, and only once', (t) => {
  const { time, machine } = start(TODAY);
  machine.wall += 61_000;
  machine.awake += 61_000;
  t.is(time.skippedMs, 60_000);
  time.tick();
  t.is(time.skippedMs, 60_000);
});

test('a forward step makes nothing older, and is forgotten after the lifetime', (t) => {
  const { time, machine, run } = start(TODAY);
  machine.wall += DAY;
  time.step(DAY);
  run(59_000);
  t.is(time.expiryTime(60_000), TODAY + 59_000);
  t.is(time.restated(TODAY + 60_000), TODAY + DAY + 60_000);
  t.is(time.restated(TODAY + DAY + 60_000), TODAY + DAY + 60_000);
  run(1_000);
  t.is(time.expiryTime(60_000), time.now());
});

test('a step back undoes a forward step, so that expiry does not wait for it', (t) => {
  const { time } = start(TODAY);
  time.step(DAY);
  time.step(-DAY);
  t.deepEqual([time.now(), time.expiryTime(HOUR), time.steps], [TODAY, TODAY, []]);
});

test('a deadline from a right clock is not moved by the step of a machine without a date', (t) => {
  const { time } = start(5_000);
  time.step(TODAY);
  t.deepEqual([time.restated(HOUR), time.restated(TODAY - DAY)], [TODAY + HOUR, TODAY - DAY]);
});

test('retention follows a step back while it is still pending', (t) => {
  const { time } = start(TODAY - DAY, { at: TODAY, pendingMs: 0, skewMs: 0, steps: [] });
  t.deepEqual([time.expiryTime(HOUR), time.retentionTime(HOUR)], [TODAY, TODAY - DAY]);
});

test('only the latest steps are kept', (t) => {
  const { time } = start(TODAY);
  for (let step = 1; step <= 20; step++) time.step(step * HOUR);
  t.deepEqual(
    time.steps.map(([, by]) => by / HOUR),
    [13, 14, 15, 16, 17, 18, 19, 20],
  );
});

test("a deadline moves only by the steps that its producer's clock had not taken", (t) => {
  const { time, machine } = start(TODAY);
  const step = (ms: number): void => {
    machine.wall += ms;
    time.step(ms);
  };
  const graceAt = (timestamp: number): number => time.restatedSince(timestamp + 15_000, timestamp) - timestamp - 15_000;
  const [before, fastClock, whilePending] = [TODAY, TODAY + HOUR, TODAY + DAY - 60_000];
  step(DAY);
  t.deepEqual([before, fastClock, whilePending].map(graceAt), [DAY, DAY, 0]);
  step(2 * HOUR);
  t.deepEqual([before, whilePending].map(graceAt), [DAY + 2 * HOUR, 2 * HOUR]);
});
