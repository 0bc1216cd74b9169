/** The limits of a rehearsal in time and disk space, on one simulated node. */
import { randomBytes } from 'node:crypto';
import test from 'ava';
import type { DiskSpace } from '../../../runtime/ports.ts';
import { MIB } from '../../../src/model/limits.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { FROM, mirrorCommand, startSource } from './source.ts';

function* wait<T>(begin: (done: (value: T) => void) => void): Task<T> {
  const values: T[] = [];
  yield (resume) => begin((value) => void (values.push(value) && resume()));
  return values[0] as T;
}

test('a rehearsal is refused without room for the duplicates, and becomes a problem after an hour', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
  const run = new Run(cluster);
  const status = () => mirrorCommand(run, 'status', {});
  function* steps(): Task {
    const primary = startSource(run);
    const source = new Broker(run, primary);
    const { id: topic } = yield* source.ensureTopic('orders');
    for (let sent = 0; sent < 8; sent++)
      yield* source.send([{ topic, key: null, value: randomBytes(MIB / 2), headers: [] }]);
    yield* mirrorCommand(run, 'create', { from: FROM });
    yield* cluster.sleep(5_000);
    primary.crash('power');

    const node = cluster.nodes[0] as SimulatedNode;
    const disk = cluster.world.disk(node.name);
    const { freeBytes, totalBytes } = yield* wait<DiskSpace>((done) =>
      disk.space((_, space) => done(space as DiskSpace)),
    );
    disk.resize(totalBytes - freeBytes + (node.inits[0]?.freeBytesMin ?? 0) + 2 * MIB);
    const ask = { call: 'mirror', action: 'promote', name: 'old', options: '{"trial":true}' } as const;
    const outcome = yield* wait((done) => cluster.client('operator').call(ask, 10_000, done));
    t.regex(JSON.stringify(outcome), /a second copy of the topics needs 4/);
    t.is((yield* status()).rehearsal, undefined);

    disk.resize(totalBytes);
    yield* cluster.sleep(5_000);
    yield* mirrorCommand(run, 'promote', { trial: true });
    node.crash('process');
    yield* cluster.sleep(3_500_000);
    cluster.start(node);
    t.like(yield* status(), { state: 'rehearsing', problemCount: 0 });
    yield* cluster.sleep(100_000);
    const { problems, rehearsal } = yield* status();
    t.like(problems, [{ cause: 'rehearsal' }]);
    t.true(Number(rehearsal?.copyAgeSeconds) > 3_600);
  }
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node to start');
  cluster.runUntil(cluster.spawn(steps()), 4_000_000, 'the steps');
  t.deepEqual(cluster.violations, []);
});

test('after a crash at any moment of its beginning, a rehearsal runs or the mirror copies again', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
  const run = new Run(cluster);
  const outcomes = new Set<string>();
  function* steps(): Task {
    const source = new Broker(run, startSource(run));
    const topic = yield* source.ensureTopic('orders');
    yield* source.publish(topic, 3, { deliverAt: run.now + 86_400_000 });
    yield* mirrorCommand(run, 'create', { from: FROM });
    const node = cluster.nodes[0] as SimulatedNode;
    for (let afterMs = 5; afterMs < 3_000; afterMs = Math.ceil(1.6 * afterMs)) {
      yield* cluster.sleep(5_000);
      const ask = { call: 'mirror', action: 'promote', name: 'old', options: '{"trial":true}' } as const;
      cluster.client('operator').call(ask, 10_000, () => {});
      yield* cluster.sleep(afterMs);
      node.crash('process');
      cluster.start(node);
      yield* cluster.sleep(10_000);
      const { state, topics } = yield* mirrorCommand(run, 'status', {});
      outcomes.add(`${state}, with its topic ${topics[0]?.state}`);
      if (state === 'rehearsing') yield* mirrorCommand(run, 'resume', {});
    }
  }
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node to start');
  cluster.runUntil(cluster.spawn(steps()), 4_000_000, 'the steps');
  t.deepEqual([...outcomes], ['copying, with its topic copying', 'rehearsing, with its topic promoted']);
  t.deepEqual(cluster.violations, []);
});
