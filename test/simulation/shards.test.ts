/** Checks the shard counts that the seeds give their nodes. */
import test from 'ava';
import { SeededRandom } from '../../runtime/simulated/random.ts';
import { seededShards } from '../../src/testing/simulation/shards.ts';
import type { WorkloadOptions } from './cluster/workload.ts';
import { CLUSTER_SIMULATIONS, NODE_SIMULATION, type Simulation } from './simulations.ts';

const [PARTITIONS, WORKLOAD] = CLUSTER_SIMULATIONS as [Simulation, Simulation];
const CASES = [
  { simulation: NODE_SIMULATION, mode: 'standalone', nodes: 1 },
  { simulation: PARTITIONS, mode: 'cluster', nodes: 3 },
  { simulation: WORKLOAD, mode: 'standalone', nodes: 1 },
  { simulation: WORKLOAD, mode: 'cluster', nodes: 3 },
] as const;

/** Returns the shard count of each node, and abandons the run as soon as all have started. */
function firstCounts({ simulate }: Simulation, nodes: number, options: WorkloadOptions): number[] {
  const counts: number[] = [];
  const started = new Error('all nodes have started');
  const trace = (line: string): void => {
    const [, shards] = / starting \{"shards":(\d+)\}$/.exec(line) ?? [];
    if (shards !== undefined && counts.push(Number(shards)) === nodes) throw started;
  };
  try {
    simulate({ ...options, trace });
  } catch (error) {
    if (error !== started) throw error;
  }
  return counts;
}

test('the draws of a seed cover 1 to 8 shards, and at least half are one or two', (t) => {
  const random = new SeededRandom(1);
  const counts = Array.from({ length: 200 }, () => seededShards()(random));
  t.deepEqual([...new Set(counts)].sort(), [1, 2, 3, 4, 5, 6, 7, 8]);
  t.true(counts.filter((count) => count <= 2).length >= 100);
});

for (const { simulation, mode, nodes } of CASES) {
  const subject = `the ${simulation.name} simulation in ${mode} mode`;

  test(`${subject} draws the shard count of each node from the seed`, (t) => {
    const isLargeAndUnequal = (counts: number[]) => Math.max(...counts) > 3 && new Set(counts).size === nodes;
    t.true(
      [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].some((seed) => isLargeAndUnequal(firstCounts(simulation, nodes, { seed, mode }))),
    );
  });

  test(`the shard count of ${subject} can be fixed`, (t) => {
    t.deepEqual(firstCounts(simulation, nodes, { seed: 1, mode, shards: 3 }), Array(nodes).fill(3));
  });
}

test('a shard count that is not a whole number from 1 to 64 is refused', (t) => {
  for (const shards of [0, 1.5, 65]) t.throws(() => PARTITIONS.simulate({ seed: 1, shards }), { message: /shards/ });
});
