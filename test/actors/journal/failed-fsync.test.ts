/** What `interval` topics have acked outlives a journal's file whose fsync fails, wherever the process ends after it. */
import test from 'ava';
import { KIB } from '../../../src/model/limits.ts';
import { batch, StorageWorld } from '../storage-world.ts';

const PROMPT = 64;
const LAZY = [65, 66, 67] as const;

const EIO = { kind: 'error', code: 'EIO' } as const;

/** Runs until the journal's next fsync has begun, which fails. */
function failSync(world: StorageWorld, times = 1): { remove(): void } {
  let failed = false;
  const path = (name: string): boolean => {
    failed ||= name.startsWith('journal/');
    return name.startsWith('journal/');
  };
  const fault = world.disk.faults.add({ operations: ['sync'], path, effect: EIO, times });
  while (!failed) world.run(1);
  return fault;
}

/** @param each values of a partition: more than a group of the journal has room for, or a few. */
function afterFailure(each: readonly string[], times: number, ms: number): StorageWorld {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  // What the directory says to a partition that begins would take the place of other settings.
  world.appended(PROMPT, batch(['comes first']));
  world.configure(PROMPT, { ...world.settings, durability: 'fsync' });
  for (const partition of LAZY) for (const value of each) world.appended(partition, batch([value]));
  const fault = failSync(world, times);
  for (let passed = 0; passed < ms; passed++) {
    world.append(PROMPT, batch(['comes meanwhile']));
    world.run(1);
  }
  fault.remove();
  return world;
}

for (const [name, each] of [
  ['a few', ['a', 'b']],
  ['more than one group of the journal has room for', Array.from({ length: 10 }, (_, at) => `${at}`.repeat(30 * KIB))],
] as const)
  for (const times of [1, 3])
    test(`acked before fsyncs failed: ${name}; failures: ${times}`, (t) => {
      for (let ms = 0; ms < 40 * times; ms += times) {
        const world = afterFailure(each, times, ms);
        world.restart('process');
        for (const partition of LAZY) t.is(world.readAll(partition).length, each.length, `${partition} after ${ms} ms`);
      }
    });

test('the process ends while the first group is written into a file that was filled before', (t) => {
  for (let seed = 1; seed <= 6; seed++)
    for (const ms of [10, 11]) {
      const world = new StorageWorld({ seed, settings: { durability: 'interval', flushIntervalMs: 100 } });
      const value = 'x'.repeat(40 * KIB);
      for (let sent = 0; sent < 60; sent++) world.appended(PROMPT, batch([value]));
      world.run(300);
      for (let sent = 0; sent < 5; sent++) world.appended(LAZY[0], batch([value]));
      failSync(world);
      world.run(ms);
      world.restart('process');
      t.is(world.readAll(LAZY[0]).length, 5, `seed ${seed}, after ${ms} ms`);
    }
});

const FULL = { kind: 'error', code: 'ENOSPC' } as const;
for (const [what, rule] of [
  ['be made', { operations: ['syncFolder'], path: (name: string) => name === 'journal', effect: EIO }],
  ['be written', { operations: ['write'], path: (name: string) => name.startsWith('journal/'), effect: FULL }],
] as const)
  test(`no other file can ${what} for longer than anybody waits for a partition`, (t) => {
    for (const ms of [4_000, 4_500, 5_000]) {
      const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
      t.is(world.appended(LAZY[0], batch(['acked'])), 0);
      failSync(world);
      const fault = world.disk.faults.add(rule);
      world.run(ms);
      fault.remove();
      const request = world.append(PROMPT, batch(['comes first']));
      world.run(20);
      world.restart('process');
      t.is(world.readAll(LAZY[0]).length, 1, `after ${ms} ms; the other one: ${world.outcome(request)}`);
    }
  });

test('what was acked and what came meanwhile are together more than a file of the journal has room for', (t) => {
  for (let ms = 16; ms < 24; ms += 2) {
    const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 2_000 } });
    const value = 'x'.repeat(40 * KIB);
    for (let sent = 0; sent < 85; sent++) world.appended(LAZY[0], batch([value]));
    failSync(world);
    world.run(3);
    for (let sent = 0; sent < 60; sent++) world.append(PROMPT, batch([value]));
    world.run(ms - 3);
    world.restart('process');
    t.is(world.readAll(LAZY[0]).length, 85, `after ${ms} ms`);
  }
});

test('a batch that was refused does not come back when the node is stopped before another file can be made', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  t.is(world.appended(PROMPT, batch(['kept'])), 0);
  world.configure(PROMPT, { ...world.settings, durability: 'fsync' });
  world.run(300);
  t.is(world.appended(LAZY[0], batch(['acked'])), 0);
  const request = world.append(PROMPT, batch(['refused']));
  failSync(world);
  const fault = world.disk.faults.add({ operations: ['syncFolder'], path: (name) => name === 'journal', effect: EIO });
  world.run(1_000);
  t.is(world.outcome(request), 'STORAGE_FAILED');
  t.deepEqual(world.stop('process'), []);
  fault.remove();
  world.start();
  t.deepEqual(world.readAll(PROMPT), [[0, 'kept']]);
  t.deepEqual(world.readAll(LAZY[0]), [[0, 'acked']]);
});

test('nobody waits for a small batch that was not acked, because a large one before it had not got to its segment', (t) => {
  for (const acked of [[], ['acked']]) {
    const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
    t.is(world.appended(PROMPT, batch(['kept'])), 0);
    for (const value of acked) world.appended(LAZY[0], batch([value]));
    const path = (name: string): boolean => name.startsWith(`partitions/${LAZY[0]}/`);
    world.disk.faults.add({ operations: ['write'], path, effect: { kind: 'slow', ms: 10_000 }, times: 1 });
    const requests = ['large'.repeat(60 * KIB), 'small'].map((value) => world.append(LAZY[0], batch([value])));
    failSync(world);
    world.run(1);
    const next = world.append(PROMPT, batch(['next']));
    t.true(world.until(() => world.outcome(next) === 1, 500));
    for (const request of requests) t.is(world.outcome(request), 'STORAGE_FAILED');
    world.restart('process');
    t.is(world.readAll(LAZY[0]).length, acked.length);
  }
});

test('a partition that crashes before it has stored again what was acked reads it from the file that has failed', (t) => {
  const [lazy, other] = LAZY;
  for (const ms of [-1, 0, 3, 8, 12]) {
    const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
    const values = ['a', 'large'.repeat(60 * KIB), 'b', 'large'.repeat(60 * KIB)];
    for (const partition of [lazy, other]) t.is(world.appended(partition, batch(['durable'])), 0);
    world.run(300);
    for (const partition of [lazy, other]) for (const value of values) world.appended(partition, batch([value]));
    // Its next life has the journal fsynced: that is what fails then.
    if (ms < 0) world.crashActor(`partition/${lazy}`);
    failSync(world);
    world.run(Math.max(0, ms));
    if (ms >= 0) world.crashActor(`partition/${lazy}`);
    const next = world.append(PROMPT, batch(['next']));
    t.true(
      world.until(() => world.outcome(next) === 0, 500),
      'nobody waits for long',
    );
    for (const way of ['goes on', 'begins anew']) {
      if (way === 'begins anew') world.restart('process');
      for (const partition of [lazy, other]) t.is(world.readAll(partition).length, 5, `${partition} ${way}, ${ms} ms`);
    }
  }
});
