/** Mailboxes, timers and child supervision of plugin actors, and the ordering of intercepted publishes. */
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import fc from 'fast-check';
import { TopicOrder } from '../../../actors/plugins/topic-order.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import type { Behavior } from '../../../src/plugins/index.ts';
import { type ActorServices, PluginActor, SYSTEM_CLOCK } from '../../../src/plugins/worker/actor.ts';
import { HandlerFailures, isUnheardEvent, stackOf } from '../../../src/plugins/worker/handler-failures.ts';
import { seedOf } from '../../support/seeds.ts';
import { until } from '../../support/until.ts';

const SELF = { plugin: 'test', node: 1 };

async function start(behavior: Behavior<unknown, unknown>): Promise<{ actor: PluginActor; crashes: unknown[] }> {
  const crashes: unknown[] = [];
  const services = {
    deadlineMs: 60_000,
    clock: SYSTEM_CLOCK,
    failures: new HandlerFailures(String, String),
    crash: (why: unknown) => crashes.push(why),
  };
  const actor = new PluginActor(services as unknown as ActorServices, SELF, () => behavior);
  await actor.start();
  return { actor, crashes };
}

test('handlers never overlap, and stop runs after the mailbox and the children', async (t) => {
  const steps: unknown[] = [];
  const { actor } = await start({
    start: (context) => context.spawn('child', () => ({ stop: () => steps.push('child') })),
    async receive(message) {
      steps.push(message);
      steps.push(await setImmediate(message));
    },
    stop: () => steps.push('parent'),
  });
  for (const message of [1, 2]) actor.deliver(message, SELF);
  await actor.stop();
  t.deepEqual(steps, [1, 1, 2, 2, 'child', 'parent']);
});

test('timers fire once, repeat, or are cancelled', async (t) => {
  const received: unknown[] = [];
  const { actor } = await start({
    start(context) {
      context.after(1, 'cancelled').cancel();
      context.after(1, 'once');
      context.every(1, 'again');
    },
    receive: (message) => received.push(message),
  });
  await until(() => received.length >= 4);
  await actor.stop();
  t.deepEqual(received.slice(0, 4), ['once', 'again', 'again', 'again']);
});

test('a crashed child restarts with fresh state and keeps its mailbox, however many messages it fails on', async (t) => {
  const counts: number[] = [];
  const createChild = (): Behavior<string, unknown> => {
    let count = 0;
    return { receive: (message) => (message === 'count' ? counts.push(++count) : Promise.reject(message)) };
  };
  const { actor, crashes } = await start({ start: (context) => context.spawn('child', createChild) });
  for (const message of ['count', 'count', 'a', 'count', ...'bcdef', 'count'])
    actor.find(['child'])?.deliver(message, SELF);
  await until(() => counts.length === 4);
  t.deepEqual([counts, crashes], [[1, 2, 1, 1], []]);
});

test('a child that cannot start crashes its parent', async (t) => {
  const { crashes } = await start({
    start: ({ spawn }) => spawn('child', () => ({ start: () => Promise.reject('no') })),
  });
  await until(() => crashes.length);
  t.deepEqual(crashes, ['no']);
});

test('a repeating timer goes on after its handler has thrown', async (t) => {
  let ticks = 0;
  const { actor, crashes } = await start({
    start: ({ every }) => every(1, 'tick'),
    receive: () => Promise.reject(++ticks),
  });
  await until(() => ticks >= 3);
  await actor.stop();
  t.deepEqual(crashes, []);
});

test('the failure log bounds the lines of each handler, and keeps the frames behind a long message', (t) => {
  const lines: string[] = [];
  const log = new HandlerFailures((line) => lines.push(line), String);
  for (let count = 0; count < 100; count++) log.report('intercept', new Error('x'.repeat(10_000)));
  log.report('onEvent', 'text');
  t.deepEqual(lines.slice(5), ["onEvent failed: 'text'"]);
  t.regex(lines[0] ?? '', /actor\.test\.ts:\d/);
  const anything = fc.anything({ withNullPrototype: true, withBigInt: true });
  fc.assert(
    fc.property(anything, (value) => stackOf(value).length <= 2_000),
    { seed: seedOf(1) },
  );
});

test('publishes resume once and in order per topic, whatever order they become ready in', (t) => {
  const publish = fc.record({ topic: fc.nat(3), readyAt: fc.nat() });
  const property = fc.property(fc.array(publish), (publishes) => {
    const order = new TopicOrder();
    const entries = publishes.map((one) => ({ ...one, ready: order.enter(one.topic as TopicId) }));
    const resumed: typeof entries = [];
    for (const entry of entries.toSorted((a, b) => a.readyAt - b.readyAt)) entry.ready(() => resumed.push(entry));
    const byTopic = (all: typeof entries) =>
      [0, 1, 2, 3].map((topic) => all.filter((one) => one.topic === topic).map((one) => entries.indexOf(one)));
    t.deepEqual(byTopic(resumed), byTopic(entries));
    t.true(order.idle);
  });
  fc.assert(property, { seed: seedOf(1) });
});

test('an error event without a listener is told apart from a thrown value', (t) => {
  t.true(isUnheardEvent(t.throws(() => new EventEmitter().emit('error', new Error('reset')))));
  t.deepEqual([new Error('thrown'), null].map(isUnheardEvent), [false, false]);
});
