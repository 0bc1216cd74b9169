/** Empty nodes and strangers: neither creates a second cluster or takes a member's place. */
import test from 'ava';
import type { ClusterStatus } from '../../../src/requests/calls/cluster.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Scenario } from '../../support/replication/scenario.ts';

/** Starts another machine, whose id is its position in `seeds`. */
function startMachine({ cluster }: Scenario, name: string, seeds: string[]): SimulatedNode {
  const { world, network, violate } = cluster;
  const membership = { network, seeds, rack: '' };
  const node = new SimulatedNode(name, { world, membership, settings: {}, listeners: [], violate });
  node.start(1);
  return node;
}

function ask<Call extends 'describeCluster' | 'node'>(scenario: Scenario, node: SimulatedNode, call: Call) {
  const { cluster } = scenario;
  const replies: unknown[] = [];
  function* task() {
    replies.push(yield* cluster.call(cluster.client('operator', node), { call } as { call: 'node' }));
  }
  scenario.until(cluster.spawn(task()));
  return replies[0] as ClusterStatus;
}

test('a cluster of one node forms within two seconds', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, nodes: 1 });
  cluster.runUntil(() => cluster.problems.length === 0, 2_000, 'the cluster');
  t.deepEqual(cluster.violations, []);
});

for (const [title, nodes, wiped] of [
  ['the first node of a grown cluster rejoins', 3, [1]],
  ['the first two nodes of a grown cluster rejoin', 7, [1, 2]],
] as const) {
  test(`${title} with an empty disk`, (t) => {
    const scenario = new Scenario({}, 1, { grown: true, nodes, shards: () => 1 });
    const { id } = scenario.cluster.state.info;
    scenario.move(...[nodes - 2, nodes - 1, nodes]);
    scenario.append(['a']);
    t.true(scenario.logged(/cluster\.join names only this node/));
    for (const node of wiped) scenario.node(node).wipe();
    scenario.heal();
    for (const node of wiped) t.is(scenario.node(node).metadata?.cluster.info.id, id);
    t.deepEqual(scenario.keys(nodes - 2), ['a']);
  });
}

test('an empty first node that was cut off leaves its second cluster once it hears its peers', (t) => {
  const scenario = new Scenario({}, 1, { grown: true });
  const { cluster } = scenario;
  const first = scenario.node(1);
  scenario.append(['a']);
  first.wipe();
  scenario.isolate(1);
  cluster.start(first);
  scenario.until(() => first.gauge('cluster_ready') === 1);

  cluster.network.heal();
  cluster.runUntil(() => !first.up, 1_500, 'the exit');
  t.regex(
    cluster.violations.splice(0).join(),
    /n1 has exited: this node is a member of cluster n1-disk-0 according to/,
  );

  cluster.start(first);
  cluster.runUntil(() => first.metadata?.registered === true, 5_000, 'the exit');
  t.regex(cluster.violations.splice(0).join(), /n1 has exited/);
  t.false(first.metadata?.registered, 'after a restart, it leads nothing before it exits');

  first.wipe();
  scenario.heal();
  t.deepEqual(scenario.keys(1), ['a']);
});

test("a stranger with a member's id is told why it is refused, and does not lock the member out", (t) => {
  const scenario = new Scenario();
  const stranger = startMachine(scenario, 'stranger', ['n1', 'stranger', 'n3']);
  scenario.wait(1_000);
  scenario.stop(2);
  scenario.wait(5_000);
  t.false(ask(scenario, scenario.node(1), 'describeCluster').nodes[1]?.reachable);
  scenario.heal();
  t.is(scenario.cluster.state.nodes.get(stranger.id)?.name, 'n2');
  t.true(scenario.logged(/waiting to join.*"unreachable":\[\].*node id 2 belongs to n2/));
  t.like(ask(scenario, stranger, 'node'), { outage: 'joining', topics: 0 });
  t.is(ask(scenario, scenario.node(2), 'node').outage, undefined);
});

test('a machine with another name takes the id of a node that has been removed', (t) => {
  const scenario = new Scenario({}, 1, { nodes: 4 });
  scenario.node(4).wipe();
  const replacement = startMachine(scenario, 'other', ['n1', 'n2', 'n3', 'other']);
  scenario.wait(2_000);
  t.false(replacement.metadata?.loaded);
  scenario.catalog({ type: 'cluster', command: { kind: 'removeNode', node: replacement.id } });
  scenario.until(() => replacement.gauge('cluster_ready') === 1);
  t.is(scenario.cluster.state.nodes.get(replacement.id)?.name, 'other');
});

test('without a controller, the status has its age and names the nodes that have lost their data', (t) => {
  const scenario = new Scenario({}, 1, { shards: () => 1 });
  t.is(ask(scenario, scenario.node(1), 'describeCluster').staleMs, undefined);
  for (const node of [2, 3]) scenario.node(node).wipe();
  for (const node of [2, 3]) scenario.cluster.start(scenario.node(node));
  scenario.wait(20_000);

  const survivor = ask(scenario, scenario.node(1), 'describeCluster');
  t.like(survivor, { quorum: undefined, emptyNodes: [2, 3], outage: 'no-quorum' });
  t.true(Math.abs((survivor.staleMs ?? 0) - 21_000) < 2_000, `${survivor.staleMs}`);
  t.deepEqual([...new Set(survivor.groups.map(({ health }) => health))], ['unavailable']);
  t.like(ask(scenario, scenario.node(2), 'describeCluster'), { nodes: [], emptyNodes: [2, 3], outage: 'joining' });
});
