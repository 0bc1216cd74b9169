/** A key keeps its order through an outage, a full topic and a lack of memory, and all other keys go on. */
import test from 'ava';
import { fault } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import { defineActors, type KeyedActor, UnrecoverableError } from '../../../src/plugins/index.ts';
import { ActorWorld } from '../../support/plugins/actor-world.ts';
import { numbers } from '../../support/plugins.ts';

const [SECOND, DAY] = [1_000, 86_400_000];
const [DLQ, REPLY] = ['plugin.a.dlq', 'plugin.a.inbox.reply'];
const FULL = fault('QUEUE_FULL', 'the app is full');
/** Leaves the actors 9.6 MiB. */
const SMALL_MEMORY = 128 * MIB;

/** Each actor publishes its messages to `out-KEY`, unless its key is in `down`. */
async function start(members = {}, memoryBytes?: number) {
  const down = new Set<string>();
  const calls: string[] = [];
  const report = (self: KeyedActor<string>, value: string | null) => {
    calls.push(`${self.key} ${value}`);
    if (value === 'invalid') throw new UnrecoverableError('invalid');
    if (down.has(self.key)) throw new Error('the service is down');
    self.publish({ topic: `out-${self.key}`, value: value?.trim() ?? null });
  };
  const plugin = defineActors<string>({
    name: 'a',
    partitions: 1,
    initial: () => '',
    receive: (message, self) => (message.text() === 'alarm' ? self.setAlarm(10) : report(self, message.text())),
    alarm: (self) => report(self, 'fired'),
    ...members,
  });
  const world = await new ActorWorld(plugin, memoryBytes).start();
  const send = (key: string, ...values: string[]) => {
    for (const value of values) world.append({ topic: 'plugin.a.inbox', key, value });
  };
  const ask = (key: string, value: string, topic = 'plugin.a.inbox') =>
    world.append({ topic, key, value, headers: { 'reply-to': REPLY } });
  const change = async (key: string, op: string) => {
    ask(key, JSON.stringify({ op }), 'plugin.a.control');
    await pass(1, 0);
    return errors().at(-1);
  };
  const errors = () =>
    world.broker.published.filter(({ topic }) => topic === REPLY).map((one) => one.header('reply-error'));
  /** Settles twice for each step, because a checked handler ends after its round. */
  const pass = async (steps: number, ms: number) => {
    for (let step = 0; step < 2 * steps; step++) await world.settle(step % 2 === 0 ? ms : 0);
  };
  const actor = (key: string) => world.actors<string>().find((one) => one.key === key);
  return {
    world,
    down,
    calls,
    send,
    ask,
    change,
    errors,
    pass,
    actor,
    out: (key: string) => world.texts(`out-${key}`),
  };
}

test('sent messages and alarms hold their key through a month of failures and a restart', async (t) => {
  const { world, down, send, pass, actor, out } = await start();
  down.add('order').add('timer');
  send('order', 'place', 'pay');
  send('timer', 'alarm');
  await world.settle();
  await pass(3, SECOND);
  t.is(world.stuck, undefined);
  send('timer', 'later');
  send('other', 'a');
  await pass(30, DAY);
  t.deepEqual([out('order'), out('timer'), out('other')], [[], [], ['a']]);
  t.like(actor('order'), { retry: { attempts: 34, waiting: 2 } });
  await (await world.start()).settle();
  t.deepEqual(world.stuck, { count: 2, example: '"order": the service is down' });
  down.clear();
  await world.settle(30 * SECOND);
  t.deepEqual([out('order'), out('timer'), world.texts(DLQ)], [['place', 'pay'], ['fired', 'later'], []]);
  t.is(world.stuck, undefined);
});

test('an ask, an unrecoverable error and an explicit limit end the retries, and the new key shows its failure', async (t) => {
  const { world, down, send, ask, errors, pass, actor } = await start();
  down.add('asked');
  ask('asked', 'a');
  send('refused', 'invalid');
  await pass(6, SECOND);
  t.deepEqual([world.texts(DLQ), errors()], [['invalid', 'a'], ['the service is down']]);
  t.like(actor('refused'), { version: 0, lastFailure: { error: 'invalid' } });

  const limited = await start({ retry: { deliveriesMax: 2 } });
  limited.down.add('key');
  limited.send('key', 'a');
  await limited.pass(3, SECOND);
  t.deepEqual(limited.world.texts(DLQ), ['a']);
});

test('only the latest keys without a state keep their failure', async (t) => {
  const { world, send, actor } = await start({}, SMALL_MEMORY);
  for (const key of numbers(1_114)) send(key, 'invalid');
  await world.settle();
  t.deepEqual([world.actors().length, actor('499'), actor('500')?.lastFailure?.error], [614, undefined, 'invalid']);
});

