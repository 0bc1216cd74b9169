/** The benchmark's verdicts, Markdown output and flame graphs, tested with synthetic figures. */
import test from 'ava';
import type { SeriesResult, SideResult } from '../../bench/compare.ts';
import { addProfile, flameSvg, hottest, newFrame, type Profile, treeText } from '../../bench/flame.ts';
import { roundsOf } from '../../bench/options.ts';
import { paste } from '../../bench/paste.ts';
import { showTime } from '../../bench/progress.ts';
import { type Figures, figuresText, summaryText } from '../../bench/report.ts';
import { allSeries, LEVELS } from '../../bench/series.ts';
import { percentiles, spread } from '../../bench/stats.ts';
import { SERIES_TARGETS } from '../../bench/targets.ts';
import { verdictsOf } from '../../bench/verdicts.ts';

const PRODUCE = 'produce 1 MiB of 1 KiB, 1 → 1, fsync';
const LATENCY = 'latency 10,000/s of 1 KiB, fsync';

interface Given {
  readonly speed?: number;
  readonly cpu?: number;
  readonly generator?: number;
  readonly p99?: number;
  readonly late?: number;
  readonly others?: number;
}

function side(label: string, { speed = 1, cpu = 1, generator = 0.5, p99, late = 0, others = 0 }: Given): SideResult {
  const one = spread([1]);
  const quantiles = (ms: number) => ({ p50: spread([ms]), p99: spread([ms]), p999: spread([ms]) });
  return {
    label,
    speed: one,
    speeds: [1],
    megabytes: one,
    recordsPerSecond: one,
    cpuPerGigabyte: one,
    cpuMicrosPerRequest: one,
    generatorCpu: spread([generator]),
    machineCpu: one,
    othersCpu: spread([others]),
    rssPeakMib: 1,
    speedRatio: spread([speed]),
    cpuRatio: spread([cpu]),
    ...(p99 === undefined ? {} : { latency: { ack: quantiles(p99), endToEnd: quantiles(p99), late: quantiles(late) } }),
  };
}

const result = (name: string, ceiling: Given, broker: Given): SeriesResult => ({
  name,
  family: name === LATENCY ? 'latency' : 'produce',
  unit: 'MB/s',
  runs: 5,
  seconds: 3,
  sides: [side('ceiling', ceiling), side('broker', broker)],
});

const states = (ceiling: Given, broker: Given, name = PRODUCE): string[] =>
  verdictsOf([result(name, ceiling, broker)], [], 0.1).map(({ state }) => state);

test('a target is reached at its limit, and missed just beyond it', (t) => {
  t.deepEqual(states({}, { speed: 0.8, cpu: 1.5 }), ['reached', 'reached']);
  t.deepEqual(states({}, { speed: 0.79, cpu: 1.51 }), ['missed', 'missed']);
});

test('speed has no verdict if a saturated generator could have changed it', (t) => {
  t.is(states({ generator: 0.99 }, { speed: 0.9 })[0], 'not judged');
  t.is(states({ generator: 0.99 }, { speed: 0.7 })[0], 'missed');
  t.is(states({}, { speed: 0.7, generator: 0.99 })[0], 'not judged');
  t.is(states({}, { speed: 0.9, generator: 0.99 })[0], 'reached');
});

test('on a busy machine only CPU gets a verdict', (t) => {
  t.deepEqual(states({}, { speed: 0.9, cpu: 2, others: 0.5 }), ['not judged', 'missed']);
  t.deepEqual(states({ p99: 1, others: 0.5 }, { p99: 4 }, LATENCY), ['not judged', 'not judged']);
});

test('latency is measured in fdatasyncs, with no verdict if the generator alone exceeds the target', (t) => {
  t.deepEqual(states({ p99: 1 }, { p99: 1 }, LATENCY), ['reached', 'reached']);
  t.deepEqual(states({ p99: 1 }, { p99: 2 }, LATENCY), ['missed', 'reached']);
  t.deepEqual(states({ p99: 1 }, { p99: 4, late: 3.5 }, LATENCY), ['missed', 'missed']);
  t.deepEqual(states({ p99: 4, late: 3.5 }, { p99: 4, late: 3.5 }, LATENCY), ['not judged', 'not judged']);
});

test('every target belongs to a series of that name', (t) => {
  const first = { label: 'ceiling', entrant: { name: 'ceiling', shards: 1 } } as const;
  const all = allSeries({ first, shards: 1, otherShards: [2] });
  const names = all.map(({ name }) => name);
  t.is(new Set(names).size, names.length);
  const targets = all.filter(({ level }) => level === 'targets');
  t.deepEqual(targets.map(({ name }) => name).toSorted(), Object.keys(SERIES_TARGETS).toSorted());
});

