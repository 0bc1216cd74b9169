/** A crash between the confirm of a message and the commit of the binding change that it met. Random faults rarely hit that. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { Run } from '../cluster/run.ts';
import { Channel, contentsOf } from './client.ts';
import { amqp } from './workload.ts';

const BINDING = { queue: 'jobs', exchange: 'amq.fanout' };

for (const change of ['queue.bind', 'queue.unbind'] as const)
  test(`a message that is confirmed during a ${change} is either returned or in the queue after a crash`, (t) => {
    const { settings = {}, listeners = [] } = amqp;
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners });
    const run = new Run(cluster);
    const node = cluster.pick(cluster.nodes);
    // With one shard, the publisher uses the coordinator that owns the topology.
    node.crash('process');
    node.start(1);

    function* publishAndCrash(): Task {
      const admin = yield* Channel.open(run, 'admin');
      const publisher = yield* Channel.open(run, 'publisher', 'confirm.select');
      yield* admin.call('queue.declare', { queue: 'jobs', durable: true });
      if (change === 'queue.unbind') yield* admin.call('queue.bind', BINDING);
      publisher.publish('', 'jobs', 'first');
      yield* publisher.confirms();
      yield* cluster.sleep(500);
      const undo = startFault(cluster, 'slow disk', node);
      publisher.publish(BINDING.exchange, '', 'job');
      yield* cluster.sleep(100);
      admin.send(change, BINDING);
      t.deepEqual(yield* publisher.confirms(), ['job']);
      undo?.();
      node.crash('power');
      node.start(1);
      t.not((yield* contentsOf(run, 'jobs')).includes('job'), publisher.returned.has('job'));
    }
    cluster.runUntil(cluster.spawn(publishAndCrash()), 60_000, 'the publish');
    t.deepEqual(cluster.violations, []);
  });
