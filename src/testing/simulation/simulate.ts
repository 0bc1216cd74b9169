/** One seed of the cluster simulation: load under faults, recovery, and a check of the logs with each node down in turn. */
import { hash } from 'node:crypto';
import type { NodeInit } from '../../../actors/node.ts';
import type { TopicSettings } from '../../model/topics/topic.ts';
import { SimulatedCluster, type Task } from './cluster.ts';
import { chooseFaults, injectFaults, isPartial, type SimulatedFault } from './faults.ts';
import { checkFullDisks, partitionUser } from './full-disks.ts';
import { checkLiveness } from './liveness.ts';
import { usesPacks, withPacks } from './packs.ts';
import { PartitionWorkload } from './partition-workload.ts';
import { seededShards } from './shards.ts';

export interface ClusterSimulationOptions {
  readonly seed: number;
  /** Simulated time with faults, in ms. Default: 30,000. */
  readonly durationMs?: number;
  /** Default: a random subset. */
  readonly faults?: readonly SimulatedFault[];
  /** Whether the nodes flush into packs. Default: for even seeds. */
  readonly packs?: boolean | undefined;
  /** The number of shards of every node. Default: 1 to 8, drawn at each start of a node. */
  readonly shards?: number | undefined;
  readonly trace?: (line: string) => void;
}

export interface ClusterSimulationResult {
  readonly seed: number;
  /** Empty if the run passed. */
  readonly violations: readonly string[];
  readonly chosen: readonly SimulatedFault[];
  /** Equal for equal runs. */
  readonly digest: string;
  readonly simulatedMs: number;
  readonly acked: number;
  readonly recordsRead: number;
  /** The number of injected faults, by kind. */
  readonly faults: Readonly<Record<string, number>>;
}

/** Every seed uses the first topic and about half of the others. */
const TOPICS: Readonly<Record<string, Partial<TopicSettings>>> = {
  orders: {},
  pair: { replicas: 2 },
  interval: { durability: 'interval', flushIntervalMs: 500 },
  memory: { engine: 'memory' },
  trimmed: { segmentMs: 1_000, retentionBytes: 500 },
  compacted: { cleanup: 'compact', dirtyRatioMin: 0, segmentMs: 2_000 },
};
const RECOVERY_MS_MAX = 60_000;

/** Runs three nodes in this thread and checks for loss, duplicates, reordering and offsets that go back. */
export function simulateCluster({
  seed,
  durationMs = 30_000,
  faults: given,
  packs,
  shards,
  trace,
}: ClusterSimulationOptions): ClusterSimulationResult {
  const workloads: PartitionWorkload[] = [];
  const adjustInit = (init: NodeInit): NodeInit =>
    noteUncleanRecoveries(usesPacks(seed, packs) ? withPacks(init, seed) : init, workloads);
  const cluster = new SimulatedCluster({
    seed,
    shards: seededShards(shards),
    trace,
    adjustInit,
    checksInvariants: true,
  });
  const { clock, random } = cluster.world;
  const chosen = given ?? chooseFaults(random);
  const faults: Record<string, number> = {};
  const finish = (tasks: readonly (() => boolean)[], waitingFor: string): void =>
    cluster.runUntil(() => tasks.every((isDone) => isDone()), durationMs + RECOVERY_MS_MAX, waitingFor);
  const recover = (): void =>
    cluster.runUntil(() => cluster.problems.length === 0, RECOVERY_MS_MAX, 'full replication');

  recover();
  finish([cluster.spawn(createTopics(cluster, workloads))], 'the topics');
  const clients = workloads.flatMap((workload) => workload.tasks()).map((task) => cluster.spawn(task));
  finish([cluster.spawn(injectFaults(cluster, chosen, durationMs, faults))], 'the faults to end');
  const settle = (): void => {
    finish([cluster.spawn(cluster.sleep(1_500))], 'the metadata to settle');
    recover();
  };
  if (chosen.some(isPartial)) {
    settle();
    const kind = cluster.pick(chosen.filter(isPartial));
    faults[kind] = (faults[kind] ?? 0) + 1;
    if (cluster.violations.length === 0)
      finish([cluster.spawn(checkLiveness(cluster, kind, workloads))], 'the liveness check');
  }
  if (chosen.includes('all-disks-full')) {
    settle();
    finish([cluster.spawn(useFullDisks(cluster))], 'the check of full disks');
  }
  for (const workload of workloads) workload.stopping = true;
  finish(clients, 'the clients to finish');
  settle();
  finish(
    workloads.map((workload) => cluster.spawn(workload.readPair())),
    'both copies of each pair to be read',
  );
  for (const node of cluster.nodes) {
    settle();
    if (cluster.violations.length > 0) break;
    cluster.trace(`verifying without ${node.name}`);
    node.crash('process');
    finish(
      workloads.map((workload) => cluster.spawn(workload.verify())),
      `the logs to be read without ${node.name}`,
    );
    cluster.start(node);
  }

  const acked = workloads.reduce((sum, workload) => sum + workload.acknowledged, 0);
  const recordsRead = workloads.reduce((sum, workload) => sum + workload.recordsRead, 0);
  const digest = hash('sha1', JSON.stringify([acked, recordsRead, random.next(), cluster.state.info])).slice(0, 16);
  return {
    seed,
    violations: cluster.violations,
    chosen,
    digest,
    simulatedMs: clock.monotonic(),
    acked,
    recordsRead,
    faults,
  };
}

function* useFullDisks(cluster: SimulatedCluster): Task {
  yield* checkFullDisks(cluster, [yield* partitionUser(cluster)]);
}

function* createTopics(cluster: SimulatedCluster, workloads: PartitionWorkload[]): Task {
  const client = cluster.client('admin');
  for (const [name, settings] of Object.entries(TOPICS)) {
    if (workloads.length > 0 && cluster.world.random.chance(0.5)) continue;
    // The second partition stays unused, because membership changes must cover those too.
    const { topic } = yield* cluster.call(client, { call: 'createTopic', name, partitions: 2, settings });
    workloads.push(new PartitionWorkload(cluster, topic, 0));
  }
}

/** An unclean recovery can be over within milliseconds, so it is observed as each shard applies its metadata. */
function noteUncleanRecoveries(init: NodeInit, workloads: readonly PartitionWorkload[]): NodeInit {
  const { metadata } = init;
  const apply = metadata.apply.bind(metadata);
  metadata.apply = (record) => {
    apply(record);
    for (const workload of workloads) {
      const group = metadata.cluster.groupOf(workload.id);
      if (group?.unclean && group.storage !== 'fsync') workload.mayLoseData = true;
    }
  };
  return init;
}
