/**
 * Runs the compared brokers alternately (A B A B …) after warm-up rounds. Dirty pages are flushed before each run, so
 * that one broker's writeback does not slow the other.
 */

import type { Progress } from '../progress.ts';
import { Broker, type BrokerName, type BrokerOptions } from './broker.ts';
import { type Figures, fillEvenly, type Load } from './clients.ts';
import type { Footprint } from './footprint.ts';
import { figuresLine } from './report.ts';
import type { Series, Side, Target } from './series.ts';
import { run } from './tools.ts';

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
  readonly options: BrokerOptions;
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

export async function runSeries(series: Series, context: RunContext): Promise<void> {
  const dedicated = new Map<Side, Broker>();
  try {
    for (const side of series.sides)
      if (side.flags !== undefined)
        dedicated.set(
          side,
          new Broker(side.broker, { ...context.options, flags: side.flags, hasAccounts: side.hasAccounts }),
        );
    for (const broker of dedicated.values()) await broker.start();
    await runRounds(series, context, (side) => dedicated.get(side) ?? context.brokers[side.broker]);
  } finally {
    for (const broker of dedicated.values()) await broker.dispose();
  }
}

async function runRounds(series: Series, context: RunContext, brokerOf: (side: Side) => Broker): Promise<void> {
  const kept = new Map<Side, Load>();
  const take = async (side: Side): Promise<Figures> => {
    const load = kept.get(side) ?? (await prepare(series, side, brokerOf(side), context.options));
    if (series.filled === 'once' || series.filled === 'growing') kept.set(side, load);
    writeOut(load.broker.folder);
    const figures = await series.run(load);
    if (!kept.has(side)) await load.broker.deleteTopic(load.topic);
    return figures;
  };
  for (let round = 0; round < uncountedRounds(series); round++)
    for (const side of series.sides) {
      context.progress.step(`${series.name}, warm-up: ${side.label}`, series.seconds);
      await withRetry(take, series.name, side, context);
    }
  await inTurn(series, context, context.rounds, take);
  for (const [side, { broker, topic }] of kept) if (side.flags === undefined) await broker.deleteTopic(topic);
}

/** Reread topics need two warm-up rounds, because Callboard's first read bypasses the page cache. */
export const uncountedRounds = ({ filled }: Pick<Series, 'filled'>): number => (filled === 'once' ? 2 : 1);

export function runFootprint(footprint: Footprint, context: Table, options: BrokerOptions): Promise<void> {
  const rounds = Math.min(context.rounds, footprint.roundsMax);
  return inTurn(footprint, context, rounds, ({ broker }) => {
    writeOut(options.below);
    return footprint.take(broker, options);
  });
}

/** Flushes the dirty pages of the file system that holds `folder`. */
const writeOut = (folder: string): void => void run('sync', ['--file-system', folder]);

async function inTurn(
  { name, sides, targets, seconds }: Pick<Series, 'name' | 'sides' | 'targets' | 'seconds'>,
  context: Table,
  rounds: number,
  take: (side: Side) => Promise<Figures>,
): Promise<void> {
  const all = sides.map(({ label }) => ({ label, runs: [] as Figures[] }));
  for (let round = 1; round <= rounds; round++) {
    for (const [index, side] of sides.entries()) {
      context.progress.step(`${name}, round ${round} of ${rounds}: ${side.label}`, seconds);
      const figures = await withRetry(take, name, side, context);
      all[index]?.runs.push(figures);
      context.say(`${name}, round ${round} of ${rounds}, ${side.label}: ${figuresLine(figures)}`);
    }
    context.keep({ name, share: context.share, sides: all, targets });
  }
}

async function withRetry(
  take: (side: Side) => Promise<Figures>,
  name: string,
  side: Side,
  context: Table,
): Promise<Figures> {
  try {
    return await take(side);
  } catch (error) {
    context.repeated(`${name}, ${side.label}: ${error instanceof Error ? error.message : String(error)}`);
    return await take(side);
  }
}

/** Creates the topic of a run, and fills it if the series reads. */
async function prepare(series: Series, side: Side, broker: Broker, { tools }: BrokerOptions): Promise<Load> {
  const topic = `bench-${process.pid}-${topics++}`;
  await broker.createTopic(topic, series.partitions, side.settings);
  const records = Math.round(series.records * (side.part ?? 1));
  const load = { ...series, records, tools, broker, topic };
  if (series.filled === 'once' || series.filled === 'each') await fillEvenly(load);
  return load;
}
