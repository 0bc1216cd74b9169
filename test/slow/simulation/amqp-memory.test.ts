/**
 * Until all nodes can read spilled indexes, a queue that fills the memory of one node holds back its own publishers on all
 * nodes, and can still be emptied.
 */

import test from 'ava';
import { FEATURES } from '../../../src/model/features.ts';
import { HeapBudget } from '../../../src/model/heap-account.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { Channel, lengthOf } from '../../simulation/amqp/client.ts';
import { amqp } from '../../simulation/amqp/workload.ts';
import { Run } from '../../simulation/cluster/run.ts';

const BUDGET_BYTES = 200_000;
const BURST = 200;
const REMEDIES = ['queue.purge', 'queue.purge', 'queue.delete', 'queue.delete'] as const;

test('a queue that crowds its coordinator blocks only its own publishers, until it is purged or deleted', (t) => {
  const { level } = FEATURES.spilling;
  Object.assign(FEATURES.spilling, { level: Number.POSITIVE_INFINITY });
  const { settings = {}, listeners = [] } = amqp;
  const cluster = new SimulatedCluster({
    seed: 1,
    settings,
    listeners,
    adjustInit: (init) => ({ ...init, queueBudget: new HeapBudget(BUDGET_BYTES) }),
  });
  const run = new Run(cluster);

  /** Returns once a burst stays unconfirmed. */
  function* fill(queue: string): Task {
    const publisher = yield* Channel.open(run, 'publisher', 'confirm.select');
    for (let sent = 0; publisher.open; sent += BURST) {
      t.true(sent < BUDGET_BYTES / 4, `${queue} takes messages without limit`);
      for (let left = BURST; left > 0; left--) publisher.publish('', queue, 'job');
      yield* publisher.confirms();
    }
  }

  function* fillEachQueue(): Task {
    while (cluster.problems.length > 0) yield* cluster.sleep(500);
    const admin = yield* Channel.open(run, 'admin', 'confirm.select');
    // Consecutive queues have different coordinators.
    for (const queue of ['other', ...REMEDIES.keys()]) yield* admin.call('queue.declare', { queue: `${queue}` });
    for (const [index, remedy] of REMEDIES.entries()) {
      const queue = `${index}`;
      yield* fill(queue);
      const latecomer = yield* Channel.open(run, 'latecomer', 'confirm.select');
      latecomer.publish('', 'other', 'meanwhile');
      t.deepEqual(yield* latecomer.confirms(), ['meanwhile']);
      t.true(Number(yield* lengthOf(admin, queue)) > BURST);
      t.not(yield* admin.call(remedy, { queue }), null);
      admin.publish('', queue, 'after');
      t.deepEqual(yield* admin.confirms(), ['after']);
      t.is(yield* lengthOf(admin, 'other'), index + 1);
    }
    yield* fill('0');
    Object.assign(FEATURES.spilling, { level });
    admin.publish('', '0', 'upgraded');
    t.deepEqual(yield* admin.confirms(), ['upgraded']);
  }

  cluster.runUntil(cluster.spawn(fillEachQueue()), 240_000, 'the queues to fill and empty');
  t.deepEqual(cluster.violations, []);
});
