/** Named and repeating alarms, final errors, request ids and operators' changes, under `testPlugin`. */
import test from 'ava';
import {
  type ActorsDefinition,
  defineActors,
  type KeyedActor,
  type ReceivedMessage,
  UnrecoverableError,
} from '../../../src/plugins/index.ts';
import { testPlugin } from '../../../src/testing/test-plugin.ts';
import { ActorWorld } from '../../support/plugins/actor-world.ts';

const [MINUTE, HOUR] = [60_000, 3_600_000];
const REPLY = 'plugin.a.inbox.reply';

type Members = Partial<ActorsDefinition<number>>;
type Self = KeyedActor<number>;

const define = (members: Members) =>
  defineActors<number>({ name: 'a', partitions: 1, initial: () => 0, receive: String, ...members });
const start = (members: Members) => testPlugin(define(members), { now: 0 });
const texts = (messages: ReceivedMessage[]) => messages.map((message) => message.text());
const ring = (self: Self, name: string) => self.publish({ topic: 'out', value: `${name}@${self.now()}` });

test('named alarms fire in their order, and are replaced and cleared one by one', async (t) => {
  const plugin = await start({
    receive(_, self) {
      for (const [name, ms] of Object.entries({ late: 30, early: 99, gone: 5, constructor: 25 }))
        self.setAlarm(ms, { name });
      self.setAlarm(new Date(10), { name: 'early' });
      self.setAlarm(20);
      self.clearAlarm('gone');
    },
    alarm: ring,
  });
  await plugin.actor('x').send();
  await plugin.restart();
  t.like(plugin.actor('x'), { alarmAt: 20, alarms: [{ name: 'early', at: 10 }, { name: '' }] });
  await plugin.advance(MINUTE);
  t.deepEqual(
    [texts(plugin.published), plugin.actor('x').alarms],
    [['early@10', '@20', 'constructor@25', 'late@30'], []],
  );
});

test('a repeating alarm outlives an outage, leaves no dead letters, and keeps its rhythm', async (t) => {
  const plugin = await start({
    receive: (message, self) => (message.text() ? self.clearAlarm() : self.setAlarm('1min', { every: '1min' })),
    alarm(self, name) {
      if (self.now() > MINUTE && self.now() < HOUR) throw new Error('down');
      ring(self, name);
    },
  });
  await plugin.actor('x').send();
  await plugin.advance(HOUR + MINUTE);
  t.deepEqual([texts(plugin.published), plugin.deadLetters], [[`@${MINUTE}`, `@${HOUR}`, `@${HOUR + MINUTE}`], []]);
  t.deepEqual(plugin.actor('x').lastFailure, { at: HOUR - MINUTE + 1_500, error: 'down', attempts: 5, alarm: '' });
  await plugin.actor('x').send('stop');
  t.deepEqual(plugin.actor('x').alarms, []);
});

test('a failing repeating alarm holds back neither messages nor a deadline, and is retried until its next tick', async (t) => {
  const attempts: string[] = [];
  const plugin = await start({
    retry: { deliveriesMax: 10, backoff: '10s..1min' },
    receive(message, self) {
      if (message.text()) return self.reply(self.now());
      self.setAlarm(new Date(MINUTE), { name: 'poll', every: '1min' });
      return self.setAlarm('65s', { name: 'deadline' });
    },
    alarm(self, name) {
      if (name === 'deadline') return ring(self, name);
      attempts.push(`${self.attempt}@${self.now() / 1_000}`);
      throw new Error('down');
    },
  });
  await plugin.actor('x').send();
  await plugin.advance(66_000);
  t.deepEqual([texts(plugin.published), (await plugin.actor('x').ask('now')).json()], [['deadline@65000'], 66_000]);
  await plugin.restart();
  await plugin.advance(70_000);
  t.deepEqual(attempts, ['1@60', '2@70', '3@90', '1@120', '2@130']);
});

test('the ticks that a stopped plugin has missed become one', async (t) => {
  const receive = (_: unknown, self: Self) => self.setAlarm('1min', { name: 'poll', every: '1min' });
  const world = await new ActorWorld(define({ receive, alarm: ring })).start();
  world.append({ topic: 'plugin.a.inbox', key: 'x' });
  await world.settle();
  await world.settle(7 * 24 * HOUR + 1_000);
  t.is(world.texts('out').length, 1);
  t.is(world.actors()[0]?.alarms?.[0]?.at, world.time.now() + 59_000);
});

