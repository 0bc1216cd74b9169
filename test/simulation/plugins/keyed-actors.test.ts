/** Keyed actors in simulated time, with partitions that run in a seeded order, failed commits, crashes and steps of the clock. */
import test from 'ava';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { defineActors, type JobAnswer } from '../../../src/plugins/index.ts';
import { runJob } from '../../../src/testing/plugin-jobs.ts';
import { sized } from '../../support/long.ts';
import { ActorWorld, EPOCH } from '../../support/plugins/actor-world.ts';
import { checkBooks, transferOf } from '../../support/plugins/bank.ts';
import bank, { type Account } from '../../support/plugins/fixtures/bank.ts';

const HOUR = 3_600_000;
const { ACTOR_SEED } = process.env;
const SEEDS = ACTOR_SEED ? [Number(ACTOR_SEED)] : [...Array(sized(10, 300)).keys()];
const replay = (seed: number): string => `ACTOR_SEED=${seed} npx ava test/simulation/plugins/keyed-actors.test.ts`;

/** Calls `produce` every 100 ms. A quarter of the time the plugin is down, for three seconds on end. */
async function simulate(
  plugin: unknown,
  random: SeededRandom,
  produce: (world: ActorWorld, tick: number) => void,
): Promise<ActorWorld> {
  const world = await new ActorWorld(plugin).start();
  world.fault = () => (['before', 'after'] as const)[random.below(20)];
  for (let tick = 0; tick < 200; tick++) {
    world.elapsedMs += 100;
    produce(world, tick);
    if (random.below(25) === 0) await world.start();
    const { partitions } = world;
    for (let runs = tick % 120 < 90 ? random.below(20) : 0; runs > 0; runs--)
      await world.run(partitions[random.below(partitions.length)] as LedPartition, random.below(8));
  }
  for (let round = 0; round < 3; round++) await world.settle(HOUR);
  return world;
}

test.serial('money is conserved, and each transfer is paid or expires once', async (t) => {
  for (const seed of SEEDS) {
    const random = new SeededRandom(seed);
    const ids: number[] = [];
    const world = await simulate(bank, random, (world, id) => {
      ids.push(id);
      world.append({ topic: 'transfers', key: String(id), value: JSON.stringify(transferOf(random, id, 30)) });
    });
    const accounts = new Map(world.actors<Account>().map(({ key, state }) => [key, state]));
    checkBooks(
      t,
      ids,
      world.texts('outcomes').map((text) => JSON.parse(text)),
      accounts,
      replay(seed),
    );
    t.deepEqual(world.texts('plugin.bank.dlq'), [], replay(seed));
  }
});

test.serial('each job is added once and has one answer, whether it finishes never, late, once or twice', async (t) => {
  const plugin = defineActors({
    name: 'a',
    jobs: ['work'],
    initial: (): JobAnswer[] => [],
    on: {
      add: (self, tick: number): string => self.jobs('work').add('job', tick, { replyTo: 'done', timeoutMs: 2_000 }),
      done: (self, answer: JobAnswer) => self.state.push(answer),
    },
  });
  for (const seed of SEEDS) {
    const random = new SeededRandom(seed);
    const jobsOf = ({ broker }: ActorWorld) => broker.published.filter(({ topic }) => topic === 'work');
    const finishedInTime = new Set<unknown>();
    const world = await simulate(plugin, random, (world, tick) => {
      const headers = { 'actor-call': 'add' };
      world.append({ topic: 'plugin.a.inbox', key: String(random.below(10)), value: String(tick), headers });
      const job = jobsOf(world).at(-1 - random.below(25));
      if (job === undefined || tick === 199) return;
      if (world.time.now() < job.timestamp + 2_000) finishedInTime.add(job.header('message-id'));
      void runJob(world.broker, job, { job: () => (random.below(3) === 0 ? Promise.reject('no') : 1) }, 0);
    });
    const answers = world.actors<JobAnswer[]>().flatMap(({ state }) => state);
    const ticks = jobsOf(world).map((job) => Number(job.text()));
    t.deepEqual(
      ticks.toSorted((a, b) => a - b),
      [...Array(200).keys()],
      replay(seed),
    );
    const ids = jobsOf(world).map((job) => job.header('message-id'));
    t.deepEqual(answers.map(({ id }) => id).sort(), ids.sort(), replay(seed));
    t.true(finishedInTime.size > 0, replay(seed));
    t.deepEqual(
      answers.filter(({ id, state }) => state === 'timedOut' && finishedInTime.has(id)),
      [],
      replay(seed),
    );
  }
});

