/** The start position of an indexed queue, which nodes of 0.2.0 cannot honour. */
import test from 'ava';
import { FEATURES } from '../../../src/model/features.ts';
import { WHOLE_BACKLOG } from '../../../src/model/named-queue.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { connected } from '../../support/client/world.ts';
import { Run } from './run.ts';

const settings = { priorityMax: 9 };

test('beside an earlier release, a start position is refused unless the queue already has the topic', (t) => {
  const { level } = FEATURES.indexedStart;
  Object.assign(FEATURES.indexedStart, { level: Number.POSITIVE_INFINITY });
  const cluster = new SimulatedCluster({ seed: 1 });
  function* declareQueues(): Task {
    while (cluster.problems.length > 0) yield* cluster.sleep(500);
    const run = new Run(cluster);
    const [one, other] = [yield* run.createTopic('one'), yield* run.createTopic('other')];
    const client = cluster.client('admin');
    const plain = { call: 'defineQueue', name: 'urgent', create: 'native', topics: [one.id], settings } as const;
    const early = { ...plain, from: WHOLE_BACKLOG };
    function* isRefused(request: typeof early): Task {
      let outcome: unknown;
      client.call(request, 10_000, (given) => {
        outcome = given;
      });
      while (outcome === undefined) yield* cluster.sleep(50);
      t.like(outcome, { reply: { fault: { code: 'UNSUPPORTED_VERSION' } } });
    }
    yield* isRefused(early);
    t.deepEqual((yield* cluster.call(client, { call: 'queueDefinitions' })).definitions, []);
    for (const request of [plain, early, { ...early, name: 'unindexed', settings: {} }])
      yield* cluster.call(client, request);
    yield* isRefused({ ...early, topics: [other.id] });
    Object.assign(FEATURES.indexedStart, { level });
    yield* cluster.call(client, { ...early, topics: [other.id] });
  }
  cluster.runUntil(cluster.spawn(declareQueues()), 120_000, 'the declarations');
  t.deepEqual(cluster.violations, []);
});

test('the client does not send a start position to a node that would ignore it', async (t) => {
  const { node, clock, client } = await connected();
  node.createTopic('one', 1);
  node.fate = ({ call }) => (call === 'listQueues' ? { call, queues: [] } : undefined);
  for (const from of ['begin', { timestamp: 5 }] as const)
    await t.throwsAsync(clock.until(client.admin().queues.declare('urgent', { topics: 'one', settings, from })), {
      code: 'UNSUPPORTED_VERSION',
    });
});
