/** The compaction of the metadata log in a simulated cluster. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { KIB } from '../../../src/model/limits.ts';
import { Scenario } from '../../support/replication/scenario.ts';

test('a node that is slightly behind needs no snapshot when the controller compacts its log', (t) => {
  const scenario = new Scenario();
  const slow = scenario.cluster.state.info.controller === 3 ? 1 : 3;
  scenario.disk(slow).faults.add({ operations: ['write'], effect: { kind: 'slow', ms: 50 } });
  const before = scenario.node(slow).metadata?.cluster;
  const writes = [{ key: 'large', json: '0'.repeat(300 * KIB) }];
  const request = { type: 'writeDocuments', request: 0, namespace: 'plugin-state/test', writes } as const;
  const controller = scenario.node(scenario.cluster.state.info.controller ?? 0);
  let written = 0;
  for (let count = 0; count < 16; count++) controller.ask(catalogAddress(controller.id), request, () => written++);
  scenario.until(() => written === 16);
  scenario.wait(2_000);
  t.true(scenario.disk(controller.id).peek('metadata.log').length < 16 * 300 * KIB, 'the log was compacted');
  t.true(scenario.node(slow).metadata?.cluster === before, 'a snapshot replaces this object');
});
