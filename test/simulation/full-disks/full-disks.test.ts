/** Scripted cases of full disks. The workload `full-disks` tries the same clients after random faults. */
import test, { type ExecutionContext } from 'ava';
import { MIB } from '../../../src/model/limits.ts';
import { RESULT_PARTITIONS } from '../../../src/model/queues/job.ts';
import { SimulatedCluster, type SimulatedClusterOptions, type Task } from '../../../src/testing/simulation/cluster.ts';
import { fillDisks } from '../../../src/testing/simulation/faults.ts';
import { checkFullDisks, partitionUser } from '../../../src/testing/simulation/full-disks.ts';
import { Channel } from '../amqp/client.ts';
import { Run } from '../cluster/run.ts';
import { contentOf, createJobQueue, queue } from '../jobs/jobs.ts';
import { Broker } from '../queues/broker.ts';
import { mqttUser, rocketmqUser } from './users.ts';
import { allUsers, fullDisks, restartOne } from './workload.ts';

function simulate(t: ExecutionContext, options: Partial<SimulatedClusterOptions>, script: (run: Run) => Task): void {
  const settings = { ...fullDisks.settings, ...options.settings };
  const cluster = new SimulatedCluster({ seed: 1, listeners: fullDisks.listeners ?? [], ...options, settings });
  cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster to form');
  cluster.runUntil(cluster.spawn(script(new Run(cluster))), 180_000, 'the script');
  t.deepEqual(cluster.violations, []);
}

for (const standalone of [true, false])
  test(`every protocol consumes and deletes after a restart on full disks, ${standalone ? 'standalone' : 'in a cluster'}`, (t) =>
    simulate(t, { standalone, shards: () => 2 }, function* (run) {
      yield* checkFullDisks(run.cluster, yield* allUsers(run), { disturb: () => restartOne(run) });
    }));

test('reads and deletions go on when followers have no space even for the last batches', (t) =>
  simulate(t, { shards: () => 1 }, function* (run) {
    const users = [yield* partitionUser(run.cluster), yield* mqttUser(run, 1), yield* rocketmqUser(run)];
    yield* checkFullDisks(run.cluster, users, { fill: () => fillDisks(run.cluster, 4 * MIB) });
  }));

test('writers resume once a purge has freed their disks', (t) =>
  simulate(t, { shards: () => 1, settings: { 'disk.freeBytesMin': 16 * MIB } }, function* (run) {
    const { cluster } = run;
    const publisher = yield* Channel.open(run, 'publisher', 'confirm.select');
    yield* publisher.call('queue.declare', { queue: 'backlog', durable: true });
    const publish = function* (): Task<boolean> {
      const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
      for (let count = 0; count < 100; count++) channel.publish('', 'backlog', 'x'.repeat(4_000));
      const { length } = yield* channel.confirms();
      channel.close();
      return length === 100;
    };
    fillDisks(cluster, 24 * MIB);
    while (yield* publish()) yield* cluster.sleep(200);
    const operator = yield* Channel.open(run, 'operator');
    t.truthy(yield* operator.call('queue.purge', { queue: 'backlog' }));
    yield* cluster.sleep(15_000);
    t.true(yield* publish());
  }));

test('the results of jobs stop before the disk has no space at all, and follow later', (t) =>
  simulate(t, { standalone: true, shards: () => 1 }, function* (run) {
    const broker = new Broker(run);
    const { topic, results } = yield* createJobQueue(broker);
    const completed = { name: 'reader', topic: results.id, partition: RESULT_PARTITIONS.completed };
    const countResults = function* (): Task<number> {
      return (yield* broker.call({ call: 'declareQueue', queue: completed })).report.ready;
    };
    const JOBS = 80;
    for (let count = 0; count < JOBS; count++) {
      const messages = [{ ...contentOf({ id: `${count}`, token: `${count}` }), value: new Uint8Array(MIB / 4) }];
      yield* broker.call({ call: 'addJobs', queue, topic: topic.id, messages, delaysMs: [0] });
    }
    yield* run.cluster.sleep(15_000);
    const makeRoom = fillDisks(run.cluster, 16 * MIB);
    yield* run.cluster.sleep(2_500);
    function* work(): Task {
      for (;;) {
        const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: 1, waitMs: 2_000 });
        const settlements = messages.map(
          ({ position, leaseId }) => ({ first: position, last: position, leaseId, action: 'ack' }) as const,
        );
        if (settlements.length > 0) yield* broker.call({ call: 'settle', queue, settlements });
      }
    }
    run.cluster.spawn(work());
    yield* run.cluster.sleep(20_000);
    const stored = yield* countResults();
    t.true(stored > 0 && stored < JOBS, `${stored} results are stored`);
    // The floor is 8 MiB, and the journal may have prepared one more file.
    t.true(run.pickNode().gauge('disk_free_bytes') >= 4 * MIB);
    makeRoom();
    yield* run.cluster.sleep(10_000);
    t.is(yield* countResults(), JOBS);
  }));
