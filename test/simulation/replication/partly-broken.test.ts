/** A node that runs but cannot do its job hands over its work, says why, and returns once it is sound again. */

import test from 'ava';
import { id } from '../../../src/model/ids.ts';
import { GIB, MIB } from '../../../src/model/limits.ts';
import type { Outage } from '../../../src/model/metadata/health.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';

const NODES = [1, 2, 3];
const FAILOVER_MS = 4_000;

function cut({ cluster }: Scenario, a: number, b: number): () => void {
  cluster.network.cut(`n${a}`, `n${b}`);
  cluster.network.cut(`n${b}`, `n${a}`);
  return () => cluster.network.heal();
}

function fill(scenario: Scenario, node: number, freeBytes: number): () => void {
  scenario.disk(node).resize(scenario.disk(node).usedBytes + freeBytes);
  return () => scenario.disk(node).resize(100 * GIB);
}

const ready = (scenario: Scenario): number[] => NODES.filter((node) => scenario.node(node).gauge('cluster_ready'));
const controllerOf = ({ cluster }: Scenario): number => cluster.state.info.controller ?? 0;
const entryOf = ({ cluster }: Scenario, node: number) => cluster.state.nodes.get(id(node));

type Break = (scenario: Scenario, node: number) => (() => void) | null;
const named =
  (kind: Parameters<typeof startFault>[1]): Break =>
  (scenario, node) =>
    startFault(scenario.cluster, kind, scenario.node(node));
const slow: Break = (scenario, node) =>
  scenario.disk(node).faults.add({ operations: ['write', 'sync'], effect: { kind: 'slow', ms: 3_000 } }).remove;

const CASES: readonly [what: string, cause: Outage, isController: boolean, Break][] = [
  ['a hung disk', 'disk-stalled', false, named('hung disk')],
  ['a hung disk', 'disk-stalled', true, named('hung disk')],
  ['a very slow disk', 'disk-stalled', false, slow],
  ['a failing disk', 'disk-failing', true, named('failing disk')],
  ['a nearly full disk', 'disk-full', true, (scenario, node) => fill(scenario, node, 32 * MIB)],
  ['a full disk', 'disk-full', false, (scenario, node) => fill(scenario, node, 0)],
  ['no links', 'no-quorum', true, named('isolated node')],
  ['no link to the controller', 'cut-off', false, (scenario, node) => cut(scenario, node, controllerOf(scenario))],
];

for (const [what, cause, isController, inject] of CASES)
  test(`a ${isController ? 'controller' : 'leader'} with ${what} is out of service within ${FAILOVER_MS} ms`, (t) => {
    const scenario = new Scenario();
    const node = isController ? controllerOf(scenario) : (controllerOf(scenario) % 3) + 1;
    const others = NODES.filter((other) => other !== node);
    [scenario.partition = id(0)] = scenario.createTopic('led', [[node, ...others]]);
    scenario.append(['before']);
    const undo = inject(scenario, node);
    scenario.wait(FAILOVER_MS);
    t.deepEqual(ready(scenario), others);
    t.deepEqual([...new Set(scenario.node(node).outages)], [cause]);
    t.is(scenario.node(node).gauge(`cluster_node_fault.${cause}`), 1);
    t.like(entryOf(scenario, node), { alive: false });
    t.is(entryOf(scenario, node)?.impaired as string | undefined, cause.startsWith('disk') ? cause : undefined);
    t.false([...scenario.cluster.state.groups.values()].some(({ leader }) => leader === node));
    scenario.append(['during']);

    undo?.();
    scenario.heal();
    t.deepEqual(ready(scenario), NODES);
    t.deepEqual([...new Set(scenario.node(node).outages)], [null]);
    t.is(scenario.node(node).gauge(`cluster_node_fault.${cause}`), 0);
    t.deepEqual(scenario.keys(node), ['before', 'during']);
  });

