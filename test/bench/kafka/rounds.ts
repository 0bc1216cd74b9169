/**
 * Runs the compared brokers alternately (A B A B …) after warm-up rounds. Dirty pages are flushed before each run, so
 * that one broker's writeback does not slow the other.
 */
import type { Progress } from '../progress.ts';
import type { Broker, BrokerName, BrokerOptions } from './broker.ts';
import { type Figures, fillEvenly } from './clients.ts';
import type { Footprint } from './footprint.ts';
import { figuresLine } from './report.ts';
import type { Series, Side, Target } from './series.ts';
import { run, type Tools } from './tools.ts';

export interface SideRuns {
  readonly label: string;
  readonly runs: readonly Figures[];
}

export interface Outcome {
  readonly name: string;
  /** Fraction of the full run length. */
  readonly share: number;
  readonly sides: readonly SideRuns[];
  readonly targets: readonly Target[];
}

export interface RunContext {
  readonly tools: Tools;
  readonly brokers: Readonly<Record<BrokerName, Broker>>;
  readonly rounds: number;
  readonly share: number;
  readonly progress: Progress;
  say(text: string): void;
  /** Reports that a failed run is being retried. */
  repeated(text: string): void;
  /** Saves the results after each round, so that an interruption loses nothing. */
  keep(outcome: Outcome): void;
}

type Table = Pick<RunContext, 'rounds' | 'share' | 'progress' | 'say' | 'repeated' | 'keep'>;

/** Counter for unique topic names. */
let topics = 0;

export async function runSeries(series: Series, place: RunContext): Promise<void> {
  const filled = new Map<Side, string>();
  if (series.filled === 'once') for (const side of series.sides) filled.set(side, await fill(series, side, place));
  const take = async (side: Side): Promise<Figures> => {
    const known = filled.get(side);
    const make = series.filled === 'each' ? fill : newTopic;
    const topic = known ?? (await make(series, side, place));
    const { tools, brokers } = place;
    const records = Math.round(series.records * (side.part ?? 1));
    writeOut(brokers[side.broker].folder);
    const figures = await series.run({ ...series, records, tools, broker: brokers[side.broker], topic });
    if (known === undefined) await brokers[side.broker].deleteTopic(topic);
    return figures;
  };
  for (let round = 0; round < uncountedRounds(series); round++)
    for (const side of series.sides) {
      place.progress.step(`${series.name}, warm-up: ${side.label}`, series.seconds);
      await withRetry(take, series.name, side, place);
    }
  await inTurn(series, place, place.rounds, take);
  for (const [side, topic] of filled) await place.brokers[side.broker].deleteTopic(topic);
}

/** Reread topics need two warm-up rounds, because Callboard's first read bypasses the page cache. */
export const uncountedRounds = ({ filled }: Pick<Series, 'filled'>): number => (filled === 'once' ? 2 : 1);

export function runFootprint(standing: Footprint, place: Table, options: BrokerOptions): Promise<void> {
  const rounds = Math.min(place.rounds, standing.roundsMax);
  return inTurn(standing, place, rounds, ({ broker }) => {
    writeOut(options.below);
    return standing.take(broker, options);
  });
}

/** Flushes the dirty pages of the file system that holds `folder`. */
const writeOut = (folder: string): void => void run('sync', ['--file-system', folder]);

async function inTurn(
  { name, sides, targets, seconds }: Pick<Series, 'name' | 'sides' | 'targets' | 'seconds'>,
  place: Table,
  rounds: number,
  take: (side: Side) => Promise<Figures>,
): Promise<void> {
  const all = sides.map(({ label }) => ({ label, runs: [] as Figures[] }));
  for (let round = 1; round <= rounds; round++) {
    for (const [index, side] of sides.entries()) {
      place.progress.step(`${name}, round ${round} of ${rounds}: ${side.label}`, seconds);
      const figures = await withRetry(take, name, side, place);
      all[index]?.runs.push(figures);
      place.say(`${name}, round ${round} of ${rounds}, ${side.label}: ${figuresLine(figures)}`);
    }
    place.keep({ name, share: place.share, sides: all, targets });
  }
}

async function withRetry(
  take: (side: Side) => Promise<Figures>,
  name: string,
  side: Side,
  place: Table,
): Promise<Figures> {
  try {
    return await take(side);
  } catch (error) {
    place.repeated(`${name}, ${side.label}: ${error instanceof Error ? error.message : String(error)}`);
    return await take(side);
  }
}

async function newTopic({ partitions }: Series, { broker, settings }: Side, { brokers }: RunContext): Promise<string> {
  const topic = `bench-${process.pid}-${topics++}`;
  await brokers[broker].createTopic(topic, partitions, settings);
  return topic;
}

async function fill(series: Series, side: Side, place: RunContext): Promise<string> {
  const topic = await newTopic(series, side, place);
  await fillEvenly({ ...series, tools: place.tools, broker: place.brokers[side.broker], topic });
  return topic;
}
