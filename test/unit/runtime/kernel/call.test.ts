/** Calls between the actors of a shard: when they run at once, and that they keep order, ownership and supervision. */
import test from 'ava';
import type { Address, ArenaRef, Context, Kind, Message } from '../../../../runtime/actor.ts';
import { address, kind, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Any = Message & { readonly run?: (context: Context, from: Address) => void; readonly needsTurn?: boolean };

/** The actors `one/0` and `two/0` run the function in each message, and note how it has reached them. */
function start(rest: Partial<Kind> = {}, shards = 1) {
  const events: string[] = [];
  const contexts = new Map<string, Context>();
  const make = (context: Context) => {
    const { name } = context.self;
    const handle = (how: string) => (message: Any, from: Address) => {
      events.push(`${name} ${how} ${message.type}`);
      message.run?.(context, from);
      return message.needsTurn === true;
    };
    contexts.set(name, context);
    return { receive: handle('receives'), takeCall: handle('takes'), afterTurn: () => events.push(`${name} turn`) };
  };
  const actor = { ...kind(() => {}), make, ...rest };
  const world = new World({ one: { ...actor, begins: 'start', keys: () => ['0'] }, two: actor }, { shards });
  const one = contexts.get('one/0') as Context;
  const two = one.bind(address<Any>('two/0'));
  one.watch(two);
  world.clock.settle();
  const settled = (): string[] => {
    world.clock.settle();
    return events.splice(0);
  };
  return { world, one, two, events, settled };
}

test('an idle actor handles a call at once, and gets a turn only if it asks', (t) => {
  const { one, two, events, settled } = start();
  one.call(two, { type: 'a' });
  t.deepEqual(events, ['two/0 takes a']);
  t.deepEqual(settled(), ['two/0 takes a']);
  for (const type of 'bc') one.call(two, { type, needsTurn: true });
  t.deepEqual(settled(), ['two/0 takes b', 'two/0 takes c', 'two/0 turn']);
});

test('a call overtakes neither a request nor a reply', (t) => {
  const { one, two, settled } = start();
  for (const method of ['send', 'reply'] as const) {
    one[method](two, { type: 'a' });
    one.call(two, { type: 'b' });
    t.deepEqual(settled(), ['two/0 receives a', 'two/0 receives b', 'two/0 turn']);
  }
});

test('a gathering actor takes calls ahead of its replies, but not of its requests', (t) => {
  const { one, two, settled } = start({ gathers: true });
  one.reply(two, { type: 'a' });
  one.call(two, { type: 'b' });
  one.send(two, { type: 'c' });
  one.call(two, { type: 'd' });
  t.deepEqual(settled(), ['two/0 takes b', 'two/0 receives a', 'two/0 receives c', 'two/0 receives d', 'two/0 turn']);
});

test('a running actor gets the answer to its call as a message', (t) => {
  const { one, two, settled } = start();
  const ask: Any = { type: 'ask', run: (context, from) => context.callBack(from, { type: 'answer' }) };
  one.send<Any>(one.self, { type: 'go', run: () => one.call(two, ask) });
  t.deepEqual(settled(), ['one/0 receives go', 'two/0 takes ask', 'one/0 receives answer', 'one/0 turn']);
});

test('an actor takes no call while it works in steps', (t) => {
  const { one, two, events, settled } = start();
  function* work() {
    yield;
    events.push('done');
  }
  one.call(two, { type: 'a', run: (context) => context.inSteps(work()) });
  one.call(two, { type: 'b' });
  t.deepEqual(settled(), ['two/0 takes a', 'done', 'two/0 receives b', 'two/0 turn']);
});

test('a call to another shard is a message, and one to a full mailbox is refused', (t) => {
  const { one, two, events, settled } = start({ mailboxMax: 1 }, 2);
  one.call(one.bind(address('two/1')), { type: 'a' });
  t.deepEqual(events, []);
  t.deepEqual(settled(), ['two/1 receives a', 'two/1 turn']);
  one.send(two, { type: 'b' });
  t.is(one.call(two, { type: 'c' }), 'full');
});

test('a call that throws crashes only its receiver, which frees the arena reference', (t) => {
  const { world, one, two, settled } = start();
  let crashed = two;
  const run = ({ self }: Context): never => {
    crashed = self;
    throw new Error('planned');
  };
  t.is(one.call(two, { type: 'a', arenaRef: one.allocate(8_192) as ArenaRef, run }), 'sent');
  t.is(world.shards.shard(0).inspect().bytesLeased, 0);
  one.call(two, { type: 'b' });
  t.deepEqual(settled(), ['two/0 takes a', 'one/0 receives down', 'one/0 turn']);
  world.clock.advance(10);
  one.callBack(crashed, { type: 'late' });
  t.deepEqual(settled(), ['two/0 receives b', 'two/0 turn']);
});

test('a bound address reaches the successor of an actor that has stopped', (t) => {
  const { world, one, two, settled } = start();
  one.call(two, { type: 'a', run: (context) => context.stop() });
  settled();
  t.deepEqual(world.alive(), ['one/0']);
  one.call(two, { type: 'b' });
  t.deepEqual(settled(), ['two/0 receives b', 'two/0 turn']);
  t.deepEqual(structuredClone(two), address('two/0'));
});
