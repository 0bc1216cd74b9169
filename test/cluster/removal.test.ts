/** A node learns of its own removal, in simulated time. */
import test from 'ava';
import { catalogAddress } from '../../actors/catalog/contract.ts';
import { id, type NodeId } from '../../src/model/ids.ts';
import { hasLeft } from '../../src/model/metadata/replicas.ts';
import { SimulatedCluster } from '../../src/testing/simulation/cluster.ts';
import type { SimulatedClusterNode } from '../../src/testing/simulation/node.ts';

const REMOVED = id<NodeId>(3);

const ABSENCES: Record<string, (cluster: SimulatedCluster, node: SimulatedClusterNode) => void> = {
  'cut off': ({ network, nodes }, node) => {
    for (const { name } of nodes) {
      network.cut(node.name, name);
      network.cut(name, node.name);
    }
  },
  down: (_cluster, node) => node.crash('process'),
};

for (const [how, leave] of Object.entries(ABSENCES))
  test(`a node that is ${how} during its removal learns of it when it returns`, (t) => {
    const cluster = new SimulatedCluster({ seed: 1, nodes: 4 });
    const [first, , removed] = cluster.nodes as [SimulatedClusterNode, unknown, SimulatedClusterNode];
    const runUntil = (condition: () => boolean) => cluster.runUntil(condition, 60_000, String(condition));
    runUntil(() => cluster.problems.length === 0);
    leave(cluster, removed);
    runUntil(() => cluster.state.nodes.get(REMOVED)?.alive === false);
    const request = { type: 'cluster', command: { kind: 'removeNode', node: REMOVED } };
    first.ask(catalogAddress(first.id) as never, request, () => undefined);
    runUntil(() => cluster.state.nodes.get(REMOVED)?.state === 'removed');
    runUntil(cluster.spawn(cluster.sleep(2_000)));

    cluster.network.heal();
    cluster.start(removed);
    runUntil(() => removed.metadata !== undefined && hasLeft(removed.metadata.cluster, REMOVED));
    t.deepEqual(cluster.violations, []);
    t.deepEqual(
      cluster.state.members.map(({ id }) => id),
      [1, 2, 4],
    );
  });
