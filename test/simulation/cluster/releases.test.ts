/** Nodes of other releases. test/external/compatibility/ runs the real ones. */
import { mock } from 'node:test';
import test from 'ava';
import { FORMAT_11, FORMAT_MARKERS, FORMATS_DOCUMENTS } from '../../../src/model/features.ts';
import { ClusterState } from '../../../src/model/metadata/cluster.ts';
import { Scenario } from '../../support/replication/scenario.ts';

/** Restarts the node with handshakes that lack the feature level. */
function restartWithoutLevel(scenario: Scenario, id: number): void {
  const node = scenario.node(id);
  scenario.cluster.network.observe = (from, _shard, _to, frame) => {
    if (from === node.name && frame.includes('"level"')) frame.write('x', frame.indexOf('"level"') + 1);
  };
  node.crash('process');
  scenario.cluster.start(node);
}

test.serial('a cluster writes all format markers once', (t) => {
  const scenario = new Scenario();
  const documents = () => scenario.node(2).metadata?.documents;
  scenario.until(() => documents()?.list(FORMATS_DOCUMENTS).length === FORMAT_MARKERS.length);
  scenario.wait(1_000);
  const version = documents()?.version(FORMATS_DOCUMENTS);
  for (const id of [1, 2, 3]) scenario.node(id).crash('process');
  scenario.heal();
  t.is(documents()?.version(FORMATS_DOCUMENTS), version);
});

test.serial('logged commits wait until every member has raised its folder, also one that is down', (t) => {
  const scenario = new Scenario();
  const isInUse = (id: number) =>
    scenario.node(id).metadata?.documents.get(FORMATS_DOCUMENTS, FORMAT_11.inUse) !== undefined;
  scenario.node(3).crash('process');
  const writes = [{ key: FORMAT_11.requested, json: 'true' }];
  scenario.until(() => scenario.node(2).metadata?.cluster.nodes.get(scenario.node(3).id)?.alive === false);
  scenario.catalog({ type: 'writeDocuments', namespace: FORMATS_DOCUMENTS, writes });
  scenario.wait(10_000);
  t.false([1, 2].some(isInUse));
  scenario.heal();
  scenario.until(() => [1, 2, 3].every(isInUse));
});

test.serial('a peer without a feature level is admitted unless a member is outdated', (t) => {
  const scenario = new Scenario();
  const { cluster } = scenario;
  const refusal = /n3 warn waiting to join.*node 3 last ran a release before 0.6.0.*Stop all nodes/;
  restartWithoutLevel(scenario, 3);
  scenario.until(() => cluster.problems.length === 0);
  t.false(scenario.logged(refusal));

  const outdated = mock.getter(ClusterState.prototype, 'outdatedMembers', () => [3]);
  t.teardown(() => outdated.mock.restore());
  restartWithoutLevel(scenario, 3);
  scenario.until(() => scenario.logged(refusal));
  scenario.wait(5_000);
  t.false(scenario.node(1).metadata?.cluster.nodes.get(scenario.node(3).id)?.alive);
  scenario.append(['a']);

  cluster.network.observe = null;
  scenario.node(3).crash('process');
  scenario.heal();
  t.deepEqual(scenario.keys(3), ['a']);
});
