/** A mirror whose source loses the end of an `interval` topic in a power failure, in simulated time. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { FROM, mirrorCommand, startSource } from './source.ts';

test('a mirror copies only the flushed records, so it goes on after a power failure of its source', (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
  const run = new Run(cluster);
  const status = () => mirrorCommand(run, 'status', {});
  function* steps(): Task {
    const node = startSource(run);
    const source = new Broker(run, node);
    const topic = yield* source.ensureTopic('metrics', { durability: 'interval', flushIntervalMs: 20_000 });
    yield* mirrorCommand(run, 'create', { from: FROM });
    yield* source.publish(topic, 3);
    yield* cluster.sleep(25_000);
    t.like(yield* status(), { state: 'copying', lagRecords: 0 });

    for (let cuts = 0; cuts < 5; cuts++) {
      yield* source.publish(topic, 2);
      yield* cluster.sleep(3_000);
      t.true(Number((yield* status()).lagRecords) > 0);
      node.crash('power');
      cluster.start(node);
      yield* cluster.sleep(10_000);
      yield* source.publish(topic, 1);
      yield* cluster.sleep(25_000);
      t.like(yield* status(), { state: 'copying', problemCount: 0, lagRecords: 0 });
    }
    t.like(yield* mirrorCommand(run, 'verify', {}), { equal: true });
  }
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
  cluster.runUntil(cluster.spawn(steps()), 600_000, 'the steps');
  t.deepEqual(cluster.violations, []);
});
