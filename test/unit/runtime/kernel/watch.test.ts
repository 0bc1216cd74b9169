/** Death watch, on the same shard and across shards, and the death of a shard. */
import test from 'ava';
import type { ArenaRef, Context, Down, Message } from '../../../../runtime/actor.ts';
import { Pipe } from '../../../../runtime/transport/pipe.ts';
import { address, isDown, kind, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Any = Message & Record<string, unknown>;

function watching(shards: number) {
  const downs: Down[] = [];
  const received: string[] = [];
  const contexts: Context[] = [];
  const watcher = kind(
    (message) => {
      if (isDown(message)) downs.push(message);
      else received.push(message.type);
    },
    { begins: 'start', keys: () => ['0'] },
    (context) => contexts.push(context),
  );
  const target = kind((message, context, from) => {
    if (message.type === 'boom') throw new Error('boom');
    if (message.type === 'stop') context.stop();
    if (message.type === 'move') context.stop('moved');
    if (message.type === 'hold') return;
    message.arenaRef?.release();
    context.reply(from, { type: `${message.type} done` });
  });
  const world = new World({ watcher, target }, { shards });
  const context = contexts[0] as Context;
  const tell = (key: string, type: string): void => {
    context.send(address<Any>(`target/${key}`), { type });
    world.clock.settle();
  };
  const reasons = (): string[] => downs.map((down) => `${down.address.name} ${down.reason}`);
  return { world, context, downs, heard: received, tell, reasons };
}

for (const [where, shards, key] of [
  ['on the same shard', 1, '0'],
  ['on another shard', 2, '1'],
] as const) {
  test(`a watch ${where} delivers one down with the ended incarnation`, (t) => {
    const { world, context, downs, tell } = watching(shards);
    const target = address(`target/${key}`);
    tell(key, 'hello');
    context.watch(target);
    context.watch(target);
    world.clock.settle();
    tell(key, 'boom');
    t.is(downs.length, 1);
    t.is(downs[0]?.reason, 'crashed');
    t.true((downs[0]?.address.incarnation ?? 0) > 0);
    world.clock.advance(10);
    tell(key, 'boom');
    t.is(downs.length, 1, 'the next incarnation is not watched');
  });

  test(`watching an on-demand actor ${where} starts it without a false down`, (t) => {
    const { world, context, downs, heard: received } = watching(shards);
    context.watch(address(`target/${key}`));
    context.send(address<Any>(`target/${key}`), { type: 'hello' });
    world.clock.settle();
    t.deepEqual(downs, []);
    t.deepEqual(received, ['hello done']);
  });

  test(`a watch after a crash ${where} applies to the next incarnation`, (t) => {
    const { world, context, tell, reasons } = watching(shards);
    tell(key, 'boom');
    context.watch(address(`target/${key}`));
    world.clock.settle();
    t.deepEqual(reasons(), []);
    world.clock.advance(10);
    tell(key, 'stop');
    t.deepEqual(reasons(), [`target/${key} stopped`]);
  });

  test(`watching a missing actor ${where} reports unknown`, (t) => {
    const { world, context, reasons } = watching(shards);
    context.watch(address(`target/${key}`, 12_345));
    context.watch(address(`nobody/${key}`));
    world.clock.settle();
    t.deepEqual(reasons().sort(), [`nobody/${key} unknown`, `target/${key} unknown`]);
  });

  test(`watching an actor ${where} after it has moved reports the move`, (t) => {
    const { world, context, downs, tell, reasons } = watching(shards);
    context.watch(address(`target/${key}`));
    tell(key, 'move');
    context.watch((downs[0] as Down).address);
    world.clock.settle();
    t.deepEqual(reasons(), [`target/${key} moved`, `target/${key} moved`]);
  });

  test(`unwatch ${where} cancels the watch`, (t) => {
    const { world, context, tell, reasons } = watching(shards);
    context.watch(address(`target/${key}`));
    world.clock.settle();
    context.unwatch(address(`target/${key}`));
    world.clock.settle();
    tell(key, 'stop');
    t.deepEqual(reasons(), []);
  });
}

/** Runs `act` after the `nth` pipe read, to simulate another thread acting at that point, or once the shards sleep. */
function between(nth: number, act: () => void, run: () => void): void {
  const { drain } = Pipe.prototype;
  let reads = 0;
  Pipe.prototype.drain = function (this: Pipe, ...parameters) {
    const taken = drain.apply(this, parameters);
    if (++reads === nth) act();
    return taken;
  };
  try {
    run();
  } finally {
    Pipe.prototype.drain = drain;
  }
  if (reads >= nth) return;
  act();
  run();
}

test('a watch sent before a request sees the crash that it causes, in every interleaving', (t) => {
  for (let nth = 1; nth <= 8; nth++) {
    const { world, context, tell, reasons } = watching(2);
    const target = address<Any>('target/1');
    tell('1', 'hello');
    context.send(target, { type: 'hello' });
    const act = (): void => {
      context.watch(target);
      context.send(target, { type: 'boom' });
    };
    between(nth, act, () => world.clock.settle());
    t.deepEqual(reasons(), ['target/1 crashed'], `after read ${nth}`);
  }
});

test('a request does not overtake a queued watch', (t) => {
  const { world, context, tell, reasons } = watching(2);
  const target = address<Any>('target/1');
  tell('1', 'hello');
  for (let n = 0; n < 30; n++) context.reply(target, { type: 'hold', bytes: new Uint8Array(4_000) });
  context.watch(target);
  t.is(context.send(target, { type: 'boom' }), 'full');
  context.whenWritable(target, { type: 'again' });
  world.clock.settle();
  t.is(context.send(target, { type: 'boom' }), 'sent');
  world.clock.settle();
  t.deepEqual(reasons(), ['target/1 crashed']);
});

test('a watcher gets down if its request overflows the mailbox of a restarting actor', (t) => {
  const { world, context, heard: received, tell, reasons } = watching(2);
  const target = address<Any>('target/1');
  tell('1', 'boom');
  context.send(target, { type: 'first' });
  context.watch(target);
  for (let n = 0; n < 100; n++) t.is(context.send(target, { type: 'more' }), 'sent');
  world.clock.settle();
  t.deepEqual(reasons(), ['target/1 crashed']);
  world.clock.advance(10);
  t.is(received.length, 100, 'the requests that fit get replies');
  tell('1', 'boom');
  t.is(reasons().length, 1, 'it is not watched any more');
});

test('a sender without a watch is not told about a dropped request', (t) => {
  const { world, context, heard: received, tell, reasons } = watching(2);
  tell('1', 'boom');
  for (let n = 0; n <= 100; n++) context.send(address<Any>('target/1'), { type: 'more' });
  world.clock.advance(10);
  t.is(received.length, 100);
  t.deepEqual(reasons(), []);
});

test('a dead shard reports down to watchers and full to senders until it is replaced', (t) => {
  const { world, context, heard: received, reasons } = watching(2);
  const target = address<Any>('target/1');
  context.watch(target);
  context.send(target, { type: 'before' });
  world.clock.settle();
  context.send(target, { type: 'unread' });
  let wasReset = false;
  world.shards.kill(1, () => {
    wasReset = true;
  });
  world.clock.settle();
  t.true(wasReset);
  t.deepEqual(reasons(), ['target/1 shard died']);
  t.is(context.send(target, { type: 'away' }), 'full');
  context.whenWritable(target, { type: 'back' });
  context.watch(target);
  world.clock.settle();
  t.deepEqual(reasons(), ['target/1 shard died', 'target/1 shard died']);
  world.shards.replace(1);
  world.clock.settle();
  t.deepEqual(received, ['before done', 'back']);
  t.is(context.send(target, { type: 'after' }), 'sent');
  world.clock.settle();
  t.deepEqual(received, ['before done', 'back', 'after done']);
});

test('messages that a shard published before dying are delivered', (t) => {
  const { world, context, heard: received } = watching(2);
  context.send(address<Any>('target/1'), { type: 'last' });
  // Let the other shard reply, then kill it before the reply is read.
  const before = world.shards.shard(1).inspect().actors.length;
  for (let turn = 0; turn < 10 && world.shards.shard(1).inspect().actors.length === before; turn++) world.clock.tick();
  world.shards.kill(1, () => {});
  world.clock.settle();
  t.deepEqual(received, ['last done']);
});

test('messages from a dead shard keep their order despite a full mailbox', (t) => {
  const seen: unknown[] = [];
  const contexts: Context[] = [];
  const sender = kind(
    () => {},
    { begins: 'start', keys: () => ['1'] },
    (context) => contexts.push(context),
  );
  const slow = kind((message) => void seen.push(message.n), { mailboxMax: 100 });
  const world = new World({ sender, slow }, { shards: 2 });
  // More than are taken from the ring in one turn.
  const numbers = Array.from({ length: 700 }, (_, n) => n);
  for (const n of numbers) t.is(contexts[0]?.send(address<Any>('slow/0'), { type: 'count', n }), 'sent');
  while (seen.length === 0) world.clock.tick();
  world.shards.kill(1, () => {});
  world.clock.settle();
  t.deepEqual(seen, numbers);
});

test('arena references in both directions are reclaimed when a shard dies', (t) => {
  const held: Message[] = [];
  const contexts = new Map<number, Context>();
  const keeper = kind(
    (message) => void held.push(message),
    { begins: 'start', keys: (shards) => Array.from({ length: shards }, (_, shard) => String(shard)) },
    (context) => contexts.set(context.shard, context),
  );
  const world = new World({ keeper }, { shards: 2 });
  const give = (from: number, to: number): void => {
    const context = contexts.get(from) as Context;
    const arenaRef = context.allocate(50_000) as ArenaRef;
    context.send(address<Any>(`keeper/${to}`), { type: 'keep', bytes: arenaRef.bytes, arenaRef });
    world.clock.settle();
  };
  give(0, 1);
  give(1, 0);
  t.is(held.length, 2);
  let wasReset = false;
  world.shards.kill(1, () => {
    wasReset = true;
  });
  world.clock.advance(1_000);
  t.false(wasReset, 'its memory is still held here');
  world.clock.advance(2_000);
  t.true(wasReset, 'the actor that held it too long has crashed');
  t.true(world.logged.some((line) => line.includes('crashed')));
  world.shards.replace(1);
  world.clock.advance(100);
  for (const shard of [0, 1]) t.is(world.shards.shard(shard).inspect().bytesLeased, 0);
});

test('watches held by a dead shard are removed', (t) => {
  const watcher = kind(
    () => {},
    { begins: 'start', keys: () => ['1'] },
    (context) => context.watch(address('target/0')),
  );
  const target = kind((_, context) => context.stop());
  const world = new World({ watcher, target }, { shards: 2 });
  t.deepEqual(world.alive(0), ['target/0']);
  world.shards.kill(1, () => {});
  world.clock.settle();
  const before = world.counters.get('dead_letters') ?? 0;
  world.shards.shard(0).router.send(address('target/0'), { type: 'stop' }, address('target/0'));
  world.clock.settle();
  t.deepEqual(world.alive(0), [], 'it could stop without anybody to tell');
  t.is(world.counters.get('dead_letters') ?? 0, before);
});
