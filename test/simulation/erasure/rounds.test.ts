/** What erasure leaves alone, and what it costs, over minutes of simulated time. */
import test, { type ExecutionContext } from 'ava';
import { partitionFolder } from '../../../src/core/log/format/paths.ts';
import { id, type PartitionId } from '../../../src/model/ids.ts';
import { ERASE_WITHIN_MS_MIN as BOUND_MS } from '../../../src/model/topics/topic.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';

function* setUp(cluster: SimulatedCluster, name: string, retentionMs: number) {
  const broker = new Broker(new Run(cluster));
  const topic = yield* broker.createTopic(name, { eraseWithinMs: BOUND_MS, retentionMs });
  const disk = cluster.world.disk(cluster.nodes[0]?.name ?? '');
  const files = (): string[] => [...disk.backUp().keys()];
  return {
    cluster,
    segments: () =>
      files().filter(
        (path) => path.startsWith(`${partitionFolder(topic.partitions[0] as PartitionId)}/`) && path.endsWith('.log'),
      ),
    files,
    onDisk: (...values: string[]) =>
      values.filter((value) => files().some((path) => Buffer.from(disk.peek(path)).includes(`<${value}>`))),
    send: (...values: string[]) =>
      broker.send(
        values.map((value) => ({ topic: topic.id, key: null, value: Buffer.from(`<${value}>`), headers: [] })),
      ),
    sendDated: (value: string, timestamp: number) =>
      broker.send([{ topic: topic.id, key: null, value: Buffer.from(`<${value}>`), headers: [], timestamp }]),
    *finish(name: string, ...positions: number[]): Task {
      const queue = { name, topic: topic.id, partition: id<never>(0) };
      yield* broker.call({ call: 'declareQueue', queue });
      if (positions.length > 0) yield* broker.call({ call: 'removeMessages', queue, positions });
    },
  };
}

type Fixture = ReturnType<typeof setUp> extends Task<infer Value> ? Value : never;

function simulated(
  title: string,
  steps: (t: ExecutionContext, fixture: Fixture) => Task,
  name = 'topic',
  retentionMs = -1,
): void {
  test.serial(title, (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true });
    function* run(): Task {
      yield* steps(t, yield* setUp(cluster, name, retentionMs));
    }
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    cluster.runUntil(cluster.spawn(run()), 20 * BOUND_MS, 'the steps');
    t.deepEqual(cluster.violations, []);
  });
}

simulated('a record stays while no queue consumes it, and until every queue has finished it', function* (t, fixture) {
  const { cluster, send, finish, onDisk } = fixture;
  yield* send('a', 'b', 'c');
  yield* cluster.sleep(BOUND_MS);
  t.deepEqual(onDisk('a', 'b', 'c'), ['a', 'b', 'c']);
  yield* finish('slow', 1);
  yield* finish('fast', 0, 1, 2);
  yield* cluster.sleep(BOUND_MS);
  t.deepEqual(onDisk('a', 'b', 'c'), ['a', 'c']);
  yield* finish('slow', 0, 2);
  yield* cluster.sleep(BOUND_MS);
  t.deepEqual([onDisk('a', 'b', 'c'), fixture.segments()], [[], []]);
});

simulated('small segments are merged, and an idle topic changes no file', function* (t, fixture) {
  const { cluster, send, finish, onDisk, segments, files } = fixture;
  const kept = Array.from({ length: 24 }, (_, round) => `kept ${round}`);
  for (const [round, value] of kept.entries()) {
    yield* send(value, 'finished');
    yield* finish('queue', 2 * round + 1);
    yield* cluster.sleep(10_000);
  }
  yield* cluster.sleep(BOUND_MS);
  t.deepEqual(onDisk('finished', ...kept), kept);
  t.true(segments().length <= 8, segments().join());
  const before = files();
  yield* cluster.sleep(2 * BOUND_MS);
  t.deepEqual(files(), before);
});

simulated(
  'a dead letter leaves only when its built-in queue has finished it, whatever its age and other queues',
  function* (t, { cluster, send, finish, onDisk }) {
    yield* send('expired', 'resolved');
    yield* finish('other', 0);
    yield* finish('topic.dlq', 1);
    yield* cluster.sleep(BOUND_MS);
    t.deepEqual(onDisk('expired', 'resolved'), ['expired']);
    yield* send('old');
    yield* cluster.sleep(1.5 * BOUND_MS);
    yield* send('young');
    yield* cluster.sleep(1.5 * BOUND_MS);
    t.deepEqual(onDisk('expired', 'old', 'young'), ['expired', 'old', 'young']);
    yield* finish('topic.dlq', 0);
    yield* cluster.sleep(BOUND_MS);
    t.deepEqual(onDisk('expired', 'old', 'young'), ['old', 'young']);
  },
  'topic.dlq',
  2 * BOUND_MS,
);

simulated(
  'a record with an old timestamp expires by the time of its append',
  function* (t, { cluster, send, sendDated, onDisk }) {
    yield* send('first');
    yield* cluster.sleep(1.5 * BOUND_MS);
    yield* sendDated('late', cluster.world.clock.now() - 60 * BOUND_MS);
    yield* cluster.sleep(1.9 * BOUND_MS);
    t.deepEqual(onDisk('late'), ['late']);
    yield* cluster.sleep(1.1 * BOUND_MS);
    t.deepEqual(onDisk('first', 'late'), []);
  },
  'topic',
  2 * BOUND_MS,
);
