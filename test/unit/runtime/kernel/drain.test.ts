/** The phases of a graceful shutdown. */
import test from 'ava';
import type { Context, Message } from '../../../../runtime/actor.ts';
import { address, kind, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Any = Message & Record<string, unknown>;

function stopping() {
  const events: string[] = [];
  const contexts: Context[] = [];
  const patient = (name: string, ms: number) =>
    kind(
      (message, context) => {
        events.push(`${name} ${message.type}`);
        if (message.type === 'drain') context.after(ms, { type: 'done' });
        if (message.type === 'done') context.stop();
        if (message.type === 'boom') throw new Error('boom');
      },
      { begins: 'demand' },
      (context) => contexts.push(context),
    );
  const world = new World({
    front: { ...patient('front', 10), stops: 1, begins: 'start', keys: () => ['0'] },
    store: { ...patient('store', 20), stops: 5 },
    helper: { ...patient('helper', 0), begins: 'start', keys: () => ['0'] },
  });
  const send = (name: string, type: string): void => {
    contexts[0]?.send(address<Any>(name), { type });
  };
  return { world, events, send, shard: world.shards.shard(0) };
}

test('a phase drains only its own kinds and waits for them', (t) => {
  const { world, events, send, shard } = stopping();
  send('store/0', 'hello');
  world.clock.settle();
  t.deepEqual(shard.phases, [1, 5]);
  const done: string[][] = [];
  shard.drain(1, 1_000, (left) => done.push(left));
  world.clock.advance(9);
  t.deepEqual(done, []);
  world.clock.advance(1);
  t.deepEqual(done, [[]]);
  t.deepEqual(events, ['store hello', 'front drain', 'front done']);
  t.deepEqual(world.alive(), ['helper/0', 'store/0']);
  shard.drain(5, 1_000, (left) => done.push(left));
  world.clock.advance(20);
  shard.stop(1_000, (left) => done.push(left));
  world.clock.settle();
  t.deepEqual(done, [[], [], []]);
  t.deepEqual(world.alive(), []);
});

test('an actor that misses the deadline is reported and terminated', (t) => {
  const { world, send, shard } = stopping();
  send('store/0', 'hello');
  world.clock.settle();
  const done: string[][] = [];
  shard.drain(5, 15, (left) => done.push(left));
  world.clock.advance(15);
  t.deepEqual(done, [['store/0']]);
  t.deepEqual(world.alive(), ['front/0', 'helper/0']);
});

test('no actor starts or restarts after its shutdown phase has begun', (t) => {
  const { world, events, send, shard } = stopping();
  send('store/0', 'boom');
  world.clock.settle();
  t.true(world.alive().includes('store/0 (resting)'));
  const done: string[][] = [];
  shard.drain(5, 1_000, (left) => done.push(left));
  // The key selects the shard, so this is another actor on the same one.
  send('store/00', 'hello');
  send('store/0', 'hello');
  world.clock.advance(100);
  t.deepEqual(done, [[]]);
  t.deepEqual(events, ['store boom']);
  t.is(world.counters.get('dead_letters'), 2);
  t.deepEqual(world.undeliverable(), { total: 0, kinds: [] }, 'expected during shutdown, so counted but not logged');
});

test('an empty phase completes', (t) => {
  const { world, shard } = stopping();
  const done: string[][] = [];
  shard.drain(5, 1_000, (left) => done.push(left));
  world.clock.settle();
  t.deepEqual(done, [[]]);
});
