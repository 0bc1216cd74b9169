/** Runs one benchmark series, alternating between the compared servers ("sides") after a warm-up round. */

import type { Measured } from './load.ts';
import type { Progress } from './progress.ts';
import type { Series, Side, Times } from './series.ts';
import type { ServerPool } from './server-pool.ts';
import { type Spread, spread } from './stats.ts';

/** Results for one server over all rounds. */
export interface SideResult {
  readonly label: string;
  /** In the unit of the series. */
  readonly speed: Spread;
  /** Speed per round. A rising trend indicates too little warm-up. */
  readonly speeds: readonly number[];
  readonly megabytes: Spread;
  readonly recordsPerSecond: Spread;
  readonly cpuPerGigabyte: Spread;
  readonly cpuMicrosPerRequest: Spread;
  /** CPU use in cores, of the generator's main thread and of the whole machine. */
  readonly generatorCpu: Spread;
  readonly machineCpu: Spread;
  /** Cores used by other processes, the kernel and the hypervisor. */
  readonly othersCpu: Spread;
  readonly rssPeakMib: number;
  readonly latency?: Latency;
  /** Per-round ratios to the baseline, which is the first side. */
  readonly speedRatio: Spread;
  readonly cpuRatio: Spread;
}
export interface Quantiles {
  readonly p50: Spread;
  readonly p99: Spread;
  readonly p999: Spread;
}
export interface Latency {
  readonly ack: Quantiles;
  readonly endToEnd: Quantiles;
  /** The generator's own send delay. */
  readonly late: Quantiles;
}
export interface SeriesResult {
  readonly name: string;
  readonly family: Series['family'];
  readonly unit: Series['unit'];
  readonly runs: number;
  readonly seconds: number;
  readonly sides: readonly SideResult[];
}

export interface Rounds {
  readonly times: Times;
  readonly runs: number;
}

/** Estimated overhead per run for creating and filling topics. */
const OVERHEAD_SECONDS: Readonly<Record<Series['family'], number>> = {
  produce: 0.3,
  consume: 0.6,
  single: 1,
  latency: 0.3,
};

/** Estimated duration, including a full-length warm-up round for the JIT compiler. */
export function plannedSeconds(series: Series, { times, runs }: Rounds): number {
  return (runs + 1) * series.sides.length * runSeconds(series, times);
}

function runSeconds({ longer, family }: Series, { warmSeconds, seconds }: Times): number {
  return longer * (warmSeconds + seconds) + OVERHEAD_SECONDS[family];
}

export async function compare(
  series: Series,
  field: ServerPool,
  rounds: Rounds,
  progress: Progress,
): Promise<SeriesResult> {
  const { runs } = rounds;
  const { longer } = series;
  const times = { warmSeconds: longer * rounds.times.warmSeconds, seconds: longer * rounds.times.seconds };
  const measured: Measured[][] = series.sides.map(() => []);
  for (let round = 0; round <= runs; round++) {
    for (const [index, side] of series.sides.entries()) {
      const turn = round === 0 ? 'warm-up' : `run ${round} of ${runs}`;
      progress.step(`${series.name}: ${turn}, ${side.label}`, runSeconds(series, rounds.times));
      const result = await runSide(field, side, times);
      if (round > 0) measured[index]?.push(result);
    }
  }
  const { name, family, unit } = series;
  return { name, family, unit, runs, seconds: times.seconds, sides: summary(series, measured) };
}

let topics = 0;

async function runSide(field: ServerPool, side: Side, times: Times): Promise<Measured> {
  const candidate = await field.candidate(side.entrant);
  return await field.generator.run(candidate, side.plan(`bench-${++topics}`, times));
}

function summary({ unit, sides }: Series, measured: readonly Measured[][]): SideResult[] {
  const speed = speedOf(unit);
  const cost = (one: Measured): number => one.cpuSeconds / (unit === 'MB/s' ? one.bytes : one.requests);
  const first = measured[0] ?? [];
  return sides.map(({ label }, index) => {
    const runs = measured[index] ?? [];
    const ratio = (of: (one: Measured) => number): Spread =>
      spread(runs.map((one, round) => of(one) / of(first[round] ?? one)));
    return { ...sideSummary(label, runs, speed), speedRatio: ratio(speed), cpuRatio: ratio(cost) };
  });
}

function speedOf(unit: Series['unit']): (one: Measured) => number {
  if (unit === 'MB/s') return (one) => one.bytes / one.seconds / 1e6;
  return (one) => (unit === 'requests/s' ? one.requests : one.records) / one.seconds;
}

function sideSummary(
  label: string,
  runs: readonly Measured[],
  speed: (one: Measured) => number,
): Omit<SideResult, 'speedRatio' | 'cpuRatio'> {
  const over = (of: (one: Measured) => number): Spread => spread(runs.map(of));
  return {
    label,
    speed: over(speed),
    speeds: runs.map(speed),
    megabytes: over((one) => one.bytes / one.seconds / 1e6),
    recordsPerSecond: over((one) => one.records / one.seconds),
    cpuPerGigabyte: over((one) => (one.cpuSeconds / one.bytes) * 1e9),
    cpuMicrosPerRequest: over((one) => (one.cpuSeconds / one.requests) * 1e6),
    generatorCpu: over((one) => one.threadCpuSeconds / one.seconds),
    machineCpu: over((one) => one.machineCpuSeconds / one.seconds),
    othersCpu: over((one) => othersSeconds(one) / one.seconds),
    rssPeakMib: Math.max(...runs.map((one) => one.rssPeakMib)),
    ...(runs[0]?.ack === undefined ? {} : { latency: latencyOf(runs) }),
  };
}

/** Clamped at 0, because the inputs are sampled separately in 10 ms ticks. */
function othersSeconds({ machineCpuSeconds, stolenSeconds, cpuSeconds, ownCpuSeconds }: Measured): number {
  return Math.max(0, machineCpuSeconds + stolenSeconds - cpuSeconds - ownCpuSeconds);
}

function latencyOf(runs: readonly Measured[]): Latency {
  const quantiles = (kind: keyof Latency): Quantiles => ({
    p50: spread(runs.map((one) => one[kind]?.p50 ?? Number.NaN)),
    p99: spread(runs.map((one) => one[kind]?.p99 ?? Number.NaN)),
    p999: spread(runs.map((one) => one[kind]?.p999 ?? Number.NaN)),
  });
  return { ack: quantiles('ack'), endToEnd: quantiles('endToEnd'), late: quantiles('late') };
}
