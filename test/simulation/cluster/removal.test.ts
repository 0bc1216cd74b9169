/** The removal of a node that is absent or fails meanwhile, in simulated time. */
import test from 'ava';
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { id, type NodeId, type PartitionIndex } from '../../../src/model/ids.ts';
import { hasLeft } from '../../../src/model/metadata/replicas.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { batchOf } from '../../support/client/world.ts';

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

test('leased, retried, delayed and half messages outlast the removal of half of the nodes', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, nodes: 6 });
  const runUntil = (condition: () => boolean) => cluster.runUntil(condition, 120_000, String(condition));
  const [former, client] = [cluster.nodes.slice(0, 3), cluster.client('program', cluster.nodes[5])];
  const [name, waitMs] = ['owed', 20_000];
  const batch = (value: string) => batchOf([value]);
  function* scenario(): Task {
    const { topic } = yield* cluster.call(client, { call: 'createTopic', name, partitions: 1, settings: {} });
    const place = { topic: topic.id, partition: id<PartitionIndex>(0) };
    const queue = { name, ...place };
    const schedule = (value: string, ms: number) =>
      cluster.call(client, { call: 'schedule', ...place, batch: batch(value), times: [ms], relative: true });
    yield* cluster.call(client, {
      call: 'defineQueue',
      name,
      create: 'native',
      topics: [topic.id],
      settings: { leaseMs: waitMs },
    });
    function* take(): Task<Delivery> {
      const request = {
        call: 'receive',
        name,
        owner: name,
        places: [place],
        messagesMax: 1,
        bytesMax: 1_000,
        waitMs: 1_000,
      } as const;
      for (;;) {
        const message = (yield* cluster.call(client, request)).parts[0]?.messages[0];
        if (message !== undefined) return message;
      }
    }
    for (const value of ['leased', 'retried']) yield* schedule(value, 1);
    yield* take();
    const { offset, leaseId } = yield* take();
    const nack = { first: offset, last: offset, leaseId, action: 'nack', delayMs: waitMs } as const;
    yield* cluster.call(client, { call: 'settle', queue, settlements: [nack] });
    yield* schedule('delayed', waitMs);
    const half = yield* cluster.call(client, { call: 'prepareMessage', ...place, group: name, batch: batch('half') });

    for (const node of former) {
      yield* cluster.call(client, { call: 'changeCluster', change: { kind: 'removeNode', node: node.id } });
      while (cluster.state.nodes.get(node.id)?.state !== 'removed') yield* cluster.sleep(100);
      node.crash('process');
    }
    t.like((yield* cluster.call(client, { call: 'listQueues', name })).queues[0], { ready: 0, leased: 1, delayed: 1 });
    yield* cluster.call(client, { call: 'resolveMessage', ...place, id: half.id, group: name, commit: true });
    const values: string[] = [];
    while (values.length < 4) values.push(String(Buffer.from((yield* take()).value ?? [])));
    t.deepEqual(values.sort(), ['delayed', 'half', 'leased', 'retried']);
  }
  runUntil(() => cluster.problems.length === 0);
  runUntil(cluster.spawn(scenario()));
  t.deepEqual(cluster.violations, []);
});
