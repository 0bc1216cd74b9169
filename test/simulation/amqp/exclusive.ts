/** Checks exclusive consumers and exclusive queues. */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { RECOVERY_MS_MAX, type Run } from '../cluster/run.ts';
import { Channel, lengthOf } from './client.ts';

const NOT_FOUND = 404;

/**
 * Clients compete for an exclusive subscription. A committed ack proves that the subscription lasted from the delivery
 * to the commit, so two such periods of different clients must not overlap.
 */
export function* exclusiveConsumers(run: Run): Task {
  const queue = 'contested';
  const periods: { readonly client: string; readonly from: number; readonly to: number }[] = [];
  function* compete(client: string): Task {
    while (!run.stopping) {
      const channel = yield* Channel.open(run, client, 'tx.select');
      yield* channel.call('queue.declare', { queue, durable: true });
      yield* channel.call('basic.qos', { prefetchCount: 1 });
      yield* channel.call('basic.consume', { queue, exclusive: true });
      for (let rounds = 1 + run.random.below(5); rounds > 0 && channel.open; rounds--) {
        channel.publish('', queue, 'token');
        yield* channel.call('tx.commit');
        const [delivery] = yield* channel.receive();
        if (delivery === undefined) continue;
        const from = run.now;
        yield* run.cluster.sleep(0, 600);
        const to = run.now;
        channel.send('basic.ack', { deliveryTag: delivery.deliveryTag });
        if (yield* channel.call('tx.commit')) periods.push({ client, from, to });
      }
      channel.close();
      yield* run.cluster.sleep(0, 600);
    }
  }
  yield* run.all([compete('rival-1'), compete('rival-2')]);
  periods.sort((a, b) => a.from - b.from);
  for (const [index, { client, from }] of periods.entries())
    run.check(from >= (periods[index - 1]?.to ?? 0), `${client} consumed beside another exclusive consumer`);
  run.mark('amqp: exclusive delivery', periods.length);
}

/** No other connection may use an exclusive queue, and the queue must be deleted once its connection has ended. */
export function* exclusiveQueues(run: Run): Task {
  const queues: string[] = [];
  while (!run.stopping) {
    const queue = `private-${queues.length}`;
    queues.push(queue);
    const owner = yield* Channel.open(run, 'owner');
    yield* owner.call('queue.declare', { queue, exclusive: true });
    yield* run.cluster.sleep(0, 2_000);
    const stranger = yield* Channel.open(run, 'stranger');
    run.check((yield* stranger.call('basic.consume', { queue })) === null, `another connection consumes ${queue}`);
    if (run.random.chance(0.5)) yield* owner.call('connection.close');
    owner.close();
  }
  const deadline = run.now + RECOVERY_MS_MAX;
  for (const queue of queues) {
    yield* run.retry(function* () {
      const channel = yield* Channel.open(run, 'stranger');
      yield* lengthOf(channel, queue);
      channel.close();
      run.check(run.now < deadline, `${queue} outlives its connection`);
      return channel.error === NOT_FOUND || null;
    });
    run.mark('amqp: exclusive queue');
  }
}
