/** Acknowledged records of `interval` topics survive a failed journal fsync, whenever the process exits afterwards. */
import test from 'ava';
import { KIB } from '../../../../src/model/limits.ts';
import { sized } from '../../../support/long.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const PROMPT = 64;
const LAZY = [65, 66, 67] as const;

const EIO = { kind: 'error', code: 'EIO' } as const;

/** Makes the next journal fsync fail and runs until it starts. */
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

/** @param each the values to append to every `interval` partition. */
function afterFailure(each: readonly string[], times: number, ms: number): StorageWorld {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  // Start the partition first, or its initial configuration would overwrite the change below.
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
  ['more than one write group', Array.from({ length: 10 }, (_, at) => `${at}`.repeat(30 * KIB))],
] as const)
  for (const times of [1, 3])
    test(`acknowledged records survive ${times} failed fsyncs: ${name}`, (t) => {
      for (let ms = 0; ms < 40 * times; ms += times * sized(4, 1)) {
        const world = afterFailure(each, times, ms);
        world.restart('process');
        for (const partition of LAZY) t.is(world.readAll(partition).length, each.length, `${partition} after ${ms} ms`);
      }
    });

test('records survive a kill during the first write to a preallocated replacement file', (t) => {
  for (let seed = 1; seed <= sized(2, 6); seed++)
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
  ['be created', { operations: ['syncFolder'], path: (name: string) => name === 'journal', effect: EIO }],
  ['be written', { operations: ['write'], path: (name: string) => name.startsWith('journal/'), effect: FULL }],
] as const)
  test(`records survive if no replacement file can ${what} within the resend timeout`, (t) => {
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

test('records survive if resent and new batches together exceed one journal file', (t) => {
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

test('a rejected batch does not reappear after a stop without a replacement file', (t) => {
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

test('the journal does not wait for an unacknowledged batch queued after a direct write', (t) => {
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

test('a partition that crashes before resending recovers its batches from the failed file', (t) => {
  const [lazy, other] = LAZY;
  for (const ms of [-1, 0, 3, 8, 12]) {
    const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
    const values = ['a', 'large'.repeat(60 * KIB), 'b', 'large'.repeat(60 * KIB)];
    for (const partition of [lazy, other]) t.is(world.appended(partition, batch(['durable'])), 0);
    world.run(300);
    for (const partition of [lazy, other]) for (const value of values) world.appended(partition, batch([value]));
    // The restart triggers the journal fsync that fails.
    if (ms < 0) world.crashActor(`partition/${lazy}`);
    failSync(world);
    world.run(Math.max(0, ms));
    if (ms >= 0) world.crashActor(`partition/${lazy}`);
    const next = world.append(PROMPT, batch(['next']));
    t.true(
      world.until(() => world.outcome(next) === 0, 500),
      'other partitions must not be blocked for long',
    );
    for (const way of ['running', 'restarted']) {
      if (way === 'restarted') world.restart('process');
      for (const partition of [lazy, other]) t.is(world.readAll(partition).length, 5, `${partition} ${way}, ${ms} ms`);
    }
  }
});

/** A partition whose only record is acknowledged but not fsynced. */
function withUnsyncedRecord(value: string): StorageWorld {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  if (world.appended(LAZY[0], batch([value])) !== 0) throw new Error('the append was rejected');
  return world;
}

for (const [path, value] of [
  ['journaled', 'small'],
  ['directly written', 'large'.repeat(20 * KIB)],
] as const) {
  test(`a clean stop keeps a ${path} record if its partition crashed just after a failed fsync`, (t) => {
    // The stop finds the partition in its restart backoff or at different stages of recovery.
    for (const ms of [0, 3, 5, 6, 8, 12]) {
      const world = withUnsyncedRecord(value);
      failSync(world);
      world.crashActor(`partition/${LAZY[0]}`);
      world.run(ms);
      t.deepEqual(world.stop('power'), []);
      world.start();
      t.deepEqual(world.readAll(LAZY[0]), [[0, value]], `stopped after ${ms} ms`);
    }
  });

  test(`a clean stop keeps a ${path} record if journal and segment fsyncs fail while draining`, (t) => {
    const world = withUnsyncedRecord(value);
    for (const failing of [/^journal\//, /\.log$/])
      world.disk.faults.add({ operations: ['sync'], path: (name) => failing.test(name), effect: EIO, times: 1 });
    t.deepEqual(world.stop('power'), []);
    world.start();
    t.deepEqual(world.readAll(LAZY[0]), [[0, value]]);
  });
}

test('a clean stop reports a partition that cannot recover, and flushes the others', (t) => {
  const [broken, healthy] = LAZY;
  const world = withUnsyncedRecord('at risk');
  t.is(world.appended(healthy, batch(['safe'])), 0);
  failSync(world);
  const path = (name: string): boolean => name.startsWith(`partitions/${broken}/`);
  const fault = world.disk.faults.add({ operations: ['open', 'read'], path, effect: EIO });
  world.crashActor(`partition/${broken}`);
  t.deepEqual(world.stop('power'), [`partition/${broken}`]);
  fault.remove();
  world.start();
  t.deepEqual(world.readAll(healthy), [[0, 'safe']]);
});

test('a node recovers and serves on a full disk that refuses to overwrite', (t) => {
  const world = new StorageWorld();
  for (const value of ['a', 'b', 'c'.repeat(10 * KIB)]) world.appended(PROMPT, batch([value]));
  world.disk.faults.add({ operations: ['write'], effect: FULL });
  world.restart('process');
  t.is(world.readAll(PROMPT).length, 3);
});

test('a full disk does not turn records that are only in the cache into durable ones', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  world.appended(PROMPT, batch(['a']));
  failSync(world);
  const full = world.disk.faults.add({ operations: ['write'], effect: FULL });
  world.run(5);
  world.restart('process');
  world.run(1_000);
  full.remove();
  world.run(60_000);
  const served = world.readAll(PROMPT).length;
  world.restart('power');
  t.is(world.readAll(PROMPT).length, served);
});
