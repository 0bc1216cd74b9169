/** `context.ask`: exactly-once completion, order under back-pressure, retries, and the watches on targets. */

import test from 'ava';
import type { Address, Context, Message } from '../../../../runtime/actor.ts';
import type { Answer, Continuation, Numbered, Refused } from '../../../../runtime/ask.ts';
import { IDLE_WATCH_BYTES } from '../../../../runtime/kernel/asks.ts';
import { HeapBudget } from '../../../../src/model/budgets/heap-account.ts';
import { fault } from '../../../../src/model/faults.ts';
import { address, kind, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Request = Message & Numbered;
const at = (name: string) => address<Request>(`target/${name}`);

/** Two askers, and targets with room for one request. A target crashes on `crash`, and replies only to `echo` and `refuse`. */
function askingWorld() {
  const contexts: Context[] = [];
  const [arrived, settled, downs] = [[], [], []] as [string[], string[], string[]];
  const replies = new Map<string, (reply: object) => void>();
  const asker = kind(
    (message, _, from) =>
      message.type === 'resume' ? (message as unknown as Continuation).run() : downs.push(from.name),
    { begins: 'start', keys: () => ['0', '1'], place: () => 0 },
    (context) => contexts.push(context),
  );
  const target = kind(
    ({ type, request }, context, from) => {
      if (type === 'crash') throw new Error('crash');
      const reply = (fields: object) => context.reply(from, { type: 'yes', request, ...fields } as Message);
      arrived.push(`${context.self.name.slice(7)} ${type}`);
      replies.set(type, reply);
      if (type === 'echo') reply({});
      if (type === 'refuse') reply({ type: 'refused', fault: fault('UNAVAILABLE', '') });
    },
    { mailboxMax: 1, place: () => 0 },
  );
  const world = new World({ asker, target }, { checksInvariants: true });
  const [context, other] = contexts as [Context, Context];
  const note = (what: string) => (answer: Answer | Refused) =>
    settled.push(`${what}: ${'fault' in answer ? answer.fault.code : answer.type}`);
  const view = (of: Context) => world.shards.shard(0).router.cells.get(of.self.name)?.context;
  return {
    ...{ world, context, other, arrived, settled, downs, note },
    ask: (name: string, type: string, deadline = 1_000, fields = {}, by = context) =>
      by.ask(at(name), { type, ...fields }, note(type), deadline),
    reply(type: string, fields = {}) {
      replies.get(type)?.(fields);
      world.clock.settle();
    },
    crash(name: string) {
      world.shards.shard(0).router.cells.get(at(name).name)?.crashed(new Error('crash'), 'the test');
      world.clock.settle();
    },
    watched: (of = context) => [...(view(of)?.watches?.keys() ?? [])],
    arenaRefs: () => view(context)?.resources.held.leases,
  };
}

function payload(context: Context) {
  const arenaRef = context.allocate(4);
  return { arenaRef, bytes: arenaRef?.bytes };
}

test('a reply completes its request once, unless it continues', (t) => {
  const { world, ask, reply, settled, downs } = askingWorld();
  ask('a', 'q');
  world.clock.settle();
  reply('q', { type: 'first', continues: true });
  reply('q');
  reply('q', { type: 'again' });
  world.clock.advance(2_000);
  t.deepEqual([settled, downs], [['q: first', 'q: yes'], []]);
});

test('a message that is asked of several targets gets a number for each', (t) => {
  const { world, context, note, settled } = askingWorld();
  const message = { type: 'echo' };
  for (const name of ['a', 'b', 'c']) context.ask(at(name), message, note(name), 1_000);
  world.clock.settle();
  t.deepEqual(settled, ['a: yes', 'b: yes', 'c: yes']);
});

test('messages that wait for a full mailbox are sent in order, except forgotten ones', (t) => {
  const { world, context, ask, arrived } = askingWorld();
  for (const type of ['1', '2']) ask('a', type);
  const forgotten = ask('a', 'forgotten');
  context.tell(at('a'), { type: '3', request: 0 }, () => arrived.push('a 3 has left'));
  ask('a', '4');
  context.forget(forgotten);
  world.clock.settle();
  t.deepEqual(arrived, ['a 1', 'a 2', 'a 3 has left', 'a 3', 'a 4']);
});

test('a deadline yields TIMED_OUT if the request was sent, or OVERLOADED and a released arena reference if not', (t) => {
  const { world, context, ask, crash, settled, arrived, arenaRefs } = askingWorld();
  ask('a', 'sent', 2);
  ask('a', 'later', 300);
  context.send(at('b'), { type: 'crash', request: 0 });
  world.clock.settle();
  // The target's mailbox fills while it waits for its restart.
  context.send(at('b'), { type: 'filler', request: 0 });
  ask('b', 'held', 3, payload(context));
  world.clock.advance(1);
  t.deepEqual([settled, arenaRefs()], [[], 1]);
  world.clock.advance(2);
  t.deepEqual([settled, arenaRefs()], [['sent: TIMED_OUT', 'held: OVERLOADED'], 0]);
  world.clock.advance(296);
  t.is(settled.length, 2);
  t.deepEqual(arrived, ['a sent', 'a later', 'b filler']);
  crash('b');
  world.clock.advance(1);
  t.is(settled[2], 'later: TIMED_OUT');
});

test('a target that goes down fails its sent and held requests, and is watched again later', (t) => {
  const { world, context, ask, crash, settled, downs, watched, arenaRefs } = askingWorld();
  ask('a', 'sent');
  ask('b', 'other');
  world.clock.settle();
  ask('a', 'queued');
  ask('a', 'held', 1_000, payload(context));
  context.tell(at('a'), { type: 'told', request: 0, ...payload(context) } as Request);
  crash('a');
  t.deepEqual(settled, ['sent: UNAVAILABLE', 'queued: UNAVAILABLE', 'held: UNAVAILABLE']);
  t.deepEqual([downs, watched(), arenaRefs()], [['target/a'], ['target/b'], 0]);
  ask('a', 'anew');
  t.true(watched().includes('target/a'));
});

test('a request made from a failure callback stays pending', (t) => {
  const { world, context, ask, crash, reply, settled } = askingWorld();
  context.ask(at('a'), { type: 'first' }, () => ask('a', 'second'), 1_000);
  world.clock.settle();
  crash('a');
  world.clock.advance(500);
  t.deepEqual(settled, []);
  reply('second');
  t.deepEqual(settled, ['second: yes']);
});

test('a retry follows the leader, and the last refusal before the deadline is final', (t) => {
  const { world, context, note, arrived, settled } = askingWorld();
  const leaders = ['a', 'b', 'c', 'd'];
  context.ask(() => at(leaders.shift() as string), { type: 'refuse' }, note('q'), 250, 100);
  for (let ms = 0; ms < 200; ms += 50) {
    world.clock.settle();
    t.deepEqual(settled, []);
    world.clock.advance(50);
  }
  t.deepEqual([arrived, settled], [['a refuse', 'b refuse', 'c refuse'], ['q: UNAVAILABLE']]);
});

test('a retry outlasts a crash of its target, but not a final refusal or being forgotten', (t) => {
  const { world, context, note, crash, reply, arrived, settled } = askingWorld();
  context.ask(at('a'), { type: 'q' }, note('q'), 10_000, 100);
  const forgotten = context.ask(at('b'), { type: 'refuse' }, note('forgotten'), 10_000, 100);
  world.clock.settle();
  crash('a');
  context.forget(forgotten);
  world.clock.advance(500);
  reply('q', { type: 'refused', fault: fault('INVALID_REQUEST', '') });
  t.deepEqual([arrived, settled], [['a q', 'b refuse', 'a q'], ['q: INVALID_REQUEST']]);
});

test('an alarm fires once unless it is forgotten, even by an alarm of the same time', (t) => {
  const { world, context } = askingWorld();
  const rung: number[] = [];
  context.alarm(10, () => rung.push(1) && context.forget(second));
  const second = context.alarm(10, () => rung.push(2));
  context.alarm(20, () => rung.push(3));
  world.clock.advance(19);
  t.deepEqual(rung, [1]);
  world.clock.advance(100);
  t.deepEqual(rung, [1, 3]);
});

test('a failed request is called back at once, and the arena reference of its late reply is released', (t) => {
  const { world, context, ask, reply, settled, arenaRefs } = askingWorld();
  const request = ask('a', 'poll');
  world.clock.settle();
  context.fail(request, fault('SHUTTING_DOWN', ''));
  t.deepEqual(settled, ['poll: SHUTTING_DOWN']);
  reply('poll', payload(context));
  t.deepEqual([settled.length, arenaRefs()], [1, 0]);
});

test('a late reply matches no request that follows a rest', (t) => {
  const { world, context, ask, reply, settled, downs, watched } = askingWorld();
  ask('a', 'old', 10);
  world.clock.advance(10);
  context.asks.rest();
  t.deepEqual(watched(), []);
  reply('old');
  ask('a', 'new');
  world.clock.settle();
  reply('old');
  t.deepEqual([settled, downs], [['old: TIMED_OUT'], []]);
});

test('idle targets are unwatched above the limit', (t) => {
  const { world, ask, watched } = askingWorld();
  ask('busy', 'q');
  for (let n = 0; n < 2_000; n++) ask(`a${n}`, 'echo');
  world.clock.settle();
  t.true(watched().length < 1_100);
  t.true(watched().includes('target/busy'));
});

test("requests and the actor's own watch do not cancel each other's watch", (t) => {
  const { world, context, ask, crash, settled, downs } = askingWorld();
  context.watch(at('a') as Address<never>);
  ask('a', 'echo');
  world.clock.settle();
  context.asks.rest();
  ask('b', 'q');
  context.unwatch(at('b') as Address<never>);
  crash('a');
  crash('b');
  t.deepEqual([downs, settled.at(-1)], [['target/a', 'target/b'], 'q: UNAVAILABLE']);
});

test('actors share a budget for idle targets, and return it when a target or they end', (t) => {
  const { world, context, other, ask, crash, watched } = askingWorld();
  const budget = new HeapBudget(100 * IDLE_WATCH_BYTES);
  for (const by of [context, other]) {
    by.asks.budget = budget;
    for (let n = 0; n < 500; n++) ask(`a${n}`, 'echo', 1_000, {}, by);
    world.clock.settle();
  }
  t.deepEqual([watched().length, watched(other).length], [108, 8]);
  for (const name of watched().slice(0, 50)) crash(name.slice(7));
  t.is(budget.bytes, 50 * IDLE_WATCH_BYTES);
  t.true(context.asks.idle);
  ask('a60', 'pending');
  world.shards.shard(0).router.cells.get(context.self.name)?.terminate();
  t.is(budget.bytes, 0);
});
