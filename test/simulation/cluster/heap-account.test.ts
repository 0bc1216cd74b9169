/** The room that a cluster node keeps for a failover. */
import test from 'ava';
import type { NodeInit } from '../../../actors/node.ts';
import type { HeapAccount } from '../../../src/model/budgets/heap-account.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';

test('survivors use the room for a failover until the failed node leads again', (t) => {
  const accounts = new WeakMap<object, HeapAccount>();
  const adjustInit = (init: NodeInit) => {
    accounts.set(init.metadata, init.heap);
    return init;
  };
  const cluster = new SimulatedCluster({ seed: 1, nodes: 3, adjustInit });
  const standingIn = () =>
    cluster.nodes.filter(({ up, metadata }) => up && accounts.get(metadata as object)?.standsIn).length;
  cluster.runUntil(cluster.spawn(cluster.sleep(3_000)), 60_000, 'the cluster to form');
  t.is(standingIn(), 0);
  const victim = cluster.pick(cluster.nodes);
  victim.crash('process');
  cluster.runUntil(() => standingIn() === 2, 10_000, 'the survivors to stand in');
  cluster.start(victim);
  cluster.runUntil(() => standingIn() === 0, 120_000, 'the node to lead again');
  t.deepEqual(cluster.violations, []);
});
