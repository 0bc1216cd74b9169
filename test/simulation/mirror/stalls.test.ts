/** A mirror whose source has records that it does not send, in simulated time. */
import test from 'ava';
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { SimulatedClient } from '../../../src/testing/simulation/client.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { NATIVE_PORT } from '../../../src/testing/simulation/node.ts';
import { Run } from '../cluster/run.ts';
import { Broker } from '../queues/broker.ts';
import { batchOf } from '../workload.ts';
import { FROM, mirrorCommand, SOURCE, startSource } from './source.ts';
import { transactional } from './workload.ts';

test("a mirror is stalled behind the source's open transaction, until that ends", (t) => {
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
  const run = new Run(cluster);
  const status = () => mirrorCommand(run, 'status', {});
  function* steps(): Task {
    const source = new Broker(run, startSource(run));
    const { id: topic } = yield* source.ensureTopic('held');
    yield* source.ensureTopic('idle');
    yield* mirrorCommand(run, 'create', { from: FROM });
    yield* cluster.sleep(40_000);
    t.like(yield* status(), { state: 'copying', stalledSince: undefined });

    const client = new SimulatedClient({
      ...{ name: SOURCE, clock: cluster.world.clock, heard: () => undefined, broken: cluster.violate },
      address: () => ({ host: SOURCE, port: NATIVE_PORT }),
      network: () => cluster.world.internet.host('source-clients'),
    });
    const before = { producer: -1, epoch: -1 };
    const opening = { call: 'openProducer', transaction: 'tx', timeoutMs: 300_000, before } as const;
    const { producer, epoch } = yield* cluster.call(client, opening);
    const batch = transactional(batchOf(['a'], run.now), producer, epoch);
    const parts = [{ topic, partition: id<PartitionIndex>(0), batch }];
    const transaction = { id: 'tx', joins: true };
    yield* cluster.call(client, { call: 'produce', acks: 'all', timeoutMs: 2_500, transaction, parts });
    const openedAt = run.now;
    yield* cluster.sleep(20_000);
    t.is((yield* status()).state, 'copying');
    yield* cluster.sleep(15_000);
    const stalled = yield* status();
    t.like(stalled, { state: 'stalled', topics: [{ state: 'stalled' }, { state: 'copying' }] });
    t.like(stalled.problems, [
      { cause: 'stalled', topic: 'held', message: "waiting for the end of the source's open transaction at offset 0" },
    ]);
    t.true(Math.abs(Number(stalled.stalledSince) - openedAt) < 2_000);
    t.like(yield* mirrorCommand(run, 'list', {}), [{ state: 'stalled', stalledSince: stalled.stalledSince }]);

    yield* cluster.call(client, {
      call: 'endTransaction',
      transaction: 'tx',
      producer,
      epoch,
      commit: true,
      protocol: 2,
    });
    yield* cluster.sleep(5_000);
    t.like(yield* status(), { state: 'copying', stalledSince: undefined, problemCount: 0, lagRecords: 0 });
  }
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
  cluster.runUntil(cluster.spawn(steps()), 600_000, 'the steps');
  t.deepEqual(cluster.violations, []);
});
