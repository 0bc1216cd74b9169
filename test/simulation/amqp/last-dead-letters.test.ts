/** Queues that are deleted while they make dead letters. */
import test from 'ava';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { table } from '../../support/amqp-wire.ts';
import { Run } from '../cluster/run.ts';
import { Channel, contentsOf, lengthOf } from './client.ts';
import { amqp } from './workload.ts';

const BODIES = Array.from({ length: 1_500 }, (_, index) => String(index));
const QUEUES = ['one', 'two'];

test('queue.delete loses none of the dead letters that are on their way', (t) => {
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({ seed: 1, standalone: true, settings, listeners });
  const run = new Run(cluster);
  const node = cluster.pick(cluster.nodes);

  function* discardAndCrash(): Task {
    const channel = yield* Channel.open(run, 'client', 'confirm.select');
    for (const queue of QUEUES) {
      const args = table({
        'x-max-length': 0,
        'x-dead-letter-exchange': '',
        'x-dead-letter-routing-key': `${queue}.dead`,
      });
      yield* channel.call('queue.declare', { queue, durable: true, args });
    }
    for (const queue of QUEUES) {
      yield* channel.call('queue.declare', { queue: `${queue}.dead`, durable: true });
      for (const body of BODIES) channel.publish('', queue, body.padEnd(3_000));
      t.truthy(yield* channel.call('queue.delete', { queue }));
    }
    node.crash('power');
    node.start(2);
    yield* cluster.sleep(5_000);
    for (const queue of QUEUES) t.is((yield* contentsOf(run, `${queue}.dead`)).map(Number).join(), BODIES.join());
    t.is(yield* lengthOf(yield* Channel.open(run, 'client'), 'two'), null);
  }
  cluster.runUntil(cluster.spawn(discardAndCrash()), 60_000, 'the dead letters');
  t.deepEqual(cluster.violations, []);
});
