/** Shards in real worker threads: messaging, failure, replacement and shutdown. */
import { readdirSync, readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { createNodeMemory, linkEnds, memoryOf } from '../../../../runtime/memory/node-memory.ts';
import { type System, shardSupervision } from '../../../../runtime/threads/system.ts';
import { id } from '../../../../src/model/ids.ts';
import { SHARDS_MAX, start } from '../../../support/runtime/threads/system.ts';
import type { PingerView } from '../../../support/runtime/threads/system-tree.ts';
import { until } from '../../../support/until.ts';

/** Asks a shard's saboteur to inject `times` failures. */
function injectFailures(words: Int32Array, shard: number, times = 1): void {
  Atomics.store(words, 1 + shard, times);
}

async function pinger(system: System, shard: number): Promise<PingerView | null> {
  const view = (await system.inspect())[shard]?.view;
  return (view?.actors.find(({ name }) => name === `pinger/${shard}`)?.view as PingerView | undefined) ?? null;
}

/** True if every shard has sent at least `pongs` more replies than in `before`. */
const flowed = (view: PingerView | null, before: readonly number[], pongs: number): boolean =>
  (view?.pongs ?? [-1]).every((count, shard) => count >= (before[shard] ?? 0) + pongs);

for (const [sabotage, what] of [
  ['exit', 'calls process.exit'],
  ['uncaught', 'throws outside of any actor'],
  ['memory', 'runs out of memory'],
  ['escalate', 'has an actor that escalates at the top of the tree'],
  ['hang', 'hangs'],
] as const) {
  test.serial(`a worker that ${what} is replaced while the others go on`, async (t) => {
    const { system, words, failures } = await start(t, sabotage, sabotage === 'hang' ? { silentMsMax: 1_800 } : {});
    await until('messages flow before the crash', async () => flowed(await pinger(system, 0), [], 5));
    injectFailures(words, 1);
    await until('the crash', async () => words[0] === 1 && (await system.inspect())[1]?.incarnation === 2);
    await until('the replacement runs', async () => system.ready);
    const before = (await pinger(system, 0)) as PingerView;
    for (const shard of [0, 1])
      await until('messages flow both ways again', async () =>
        flowed(await pinger(system, shard), shard === 0 ? before.pongs : [], 20),
      );
    const after = (await pinger(system, 0)) as PingerView;
    t.true(after.downs.includes('counter/1 shard died'), after.downs.join());
    t.is(after.wrong, 0);
    t.is((await system.inspect())[0]?.incarnation, 1, 'the other shard went on');
    t.deepEqual(failures, []);
  });
}

test.serial('an actor that throws is restarted on its thread, which goes on', async (t) => {
  const { system, words } = await start(t, 'crash');
  injectFailures(words, 1, 3);
  await until('three crashes', async () => words[0] === 3);
  await until('messages flow', async () => flowed(await pinger(system, 0), [], 5));
  t.deepEqual(
    (await system.inspect()).map(({ incarnation }) => incarnation),
    [1, 1],
  );
  t.is(system.counters.total('actor_crashes'), 3);
});

test.serial('every shard, including a replacement, can borrow the memories of all arenas', async (t) => {
  const { system, words, reached } = await start(t, 'escalate', { shards: 3 });
  t.deepEqual([...reached.subarray(0, 3)], [3, 3, 3]);
  reached.fill(0);
  injectFailures(words, 1);
  await until('a replacement runs', async () => words[0] === 1 && reached[1] !== 0 && system.ready);
  t.deepEqual([...reached.subarray(0, 3)], [0, 3, 0]);
});

test.serial("one shard runs in the caller's thread and is replaced there", async (t) => {
  const { failures, system, words } = await start(t, 'escalate', { shards: 1, here: true });
  injectFailures(words, 0);
  await until('the replacement', async () => (await system.inspect())[0]?.incarnation === 2 && system.ready);
  await until('messages flow', async () => flowed(await pinger(system, 0), [], 5));
  t.deepEqual(failures, [], 'the system goes on');
});

test.serial("a shard in the caller's thread ends even if the thread stalls past the shutdown's deadline", async (t) => {
  const { system } = await start(t, 'none', { shards: 1, here: true });
  await until('messages flow', async () => flowed(await pinger(system, 0), [], 5));
  const stopped = system.stop(0);
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1_500);
  await stopped;
  const handled = system.counters.values('actor_messages');
  await sleep(200);
  t.deepEqual(system.counters.values('actor_messages'), handled);
});

