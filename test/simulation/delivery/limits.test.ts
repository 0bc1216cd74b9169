/** The limits of a whole queue, on a standalone node in simulated time. */
import test from 'ava';
import { queueCoordinatorAddress } from '../../../actors/queue-coordinator/contract.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { NO_SLICES, nextDeliveryAt, withDelivery } from '../../../src/core/delivery/rate-window.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { KIB } from '../../../src/model/limits.ts';
import { coordinatorOfScope, type Delivery, type QueueSettings } from '../../../src/model/queues/queue.ts';
import { content, NODE, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';
import { sized } from '../../support/long.ts';
import { seedsUpTo } from '../../support/seeds.ts';

const INDEX_BYTES = 2 * KIB;
const HOUR_MS = 3_600_000;
const named = (key: string, count: number): string[] => Array.from({ length: count }, (_, index) => key + index);

function setUp(settings: Partial<QueueSettings>) {
  const budgets: HeapBudget[] = [];
  const add = (bytesMax?: number) => budgets[budgets.push(new HeapBudget(bytesMax)) - 1] as HeapBudget;
  const node = new QueueNode({
    get indexBudget() {
      return add(INDEX_BYTES);
    },
    get queueBudget() {
      return add();
    },
  });
  const topic = node.createTopic('orders');
  const queue = node.declare('indexed', topic, settings);
  return {
    node,
    topic,
    queue,
    heapBytes: () => budgets.reduce((sum, { bytes }) => sum + bytes, 0),
    alter: (change: Partial<QueueSettings>) => node.call({ call: 'declareQueue', queue, settings: change }),
    fill(key: string, count: number): void {
      for (const values = named(key, count); values.length > 0; )
        node.publish(
          topic,
          values.splice(0, 1_000).map((value) => content(value, key || null)),
        );
    },
    /** Leases all that the limits allow. */
    take(): Delivery[] {
      const all: Delivery[] = [];
      for (let before = -1; before < all.length; all.push(...node.acquire(queue, { waitMs: 300 }))) before = all.length;
      return all;
    },
  };
}

test('concurrencyMax counts leases, also after a power cut, but not retry delays', (t) => {
  const { node, queue, fill, take, alter } = setUp({ concurrencyMax: 3 });
  fill('', 10);
  const held = take();
  t.deepEqual(valuesOf(held), ['0', '1', '2']);
  node.powerCut();
  t.deepEqual(take(), []);
  node.settle(queue, held.slice(0, 1), 'nack', { delayMs: HOUR_MS });
  t.deepEqual(valuesOf(take()), ['3']);
  alter({ concurrencyMax: 1 });
  node.settle(queue, held.slice(1), 'ack');
  t.deepEqual(take(), []);
  t.like(node.acquire(queue, { waitMs: 30_000 }), [{ offset: 3, deliveryCount: 2 }]);
  alter({ concurrencyMax: -1 });
  t.is(take().length, 6);
});

test('rateMax slides, counts retries, and survives a power cut and a change of settings', (t) => {
  const { node, queue, fill, take, alter } = setUp({ rateMax: 3, rateWindowMs: 20_000 });
  fill('', 10);
  const first = node.acquire(queue, { messagesMax: 1 });
  node.settle(queue, first, 'nack');
  node.wait(5_000);
  const second = take();
  t.deepEqual(valuesOf(second), ['0', '1']);
  node.powerCut();
  alter({ leaseMs: HOUR_MS });
  for (const earlier of [first, second])
    t.deepEqual(
      node
        .acquire(queue, { waitMs: 30_000 })
        .map(({ leaseId }) => Math.floor((leaseId - (earlier[0] as Delivery).leaseId) / 10)),
      earlier.map(() => 2_000),
    );
});

test('a rate window stays small, and wastes at most 5% of its rate', (t) => {
  const rate = { rateMax: 1_000, rateWindowMs: 1_000 };
  const times: number[] = [];
  let slices = NO_SLICES;
  for (let wanted = 0; wanted < 20_000; wanted++) {
    const now = Math.max(wanted, times.at(-1) ?? 0, nextDeliveryAt(slices, rate));
    slices = withDelivery(slices, rate, now);
    times.push(now);
  }
  t.true(slices.length <= 21);
  t.true(times.slice(1_000).every((time, index) => time - (times[index] as number) >= 1_000));
  t.true((times.at(-1) as number) <= 21_000);
});

test('the backlog of one key holds back no other, and stays out of the heap', (t) => {
  const { node, queue, fill, take, heapBytes, alter } = setUp({ keyConcurrencyMax: 2, leaseMs: HOUR_MS });
  const count = sized(25_000, 100_000);
  fill('a', count);
  fill('b', 3);
  fill('', 3);
  const held: Delivery[] = [];
  for (let left = 30; left > 0 && held.length < 7; left--) held.push(...take());
  t.deepEqual(valuesOf(held), ['a0', 'a1', 'b0', 'b1', '0', '1', '2']);
  t.true(heapBytes() < 1_000 * KIB);
  node.powerCut();
  t.deepEqual(take(), []);
  node.settle(queue, held.slice(1), 'ack');
  t.deepEqual(valuesOf(take()).sort(), ['a2', 'b2']);
  alter({ keyConcurrencyMax: 3 });
  t.deepEqual(valuesOf(take()), ['a3']);
  t.is(node.call({ call: 'purgeQueue', queue }).count, count - 4);
});

test('the retries of one key do not fill the window', (t) => {
  const { node, queue, fill, take } = setUp({ keyConcurrencyMax: 5, unackedMax: 50 });
  fill('a', 200);
  for (let held = take(); held.length > 0; held = take()) node.settle(queue, held, 'nack', { delayMs: HOUR_MS });
  fill('b', 1);
  t.deepEqual(valuesOf(take()), ['b0']);
  t.like(node.report(queue), { delayed: 10, ready: 190 });
});

test('a new limit per key counts the present leases, and removing it empties the shelves', (t) => {
  const { node, queue, fill, take, alter } = setUp({ unackedMax: 20 });
  fill('a', 100);
  node.acquire(queue, { messagesMax: 2 });
  alter({ keyConcurrencyMax: 3 });
  t.deepEqual(valuesOf(take()), ['a2']);
  alter({ keyConcurrencyMax: -1 });
  t.deepEqual(valuesOf(node.drain(queue)).sort(), named('a', 100).slice(3).sort());
});

test('a queue that trades its limit per key for ordering delivers one message of a key at a time', (t) => {
  const { node, queue, fill, take } = setUp({ keyConcurrencyMax: 2 });
  node.call({ call: 'declareQueue', queue, settings: { keyConcurrencyMax: -1, ordered: 'key' }, reorders: true });
  fill('a', 3);
  t.deepEqual(valuesOf(take()), ['a0']);
});

for (const seed of seedsUpTo(sized(3, 40)))
  test(`each key gets exactly its next messages by priority, seed ${seed}`, (t) => {
    const random = new SeededRandom(seed);
    const keyConcurrencyMax = 1 + random.below(3);
    const { node, topic, queue, take } = setUp({
      keyConcurrencyMax,
      priorityMax: 2,
      unackedMax: 40,
      leaseMs: HOUR_MS,
      deliveriesMax: -1,
    });
    /** The values sort by key, then by urgency and age. */
    const waiting = new Set<string>();
    const held: Delivery[] = [];
    for (let step = 0, serial = 1_000; step < 30 || waiting.size > 0; step++) {
      const added = Array.from({ length: step < 30 ? random.below(12) : 0 }, () => {
        const [key, lane] = ['aabc'.charAt(random.below(4)), random.below(3)];
        return content(`${key}${lane}/${serial++}`, key, { priority: 2 - lane });
      });
      if (added.length > 0) node.publish(topic, added);
      for (const value of valuesOf(added)) waiting.add(value);
      for (const message of held.splice(random.below(held.length || 1))) {
        const action = random.chance(0.2) ? 'nack' : 'ack';
        node.settle(queue, [message], action);
        if (action === 'nack') waiting.add(valuesOf([message]).join());
      }
      if (random.chance(0.04)) node.powerCut();
      t.is(node.report(queue).ready, waiting.size);
      const expected = [...'abc'].flatMap((key) => {
        const ofKey = (values: Iterable<string>) => [...values].filter((value) => value.startsWith(key)).sort();
        return ofKey(waiting).slice(0, keyConcurrencyMax - ofKey(valuesOf(held)).length);
      });
      const taken = take();
      t.deepEqual(valuesOf(taken).sort(), expected);
      held.push(...taken);
      for (const value of expected) waiting.delete(value);
    }
  });

test('a length limit counts the messages that a waiting worker may not take', (t) => {
  for (const limit of ['concurrencyMax', 'keyConcurrencyMax', 'rateMax']) {
    const { node, queue, fill, take } = setUp({
      [limit]: 1,
      rateWindowMs: HOUR_MS,
      lengthMax: 2,
      overflow: 'reject-publish',
    });
    fill('a', 1);
    take();
    node.send(queueCoordinatorAddress(NODE, coordinatorOfScope(queue.name)), {
      type: 'queueRequest',
      ask: { call: 'acquire', queue, owner: 'idle', messagesMax: 100, bytesMax: KIB, waitMs: 30_000 },
    });
    fill('a', 10);
    t.like(node.report(queue), { leased: 1, ready: 2, consumers: 1 }, limit);
  }
});
