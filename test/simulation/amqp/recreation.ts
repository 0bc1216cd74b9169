/** Checks that a consumer never moves on to a new queue of the same name, however late it reaches its coordinator. */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Channel } from './client.ts';

export function* recreatedQueues(run: Run): Task {
  const consumers: Channel[] = [];
  for (let round = 0; !run.stopping; round++) {
    const queue = `recreated-${round}`;
    const [consumer, owner] = [yield* Channel.open(run, 'old consumer'), yield* Channel.open(run, 'recreator')];
    yield* owner.call('queue.declare', { queue });
    if (yield* consumer.call('basic.consume', { queue })) consumers.push(consumer);
    yield* run.cluster.sleep(0, 1_500);
    yield* owner.call('queue.delete', { queue });
    if (yield* owner.call('queue.declare', { queue })) {
      owner.publish('', queue, queue);
      run.mark('amqp: recreated queue');
    }
    yield* owner.call('connection.close');
  }
  for (const consumer of consumers) {
    for (const { body } of consumer.deliveries) run.cluster.violate(`a consumer has moved on to the new queue ${body}`);
    consumer.close();
  }
}