const figures: Figures = {
  machine: 'a machine',
  began: '2026-01-02T03:04:05.678Z',
  minutes: 12.3,
  missing: 1,
  options: '2 shards',
  syncMs: percentiles(new Float64Array([0.1, 0.2, 0.3])),
  results: [result(PRODUCE, {}, { speed: 0.5 })],
  rows: [{ name: 'RSS', value: spread([155, 160, 170]), unit: 'MiB', atMost: 150 }],
  failures: ['rest: it fell over'],
};

test('the summary reports misses, failures and interruptions', (t) => {
  const text = summaryText(figures);
  t.true(text.includes(`- ${PRODUCE}: 0.50, wanted: speed at least 0.8 of ceiling`));
  t.true(text.includes('- RSS: 160 [155..170] MiB, wanted: at most 150 MiB'));
  t.true(text.includes('- rest: it fell over'));
  t.true(text.includes('**Interrupted**: 1 '));
  t.true(figuresText(figures).includes('**0.50**'));
});

test('speed and latency verdicts show their range', (t) => {
  const one = result(LATENCY, { p99: 1 }, { p99: 2 });
  const [ceiling, broker] = one.sides as readonly [SideResult, SideResult];
  const latency = { ...broker.latency, ack: { p50: spread([1]), p99: spread([1, 2, 4]), p999: spread([2]) } };
  const sides = [ceiling, { ...broker, latency, speedRatio: spread([0.5, 0.9, 1]) } as SideResult];
  t.deepEqual(
    verdictsOf([{ ...one, sides }], [], 0.1).map(({ measured }) => measured),
    ['20.0 [10.0..40.0]', '20.0'],
  );
  t.is(verdictsOf([{ ...one, name: PRODUCE, sides }], [], 0.1)[0]?.measured, '0.90 [0.50..1.00]');
});

test('every series runs at least five times by default', (t) => {
  for (const level of LEVELS) t.true(roundsOf(level).runs >= 5);
});

test('results survive a JSON round trip', (t) => {
  const again = JSON.parse(JSON.stringify(figures)) as Figures;
  t.is(summaryText(again), summaryText(figures));
  t.is(figuresText(again), figuresText(figures));
});

test('pasting between markers is idempotent', (t) => {
  const file = 'a\n<!-- bench:summary -->\nold\n<!-- /bench:summary -->\nb\n';
  const pasted = paste(file, { summary: 'new', figures: 'unused' });
  t.is(pasted, 'a\n<!-- bench:summary -->\nnew\n<!-- /bench:summary -->\nb\n');
  t.is(paste(pasted, { summary: 'new', figures: 'unused' }), pasted);
  t.throws(() => paste('no marks', { summary: '', figures: '' }));
  t.throws(() => paste('<!-- bench:summary -->', { summary: '', figures: '' }));
});

test('markers quoted in prose are ignored', (t) => {
  const prose = 'put between `<!-- bench:summary -->` and `<!-- /bench:summary -->`\n';
  const marked = (part: string): string => `${prose}<!-- bench:summary -->\n${part}\n<!-- /bench:summary -->\n`;
  t.is(paste(marked('old'), { summary: 'new', figures: '' }), marked('new'));
  t.throws(() => paste(prose, { summary: 'new', figures: '' }));
});

const called = (functionName: string, url = '') => ({ functionName, url, lineNumber: url === '' ? -1 : 6 });
const profile: Profile = {
  nodes: [
    { id: 1, callFrame: called('(root)'), children: [2, 4] },
    { id: 2, callFrame: called('outer', 'file:///x/src/core/log/journal/journal.ts'), children: [3] },
    { id: 3, callFrame: called('a < b', 'file:///x/runtime/transport/ring.ts') },
    { id: 4, callFrame: called('(idle)') },
  ],
  startTime: 1_000,
  samples: [2, 3, 4, 3],
  timeDeltas: [10, 20, 100, 30],
};

test('a profile becomes a tree of the non-idle samples in the time range', (t) => {
  const root = newFrame('all');
  addProfile(root, profile, { from: 0, to: 10_000 });
  t.is(root.total, 60);
  t.is(hottest(root, 1), ' 83.3 %  a < b  runtime/transport/ring.ts:7');
  t.is(
    treeText(root, 0.01),
    '100.0 % all\n100.0 %   outer  src/core/log/journal/journal.ts:7\n 83.3 %     a < b  runtime/transport/ring.ts:7',
  );
  const late = newFrame('all');
  addProfile(late, profile, { from: 1_010, to: 1_100 });
  t.is(late.total, 20);
});

test('a flame graph escapes function names', (t) => {
  const root = newFrame('all');
  addProfile(root, profile, { from: 0, to: 10_000 });
  const svg = flameSvg(root, 'a & b');
  t.true(svg.includes('a &amp; b') && svg.includes('a &lt; b runtime/transport/ring.ts:7 83.3 %'));
  t.is(svg.match(/<g>/g)?.length, 3);
});

test('remaining time is shown in seconds, minutes or hours', (t) => {
  t.deepEqual([showTime(59), showTime(61), showTime(3_700)], ['59 s', '1:01 min', '1:01 h']);
});
