/** Target evaluation and reporting for the comparison with Kafka. */

import test from 'ava';
import { barsOf } from '../../../bench/kafka/chart.ts';
import { evaluate, mergeReports, type Report, summaryText } from '../../../bench/kafka/report.ts';
import { atLeast, atMost, CEILING, FSYNC, INTERVAL, KAFKA } from '../../../bench/kafka/series.ts';

const sides = [
  { label: FSYNC.label, runs: [{ mibPerSecond: 190 }, { mibPerSecond: 210 }, { mibPerSecond: 200 }] },
  { label: KAFKA.label, runs: [{ mibPerSecond: 100 }, { mibPerSecond: 300 }, { mibPerSecond: 110 }] },
];

test('a verdict has the ratio of medians and the per-round ratios', (t) => {
  const verdict = evaluate({ sides }, atLeast('mibPerSecond', 1.8));
  t.is(verdict?.ratio, 200 / 110);
  t.deepEqual(verdict?.pairs, [1.9, 0.7, 200 / 110]);
  t.true(verdict?.isReached);
});

test('lower and upper bounds are both enforced', (t) => {
  t.false(evaluate({ sides }, atLeast('mibPerSecond', 1.9))?.isReached);
  t.true(evaluate({ sides }, atMost('mibPerSecond', 1.9))?.isReached);
  t.false(evaluate({ sides }, atMost('mibPerSecond', 1.8))?.isReached);
});

test('a missing measurement gives no verdict', (t) => {
  t.is(evaluate({ sides }, atLeast('brokerCpu', 1)), undefined);
  t.is(evaluate({ sides }, atLeast('mibPerSecond', 1, INTERVAL)), undefined);
});

test('merged reports keep the latest result of each series and count misses', (t) => {
  const report = (name: string, ratio: number): Report => ({
    machine: '',
    began: '',
    disk: [500],
    failures: [],
    repeated: [],
    outcomes: [{ name, share: 1, sides, targets: [atLeast('mibPerSecond', ratio)] }],
  });
  const all = mergeReports([report('a', 5), report('b', 5), report('a', 1)]);
  t.deepEqual(
    all.outcomes.map(({ name }) => name),
    ['a', 'b'],
  );
  t.regex(summaryText(all), /1 reached, 1 missed/);
  t.notRegex(summaryText(all, false), /Goal|reached|missed/);
  t.regex(summaryText(all, false), /the disk alone sustained \d/);
});

test('the ceiling column appears only if it was measured', (t) => {
  const outcome = { name: 'a', share: 1, targets: [atLeast('mibPerSecond', 5)] };
  const report = { machine: '', began: '', disk: [500], failures: [], repeated: [] };
  const ceiling = { label: CEILING.label, runs: [{ mibPerSecond: 330 }] };
  t.regex(summaryText({ ...report, outcomes: [{ ...outcome, sides: [...sides, ceiling] }] }), /\| 3\.00 \| \*\*missed/);
  t.notRegex(summaryText({ ...report, outcomes: [{ ...outcome, sides }] }), /ceiling/);
});

test('the chart inverts ratios where less is better, and shows only comparisons with Kafka', (t) => {
  const targets = [atLeast('mibPerSecond', 1), atMost('mibPerSecond', 1), atLeast('mibPerSecond', 1, FSYNC, FSYNC)];
  const bars = barsOf({ outcomes: [{ name: 'a', share: 1, sides, targets }] });
  t.deepEqual(
    bars.map(({ advantage }) => advantage.toFixed(2)),
    ['1.82', '0.55'],
  );
});