for (const [size, padding] of [
  ['a small', 0],
  ['a large', 100_000],
] as const)
  test(`an operator skips ${size} failing message, and only a failing one`, async (t) => {
    const { world, down, send, change, out } = await start();
    down.add('key');
    send('key', 'bad'.padEnd(padding), 'good');
    await world.settle();
    down.clear();
    t.is(await change('key', 'skip'), undefined);
    t.deepEqual([world.texts(DLQ).map((text) => text.trim()), out('key')], [['bad'], ['good']]);
    t.is(await change('key', 'skip'), 'the actor is not retrying a message or an alarm');
  });

test('a key waits for a full topic beyond its limit of attempts, and a caller is told', async (t) => {
  const { world, calls, send, ask, errors, pass, actor, out } = await start({ retry: { deliveriesMax: 3 } });
  world.refusals.set('out-key', FULL).set('out-asked', FULL);
  send('key', '1', '2');
  ask('asked', 'a');
  send('other', 'a');
  await pass(10, 30 * SECOND);
  t.deepEqual([out('other'), errors()], [['a'], ['cannot publish: out-asked: the app is full']]);
  t.like(actor('key'), { retry: { attempts: 10, error: 'cannot publish: out-key: the app is full', waiting: 2 } });
  t.is(calls.filter((call) => call === 'key 1').length, 11);
  world.refusals.clear();
  await pass(2, 30 * SECOND);
  t.deepEqual([out('key'), world.texts(DLQ)], [['1', '2'], ['a']]);
});

test('an ask waits for the failover of a topic', async (t) => {
  const { world, ask, errors, pass, out } = await start();
  world.refusals.set('out-key', fault('UNAVAILABLE', 'no leader'));
  ask('key', 'a');
  await pass(10, SECOND);
  world.refusals.clear();
  await pass(1, 30 * SECOND);
  t.deepEqual([out('key'), errors()], [['a'], [undefined]]);
});

test('a key whose dead letter is refused waits, and cannot be skipped meanwhile', async (t) => {
  const { world, send, change, pass, actor, out } = await start();
  world.refusals.set(DLQ, FULL);
  send('key', 'invalid', 'next');
  send('other', 'a');
  await pass(3, SECOND);
  t.deepEqual([out('key'), out('other')], [[], ['a']]);
  t.regex(String(actor('key')?.retry?.error), /^cannot write the dead letter: .*the app is full, after: invalid$/);
  t.regex(String(await change('key', 'skip')), /^cannot write the dead letter/);
  world.refusals.clear();
  await pass(2, 30 * SECOND);
  t.deepEqual([world.texts(DLQ), out('key')], [['invalid'], ['next']]);
});

/** A cart has as many bytes as its first message says, and deletes itself 20 s after its last message. */
const CARTS = {
  receive(message: { text(): string | null }, self: KeyedActor<string>) {
    self.state += 'x'.repeat(Number(message.text()));
    self.setAlarm('20s');
  },
  alarm(self: KeyedActor<string>) {
    self.publish({ topic: 'out-all', value: `${self.key} ${self.state.length}` });
    self.delete();
  },
};

test('new actors wait for memory, while existing ones go on and free it', async (t) => {
  const { world, send, ask, errors, pass, actor, out } = await start(CARTS, SMALL_MEMORY);
  for (const key of numbers(600)) send(key, '50000');
  await world.settle();
  t.like(actor('599'), { version: 0, retry: { attempts: 1, waiting: 1 } });
  t.regex(String(world.stuck?.example), /out of memory/);
  send('0', '1');
  ask('new', '50000');
  await pass(5, SECOND);
  t.is(actor('0')?.state.length, 50_001);
  t.regex(String(errors()), /out of memory/);
  await pass(4, 20 * SECOND);
  t.deepEqual([out('all').length, world.actors().map(({ key }) => key)], [600, ['new']]);
});

test.serial(
  'alarms and deletions free memory behind more new keys than can wait, and no alarm passes a message',
  async (t) => {
    const { world, send, change, pass, actor, out } = await start(CARTS, SMALL_MEMORY);
    const keys = numbers(40_000);
    for (const key of keys) send(key, '500');
    send('1', '1');
    await world.settle();
    t.is(actor('39999'), undefined);
    t.true(world.storedBytes < 16 * MIB, `the actors take ${world.storedBytes} bytes`);
    t.is(await change('0', 'delete'), undefined);
    t.is(actor('0'), undefined);
    send('0', '7');
    await world.start();
    await pass(8, 20 * SECOND);
    const expected = ['0 7', '1 501', ...keys.slice(2).map((key) => `${key} 500`)];
    t.deepEqual([out('all').sort().join(), world.actors()], [expected.sort().join(), []]);
  },
);
