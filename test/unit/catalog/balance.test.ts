/** Leaders, replicas and coordinators are spread over all shards of all nodes. */
import test from 'ava';
import { applyCommand } from '../../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../../src/core/catalog/cluster/draft.ts';
import { planRebalance, resizePartition, STATE_LOGS } from '../../../src/core/catalog/cluster/placement.ts';
import { atOnce } from '../../../src/core/catalog/cluster/steps.ts';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS } from '../../../src/model/queues/queue.ts';
import { PlacedCluster, spreadOf } from '../../support/catalog/placed-cluster.ts';

const sum = (counts: readonly number[]): number => counts.reduce((a, b) => a + b, 0);
const alike = (nodes: number, shards: number): number[] => new Array(nodes).fill(shards);
const QUEUE_LOGS = STATE_LOGS.filter((log) => log >= FIRST_QUEUE_PARTITION).slice(0, QUEUE_PARTITIONS);

function fill(cluster: PlacedCluster, partitions: number, sizes: readonly number[]): void {
  for (let topic = 0, left = partitions; left > 0; topic++)
    left -= cluster.create(Math.min(left, sizes[topic % sizes.length] as number)).length;
}

for (const nodes of [3, 5, 7, 9, 30])
  for (const shards of [2, 7, 15, 16])
    test(`the shards of ${nodes} nodes with ${shards} each lead within two partitions of each other`, (t) => {
      const partitions = 2 * nodes * shards + 3;
      for (const [racks, sizes] of [
        [1, [partitions]],
        [3, [partitions]],
        [1, [1, 6, 3, 12, 10]],
        [3, [nodes]],
      ] as const) {
        const cluster = new PlacedCluster(alike(nodes, shards), racks);
        const check = (when: string): void => {
          for (const counted of [cluster.partitions, cluster.state.assignments.keys()])
            t.true(spreadOf(cluster.leaders(counted).flat()) <= 2, `${when}, ${racks} racks, topics of ${sizes}`);
          t.false(cluster.isUneven, `${when}, ${racks} racks, topics of ${sizes}`);
        };
        fill(cluster, partitions, sizes);
        check('placed');
        cluster.setAlive(1, false);
        t.true(spreadOf(cluster.leaders().flat()) <= 2, `after a failover, ${racks} racks, topics of ${sizes}`);
        cluster.setAlive(1, true);
        cluster.addNode(shards, `rack-${nodes % racks}`);
        t.true(cluster.isUneven);
        cluster.rebalance();
        check('after growth');
        t.is(cluster.rebalance().moves, 0);
        for (const partition of cluster.partitions)
          if (new Set(cluster.replicasOf(partition).map((node) => cluster.state.nodes.get(node)?.rack)).size < racks)
            t.fail(`partition ${partition} does not span the racks`);
      }
    });

test('nodes of different sizes lead in proportion to their shards', (t) => {
  for (const shards of [
    [3, 4, 2],
    [16, 16, 8, 8, 4],
    [1, 15, 7],
  ])
    for (const sizes of [[1_000], [1], [6, 12, 3]]) {
      const cluster = new PlacedCluster(shards);
      fill(cluster, 10 * sum(shards), sizes);
      t.true(spreadOf(cluster.leaders().flat()) <= 2, `${shards} shards, topics of ${sizes}`);
    }
});

test('replicas are spread over the shards, and larger nodes get more of them', (t) => {
  const even = new PlacedCluster(alike(6, 6));
  even.create(360);
  t.true(spreadOf(even.replicas().flat()) <= 2);
  const mixed = new PlacedCluster([8, 4, 8, 4, 8, 4]);
  mixed.create(360);
  const [large = 0, small = 0] = mixed.replicas().map(sum);
  t.true(large > 1.5 * small, `${large} and ${small}`);
});

test('the queue coordinators get shards of their own, and a share of each node', (t) => {
  for (const [nodes, shards] of [
    [3, 6],
    [4, 4],
    [8, 2],
    [16, 16],
    [30, 15],
  ] as const) {
    const cluster = new PlacedCluster(alike(nodes, shards));
    for (const step of ['formed', 'grown']) {
      const leaders = cluster.leaders(QUEUE_LOGS);
      t.is(Math.max(...leaders.flat()), 1, `${nodes} nodes, ${step}`);
      t.true(spreadOf(leaders.map(sum)) <= 2, `${nodes} nodes, ${step}: ${leaders.map(sum)}`);
      cluster.addNode(shards);
      cluster.rebalance();
    }
  }
});

