/** A queue is placed beside the connection that declares it, so that its acks stay on one shard. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Run } from '../cluster/run.ts';
import { Channel } from './client.ts';
import { amqp } from './workload.ts';

const QUEUES = 80;

test('most consumers that declare their queue acknowledge without a message between shards', (t) => {
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 4, settings, listeners });
  const run = new Run(cluster);
  const node = cluster.pick(cluster.nodes);
  let local = 0;
  function* measure(): Task {
    for (let index = 0; index < QUEUES; index++) {
      const queue = `queue-${index}`;
      const consumer = yield* Channel.open(run, queue);
      yield* consumer.call('queue.declare', { queue, durable: true });
      yield* consumer.call('basic.consume', { queue });
      consumer.publish('', queue, 'on');
      t.is((yield* consumer.receive()).length, 1);
      yield* cluster.sleep(100);
      const before = node.total('shard_messages');
      consumer.send('basic.ack', { deliveryTag: 1 });
      yield* cluster.sleep(10);
      if (node.total('shard_messages') === before) local++;
    }
  }
  cluster.runUntil(cluster.spawn(measure()), 120_000, 'the consumers');
  t.deepEqual(cluster.violations, []);
  t.true(local > QUEUES / 2, `${local} of ${QUEUES}, where chance gives a quarter`);
});
