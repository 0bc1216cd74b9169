/** The time series behind RocketMQ's rates. */
import test from 'ava';
import { Series } from '../../../actors/rocketmq/statistics.ts';

const MINUTE_MS = 60_000;

test('a steady rate reads alike over every period, and expires from each in turn', (t) => {
  const series = new Series();
  const periodsMs = [1, 10, 60, 24 * 60].map((minutes) => minutes * MINUTE_MS);
  const end = 3 * 24 * 60 * MINUTE_MS + 25_000;
  for (let now = 0; now < end; now += 5_000) series.add(now, { messages: 10, bytes: 1_000, requests: 1 });
  for (const periodMs of periodsMs) {
    const { messages, ms } = series.read(end, periodMs);
    t.is((1_000 * messages) / ms, 2);
  }
  const later = periodsMs.map((periodMs) => series.read(end + 20 * MINUTE_MS, periodMs));
  t.deepEqual(
    later.map(({ messages }) => messages > 0),
    [false, false, true, true],
  );
  t.is(later[0]?.total.requests, end / 5_000);
});
