/** Shared-memory counters: totals across shards, and their values after a shard is replaced. */
import test from 'ava';
import { nodeCounters } from '../../../../actors/counters.ts';
import type { Context } from '../../../../runtime/actor.ts';
import {
  CounterBoard,
  createCounterMemory,
  kernelCounters,
  ShardCounters,
} from '../../../../runtime/kernel/counters.ts';
import { AssertionError } from '../../../../src/base/assert.ts';

/** More than fit in one cache line. */
const definitions = [...kernelCounters, ...nodeCounters];

test('sums each counter across shards', (t) => {
  const memory = createCounterMemory(definitions, 3);
  const shards = [0, 1, 2].map((shard) => new ShardCounters(definitions, memory, shard));
  const board = new CounterBoard(definitions, memory, 3);
  definitions.forEach(({ name }, index) => {
    shards.forEach((counters, shard) => {
      counters.add(name, 10 ** shard * (index + 1));
    });
  });
  definitions.forEach(({ name }, index) => {
    t.is(board.total(name), 111 * (index + 1));
  });
  const [first, , last] = board.values('packs');
  shards[1]?.set('packs', 5.5);
  t.deepEqual(board.values('packs'), [first, 5.5, last]);
  t.like(
    board.all().find(({ name }) => name === 'packs'),
    { kind: 'gauge', values: [first, 5.5, last] },
  );
});

test('counters outlive their shard, gauges do not', (t) => {
  const memory = createCounterMemory(definitions, 1);
  const first = new ShardCounters(definitions, memory, 0);
  first.add('requests', 4);
  first.set('packs', 4);
  new ShardCounters(definitions, memory, 0).add('requests', 1);
  const board = new CounterBoard(definitions, memory, 1);
  t.deepEqual([board.total('requests'), board.total('packs')], [5, 0]);
});

test('an unknown counter name does not compile, and an unknown or duplicate one throws', (t) => {
  const memory = createCounterMemory(definitions, 1);
  const counters = new ShardCounters(definitions, memory, 0);
  // @ts-expect-error
  t.throws(() => counters.add('other', 1), { instanceOf: AssertionError });
  // @ts-expect-error
  t.throws(() => counters.set('__proto__', 1), { instanceOf: AssertionError });
  // @ts-expect-error
  t.throws(() => new CounterBoard(definitions, memory, 1).total('other'), { instanceOf: AssertionError });
  const [one] = kernelCounters;
  t.throws(() => new ShardCounters([one, one], memory, 0), { instanceOf: AssertionError });
});

test("the compiler checks an actor's counter names, their labels and their kinds", (t) => {
  const report = (context: Context): void => {
    context.count('connections_accepted.kafka', 1);
    context.gauge('connections.kafka', 1);
    // @ts-expect-error: no counter has this name.
    context.count('request', 1);
    // @ts-expect-error: no listener has this name.
    context.count('connections_accepted.stomp', 1);
    // @ts-expect-error: only a gauge can be set.
    context.gauge('connections_accepted.kafka', 1);
  };
  t.truthy(report);
});
