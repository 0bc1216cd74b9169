/** Random sequences of sends, crashes, watches and shard kills must not duplicate messages or leak memory. */
import test from 'ava';
import fc from 'fast-check';
import type { ArenaRef, Context, Directive, Message } from '../../../../runtime/actor.ts';
import type { UndeliverableView } from '../../../../runtime/undeliverable.ts';
import { sized } from '../../../support/long.ts';
import { address, isDown, kind, restart, World } from '../../../support/runtime/kernel/kernel-world.ts';

type Any = Message & Record<string, unknown>;
type Step =
  | { readonly do: 'send'; readonly to: number; readonly what: 'work' | 'boom' | 'stop'; readonly bytes: number }
  | { readonly do: 'watch' | 'unwatch'; readonly to: number }
  | { readonly do: 'advance'; readonly ms: number }
  | { readonly do: 'tick' }
  | { readonly do: 'kill' };

const SHARDS = 2;
const VICTIMS = 4;
/** The current slab for small arena references stays allocated. */
const OPEN_SLAB_BYTES = 65_536;

const send = fc.record({
  do: fc.constant('send' as const),
  to: fc.nat(VICTIMS - 1),
  what: fc.constantFrom('work' as const, 'work' as const, 'work' as const, 'boom' as const, 'stop' as const),
  bytes: fc.constantFrom(0, 100, 10_000, 200_000),
});
const quietSteps = fc.oneof(
  { weight: 6, arbitrary: send },
  {
    weight: 1,
    arbitrary: fc.record({ do: fc.constantFrom('watch' as const, 'unwatch' as const), to: fc.nat(VICTIMS - 1) }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('tick' as const) }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('advance' as const), ms: fc.nat(30) }) },
);
const deadlySteps = fc.oneof(
  { weight: 10, arbitrary: quietSteps },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('kill' as const) }) },
);

class Run {
  readonly world: World;
  handled = 0;
  sent = 0;
  downs = 0;
  #driver: Context | null = null;
  #deadBefore = 0;

  constructor(directive: Directive) {
    const victim = kind(
      (message, context) => {
        this.handled += 1;
        if (message.type === 'boom') throw new Error('boom');
        message.arenaRef?.release();
        if (message.type === 'stop') context.stop();
      },
      {
        place: (key) => Number(key) % SHARDS,
        mailboxMax: 3,
        supervision: { ...restart, directive, crashesMax: 1_000 },
      },
    );
    const driver = kind(
      (message) => {
        if (isDown(message)) this.downs += 1;
      },
      { begins: 'start', keys: () => ['0'] },
      (context) => {
        this.#driver = context;
      },
    );
    this.world = new World({ driver, victim }, { shards: SHARDS, pipeBytes: 16_384 });
  }

  step(step: Step): void {
    const driver = this.#driver as Context;
    switch (step.do) {
      case 'send':
        this.#send(driver, step.to, step.what, step.bytes);
        break;
      case 'watch':
        driver.watch(address(`victim/${step.to}`));
        break;
      case 'unwatch':
        driver.unwatch(address(`victim/${step.to}`));
        break;
      case 'advance':
        this.world.clock.advance(step.ms);
        break;
      case 'tick':
        this.world.clock.tick();
        break;
      case 'kill':
        this.#kill();
        break;
    }
  }

  get undeliverable(): number {
    return this.#deadBefore + [0, 1].reduce((sum, shard) => sum + this.#lettersOf(shard), 0);
  }

  #lettersOf(shard: number): number {
    return (this.world.undeliverable(shard) as UndeliverableView).total;
  }

  #send(driver: Context, to: number, type: string, length: number): void {
    let message: Any = { type };
    const arenaRef: ArenaRef | null = length > 0 ? driver.allocate(length) : null;
    if (arenaRef !== null) message = { ...message, bytes: arenaRef.bytes, arenaRef };
    if (driver.send(address<Any>(`victim/${to}`), message) === 'sent') this.sent += 1;
    else arenaRef?.release();
  }

  #kill(): void {
    this.world.clock.settle();
    this.#deadBefore += this.#lettersOf(1);
    this.world.shards.kill(1, () => {});
    this.world.clock.advance(5_000);
    this.world.shards.replace(1);
  }
}

for (const directive of ['restart', 'resume', 'stop'] as const) {
  test(`${directive}: every accepted message is handled once or is dropped as undeliverable, and its memory is freed`, (t) => {
    fc.assert(
      fc.property(fc.array(quietSteps, { maxLength: 80, size: 'max' }), (steps) => {
        const run = new Run(directive);
        for (const step of steps) run.step(step);
        run.world.clock.advance(5_000);
        t.is(run.handled + run.undeliverable, run.sent);
        // A resumed actor keeps its arena references until it stops.
        if (directive === 'resume') for (const shard of [0, 1]) run.world.shards.shard(shard).stop(0, () => {});
        run.world.clock.settle();
        for (const shard of [0, 1]) t.true(run.world.shards.shard(shard).inspect().bytesLeased <= OPEN_SLAB_BYTES);
        t.deepEqual(run.world.failures, []);
      }),
      { numRuns: sized(15, 60) },
    );
  });
}

test('killing a shard neither duplicates messages nor leaks memory', (t) => {
  fc.assert(
    fc.property(fc.array(deadlySteps, { maxLength: 80, size: 'max' }), (steps) => {
      const run = new Run('restart');
      for (const step of steps) run.step(step);
      run.world.clock.advance(5_000);
      t.true(run.handled + run.undeliverable <= run.sent);
      for (const shard of [0, 1]) t.true(run.world.shards.shard(shard).inspect().bytesLeased <= OPEN_SLAB_BYTES);
      t.deepEqual(run.world.failures, []);
    }),
    { numRuns: sized(15, 60) },
  );
});
