/**
 * The benchmark series. Each compares several "sides", a server plus a workload: the first is the baseline, and the
 * second is checked against the targets.
 */
import { GIB, JOURNALED_BATCH_BYTES_MAX, KIB, MIB } from '../../src/model/limits.ts';
import type { Durability } from '../../src/model/topics/topic.ts';
import type { Plan } from './load.ts';
import type { ServerSpec } from './server-pool.ts';
import { SERIES_TARGETS } from './targets.ts';

export interface Side {
  readonly label: string;
  readonly entrant: ServerSpec;
  /** @param topic an unused topic name. */
  plan(topic: string, times: Times): Plan;
}

export interface Times {
  readonly warmSeconds: number;
  readonly seconds: number;
}

/** `targets` series always run, `sample` by default, and `grid` only with --full. */
export const LEVELS = ['targets', 'sample', 'grid'] as const;
export type Level = (typeof LEVELS)[number];

export interface Series {
  readonly name: string;
  /** Consecutive series of one family reuse the server processes. */
  readonly family: 'produce' | 'consume' | 'single' | 'latency';
  readonly unit: 'MB/s' | 'requests/s' | 'messages/s';
  readonly level: Level;
  readonly sides: readonly Side[];
  /** Multiplier for the run duration. */
  readonly longer: number;
}

/** The servers to compare. */
export interface Lineup {
  readonly first: { readonly label: string; readonly entrant: ServerSpec };
  /** Shard count of the broker that is checked against the targets. */
  readonly shards: number;
  /** Additional shard counts, to measure scaling. */
  readonly otherShards: readonly number[];
}

interface Shape {
  readonly batchBytes: number;
  readonly recordBytes: number;
  readonly connections: number;
  readonly partitions: number;
}

/** Requests in flight on a connection: enough to keep the disk busy, at most 4 MiB of them. */
const WINDOW = 4;
/** Bytes reread per partition, few enough to stay in memory. */
const TAIL_BYTES = 3 * MIB;
const FILL_BYTES = 16 * MIB;
/** Per-partition fill for small batches, which must all fit in the reference server's 64 MiB journal ring. */
const FILL_BYTES_JOURNALED = 4 * MIB;

const showBytes = (bytes: number): string =>
  bytes >= MIB ? `${bytes / MIB} MiB` : bytes >= KIB ? `${bytes / KIB} KiB` : `${bytes} B`;

const isTarget = (name: string): boolean => Object.hasOwn(SERIES_TARGETS, name);

function sidesOf({ first, shards, otherShards }: Lineup, plan: Side['plan']): Side[] {
  const broker = (count: number): Side => {
    const label = otherShards.length === 0 ? 'broker' : `broker, ${count === 1 ? '1 shard' : `${count} shards`}`;
    return { label, entrant: { name: 'broker', shards: count }, plan };
  };
  return [{ ...first, plan }, broker(shards), ...otherShards.map(broker)];
}

function produce(lineup: Lineup, shape: Shape, durability: Durability, unit: Series['unit'] = 'MB/s'): Series {
  const { batchBytes, recordBytes, connections, partitions } = shape;
  const settings = { durability, retentionBytes: GIB };
  const name = `produce ${showBytes(batchBytes)} of ${showBytes(recordBytes)}, ${connections} → ${partitions}, ${durability}`;
  const load = { connections, batchBytes, recordBytes, window: WINDOW };
  return {
    name,
    family: 'produce',
    unit,
    level: isTarget(name) ? 'targets' : isInSample(shape, durability) ? 'sample' : 'grid',
    sides: sidesOf(lineup, (topic, times) => ({
      kind: 'produce',
      topic: { name: topic, partitions, settings },
      ...load,
      ...times,
    })),
    longer: 1,
  };
}