test('one end of a broken link is fenced, also if pairs of replicas span the link, and returns if the other end dies', (t) => {
  const scenario = new Scenario();
  const [a = 0, b = 0] = NODES.filter((node) => node !== controllerOf(scenario));
  const pairs = scenario.createTopic('pairs', [
    [a, b],
    [b, a],
  ]);
  cut(scenario, a, b);
  scenario.wait(FAILOVER_MS);
  t.like(entryOf(scenario, b), { alive: false, impaired: 'link-broken' });
  t.deepEqual(
    ready(scenario),
    NODES.filter((node) => node !== b),
  );
  t.deepEqual(
    pairs.map((partition) => scenario.cluster.state.groupOf(partition)?.members),
    [[a], [a]] as never,
  );

  scenario.node(a).crash('process');
  scenario.wait(FAILOVER_MS);
  t.deepEqual(
    ready(scenario),
    NODES.filter((node) => node !== a),
  );
  t.notThrows(() => scenario.append(['written']));
});

test('a full node with the only copy of a partition keeps serving it, and hands over the rest', (t) => {
  const scenario = new Scenario();
  const replicated = scenario.partition;
  [scenario.partition = id(0)] = scenario.createTopic('single', [[1]]);
  scenario.append(['only']);
  fill(scenario, 1, 32 * MIB);
  scenario.wait(FAILOVER_MS);
  t.like(entryOf(scenario, 1), { alive: true, impaired: 'disk-full' });
  t.deepEqual(ready(scenario), NODES);
  t.deepEqual(scenario.keys(1), ['only']);
  scenario.partition = replicated;
  scenario.wait(35_000);
  t.not(scenario.leader, 1);
  scenario.append(['elsewhere']);
});

test('when every disk is nearly full, every node stays in service', (t) => {
  const scenario = new Scenario();
  scenario.append(['kept']);
  for (const node of NODES) fill(scenario, node, 32 * MIB);
  scenario.wait(FAILOVER_MS);
  for (const node of NODES) t.like(entryOf(scenario, node), { alive: true, impaired: 'disk-full' });
  t.deepEqual(ready(scenario), NODES);
  t.is(outcomeOf(scenario.ask(scenario.leader, scenario.batch(['more']))), 'DISK_FULL');
  t.deepEqual(scenario.keys(scenario.leader), ['kept']);
});

test('a node whose writes take a second hands over its leaderships and says why, but keeps its clients', (t) => {
  const scenario = new Scenario();
  const node = controllerOf(scenario);
  const rule = scenario.disk(node).faults.add({ operations: ['write', 'sync'], effect: { kind: 'slow', ms: 1_000 } });
  const leads = () => [...scenario.cluster.state.groups.values()].some(({ leader }) => leader === node);
  scenario.wait(15_000);
  t.like(entryOf(scenario, node), { alive: true, impaired: 'disk-slow' });
  t.is(scenario.node(node).gauge('cluster_node_fault.disk-slow'), 1);
  t.deepEqual([leads(), controllerOf(scenario) === node, ready(scenario)], [false, false, NODES]);
  rule.remove();
  scenario.until(leads);
  t.is(entryOf(scenario, node)?.impaired, undefined);
});

test('a node names its hung disk in its status, even if there is no controller to record it', (t) => {
  const scenario = new Scenario();
  const node = controllerOf(scenario);
  const [one = 0, other = 0] = NODES.filter((each) => each !== node);
  scenario.cluster.network.cut(`n${one}`, `n${other}`);
  named('hung disk')(scenario, node);
  scenario.wait(FAILOVER_MS);
  const { cluster } = scenario;
  const operator = cluster.client('operator', scenario.node(node));
  function* describe() {
    const { nodes } = yield* cluster.call(operator, { call: 'describeCluster' });
    t.is(nodes[node - 1]?.impaired, 'disk-stalled');
  }
  t.is(entryOf(scenario, node)?.impaired, undefined);
  scenario.until(cluster.spawn(describe()));
});

test('slow disks change no leader, and a short cut sends no client away', (t) => {
  const scenario = new Scenario();
  const epochs = () => [...scenario.cluster.state.groups.values()].map(({ epoch }) => epoch);
  const before = epochs();
  const rules = NODES.map((node) =>
    scenario.disk(node).faults.add({ operations: ['write', 'sync'], effect: { kind: 'slow', ms: 400 } }),
  );
  for (let count = 0; count < 10; count++) scenario.append(['slow']);
  t.deepEqual(epochs(), before);
  for (const rule of rules) rule.remove();

  scenario.isolate(2);
  scenario.wait(1_400);
  scenario.heal();
  t.false(scenario.logged(/cannot do its job/));
});