test.serial('repeated shard failures stop the system and report the cause', async (t) => {
  const { failures, system, words } = await start(t, 'escalate', {
    shards: 1,
    here: true,
    supervision: { ...shardSupervision, crashesMax: 3, backoffMs: [10, 20], windowMs: 600_000 },
  });
  injectFailures(words, 0, 100);
  await until('the system gives up', async () => failures.length > 0);
  t.regex(failures[0]?.message ?? '', /died too often.*saboteur\/0 escalated: sabotage/);
  t.false(system.ready);
});

test.serial('a tree that cannot be composed fails the start and leaves no thread', async (t) => {
  const missing = new URL('./no-such-tree.ts', import.meta.url).href;
  await t.throwsAsync(start(t, 'none', { treeUrl: missing }), { message: /did not start.*no-such-tree/ });
});

test('a shard receives only its own rings', (t) => {
  const { memory } = createNodeMemory(id(1), 5, 1 << 16, 1 << 10);
  const own = memoryOf(memory, 3);
  for (const other of [0, 1, 2, 4]) {
    t.not(linkEnds(own, 3, other), null);
    t.is(linkEnds(own, other, (other + 1) % 5 === 3 ? 0 : (other + 1) % 5), null);
  }
});

test.serial('an idle system is ready', async (t) => {
  const { system } = await start(t, 'none', {
    treeUrl: new URL('../../../support/runtime/threads/idle-tree.ts', import.meta.url).href,
  });
  t.true(system.ready);
});

test.serial('a graceful shutdown stops every actor in time', async (t) => {
  const { system } = await start(t, 'none');
  await until('messages flow', async () => flowed(await pinger(system, 1), [], 5));
  t.deepEqual(await system.stop(60_000), []);
  t.false(system.ready);
});

test.serial('a shard that dies during shutdown does not block its watchers', async (t) => {
  const { system } = await start(t, 'stop');
  t.deepEqual(await system.stop(10_000), []);
});

test.serial('a hung shard does not block shutdown', async (t) => {
  const { system, words } = await start(t, 'hang');
  injectFailures(words, 1);
  await until('one hangs', async () => words[0] === 1);
  // The shard never recovers, so waiting for it would hang this test.
  t.deepEqual(await system.stop(200), ['an unresponsive shard']);
});

test.serial('a replacement is retried if its thread cannot be created', async (t) => {
  let refusals = 0;
  const heap = {
    youngMibMax: 12,
    // This getter runs during worker creation, so throwing simulates a thread limit.
    get oldMibMax(): number {
      if (refusals > 0 && refusals-- > 0) throw new Error('no thread to be had');
      return 64;
    },
  };
  const { system, words } = await start(t, 'exit', { heap });
  refusals = 2;
  injectFailures(words, 1);
  await until('the crash', async () => words[0] === 1 && refusals === 0);
  await until('the replacement runs', async () => system.ready);
  t.is(system.states[0]?.incarnation, 1);
});

test.serial('hitting the thread limit at startup gives a clear error and terminates the other workers', async (t) => {
  let asked = 0;
  const heap = {
    youngMibMax: 12,
    get oldMibMax(): number {
      if (++asked > 1) throw new Error('EAGAIN');
      return 64;
    },
  };
  await t.throwsAsync(start(t, 'none', { heap }), {
    message: /cannot create a thread for shard 1 \(EAGAIN\).*fewer shards/,
  });
  // A leaked thread would keep the process alive. The check needs /proc.
  if (process.platform !== 'linux') return;
  const nameOf = (thread: string): string => {
    try {
      return readFileSync(`/proc/self/task/${thread}/comm`, 'utf8');
    } catch {
      // The thread has just exited.
      return '';
    }
  };
  await until('no thread is left', async () => !readdirSync('/proc/self/task').map(nameOf).includes('shard 0\n'));
});

test.serial('two of three shards that die together are both replaced', async (t) => {
  const { system, words } = await start(t, 'exit', { shards: SHARDS_MAX });
  for (const shard of [1, 2]) injectFailures(words, shard);
  await until('both have died', async () => words[0] === 2);
  await until(
    'all run again',
    async () => system.ready && system.states.every(({ incarnation }, shard) => incarnation === (shard === 0 ? 1 : 2)),
  );
  const before = (await pinger(system, 0)) as PingerView;
  await until('messages flow everywhere', async () => {
    const views = await Promise.all([0, 1, 2].map((shard) => pinger(system, shard)));
    return views.every((view, shard) => flowed(view, shard === 0 ? before.pongs : [], 10));
  });
  const after = (await pinger(system, 0)) as PingerView;
  t.is(after.wrong, 0);
});
