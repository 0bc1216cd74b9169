/** Formats the comparison with Kafka as tables and evaluates its targets. */
import { short, showSpread, spread, table } from '../stats.ts';
import { type Figures, type Measure, UNITS } from './clients.ts';
import type { Outcome, SideRuns } from './rounds.ts';
import { CEILING, FSYNC, KAFKA, type Target } from './series.ts';

export interface Report {
  readonly machine: string;
  readonly began: string;
  /** Raw disk throughput in MiB/s, measured before each series. */
  readonly disk: readonly number[];
  readonly outcomes: readonly Outcome[];
  readonly failures: readonly string[];
  /** Runs that failed and were retried. */
  readonly repeated: readonly string[];
}

const values = ({ runs }: SideRuns, measure: Measure): number[] =>
  runs.map((run) => run[measure] ?? Number.NaN).filter(Number.isFinite);

const diskText = (disk: Report['disk']): string =>
  `In the same run, before each workload, the disk alone sustained ${showSpread(spread(disk))} MiB/s of direct writes to a new file, including a final flush.`;

export function figuresText({ machine, began, disk, outcomes, failures, repeated }: Report): string {
  return [
    `${began.slice(0, 16).replace('T', ' ')} UTC, ${machine}. Medians, [min..max]. ${diskText(disk)}`,
    ...outcomes.map((outcome) => `### ${outcome.name}\n\n${lengthText(outcome)}\n\n${outcomeTable(outcome)}`),
    ...failures.map((failure) => `**Failed:** ${failure}`),
    ...repeated.map((failure) => `**Failed, and was run once more:** ${failure}`),
  ].join('\n\n');
}

/** Merges reports from one machine, keeping the latest result of each series. */
export function mergeReports(reports: readonly Report[]): Report {
  const outcomes = new Map(reports.flatMap((one) => one.outcomes.map((outcome) => [outcome.name, outcome])));
  const failures = reports.flatMap((one) => one.failures);
  const repeated = reports.flatMap((one) => one.repeated);
  const disk = reports.flatMap((one) => one.disk);
  const [first] = reports;
  if (first === undefined) throw new Error('there is no report');
  return { ...first, disk, outcomes: [...outcomes.values()], failures, repeated };
}

function lengthText({ sides, share }: Outcome): string {
  const length = share === 1 ? '' : `, runs of ${Math.round(100 * share)} % of their length`;
  return `${Math.max(...sides.map(({ runs }) => runs.length))} pairs${length}`;
}

function outcomeTable({ sides }: Outcome): string {
  const measures = (Object.keys(UNITS) as Measure[]).filter((measure) =>
    sides.some(({ runs }) => runs.some((run: Figures) => run[measure] !== undefined)),
  );
  return table(
    ['', ...measures.map((measure) => UNITS[measure])],
    sides.map((side) => [side.label, ...measures.map((measure) => showSpread(spread(values(side, measure))))]),
  );
}

export const figuresLine = (figures: Figures): string =>
  Object.entries(figures)
    .map(([measure, value]) => `${short(value)} ${UNITS[measure as Measure]}`)
    .join(', ');

export interface Verdict {
  readonly isReached: boolean;
  readonly medians: readonly [of: number, against: number];
  /** Ratio of the medians. */
  readonly ratio: number;
  /** Ratio in each round. */
  readonly pairs: readonly number[];
}

/** Returns undefined if either side was not measured. */
export function evaluate({ sides }: Pick<Outcome, 'sides'>, target: Target): Verdict | undefined {
  const side = (label: string): number[] => {
    const found = sides.find((one) => one.label === label);
    return found === undefined ? [] : values(found, target.measure);
  };
  const [of, against] = [side(target.of), side(target.against)];
  if (of.length === 0 || against.length === 0) return undefined;
  const medians = [spread(of).median, spread(against).median] as const;
  const ratio = medians[0] / medians[1];
  const pairs = of.map((value, round) => value / (against[round] ?? Number.NaN)).filter(Number.isFinite);
  return { isReached: ratio >= (target.atLeast ?? 0) && ratio <= (target.atMost ?? Infinity), medians, ratio, pairs };
}

/** Names the sides unless they are the two brokers with their defaults. */
export const sidesNote = ({ of, against }: Target): string =>
  of === FSYNC.label && against === KAFKA.label ? '' : ` (${of.replace('Callboard ', '')} / ${against})`;

/** @param hasGoals false for the manual, which gives only the figures. */
export function summaryText({ outcomes, disk }: Report, hasGoals = true): string {
  const rows: string[][] = [];
  const hasCeiling = outcomes.some(({ sides }) => sides.some(({ label }) => label === CEILING.label));
  let missed = 0;
  for (const outcome of outcomes)
    for (const target of outcome.targets) {
      const verdict = evaluate(outcome, target);
      if (verdict === undefined) continue;
      if (!verdict.isReached) missed++;
      const { min, max } = spread(verdict.pairs);
      const wanted = target.atLeast === undefined ? `≤ ${target.atMost}` : `≥ ${target.atLeast}`;
      const ratio = `${short(verdict.ratio)} [${short(min)}..${short(max)}]`;
      const what = `${UNITS[target.measure]}${sidesNote(target)}`;
      // The reference server writes durably, so it is comparable only with fsync targets.
      const ceiling = target.of === FSYNC.label ? evaluate(outcome, { ...target, of: CEILING.label }) : undefined;
      const beside = hasCeiling ? [ceiling === undefined ? '' : short(ceiling.ratio)] : [];
      rows.push([
        outcome.name,
        what,
        ...verdict.medians.map(short),
        ratio,
        wanted,
        ...beside,
        verdict.isReached ? 'reached' : '**missed**',
      ]);
    }
  const beside = hasCeiling ? ['the ceiling'] : [];
  const head = ['Workload', 'Measure', 'Callboard', 'Baseline', 'Ratio [range of pairs]', 'Goal', ...beside, ''];
  const figures = (row: readonly string[]): string[] => row.slice(0, head.indexOf('Goal'));
  if (!hasGoals) return `${table(figures(head), rows.map(figures))}\n\n${diskText(disk)}`;
  return `${table(head, rows)}\n\n${rows.length - missed} reached, ${missed} missed.`;
}
