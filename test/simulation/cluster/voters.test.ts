/** The set of Raft voters in a simulated cluster that has an observer. */
import test from 'ava';
import { catalogAddress, type QuorumStatus } from '../../../actors/catalog/contract.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';

function quorumOf(cluster: SimulatedCluster, via: SimulatedNode): QuorumStatus | undefined {
  const responses: { readonly type: string; readonly quorum?: QuorumStatus }[] = [];
  via.ask(catalogAddress(via.id), { type: 'describeQuorum', request: 0 }, (response) => responses.push(response));
  cluster.runUntil(() => responses.length > 0, 10_000, 'the quorum');
  return responses[0]?.quorum;
}

test('an observer replaces a dead voter, so the cluster keeps its controller through a second failure', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, nodes: 4 });
  const wait = (ms: number) => cluster.runUntil(cluster.spawn(cluster.sleep(ms)), 2 * ms, 'time to pass');
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster to form');
  const voters = (via: SimulatedNode) =>
    quorumOf(cluster, via)?.nodes.flatMap(({ node, voter }) => (voter ? [node] : []));
  const before = voters(cluster.nodes[0] as SimulatedNode) ?? [];
  const observer = cluster.nodes.find(({ id }) => !before.includes(id)) as SimulatedNode;
  const [first, second] = cluster.nodes.filter((node) => node !== observer);

  first?.crash('power');
  wait(10_000);
  t.deepEqual(voters(observer), before);
  wait(55_000);
  second?.crash('power');
  wait(5_000);
  t.deepEqual(
    voters(observer),
    cluster.nodes.flatMap((node) => (node === first ? [] : [node.id])),
  );
  t.deepEqual(cluster.violations, []);
});