test.serial(
  'a device that keeps sending is never reported silent, and retries keep its messages in order',
  async (t) => {
    for (const seed of SEEDS) {
      const random = new SeededRandom(seed);
      const failed = new Set<number>();
      const watchdog = defineActors({
        name: 'watchdog',
        from: { topics: 'beats' },
        retry: { deliveriesMax: 5 },
        initial: (): number[] => [],
        async receive(message, self) {
          const tick = Number(message.text());
          self.state.push(tick);
          self.setAlarm(600);
          if (tick % 7 === 0 && failed.size < failed.add(tick).size) throw new Error('once');
          if (tick % 23 === 0) self.publish({ topic: 'silent', partition: 99, value: 'refused' });
        },
        alarm: (self) => self.publish({ topic: 'silent', value: self.state.join() }),
      });
      const expected: number[][] = [[], []];
      const world = await simulate(watchdog, random, (world, tick) => {
        if (tick % 23 !== 0) expected[tick % 2]?.push(tick);
        world.append({ topic: 'beats', key: `device-${tick % 2}`, value: String(tick) });
      });
      while (world.actors().some(({ waiting }) => waiting)) await world.settle(HOUR);
      await world.settle(HOUR);
      t.deepEqual(world.texts('silent').sort(), expected.map(String).sort(), replay(seed));
      t.is(world.texts('plugin.watchdog.dlq').length, 9, replay(seed));
    }
  },
);

const timers = defineActors({
  name: 'timers',
  partitions: 1,
  initial: () => 0,
  receive(_, self) {
    if (self.key === 'message') self.publish({ topic: 'fired', value: self.key });
    else self.setAlarm(self.key === 'date' ? new Date(EPOCH + 3 * HOUR) : '3h');
  },
  alarm: (self) => self.publish({ topic: 'fired', value: self.key }),
});

async function timersFor(keys: readonly string[]): Promise<ActorWorld> {
  const world = await new ActorWorld(timers).start();
  for (const key of keys) world.append({ topic: 'plugin.timers.inbox', key });
  await world.settle();
  return world;
}

for (const hours of [2, -2])
  for (const isDown of [false, true])
    test.serial(
      `a step of ${hours} h while the plugin is ${isDown ? 'down' : 'up'} keeps a delay's remaining time and a date`,
      async (t) => {
        const world = await timersFor(['date', 'delay']);
        world.time.step(hours * HOUR);
        if (isDown) await world.start();
        await world.settle();
        t.like(world.actors(), [{ alarmAt: EPOCH + 3 * HOUR }, { alarmAt: EPOCH + (3 + hours) * HOUR }]);
        const firedAfter: Record<string, number> = {};
        for (let hour = 1; hour <= 6; hour++) {
          await (await world.start()).settle(HOUR);
          for (const key of world.texts('fired')) firedAfter[key] ??= hour;
        }
        t.deepEqual(firedAfter, { delay: 3, date: 3 - hours });
      },
    );

test.serial('while a step back is pending, a date waits for both clocks', async (t) => {
  const world = await timersFor(['date', 'delay']);
  world.time.pendingMs = -HOUR;
  await world.settle(3 * HOUR);
  t.deepEqual(world.texts('fired'), ['delay']);
});

test.serial('many alarms that are due at once take turns with messages', async (t) => {
  const world = await timersFor([...Array(15_000).keys()].map(String));
  world.elapsedMs += 3 * HOUR;
  await world.run(world.named('repartition'));
  world.append({ topic: 'plugin.timers.inbox', key: 'message' });
  await world.run(world.named('inbox'));
  await world.settle();
  const fired = world.texts('fired');
  t.deepEqual([fired.length, new Set(fired).size], [15_001, 15_001]);
  t.true(fired.indexOf('message') > 0 && fired.indexOf('message') < 10_000);
});
