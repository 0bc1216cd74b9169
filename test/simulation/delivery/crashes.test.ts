/** A message that crashes its consumer must not take the rest of its batch with it. Simulated time. */
import test from 'ava';
import type { QueueSettings } from '../../../src/model/queues/queue.ts';
import { QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';

const LEASE_MS = 5_000;
const VALUES = ['a', 'b', 'poison', 'c', 'd'];

function setUp(kind: 'partition' | 'indexed', settings: Partial<QueueSettings> = {}) {
  const node = new QueueNode();
  const topic = node.createTopic('orders');
  const queue = node.declare(kind, topic, { deliveriesMax: 3, leaseMs: LEASE_MS, ...settings });
  node.publish(topic, VALUES);
  const take = (owner: string, takesRuns = false) => node.acquire(queue, { owner, takesRuns, waitMs: 200 });
  const crash = (): void => {
    take('crashing');
    node.wait(LEASE_MS);
  };
  return { node, topic, queue, take, crash };
}

for (const [kind, ordered] of [
  ['partition', 'none'],
  ['partition', 'all'],
  ['indexed', 'none'],
] as const)
  test(`only the message that crashes a prefetching consumer is given up: ${kind} queue, ordered ${ordered}`, (t) => {
    const { node, queue, take } = setUp(kind, { ordered });
    const handled: string[] = [];
    for (let round = 0; round < 10; round++) {
      const held = [...take('worker', true), ...take('worker', true)];
      if (!valuesOf(held).includes('poison')) {
        handled.push(...valuesOf(held));
        if (held.length > 0) node.settle(queue, held, 'ack');
        continue;
      }
      if (round === 1) node.powerCut();
      node.wait(2 * LEASE_MS);
    }
    t.deepEqual(handled, ['a', 'b', 'c', 'd']);
    t.like(node.report(queue), { ready: 0, leased: 0 });
  });

test('a consumer with a prefetch and no timed leases, as in AMQP, loses only one message', (t) => {
  const { node, queue, take } = setUp('indexed');
  for (let crashes = 0; crashes < 3; crashes++) {
    node.acquire(queue, { leaseMs: 0, waitMs: 200 });
    node.wait(500);
    t.is(node.report(queue).leased, crashes < 2 ? VALUES.length : 1);
    node.disconnect();
    node.wait(500);
  }
  t.like(node.report(queue), { ready: VALUES.length - 1, totals: { dropped: 1 } });
  t.deepEqual(valuesOf(take('next')), ['b']);
});

test('in a queue that would discard a suspect, a consumer holds it alone, so a second bad message cannot end it', (t) => {
  const { node, topic, queue, take, crash } = setUp('indexed');
  crash();
  crash();
  node.publish(topic, ['new', 'newer']);
  const suspect = take('one');
  t.deepEqual([suspect, take('one')].map(valuesOf), [['a'], []]);
  node.settle(queue, suspect, 'ack');
  const others = ['two', 'three', 'four', 'five'].map((owner) => take(owner));
  const fresh = take('one');
  t.deepEqual(valuesOf(fresh), ['new', 'newer']);
  node.settle(queue, others[0] ?? [], 'release');
  t.deepEqual(valuesOf(take('one')), []);
  node.settle(queue, fresh, 'ack');
  t.deepEqual(valuesOf(take('one')), ['b']);
});

test('in a queue with dead letters, a suspect is alone for ten seconds for each lease that it has lost', (t) => {
  const { node, topic, queue, crash } = setUp('partition', { deadLetterTopic: 'work.dlq' });
  const take = (owner: string, waitMs = 200) => valuesOf(node.acquire(queue, { owner, waitMs, leaseMs: 3_600_000 }));
  crash();
  crash();
  node.publish(topic, ['new']);
  t.deepEqual([take('one'), take('other'), take('one', 19_000), take('one', 2_000)], [['a'], ['b'], [], ['poison']]);
});

test('a suspect that a RocketMQ consumer has put off does not hold up the next', (t) => {
  const { node, queue, take, crash } = setUp('partition', { deadLetterTopic: 'work.dlq' });
  crash();
  crash();
  node.settle(queue, take('one'), 'extend', { delayMs: 3_600_000, renewId: true });
  t.deepEqual(valuesOf(take('one')), ['b']);
});

test('messages that a consumer has returned itself still come in batches', (t) => {
  const { node, queue, take } = setUp('partition');
  for (let attempt = 0; attempt < 2; attempt++) node.settle(queue, take('one'), 'nack', { delayMs: 0 });
  t.deepEqual(valuesOf(take('one')), VALUES);
});
