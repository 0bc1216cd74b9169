/** The tables and verdicts of `bench disks`. */
import { short, showSpread, spread, table } from '../stats.ts';
import { DISK_TARGETS } from '../targets.ts';
import { OTHERS_CORES_MAX, type Verdict } from '../verdicts.ts';
import type { Row, Sample } from './measure.ts';
import { FSYNC, INTERVAL } from './workloads.ts';

const samplesAt = ({ samples }: Row, ms: number): Sample[] => samples.filter(({ delayMs }) => delayMs === ms);

const median = (samples: readonly Sample[], figure: keyof Sample): number =>
  spread(samples.map((sample) => sample[figure])).median;

export function ratesTable(rows: readonly Row[], delaysMs: readonly number[]): string {
  const cell = (samples: readonly Sample[]): string => {
    const operations = median(samples, 'operationsPerMessage');
    const shown = operations < 0.1 ? Number(operations.toPrecision(2)) : short(operations);
    return `${short(median(samples, 'rate'))} (${shown})`;
  };
  return table(
    ['Clients', 'Broker', ...delaysMs.map((ms) => (ms === 0 ? 'No delay' : `${ms} ms`))],
    rows.map((row) => [String(row.clients), row.side.label, ...delaysMs.map((ms) => cell(samplesAt(row, ms)))]),
  );
}

/** Returns why the samples allow no verdict, or an empty string. */
function doubtAbout(row: Row, delayMs: number): string {
  const samples = samplesAt(row, delayMs);
  const others = median(samples, 'othersCpu');
  if (median(samples, 'rate') === 0) return `${row.side.label} completed no message`;
  if (row.side.syncs && median(samples, 'operationsPerMessage') === 0)
    return `the disk saw no sync of ${row.side.label}`;
  return others > OTHERS_CORES_MAX ? `other programs used ${short(others)} cores` : '';
}

type Cell = readonly [row: Row, delayMs: number];

/** Judges the median of the rounds' ratios. */
function judge(own: Cell, baseline: Cell, isEnough: (ratio: number) => boolean): Omit<Verdict, 'name' | 'wanted'> {
  const others = samplesAt(...baseline);
  const ratios = spread(samplesAt(...own).map(({ rate }, round) => rate / (others[round] as Sample).rate));
  const note = doubtAbout(...own) || doubtAbout(...baseline);
  const state = isEnough(ratios.median) ? 'reached' : 'missed';
  return { measured: showSpread(ratios), state: note === '' ? state : 'not judged', note };
}

export function verdictsOf(workload: string, rows: readonly Row[], delaysMs: readonly number[]): Verdict[] {
  const { intervalKeeps, fsyncAbove } = DISK_TARGETS;
  const verdictsAt = (row: Row, ms: number): Verdict[] => {
    const name = `${workload}, ${row.clients === 1 ? '1 client' : `${row.clients} clients`}, ${ms} ms`;
    if (row.side === INTERVAL) {
      const wanted = `\`interval\` keeps ${intervalKeeps} of its rate`;
      return [{ name, wanted, ...judge([row, ms], [row, 0], (ratio) => ratio >= intervalKeeps) }];
    }
    if (row.side !== FSYNC) return [];
    return rows
      .filter((peer) => peer !== row && peer.side.syncs && peer.clients === row.clients)
      .map((peer) => ({
        name,
        wanted: `\`fsync\` is ahead of ${peer.side.label}`,
        ...judge([row, ms], [peer, ms], (ratio) => ratio > fsyncAbove),
      }));
  };
  return rows.flatMap((row) => delaysMs.filter((ms) => ms > 0).flatMap((ms) => verdictsAt(row, ms)));
}