test('a new node does not lead all of the next topic', (t) => {
  const cluster = new PlacedCluster(alike(3, 16));
  cluster.create(480);
  cluster.addNode(16);
  t.true(Math.max(...cluster.leaders(cluster.create(8)).map(sum)) <= 3);
});

test('a rebalance mends a topic whose leaders took turns by node, without copying', (t) => {
  const cluster = new PlacedCluster(alike(3, 6));
  cluster.create(18, 3, (index) => [0, 1, 2].map((rank) => 1 + ((index + rank) % 3)));
  t.is(cluster.leaders().flat().filter(Boolean).length, 6);
  t.true(cluster.isUneven);
  t.is(cluster.rebalance().copies, 0);
  t.deepEqual(cluster.leaders().flat(), alike(18, 1));
  t.false(cluster.isUneven);
});

test('a rebalance spreads each topic, even if the totals are even', (t) => {
  const cluster = new PlacedCluster(alike(3, 2));
  const topics = [1, 2, 3].map((node) => cluster.create(6, 1, () => [node]));
  t.true(cluster.isUneven);
  cluster.rebalance();
  for (const partitions of topics) t.deepEqual(cluster.leaders(partitions).flat(), alike(6, 1));
});

test('a fourth node gets its share of the replicas, and no others are copied', (t) => {
  const cluster = new PlacedCluster(alike(3, 7));
  cluster.create(840);
  cluster.addNode(7);
  const { copies } = cluster.rebalance();
  t.is(copies, sum(cluster.replicas()[3] as number[]));
  t.true(spreadOf(cluster.replicas().flat()) <= 3);
});

test('no rebalance is suggested while a node is down or partitions move, and moving partitions count at their destination', (t) => {
  const cluster = new PlacedCluster(alike(4, 2));
  cluster.create(8, 1, () => [1]);
  cluster.setAlive(4, false);
  t.false(cluster.isUneven);
  cluster.setAlive(4, true);
  t.true(cluster.isUneven);
  cluster.change((draft) => applyCommand(draft, { kind: 'move', moves: atOnce(planRebalance(draft, cluster.topics)) }));
  t.false(cluster.isUneven);
  const added = Array.from({ length: 8 }, () => cluster.create(1)).flat();
  t.deepEqual(cluster.leaders(added).flat(), alike(8, 1));
});

test('the partitions of a deleted topic no longer count', (t) => {
  const cluster = new PlacedCluster(alike(3, 1));
  cluster.create(3);
  const deleted = cluster.create(9, 1, () => [1]);
  cluster.change((draft) => draft.removedPartitions.push(...deleted));
  t.deepEqual(cluster.leaders([1, 2, 3].flatMap(() => cluster.create(1))).flat(), [1, 1, 1]);
});

test('replicas that are added to a topic reach every shard of the other nodes', (t) => {
  const draft = new Draft(new PlacedCluster(alike(4, 4)).state);
  const partitions = Array.from({ length: 16 }, (_, index) => (64 + index) as PartitionId);
  const places = partitions.map(
    (partition) => `${resizePartition(draft, [1 as NodeId], 2, partition)[1]}.${partition % 4}`,
  );
  t.is(new Set(places).size, 3 * 4);
});

test('the plan of a large rebalance pauses at least once for each topic and pass', (t) => {
  const cluster = new PlacedCluster([2, 2, 2, 2]);
  for (let topic = 0; topic < 4; topic++) cluster.create(5_000);
  cluster.addNode(2);
  const pauses = [...planRebalance(new Draft(cluster.state), cluster.topics)].length;
  t.true(pauses >= 5 * 4, `${pauses} pauses`);
});

for (const shards of [1, 3, 4])
  test(`topics that were created together are still spread after growth, on nodes of ${shards} shards`, (t) => {
    const cluster = new PlacedCluster([shards, shards, shards]);
    const families = Array.from({ length: 4 }, () => Array.from({ length: 36 }, () => cluster.create(1)).flat());
    cluster.addNode(shards);
    cluster.rebalance();
    for (const family of families) {
      const moved = family.filter((partition) => cluster.replicasOf(partition)[0] === 4).length;
      t.true(moved >= 6 && moved <= 12, `the new node leads ${moved} of 36`);
    }
  });