function consume(lineup: Lineup, shape: Shape): Series {
  const { partitions, ...load } = shape;
  const name = `consume ${showBytes(load.batchBytes)} of ${showBytes(load.recordBytes)}, ${load.connections} ← ${partitions}, from memory`;
  const settings = { durability: 'interval' as const };
  return {
    name,
    family: 'consume',
    unit: 'MB/s',
    level: isTarget(name) ? 'targets' : isInSample(shape, 'fsync') ? 'sample' : 'grid',
    sides: sidesOf(lineup, (topic, times) => ({
      kind: 'consume',
      topic: { name: topic, partitions, settings },
      ...load,
      fillBytes: load.batchBytes < JOURNALED_BATCH_BYTES_MAX ? FILL_BYTES_JOURNALED : FILL_BYTES,
      tailBytes: TAIL_BYTES,
      ...times,
    })),
    longer: 1,
  };
}

function latency(lineup: Lineup, rate: number): Series {
  const name = `latency ${rate.toLocaleString('en')}/s of 1 KiB, fsync`;
  const load = { connections: 4, rate, recordBytes: KIB };
  return {
    name,
    family: 'latency',
    unit: 'messages/s',
    level: isTarget(name) ? 'targets' : 'sample',
    sides: sidesOf(lineup, (topic, times) => ({
      kind: 'latency',
      topic: { name: topic, partitions: 8, settings: { durability: 'fsync' } },
      ...load,
      ...times,
    })),
    // A p99.9 needs thousands of samples, even in short runs.
    longer: isTarget(name) ? 2 : 4,
  };
}

/** Compares single-message produce to many partitions with the same load on one partition. */
function singles(lineup: Lineup, partitions: number): Series {
  const entrant = { name: 'broker', shards: lineup.shards } as const;
  const side = (label: string, count: number): Side => ({
    label,
    entrant,
    plan: (topic, times) => ({
      kind: 'produce',
      topic: { name: topic, partitions: count, settings: { durability: 'fsync' } },
      connections: 64,
      window: 1,
      batchBytes: KIB,
      recordBytes: KIB,
      ...times,
    }),
  });
  const many = partitions.toLocaleString('en');
  const name = `single 1 KiB messages, 64 connections, fsync: ${many} partitions against one`;
  const sides = [side('one partition', 1), side(`${many} partitions`, partitions)];
  return { name, family: 'single', unit: 'messages/s', level: 'targets', sides, longer: 1 };
}

const BATCHES = [16 * KIB, 256 * KIB, MIB];
const RECORDS = [100, KIB, 10 * KIB];
const WAYS = [1, 8].flatMap((connections) => [1, 8].map((partitions) => ({ connections, partitions })));
const SHAPES: readonly Shape[] = BATCHES.flatMap((batchBytes) =>
  RECORDS.flatMap((recordBytes) => WAYS.map((way) => ({ batchBytes, recordBytes, ...way }))),
);

/** The sample varies few parameters at a time from 256 KiB batches, 1 KiB records, 8 connections and 8 partitions. */
function isInSample({ batchBytes, recordBytes, connections, partitions }: Shape, durability: Durability): boolean {
  if (connections === 8 && partitions === 8) return recordBytes === KIB || (durability === 'fsync' && batchBytes < MIB);
  return durability === 'fsync' && batchBytes === 256 * KIB && recordBytes === KIB;
}

/** All series, grouped by family. */
export function allSeries(lineup: Lineup): Series[] {
  const produces = (['fsync', 'interval'] as const).flatMap((durability) =>
    SHAPES.map((shape) => produce(lineup, shape, durability, unitOf(shape))),
  );
  const consumes = SHAPES.map((shape) => consume(lineup, shape));
  const latencies = [1_000, 10_000, 50_000].map((rate) => latency(lineup, rate));
  return [...produces, ...consumes, singles(lineup, 1_000), ...latencies];
}

/** Small requests are limited by request rate rather than bandwidth. */
const unitOf = ({ batchBytes }: Shape): Series['unit'] =>
  batchBytes < JOURNALED_BATCH_BYTES_MAX ? 'requests/s' : 'MB/s';