test('the dead letter of a named alarm is redriven under its name', async (t) => {
  const plugin = await start({
    retry: { deliveriesMax: 5 },
    receive: (_, self) => self.setAlarm(1, { name: 'remind' }),
    alarm: (self, name) => (self.now() < MINUTE ? JSON.parse('') : ring(self, name)),
  });
  await plugin.actor('x').send();
  await plugin.advance(MINUTE);
  t.like(plugin.actor('x').lastFailure, { alarm: 'remind' });
  await plugin.consume({ ...plugin.deadLetters[0], topic: 'plugin.a.retry' });
  t.deepEqual(texts(plugin.published), [`remind@${MINUTE}`]);
});

test('a negative delay is due at once, and invalid alarms fail the handler', async (t) => {
  const cases: [(self: Self) => unknown, RegExp?][] = [
    [(self) => self.setAlarm(-5_000.5)],
    [(self) => self.setAlarm(Number.NaN), /the alarm/],
    [(self) => self.setAlarm(1, 'name' as never), /options of setAlarm/],
    [(self) => self.setAlarm(1, { repeat: true } as never), /'repeat'/],
    [(self) => self.setAlarm(1, { every: 0 }), /1 ms to ten years/],
    [(self) => self.setAlarm(1, { name: 'n'.repeat(129) }), /128 characters/],
    [(self) => [...Array(101).keys()].map((at) => self.setAlarm(1, { name: `n${at}` })), /100 named alarms/],
  ];
  const plugin = await start({ receive: (_, self) => void cases[Number(self.key)]?.[0](self), alarm: ring });
  await plugin.advance(5);
  for (const [index, [, message]] of cases.entries())
    if (message) await t.throwsAsync(plugin.actor(String(index)).ask(), { message });
    else await plugin.actor(String(index)).ask();
  t.deepEqual(texts(plugin.published), ['@5']);
});

test('a final error answers a caller at once, and only a message without a caller becomes a dead letter', async (t) => {
  const attempts: number[] = [];
  const plugin = await start({
    receive(message, self) {
      self.state++;
      attempts.push(self.attempt);
      if (message.text() === 'invalid') throw new UnrecoverableError('no such item');
      if (message.text() === 'flaky' && self.attempt < 3) throw new Error('down');
    },
  });
  await t.throwsAsync(plugin.actor('x').ask('invalid'), { code: 'RESPONDER_FAILED', message: /no such item/ });
  t.deepEqual(plugin.deadLetters, []);
  for (const value of ['invalid', 'flaky']) await plugin.actor('x').send(value);
  await plugin.advance(MINUTE);
  t.deepEqual([attempts, plugin.actor('x').state], [[1, 1, 1, 2, 3], 1]);
  t.deepEqual(
    plugin.deadLetters.map((letter) => letter.header('dlq.reason')),
    ['rejected'],
  );
});

test('a request id gets the first reply for an hour, for each actor, also after its deletion', async (t) => {
  let calls = 0;
  const plugin = await start({
    receive(message, self) {
      self.reply(++calls);
      if (message.text() === 'invalid') throw new UnrecoverableError(`refusal ${calls}`);
      self.delete();
    },
  });
  const ask = async (key: string, value: string, requestId: string) =>
    (await plugin.actor(key).ask(value, { requestId })).json();
  t.deepEqual([await ask('x', 'pay', 'r'), await ask('y', 'pay', 'r')], [1, 2]);
  await plugin.advance(HOUR - 1);
  await plugin.restart();
  t.is(await ask('x', 'pay', 'r'), 1);
  await t.throwsAsync(ask('x', 'other', 'r'), { message: /used with another value/ });
  await t.throwsAsync(ask('x', 'pay', 'r'.repeat(257)), { message: /256 characters/ });
  for (const _ of [1, 2]) await t.throwsAsync(ask('x', 'invalid', 's'), { message: /refusal 3/ });
  await plugin.advance(MINUTE);
  t.is(await ask('x', 'pay', 'r'), 4);
  await t.throwsAsync(start({ keepRepliesFor: '1y' }), { message: /keepRepliesFor/ });
});

