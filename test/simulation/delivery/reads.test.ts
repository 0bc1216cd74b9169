/** What it costs the coordinators of a shard to follow a topic, and how they share their reads. */

import test from 'ava';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { VHOST_TOPIC_MARK } from '../../../src/model/amqp/mapping.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { content, QueueNode, valuesOf } from '../../support/delivery/queue-node.ts';

const COMMITS = 100;

/** The names of queues whose coordinators differ but share a shard. */
function neighbours(count: number): string[] {
  const names = Array.from({ length: 100 }, (_, index) => `queue-${index}`);
  const byCoordinator = new Map(names.map((name) => [coordinatorOfScope(name), name]));
  return [...byCoordinator].flatMap(([log, name]) => (log % 2 === 0 ? [name] : [])).slice(0, count);
}

function setUp(coordinators: number, partitions: number) {
  const node = new QueueNode();
  const created = node.createTopic('source', { amqpExchange: VHOST_TOPIC_MARK });
  const topic = partitions > 1 ? node.widen('source', partitions) : created;
  const queues = neighbours(coordinators).map((name) => node.declare('indexed', topic, {}, name));
  const publish = (turn: number): void => {
    node.publish(topic, [{ ...content(String(turn)), partition: id<PartitionIndex>(turn % partitions) }]);
    node.wait(2);
  };
  return { node, queues, publish };
}

for (const [coordinators, partitions] of [
  [1, 1],
  [4, 1],
  [4, 6],
] as const)
  test(`a commit costs one reply for ${coordinators} coordinators and ${partitions} partitions, and no request for an end`, (t) => {
    const { node, queues, publish } = setUp(coordinators, partitions);
    for (let turn = 0; turn < partitions; turn++) publish(turn);
    node.received.length = 0;
    for (let turn = 0; turn < COMMITS; turn++) publish(turn);
    const count = (type: string): number => node.received.filter((other) => other === type).length;
    t.deepEqual(['records', 'sharedReadEnded', 'ready', 'found'].map(count), [
      COMMITS,
      (coordinators - 1) * COMMITS,
      0,
      0,
    ]);
    for (const queue of queues) t.is(node.report(queue).ready, partitions + COMMITS);
  });

test('the other coordinators go on at once when the one that reads for them crashes', (t) => {
  const { node, queues, publish } = setUp(3, 2);
  for (const [turn, crashing] of queues.entries()) {
    node.crashCoordinator(crashing);
    publish(turn);
    for (const queue of queues) t.deepEqual(valuesOf(node.drain(queue)), [String(turn)]);
  }
});

const LOG = id<PartitionId>(64);

/** Adds spans of one message at the end of a log, and returns the offsets that the cache still has. */
function cachedAfter(each: (cache: RecordCache, offset: number) => unknown): number[] {
  const cache = new RecordCache(new HeapBudget(MIB));
  const offsets = Array.from({ length: COMMITS }, (_, offset) => offset);
  for (const offset of offsets) {
    const messages = [{ log: LOG, logOffset: offset } as StoredMessage];
    cache.add({ log: LOG, first: offset, next: offset + 1, lost: false, messages, memoryBytes: 2_000 }, true);
    each(cache, offset);
  }
  return offsets.filter((offset) => cache.spanAt(LOG, offset) !== undefined);
}

test('records at the end of a log leave the cache early, unless they are unread or a queue lags', (t) => {
  const passed = cachedAfter((cache, offset) => cache.get(LOG, offset));
  t.true(passed.length < COMMITS / 2);
  t.is(passed.at(-1), COMMITS - 1);
  t.is(cachedAfter(() => {}).length, COMMITS);
  t.is(cachedAfter((cache, offset) => cache.get(LOG, offset) && cache.keepTail()).length, COMMITS);
});

test('a queue delivers records that have left the cache', (t) => {
  const { node, queues, publish } = setUp(1, 3);
  for (let turn = 0; turn < COMMITS; turn++) publish(turn);
  for (const queue of queues)
    t.deepEqual(
      valuesOf(node.drain(queue)),
      Array.from({ length: COMMITS }, (_, turn) => String(turn)),
    );
});
