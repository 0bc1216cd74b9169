/** Clients of healthy nodes must not wait for a coordinator whose node has been fenced. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { Channel } from '../amqp/client.ts';
import { amqp } from '../amqp/workload.ts';
import { Run } from './run.ts';

const FAILOVER_MS = 4_000;

test('an AMQP publish is answered, or its connection ends, soon after any disk hangs', (t) => {
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({ seed: 1, settings, listeners });
  const run = new Run(cluster);
  const waits: number[] = [];

  function* publish(channel: Channel): Task {
    const start = run.now;
    channel.publish('', 'jobs', 'job');
    yield* channel.confirms();
    waits.push(run.now - start);
    channel.close();
  }

  function* hangEachDisk(): Task {
    for (const node of cluster.nodes) {
      while (cluster.problems.length > 0) yield* cluster.sleep(500);
      const channels: Channel[] = [];
      while (channels.length < 4) {
        const channel = yield* Channel.open(run, 'publisher', 'confirm.select');
        if (yield* channel.call('queue.declare', { queue: 'jobs', durable: true })) channels.push(channel);
      }
      const undo = startFault(cluster, 'hung disk', node);
      for (const channel of channels) cluster.spawn(publish(channel));
      yield* cluster.sleep(6_000);
      undo?.();
    }
  }

  cluster.runUntil(cluster.spawn(hangEachDisk()), 120_000, 'the publishes');
  t.deepEqual(cluster.violations, []);
  t.is(waits.length, 12);
  t.deepEqual(
    waits.filter((ms) => ms > FAILOVER_MS),
    [],
  );
});
