/** Messages, addresses, back-pressure and undeliverable messages on one shard and between shards. */
import test from 'ava';
import type { ArenaRef, Context, Kind, Message } from '../../../../runtime/actor.ts';
import { address, kind, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Any = Message & Record<string, unknown>;

/** `echo` replies with each message it receives. The test acts through the context of `driver`. */
function drivenWorld(shards: number, echo = kind((message, context, from) => context.reply(from, message))) {
  const received: Any[] = [];
  const contexts: Context[] = [];
  const driver = kind(
    (message) => void received.push(message),
    { begins: 'start', keys: () => ['0'] },
    (context) => {
      contexts.push(context);
    },
  );
  const world = new World({ driver, echo }, { shards });
  return { world, heard: received, context: contexts[0] as Context };
}

for (const [where, shards, key] of [
  ['on the same shard', 1, '0'],
  ['on another shard', 2, '1'],
] as const) {
  test(`a request ${where} starts its on-demand actor and gets a reply`, (t) => {
    const { world, heard: received, context } = drivenWorld(shards);
    t.is(context.send(address<Any>(`echo/${key}`), { type: 'hello', n: 1 }), 'sent');
    t.deepEqual(received, [], 'send never runs the receiver');
    world.clock.settle();
    t.deepEqual(received, [{ type: 'hello', n: 1 }]);
    t.true(world.alive(Number(key)).includes(`echo/${key}`));
  });

  test(`a full receiver ${where} rejects the send and later notifies the sender`, (t) => {
    const {
      world,
      heard: received,
      context,
    } = drivenWorld(
      shards,
      kind(() => {}, { mailboxMax: 4 }),
    );
    const echo = address<Any>(`echo/${key}`);
    const body = new Uint8Array(20_000);
    let sent = 0;
    while (context.send(echo, { type: 'hello', bytes: body }) === 'sent') sent += 1;
    t.true(sent >= 3 && sent <= 4, `${sent} fitted`);
    context.whenWritable(echo, { type: 'again' });
    t.deepEqual(received, []);
    world.clock.settle();
    t.deepEqual(received, [{ type: 'again' }]);
    t.is(context.send(echo, { type: 'hello' }), 'sent');
  });

  test(`an arena reference passes to a receiver ${where}`, (t) => {
    const seen: number[] = [];
    const { world, context } = drivenWorld(
      shards,
      kind((message) => {
        seen.push(message.bytes?.[0] as number);
        message.arenaRef?.release();
      }),
    );
    for (const length of [100, 10_000]) {
      const arenaRef = context.allocate(length);
      if (arenaRef === null) return t.fail('the arena is full');
      arenaRef.bytes.fill(length & 0xff);
      context.send(address<Any>(`echo/${key}`), { type: 'take', bytes: arenaRef.bytes, arenaRef });
      t.is(
        world.shards
          .shard(0)
          .inspect()
          .actors.find(({ name }) => name === 'driver/0')?.held.leases,
        0,
      );
      if (shards > 1) t.throws(() => arenaRef.release());
    }
    world.clock.settle();
    t.deepEqual(seen, [100, 10_000 & 0xff]);
    return undefined;
  });

  test(`a reply to an ended incarnation ${where} is undeliverable`, (t) => {
    const { world, context } = drivenWorld(shards);
    const echo = address<Any>(`echo/${key}`);
    context.send(echo, { type: 'hello' });
    world.clock.settle();
    for (let i = 0; i < 2; i++) context.reply({ ...echo, incarnation: 999_999 }, { type: 'late' });
    world.clock.settle();
    t.deepEqual(world.undeliverable(Number(key)), { total: 2, kinds: [{ what: 'late to echo: gone', count: 2 }] });
    t.is(world.counters.get('dead_letters'), 2);
    world.clock.advance(60_000);
    t.false(
      world.logged.some((line) => line.includes('could not be delivered')),
      'no warning is logged',
    );
  });
}

test('a message to an unknown kind is undeliverable, logged once per kind', (t) => {
  const { world, context } = drivenWorld(1);
  for (let i = 0; i < 3; i++) context.send(address<Any>(`nobody/${i}`), { type: 'hello' });
  world.clock.settle();
  t.deepEqual(world.undeliverable(), { total: 3, kinds: [{ what: 'hello to nobody: not there', count: 3 }] });
  t.is(world.logged.filter((line) => line.includes('could not be delivered')).length, 1);
  world.clock.advance(60_000);
  t.is(world.logged.filter((line) => line.includes('could not be delivered')).length, 2);
});

test('replies take priority over queued requests', (t) => {
  const order: string[] = [];
  const actor = kind((message, context) => {
    order.push(message.type);
    if (message.type !== 'first') return;
    context.reply(context.self, { type: 'answer' });
  });
  const { world, context } = drivenWorld(1, actor);
  const to = address<Any>('echo/0');
  for (const type of ['first', 'second', 'third']) context.send(to, { type });
  world.clock.settle();
  t.deepEqual(order, ['first', 'answer', 'second', 'third']);
});

test('messages from one sender to one receiver on another shard keep their order, also through a full mailbox', (t) => {
  const seen: unknown[] = [];
  const { world, context } = drivenWorld(
    2,
    kind((message) => void seen.push(message.n), { mailboxMax: 2 }),
  );
  for (let n = 0; n < 500; n++) t.is(context.send(address<Any>('echo/1'), { type: 'count', n }), 'sent');
  world.clock.settle();
  t.deepEqual(
    seen,
    Array.from({ length: 500 }, (_, n) => n),
  );
});

test('sending a released arena reference throws and leaves the link usable', (t) => {
  const { world, heard: received, context } = drivenWorld(2);
  for (const length of [100, 10_000]) {
    const arenaRef = context.allocate(length);
    if (arenaRef === null) return t.fail('the arena is full');
    arenaRef.release();
    const message = { type: 'stale', bytes: arenaRef.bytes, arenaRef };
    t.throws(() => context.send(address<Any>('echo/1'), message), { message: /released/ });
  }
  t.is(context.send(address<Any>('echo/1'), { type: 'hello' }), 'sent');
  world.clock.settle();
  t.deepEqual(received, [{ type: 'hello' }]);
  return undefined;
});

test('replies that overflow the ring arrive in order', (t) => {
  const {
    world,
    heard: received,
    context,
  } = drivenWorld(
    2,
    kind((message, own, from) => {
      // A small reply could fit and overtake a queued large one.
      for (let n = 0; n < 200; n++)
        own.reply(from, { type: message.type, n, bytes: new Uint8Array(n % 2 === 0 ? 3_000 : 10) } as Message);
    }),
  );
  context.send(address<Any>('echo/1'), { type: 'flood' });
  world.clock.settle();
  t.deepEqual(
    received.map(({ n }) => n),
    Array.from({ length: 200 }, (_, n) => n),
  );
});

test('a large reply that waits for memory only delays replies to the same actor', (t) => {
  const received: string[] = [];
  const contexts: Context[] = [];
  const asker = kind(
    (message, context) => void received.push(`${context.self.name} ${message.type}`),
    { begins: 'start', keys: () => ['0', '2'], place: () => 0 },
    (context) => contexts.push(context),
  );
  const arenaRefs: ArenaRef[] = [];
  const teller = kind((message, context, from) => {
    if (message.type === 'fill')
      for (let arenaRef = context.allocate(4_096); arenaRef !== null; arenaRef = context.allocate(4_096))
        arenaRefs.push(arenaRef);
    else if (message.type === 'free') for (const arenaRef of arenaRefs.splice(0)) arenaRef.release();
    else context.reply(from, message.type === 'long' ? { ...message, text: 'x'.repeat(100_000) } : message);
  });
  const world = new World({ asker, teller }, { shards: 2 });
  const tell = (by: number, type: string): void => {
    contexts[by]?.send(address<Any>('teller/1'), { type });
    world.clock.settle();
  };
  tell(0, 'fill');
  tell(0, 'long');
  tell(0, 'short');
  tell(1, 'short');
  t.deepEqual(received, ['asker/2 short']);
  tell(1, 'free');
  t.deepEqual(received, ['asker/2 short', 'asker/0 long', 'asker/0 short']);
});

test('a large request without memory is rejected and retried after a delay', (t) => {
  const { world, heard: received, context } = drivenWorld(2);
  const arenaRefs: ArenaRef[] = [];
  for (let arenaRef = context.allocate(4_096); arenaRef !== null; arenaRef = context.allocate(4_096))
    arenaRefs.push(arenaRef);
  const echo = address<Any>('echo/1');
  const request = { type: 'long', text: 'x'.repeat(100_000) };
  t.is(context.send(echo, request), 'full');
  context.whenWritable(echo, { type: 'again' });
  world.clock.settle();
  t.deepEqual(received, []);
  for (const arenaRef of arenaRefs) arenaRef.release();
  world.clock.advance(10);
  t.deepEqual(received, [{ type: 'again' }]);
  t.is(context.send(echo, request), 'sent');
});

test('a timer fires after its delay unless cancelled', (t) => {
  const { world, heard: received, context } = drivenWorld(1);
  context.after(50, { type: 'due' });
  context.after(50, { type: 'cancelled' }).cancel();
  world.clock.advance(49);
  t.deepEqual(received, []);
  world.clock.advance(1);
  t.deepEqual(received, [{ type: 'due' }]);
});

test('whenAllocatable fires when another shard releases an arena reference', (t) => {
  const {
    world,
    heard: received,
    context,
  } = drivenWorld(
    2,
    kind((message) => message.arenaRef?.release()),
  );
  const arenaRef = context.allocate(1 << 20);
  if (arenaRef === null) return t.fail('the arena is full');
  t.is(context.allocate(8_192), null);
  context.whenAllocatable({ type: 'room' });
  context.send(address<Any>('echo/1'), { type: 'take', bytes: arenaRef.bytes, arenaRef });
  t.deepEqual(received, []);
  world.clock.settle();
  t.deepEqual(received, [{ type: 'room' }]);
  t.not(context.allocate(8_192), null);
  return undefined;
});

test('an idle shard schedules no work', (t) => {
  const { world } = drivenWorld(2);
  t.is(world.clock.timers, 0);
  t.notThrows(() => world.clock.settle());
});

test('a slow receiver applies back-pressure through the ring', (t) => {
  let handled = 0;
  const slow = kind(
    () => {
      handled += 1;
    },
    { mailboxMax: 2 },
  );
  const { world, context } = drivenWorld(2, slow);
  let sent = 0;
  let refused = 0;
  for (let round = 0; round < 100; round++) {
    for (let i = 0; i < 200; i++) {
      if (context.send(address<Any>('echo/1'), { type: 'work' }) === 'sent') sent += 1;
      else refused += 1;
    }
    world.clock.tick();
    t.true(sent - handled < 2_000, `${sent - handled} wait`);
  }
  t.true(refused > 0);
  world.clock.settle();
  t.is(handled, sent);
});

test('a batching actor runs last in each turn and is not starved', (t) => {
  const order: string[] = [];
  // Each message leads to another one for the chatterer, and to one for the gatherer.
  const chatterer = kind((message, context) => {
    const left = (message as Any).left as number;
    order.push('chat');
    context.send(address<Any>('gatherer/0'), { type: 'news' });
    if (left > 0) context.send(context.self, { type: 'chat', left: left - 1 });
  });
  const gatherer = kind(() => void order.push('news'), { gathers: true, mailboxMax: 10_000 });
  const driver = kind(
    () => {},
    { begins: 'start', keys: () => ['0'] },
    (context) => void context.send(address<Any>('chatterer/0'), { type: 'chat', left: 5_000 }),
  );
  const world = new World({ driver, chatterer, gatherer }, { shards: 1 });
  world.clock.settle();
  const first = order.indexOf('news');
  t.true(first > 500, `others came first: ${first}`);
  t.true(first < 2_000, `but not for ever: ${first}`);
  t.is(order.filter((what) => what === 'news').length, 5_001);
});

test('afterTurn runs once per run of messages and may stop or crash the actor', (t) => {
  const order: string[] = [];
  const worker: Kind = {
    ...kind(() => {}),
    make: (context: Context) => {
      let last = '';
      return {
        receive: (message: Message) => {
          last = message.type;
          order.push(last);
        },
        afterTurn: () => {
          order.push('behind');
          if (last === 'stop') context.stop();
          if (last === 'crash') throw new Error('behind');
        },
      };
    },
  };
  const { world, context } = drivenWorld(1, worker);
  const say = (...types: string[]): void => {
    for (const type of types) context.send(address<Any>('echo/0'), { type });
    world.clock.settle();
  };
  say('one', 'two');
  t.deepEqual(order.splice(0), ['one', 'two', 'behind']);
  say('stop');
  t.false(world.alive(0).includes('echo/0'));
  say('one', 'crash');
  t.deepEqual(order.splice(0), ['stop', 'behind', 'one', 'crash', 'behind']);
  const { actors } = world.shards.shard(0).inspect();
  t.is(actors.find(({ name }) => name === 'echo/0')?.crashes, 1);
});

test('a broken costly invariant crashes the actor only if the ports ask for the checks', (t) => {
  const broken: Kind = {
    ...kind(() => {}, { begins: 'start', keys: () => ['0'] }),
    make: (context: Context) => {
      context.wake();
      return {
        receive: () => {},
        checkInvariants: () => {
          throw new Error('the count must equal the sum of its parts');
        },
      };
    },
  };
  const crashes = (checksInvariants: boolean) =>
    new World({ broken }, { checksInvariants }).logged.filter((line) => line === 'broken/0 crashed').length;
  t.is(crashes(false), 0);
  t.true(crashes(true) > 0);
});

function steppingWorld(lastStep: () => void) {
  const events: string[] = [];
  function* work() {
    for (const step of [1, 2]) yield void events.push(`step ${step}`);
    lastStep();
  }
  const { world, context } = drivenWorld(
    1,
    kind(({ type }, own) => {
      events.push(type);
      if (type === 'long') own.inSteps(work());
      else if (type === 'other') own.reply(own.self, { type: 'other again' });
    }),
  );
  for (const [key, type] of [
    [0, 'long'],
    [0, 'next'],
    ['00', 'other'],
  ] as const)
    context.send(address<Any>(`echo/${key}`), { type });
  world.clock.settle();
  return { events, world, context };
}

test("work in steps lets other actors run, and holds back the actor's own messages", (t) => {
  t.deepEqual(steppingWorld(() => {}).events, ['long', 'other', 'other again', 'step 1', 'step 2', 'next']);
});

test('a step that throws crashes its actor, which serves again after its restart', (t) => {
  const { events, world, context } = steppingWorld(() => {
    throw new Error('injected');
  });
  t.is(events.at(-1), 'step 2');
  world.clock.advance(10_000);
  context.send(address<Any>('echo/0'), { type: 'later' });
  world.clock.settle();
  t.is(events.at(-1), 'later');
});
