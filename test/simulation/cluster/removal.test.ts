/** The removal of a node that is absent or fails meanwhile, in simulated time. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { id, type NodeId } from '../../../src/model/ids.ts';
import { hasLeft } from '../../../src/model/metadata/replicas.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';

const REMOVED = id<NodeId>(3);

const ABSENCES: Record<string, (cluster: SimulatedCluster, node: SimulatedNode) => void> = {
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
    const [first, , removed] = cluster.nodes as [SimulatedNode, unknown, SimulatedNode];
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

test('a command succeeds although its controller is lost before it responds', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, nodes: 4 });
  const runUntil = (condition: () => boolean) => cluster.runUntil(condition, 60_000, String(condition));
  runUntil(() => cluster.problems.length === 0);
  const controller = cluster.nodes.find(({ id }) => id === cluster.state.info.controller) as SimulatedNode;
  const contact = cluster.nodes.find((node) => node !== controller) as SimulatedNode;
  const outcomes: unknown[] = [];
  const request = { call: 'changeCluster', change: { kind: 'removeNode', node: controller.id } } as const;
  cluster.client('operator', contact).call(request, 10_000, (outcome) => outcomes.push(outcome));
  cluster.world.clock.advanceUntil(() => cluster.state.nodes.get(controller.id)?.state === 'removing', 1_000);
  controller.crash('process');
  runUntil(() => outcomes.length > 0);
  t.like(outcomes, [{ type: 'reply', reply: { call: 'changeCluster' } }]);
  runUntil(() => cluster.state.nodes.get(controller.id)?.state === 'removed');
  t.deepEqual(cluster.violations, []);
});