async function operated(members: Members) {
  const world = await new ActorWorld(define(members)).start();
  const send = (value: string) => {
    world.append({ topic: 'plugin.a.inbox', key: 'x', value });
    return world.settle();
  };
  const change = async (value: unknown, others = {}) => {
    const text = typeof value === 'string' ? value : JSON.stringify(value);
    world.append({ topic: 'plugin.a.control', key: 'x', value: text, headers: { 'reply-to': REPLY }, ...others });
    const before = world.texts(REPLY).length;
    await world.settle();
    const reply = world.broker.published.filter(({ topic }) => topic === REPLY)[before];
    return reply && (reply.header('reply-refused') ? reply.header('reply-error') : reply.json());
  };
  return { world, send, change, actor: () => world.actors()[0] };
}

test('a change passes a failing message, which is then tried at once', async (t) => {
  const receive = (message: ReceivedMessage, self: Self) => {
    if (self.state < 0) throw new Error('broken');
    self.state += Number(message.text());
  };
  const { send, change, actor } = await operated({ receive, retry: { backoff: '1h' } });
  for (const value of ['-1', '2', '3']) await send(value);
  t.is(await change({ op: 'set', state: 10, ifState: 0 }), 'the state has changed meanwhile');
  t.like(actor(), { state: -1, retry: { waiting: 2 } });
  t.deepEqual(await change({ op: 'set', state: 10, ifState: -1 }), { existed: true, waiting: 2 });
  t.deepEqual(actor(), { key: 'x', state: 15, version: 1, alarmAt: null });
});

test('a change waits for the running handler, also across a restart', async (t) => {
  const { promise, resolve } = Promise.withResolvers<void>();
  const receive = (_: unknown, self: Self) => promise.then(() => self.state++);
  const { world, send, change, actor } = await operated({ receive });
  await send('');
  t.is(await change({ op: 'set', state: 10 }), undefined);
  await send('');
  while (actor() === undefined) await world.settle();
  await world.start();
  resolve();
  await world.settle();
  t.like([actor(), world.texts(REPLY).length], [{ state: 12 }, 1]);
});

test('a deletion also ends an alarm that is being retried', async (t) => {
  const { world, change } = await operated({ alarm: () => JSON.parse(''), retry: { backoff: '1h' } });
  t.like(await change({ op: 'set', state: 1, alarm: { at: 1 } }), { existed: false });
  t.like(world.actors(), [{ retry: { attempts: 1 } }]);
  t.deepEqual(await change({ op: 'delete' }), { existed: true, waiting: 0 });
  await world.settle(5 * HOUR);
  t.deepEqual([world.actors(), world.texts('plugin.a.dlq')], [[], []]);
});

test('a state keeps the version of its shape until it is migrated', async (t) => {
  const { change, actor } = await operated({ version: 2, migrate: (old) => 10 * Number(old) });
  await change({ op: 'set', state: 1, version: 1 });
  t.regex(String(await change({ op: 'set', state: 2 })), /has version 1 and the code has version 2/);
  await change({ op: 'set', state: 2, version: 1 });
  t.like(actor(), { state: 2, version: 1 });
  await change({ op: 'migrate' });
  t.like(actor(), { state: 20, version: 2 });
});

test('a change that is invalid, late or redriven is refused', async (t) => {
  const { world, change } = await operated({});
  for (const [value, reason] of [
    ['{', /not valid JSON/],
    ['null', /op is set/],
    [{ op: 'set' }, /needs a state/],
    [{ op: 'set', state: 1, version: 2 }, /1 to 1/],
    [{ op: 'set', state: 1, other: 2 }, /'other'/],
    [{ op: 'set', state: 1, alarm: { at: 5 } }, /no alarm handler/],
    [{ op: 'set', state: 'x'.repeat(2 ** 18) }, /the limit is 262144/],
  ] as const)
    t.regex(String(await change(value)), reason);
  world.append({ topic: 'plugin.a.control', key: 'x', value: '{"op":"set","state":1}' });
  await world.settle(2 * MINUTE);
  const headers = { 'dlq.topic': 'plugin.a.control', 'dlq.partition': '0', 'dlq.offset': '0' };
  await change({ op: 'set', state: 1 }, { topic: 'plugin.a.retry', headers });
  t.deepEqual([world.actors(), world.texts('plugin.a.dlq').length], [[], 1]);
});
