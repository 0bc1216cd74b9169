/** The rebalance that follows a node's joining, in simulated time. */
import test from 'ava';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import type { Request } from '../../../src/requests/request.ts';
import { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Scenario } from '../../support/replication/scenario.ts';

const ENABLE: Request = {
  call: 'alterSettings',
  changes: [{ key: 'cluster.autoRebalance', value: 'true' }],
  validateOnly: false,
};

const throttle = (send: number): Request => ({ call: 'changeCluster', change: { kind: 'throttle', send } });

/** Three nodes of equal size, of which the first leads twelve partitions with one record each. */
function unbalanced() {
  const scenario = new Scenario({}, 1, { shards: () => 2 });
  const { cluster } = scenario;
  const partitions = [scenario.partition, ...scenario.createTopic('more', Array(11).fill([1, 2, 3]))];
  const forEach = <T>(step: () => T): T[] =>
    partitions.map((partition) => {
      scenario.partition = partition;
      return step();
    });
  forEach(() => scenario.append(['kept']));
  return {
    scenario,
    cluster,
    partitions,
    keys: () => forEach(() => scenario.keys(scenario.leader)),
    replicasOn: (node: number) =>
      forEach(() => scenario.placement.group.members)
        .flat()
        .filter((member) => member === node).length,
    call: (request: Request) => scenario.until(cluster.spawn(cluster.call(cluster.client('operator'), request))),
    join() {
      const { world, network, violate } = cluster;
      const membership = { network, seeds: ['n1', 'n2', 'n3', 'n4'], rack: '' };
      const node = new SimulatedNode('n4', { world, membership, settings: {}, listeners: [], violate });
      (cluster.nodes as SimulatedNode[]).push(node);
      scenario.heal();
    },
  };
}

test('a new node gets its share at the throttled rate, although controllers fail before and during the moves', (t) => {
  const { scenario, cluster, keys, replicasOn, call, join } = unbalanced();
  const failOver = (downMs: number): void => {
    const controller = scenario.node(cluster.state.info.controller as number);
    controller.crash('power');
    scenario.until(() => cluster.state.info.controller !== controller.id);
    scenario.wait(downMs);
    cluster.start(controller);
  };
  call(ENABLE);
  call(throttle(0));
  join();
  failOver(12_000);
  t.is(cluster.state.moving.size, 0, 'nothing moves while a node is down');
  scenario.until(() => cluster.state.moving.size > 0);
  scenario.wait(3_000);
  t.is(replicasOn(4), 0);
  failOver(0);
  call(throttle(-1));
  scenario.heal();
  t.deepEqual([1, 2, 3, 4].map(replicasOn), [9, 9, 9, 9]);
  t.deepEqual(keys(), Array(12).fill(['kept']));
});

test('nothing moves until the setting is on, and a new disk does not undo a later manual move', (t) => {
  const { scenario, cluster, partitions, replicasOn, call, join } = unbalanced();
  join();
  scenario.wait(12_000);
  t.deepEqual([replicasOn(4), cluster.state.moving.size], [0, 0]);
  call(ENABLE);
  scenario.until(() => replicasOn(4) === 9 && cluster.problems.length === 0);
  scenario.partition = partitions.find((one) => cluster.state.groupOf(one)?.members.includes(id(4))) as PartitionId;
  scenario.move(1, 2, 3);
  scenario.node(4).crash('power');
  scenario.node(4).wipe();
  scenario.heal();
  scenario.wait(12_000);
  t.deepEqual([replicasOn(4), cluster.state.moving.size], [8, 0]);
});
