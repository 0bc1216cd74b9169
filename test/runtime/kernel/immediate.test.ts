/** `sendNow` and `replyNow`: when a message is handled inside the call, and what stays as with queued messages. */
import test from 'ava';
import type { Address, Context, Kind, Message } from '../../../runtime/actor.ts';
import { address, kind, World } from './kernel-world.ts';

type Any = Message & Record<string, unknown>;

/** `driver` runs the function in a `run` message. `target` notes what it does in `events`, as the driver's messages are. */
function setUp(shards = 1) {
  const events: string[] = [];
  const contexts: Context[] = [];
  const driver = kind(
    (message, context) =>
      message.type === 'run'
        ? (message.run as (context: Context) => void)(context)
        : void events.push(`driver ${message.type}`),
    { begins: 'start', keys: () => ['0'] },
    (context) => void contexts.push(context),
  );
  const target: Kind = {
    ...kind(() => {}),
    make: (context: Context) => ({
      receive(message: Message, from: Address) {
        events.push(message.type);
        if (message.type === 'throw') throw new Error('injected failure');
        if (message.type === 'echo') context.replyNow(from, { type: 'echoed' });
      },
      afterTurn: () => void events.push('afterTurn'),
    }),
  };
  const world = new World({ driver, target }, { shards });
  const to = address<Any>(`target/${shards - 1}`);
  /** Returns the events of one turn of the driver and all that follows. `returned` marks the end of that turn. */
  const run = (act: (context: Context) => void): string[] => {
    const [context] = contexts as [Context];
    context.send(context.self as Address<Any>, {
      type: 'run',
      run: () => {
        act(context);
        events.push('returned');
      },
    });
    world.clock.settle();
    return events.splice(0);
  };
  run((context) => context.watch(to));
  return { world, to, run };
}

test('an idle actor handles the messages at once, and finishes its turn once', (t) => {
  const { world, to, run } = setUp();
  const events = run((context) => {
    t.is(context.sendNow(to, { type: 'first' }), 'sent');
    context.replyNow(to, { type: 'second' });
  });
  t.deepEqual(events, ['first', 'second', 'returned', 'afterTurn']);
  t.is(world.counters.get('actor_immediate_messages'), 2);
});

test('a message never overtakes one in the mailbox', (t) => {
  const { to, run } = setUp();
  const events = run((context) => {
    context.send(to, { type: 'queued' });
    context.sendNow(to, { type: 'later' });
  });
  t.deepEqual(events, ['returned', 'queued', 'later', 'afterTurn']);
});

test('the sender is not re-entered', (t) => {
  const { to, run } = setUp();
  const events = run((context) => context.sendNow(to, { type: 'echo' }));
  t.deepEqual(events.slice(0, 2), ['echo', 'returned']);
  t.true(events.includes('driver echoed'));
});

test('an exception crashes only the receiver, which loses the lease and is restarted', (t) => {
  const { world, to, run } = setUp();
  const events = run((context) => {
    const lease = context.lease(10_000) ?? undefined;
    context.sendNow(to, { type: 'throw', bytes: lease?.bytes, lease });
    context.sendNow(to, { type: 'next' });
  });
  t.deepEqual(events, ['throw', 'returned', 'driver down']);
  t.is(world.shards.shard(0).inspect().bytesLeased, 0);
  world.clock.advance(100);
  t.deepEqual(
    run(() => {}),
    ['next', 'afterTurn', 'returned'],
  );
});

test('a message for another shard or an earlier incarnation is not handled at once', (t) => {
  const far = setUp(2);
  t.deepEqual(
    far.run((context) => context.sendNow(far.to, { type: 'far' })),
    ['returned', 'far', 'afterTurn'],
  );
  const near = setUp();
  t.deepEqual(
    near.run((context) => context.replyNow({ ...near.to, incarnation: 999 }, { type: 'late' })),
    ['returned'],
  );
});
