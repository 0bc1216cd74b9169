/** A key delays only itself, whether its handler is slow, failing or flooded. The tests count, and measure no time. */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import type { Payload } from '../../../src/client/message.ts';
import { id } from '../../../src/model/ids.ts';
import { defineActors, type KeyedActor } from '../../../src/plugins/index.ts';
import { HotKeys } from '../../../src/plugins/keyed/hot-keys.ts';
import { ActorWorld } from '../../support/plugins/actor-world.ts';
import { numbers } from '../../support/plugins.ts';

/** Publishes each value. While `gate` has a member for the key, the handler calls that first. */
async function start(members = {}) {
  const gate: Record<string, () => unknown> = {};
  const report = (self: KeyedActor<number>, value: Payload) => {
    const finish = () => self.publish({ topic: `out-${self.key}`, value });
    const result = gate[self.key]?.();
    return result instanceof Promise ? result.then(finish) : finish();
  };
  const plugin = defineActors({
    name: 'a',
    partitions: 1,
    initial: () => 0,
    receive: (message, self) => (message.text() === 'alarm' ? self.setAlarm(10) : report(self, message.value)),
    alarm: (self) => report(self, 'fired'),
    ...members,
  });
  const world = await new ActorWorld(plugin).start();
  const send = (key: string, ...values: string[]) => {
    for (const value of values) world.append({ topic: 'plugin.a.inbox', key, value });
  };
  const hold = (key: string) => {
    const { promise, resolve } = Promise.withResolvers<void>();
    gate[key] = () => promise;
    return async () => {
      delete gate[key];
      await setImmediate(resolve());
      await world.settle();
    };
  };
  const actor = (key: string) => world.actors().find((one) => one.key === key);
  return { world, gate, send, hold, actor, out: (key: string) => world.texts(`out-${key}`) };
}

const fail = () => {
  throw new Error('down');
};

test('other keys commit while a handler runs, and its messages survive a restart in order', async (t) => {
  const { world, send, hold, actor, out } = await start();
  const release = hold('slow');
  send('slow', ...numbers(5_000));
  send('quick', 'a');
  await world.settle();
  t.deepEqual([out('quick'), out('slow')], [['a'], []]);
  t.like(actor('slow'), { waiting: 5_000, retry: undefined });
  await world.start();
  await release();
  t.deepEqual([out('quick'), out('slow')], [['a'], numbers(5_000)]);
});

test('a slow alarm holds back neither the messages nor the alarms of other keys', async (t) => {
  const { world, send, hold, out } = await start();
  for (const key of ['slow', 'quick']) send(key, 'alarm');
  await world.settle();
  const release = hold('slow');
  await world.settle(10);
  for (const key of ['slow', 'quick']) send(key, 'later');
  await world.settle();
  t.deepEqual([out('quick'), out('slow')], [['fired', 'later'], []]);
  await release();
  t.deepEqual(out('slow'), ['fired', 'later']);
});

test('an alarm fires after the earlier messages of its key, although later ones keep waiting', async (t) => {
  const { world, send, hold, out } = await start();
  send('slow', 'alarm');
  await world.settle();
  const release = hold('slow');
  send('slow', '1', '2');
  await world.settle(10);
  send('slow', '3');
  await world.settle();
  await release();
  t.deepEqual(out('slow'), ['1', '2', 'fired', '3']);
});

test('more slow keys than may run at once take turns with a new key', async (t) => {
  const { world, gate, send, out } = await start({ concurrency: 2 });
  let calls = 0;
  let callsBefore = Number.NaN;
  for (const key of numbers(6)) {
    gate[key] = () => setImmediate(calls++);
    send(key, ...numbers(300));
  }
  gate.quick = () => {
    callsBefore = calls;
  };
  send('quick', 'a');
  while (numbers(6).some((key) => out(key).length < 300)) await world.settle(await setImmediate(0));
  t.true(callsBefore < 300, `${callsBefore} of 1,800 slow calls came first`);
});

test('the reader passes a flood whose handler blocks', async (t) => {
  const { world, gate, send, out } = await start();
  gate.hot = () => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5);
  send('hot', ...numbers(20_000));
  send('quick', 'a');
  while (out('quick').length === 0) for (const name of ['inbox', 'repartition']) await world.run(world.named(name));
  t.true(out('hot').length < 200);
  delete gate.hot;
  await world.settle();
  t.deepEqual(out('hot'), numbers(20_000));
});

test('large messages wait through an outage by position, and hold back the offset', async (t) => {
  const { world, gate, send, actor, out } = await start({ retry: { deliveriesMax: 10, backoff: '1s..1min' } });
  const values = numbers(40).map((number) => number.padEnd(500_000));
  const log = world.named('repartition').id;
  gate.down = fail;
  send('down', ...values);
  for (let second = 0; second < 100; second++) await world.settle(1_000);
  t.like(actor('down'), { retry: { attempts: 7, waiting: 40 } });
  t.is(Number(world.broker.offsets.get(log)), 0);
  delete gate.down;
  await world.settle(60_000);
  t.deepEqual([out('down'), world.texts('plugin.a.dlq')], [values, []]);
  t.is(Number(world.broker.offsets.get(log)), 40);
});

test('a message that has waited behind slow ones gets all its pauses', async (t) => {
  const { world, gate, send, hold, actor } = await start();
  const release = hold('key');
  send('key', '1', '2');
  await world.settle();
  world.elapsedMs += 60_000;
  const released = release();
  gate.key = fail;
  await released;
  t.like(actor('key'), { retry: { attempts: 1, waiting: 1 } });
});

test('many keys read their interleaved messages in a few shared passes', async (t) => {
  const { world, gate, send, out } = await start({ retry: { backoff: '1s' } });
  const keys = numbers(300);
  const values = numbers(20).map((number) => number.padEnd(500));
  for (const key of keys) gate[key] = fail;
  for (const value of values) for (const key of keys) send(key, value);
  await world.settle();
  for (const key of keys) delete gate[key];
  await (await world.start()).settle(1_000);
  for (const key of keys) t.deepEqual(out(key), values);
  t.true(world.reads < 40, `${world.reads} reads, where one pass takes 14`);
});

for (const [where, offset, expected] of [
  ['back', 0, ['early', ...numbers(100)]],
  ['forward', 101, []],
] as const)
  test(`after a reset of the group that goes ${where}, held messages are read like all others`, async (t) => {
    const { world, send, hold, actor, out } = await start();
    send('key', 'early');
    await world.settle();
    const release = hold('key');
    send('key', ...numbers(100));
    send('other', 'a');
    await world.settle();
    world.broker.offsets.set(world.named('repartition').id, id(offset));
    await world.start();
    await release();
    t.deepEqual([out('key').slice(1), actor('key')?.waiting], [expected, undefined]);
  });

test('hot keys are found among any number of others, and cool down', (t) => {
  const keys = new HotKeys();
  keys.advance(0);
  for (let at = 0; at < 100_000; at++) keys.add(at % 100 === 0 ? 'hot' : `cold-${at}`, 1);
  const [[key, rate] = ['', 0], ...others] = keys.report ?? [];
  t.deepEqual([key, others], ['hot', []]);
  t.true(rate > 150 && rate <= 200);
  keys.advance(5_000);
  t.is(keys.report?.length, 1);
  keys.advance(10_000);
  t.is(keys.report, undefined);
});
