/**
 * Declares, binds and unbinds a queue around mandatory publishes, all on one channel. Checks that only the message
 * between the bind and the unbind reaches the queue, and that the others are returned before their confirms.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { Run } from '../cluster/run.ts';
import { Channel, contentsOf } from './client.ts';

const exchange = 'amq.direct';

export function* bindings(run: Run): Task {
  const rounds = new Map<string, string[]>();
  for (let number = 1; !run.stopping; number++) {
    const queue = `bound-${number}`;
    const binding = { queue, exchange, routingKey: queue };
    const channel = yield* Channel.open(run, 'binder', 'confirm.select');
    if ((yield* channel.call('queue.declare', { queue, durable: true })) === null) continue;
    channel.publish(exchange, queue, 'before');
    yield* channel.call('queue.bind', binding);
    channel.publish(exchange, queue, 'bound');
    yield* channel.call('queue.unbind', binding);
    channel.publish(exchange, queue, 'after');
    const confirmed = yield* channel.confirms();
    for (const body of confirmed)
      run.check(channel.returned.has(body) === (body !== 'bound'), `${queue}: wrong return of the message "${body}"`);
    rounds.set(queue, confirmed);
    channel.close();
    yield* run.cluster.sleep(0, 800);
  }
  for (const [queue, confirmed] of rounds) {
    const contents = yield* contentsOf(run, queue);
    for (const body of confirmed)
      run.check(contents.includes(body) === (body === 'bound'), `${queue} holds [${contents}] after "${body}"`);
    run.mark('amqp: message around a binding', confirmed.length);
  }
}
