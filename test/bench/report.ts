/** Formats benchmark results as Markdown. */
import type { Quantiles, SeriesResult, SideResult } from './compare.ts';
import type { Row } from './footprint.ts';
import { type Percentiles, type Spread, short, showSpread, spread, table } from './stats.ts';
import { type Verdict, verdictsOf } from './verdicts.ts';

/** All results of a run, as written by `--json` and read by `--from`. */
export interface Figures {
  readonly machine: string;
  readonly began: string;
  readonly minutes: number;
  /** Number of benchmarks that had not run when the results were written. */
  readonly missing: number;
  readonly options: string;
  /** fdatasync latency after a 4 KiB write, sampled before each series. */
  readonly syncMs: Percentiles;
  readonly results: readonly SeriesResult[];
  readonly rows: readonly Row[];
  readonly failures: readonly string[];
}

/** Background CPU use below this is attributed to the kernel. */
const SHARED_CORES = 0.15;

/** The target verdicts, with the conditions of the run. */
export function summaryText(figures: Figures): string {
  const verdicts = verdictsOf(figures.results, figures.rows, figures.syncMs.p50);
  const missed = verdicts.filter(({ state }) => state === 'missed');
  const lists = [
    missesList('Missed', missed),
    missesList(
      'Not judged',
      verdicts.filter(({ state }) => state === 'not judged'),
    ),
    figures.failures.length === 0 ? '' : `Failed:\n\n${figures.failures.map((one) => `- ${one}`).join('\n')}`,
  ].filter((text) => text !== '');
  if (verdicts.length > 0 && verdicts.every(({ state }) => state === 'reached'))
    lists.unshift('All targets were reached.');
  return [head(figures), verdictTable(verdicts), ...lists].filter((text) => text !== '').join('\n\n');
}

export function figuresText({ results, rows }: Figures): string {
  const latencies = results.filter(({ family }) => family === 'latency');
  const loads = results.filter(({ family }) => family !== 'latency');
  const scaled = loads.filter(({ sides }) => sides.length > 2);
  const tables = [
    loads.length === 0 ? '' : loadTable(loads),
    latencies.length === 0 ? '' : latencyTable(latencies),
    scaled.length === 0 ? '' : scalingTable(scaled),
    rows.length === 0 ? '' : standingTable(rows),
  ];
  return tables.filter((text) => text !== '').join('\n\n');
}

function head({ machine, began, minutes, missing, options, syncMs, results }: Figures): string {
  const others = spread(results.flatMap(({ sides }) => sides.map((side) => side.othersCpu.median)));
  const lines = [
    `${machine}; ${began.slice(0, 16).replace('T', ' ')} UTC, ${Math.ceil(minutes)} minutes; ${options}.`,
    `fdatasync after 4 KiB in that time: p50 ${short(syncMs.p50)} ms, p99 ${short(syncMs.p99)}, p99.9 ${short(syncMs.p999)}.`,
  ];
  if (results.length > 0) lines.push(`Cores used by anything else during the runs: ${showSpread(others)}.`);
  if (others.median > SHARED_CORES) lines.push('**The machine was busy, so these results are unreliable.**');
  if (missing > 0) lines.push(`**Interrupted**: ${missing} benchmarks did not run.`);
  return lines.join(' ');
}

function missesList(title: string, verdicts: readonly Verdict[]): string {
  if (verdicts.length === 0) return '';
  const lines = verdicts.map(
    ({ name, measured, wanted, note }) => `- ${name}: ${measured}, wanted: ${wanted}${note === '' ? '' : ` (${note})`}`,
  );
  return `${title}:\n\n${lines.join('\n')}`;
}

export function verdictTable(verdicts: readonly Verdict[]): string {
  if (verdicts.length === 0) return '';
  const lines = verdicts.map(({ name, wanted, measured, state, note }) => [
    name,
    wanted,
    measured,
    state === 'reached' ? state : `**${state}**`,
    note,
  ]);
  return table(['target', 'wanted', 'measured', 'verdict', 'notes'], lines);
}

const ratioOf = (index: number, ratio: Spread): string => (index === 0 ? '' : `**${showSpread(ratio)}**`);
const percent = ({ median }: Spread): string => `${Math.round(100 * median)} %`;

function loadTable(results: readonly SeriesResult[]): string {
  const columns = [
    'series',
    'side',
    'speed',
    'speed vs baseline',
    'records/s',
    'CPU s/GB',
    'CPU µs/request',
    'CPU vs baseline',
    'peak RSS, MiB',
    "generator's core",
    'cores busy',
  ];
  const line = ({ name, unit }: SeriesResult, side: SideResult, index: number): string[] => [
    index === 0 ? name : '',
    side.label,
    `${showSpread(side.speed)} ${unit}`,
    ratioOf(index, side.speedRatio),
    short(side.recordsPerSecond.median),
    showSpread(side.cpuPerGigabyte),
    short(side.cpuMicrosPerRequest.median),
    ratioOf(index, side.cpuRatio),
    short(side.rssPeakMib),
    percent(side.generatorCpu),
    short(side.machineCpu.median),
  ];
  return table(
    columns,
    results.flatMap((result) => result.sides.map((side, index) => line(result, side, index))),
  );
}

const showQuantiles = (of: Quantiles | undefined): string[] =>
  of === undefined ? ['', '', ''] : [showSpread(of.p50), showSpread(of.p99), showSpread(of.p999)];

function latencyTable(results: readonly SeriesResult[]): string {
  const columns = [
    'series',
    'side',
    'ack p50, ms',
    'p99',
    'p99.9',
    'end to end p50, ms',
    'p99',
    'p99.9',
    'CPU µs/request',
    'CPU vs baseline',
    'generator late p99',
  ];
  const line = ({ name }: SeriesResult, side: SideResult, index: number): string[] => [
    index === 0 ? name : '',
    side.label,
    ...showQuantiles(side.latency?.ack),
    ...showQuantiles(side.latency?.endToEnd),
    short(side.cpuMicrosPerRequest.median),
    ratioOf(index, side.cpuRatio),
    side.latency === undefined ? '' : showSpread(side.latency.late.p99),
  ];
  return table(
    columns,
    results.flatMap((result) => result.sides.map((side, index) => line(result, side, index))),
  );
}

/** Compares the medians of other shard counts with those of the main configuration. */
function scalingTable(results: readonly SeriesResult[]): string {
  const lines = results.flatMap(({ name, unit, sides }) => {
    const [, judged, ...others] = sides;
    if (judged === undefined) return [];
    return others.map((other) => [
      name,
      `${judged.label}: ${short(judged.speed.median)} ${unit}`,
      `${other.label}: ${short(other.speed.median)} ${unit}`,
      short(other.speed.median / judged.speed.median),
      short(other.cpuMicrosPerRequest.median / judged.cpuMicrosPerRequest.median),
    ]);
  });
  return table(['scaling', 'judged', 'compared with', 'speed', 'CPU per request'], lines);
}

function standingTable(rows: readonly Row[]): string {
  const lines = rows.map(({ name, value, unit, atMost }) => [
    name,
    `${showSpread(value)} ${unit}`,
    atMost === undefined ? '' : short(atMost),
  ]);
  return table(['figure', 'value', 'at most'], lines);
}
