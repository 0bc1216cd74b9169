/** Transactions in a partition: coordinator verification, read isolation and recovery of producer state. */
import { crc32c } from '@node-rs/crc32';
import test, { type ExecutionContext } from 'ava';
import { writeInt16, writeInt32 } from '../../../../src/base/bytes.ts';
import { producersPath, segmentPath } from '../../../../src/core/log/format/paths.ts';
import { id, type Offset, type ProducerEpoch, type ProducerId } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';
import { TRANSACTIONAL_FLAG } from '../../../../src/records/batch.ts';
import { batch, records, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;

function transactional(producer: number, epoch: number, sequence: number, values: readonly string[]): Uint8Array {
  const bytes = batch(values, 1_000, {
    producer: {
      producerId: id<ProducerId>(producer),
      producerEpoch: id<ProducerEpoch>(epoch),
      baseSequence: sequence,
    },
  });
  writeInt16(bytes, 21, TRANSACTIONAL_FLAG);
  writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
  return bytes;
}

const marking = (producer: number, epoch: number, commit: boolean) =>
  ({ type: 'mark', producer, epoch, commit, coordinatorEpoch: 0 }) as const;

/** Performs a read-committed fetch from an offset. */
function seen(world: StorageWorld, from = 0) {
  const { bytes, stable, end, aborted } = world.ask<'records'>(P, {
    ...{ type: 'read', offset: id<Offset>(from), bytesMax: 1_000_000 },
  });
  return { offsets: records(bytes).map(([offset]) => offset), stable: Number(stable), end: Number(end), aborted };
}

test('only the first batch of a transaction is verified with the coordinator', (t) => {
  const world = new StorageWorld();
  t.is(world.written(P, transactional(1, 0, 0, ['a'])), 0);
  t.is(world.written(P, transactional(1, 0, 1, ['b'])), 1);
  t.is(world.asked, 1);
  t.deepEqual(seen(world), { offsets: [], stable: 0, end: 2, aborted: undefined });
  t.is(world.ask(P, marking(1, 0, true)).type, 'appended');
  t.deepEqual(seen(world).offsets, [0, 1, 2]);
  t.is(world.written(P, transactional(1, 0, 2, ['c'])), 3);
  t.is(world.asked, 2, 'the next transaction is verified again');
});

test('a failed verification rejects all queued batches of the producer', (t) => {
  const world = new StorageWorld();
  world.coordinator = 'silent';
  const requests = [0, 1, 2].map((sequence) => world.write(P, transactional(1, 0, sequence, ['late'])));
  t.is(world.appended(P, batch(['another'])), 0, 'others do not wait');
  world.run(10);
  t.is(world.asked, 1);
  world.unanswered[0]?.(false);
  world.run(10);
  for (const request of requests) t.is(world.outcome(request), 'TRANSACTION_ABORTABLE');
  t.deepEqual(world.readAll(P), [[0, 'another']]);
});

test('batches queued during verification are appended in order', (t) => {
  const world = new StorageWorld();
  world.coordinator = 'silent';
  const requests = [0, 1, 2].map((sequence) => world.write(P, transactional(1, 0, sequence, [`${sequence}`])));
  world.run(10);
  world.unanswered[0]?.(true);
  t.true(world.until(() => requests.every((request) => world.answer(request) !== undefined)));
  t.deepEqual(
    requests.map((request) => world.outcome(request)),
    [0, 1, 2],
  );
});

test('a marker that arrives during verification forces a new verification', (t) => {
  const world = new StorageWorld();
  t.is(world.written(P, transactional(1, 0, 0, ['before'])), 0);
  t.is(world.ask(P, marking(1, 0, true)).type, 'appended');
  world.coordinator = 'silent';
  const late = world.write(P, transactional(1, 0, 1, ['late']));
  world.run(10);
  t.is(world.ask(P, marking(1, 0, false)).type, 'appended', 'a marker does not wait');
  world.unanswered[0]?.(true);
  world.run(10);
  t.is(world.asked, 3, 'it asks again');
  world.unanswered[1]?.(false);
  world.run(10);
  t.is(world.outcome(late), 'TRANSACTION_ABORTABLE');
});

test('verification times out if the coordinator does not reply', (t) => {
  const world = new StorageWorld();
  world.coordinator = 'silent';
  const request = world.write(P, transactional(1, 0, 0, ['a']));
  world.run(6_000);
  t.is(world.outcome(request), 'UNAVAILABLE');
});

test('with protocol version 2, later batches cannot overtake a rejected first batch', (t) => {
  const world = new StorageWorld();
  const send = (epoch: number, sequence: number) => {
    const bytes = transactional(1, epoch, sequence, [`${sequence}`]);
    return world.send(P, { type: 'append', acks: 'all', bytes, transaction: { id: 'tx', joins: true } });
  };
  const outcome = (request: number) => {
    world.until(() => world.answer(request) !== undefined);
    return world.outcome(request);
  };
  world.coordinator = 'silent';
  const first = send(0, 0);
  world.run(6_000);
  t.is(world.outcome(first), 'UNAVAILABLE');
  world.coordinator = 'grants';
  t.is(outcome(send(0, 1)), 'OUT_OF_ORDER_SEQUENCE', 'the second batch was already in flight');
  t.deepEqual(
    [0, 1, 2].map((sequence) => outcome(send(0, sequence))),
    [0, 1, 2],
  );
});

test('watches respect the isolation level', (t) => {
  const world = new StorageWorld();
  world.written(P, transactional(1, 0, 0, ['a']));
  const all = world.send(P, { type: 'watch', offset: id<Offset>(0), uncommitted: true });
  const committed = world.send(P, { type: 'watch', offset: id<Offset>(0) });
  world.run(10);
  t.is(world.answer(all)?.type, 'ready');
  t.is(world.answer(committed), undefined);
  world.ask(P, marking(1, 0, false));
  world.run(10);
  t.is(world.answer(committed)?.type, 'ready');
});

test('an acknowledged marker survives a power failure even with interval durability', (t) => {
  for (let seed = 1; seed <= 12; seed++) {
    const world = new StorageWorld({ seed, settings: { durability: 'interval', flushIntervalMs: 500 } });
    world.written(P, transactional(1, 0, 0, ['a']));
    world.run(2_000);
    const other = batch(['from somebody else']);
    if (seed % 2 === 0) world.written(P, other);
    t.is(world.ask(P, marking(1, 0, true)).type, 'appended');
    // Resend the marker, like a coordinator that missed the reply.
    if (seed % 3 === 0) t.is(world.ask(P, marking(1, 0, true)).type, 'appended');
    world.restart('power');
    world.run(100);
    const { stable, end } = seen(world);
    t.is(stable, end, `seed ${seed}: the transaction is hanging`);
  }
});

/** Opens one long transaction, then alternately commits and aborts transactions of another producer. */
function fill(t: ExecutionContext, world: StorageWorld, rounds: number) {
  const filler = 'x'.repeat(8 * KIB);
  const aborted: [number, number][] = [];
  let end = 0;
  const append = (bytes: Uint8Array, count = 1): void => {
    t.is(world.written(P, bytes), end);
    end += count;
  };
  append(transactional(7, 0, 0, ['open from the beginning']));
  for (let round = 0; round < rounds; round++) {
    if (round % 2 === 1) aborted.push([1, end]);
    append(transactional(1, round, 0, [filler]));
    t.is(world.ask(P, marking(1, round + 1, round % 2 === 0)).type, 'appended');
    end++;
  }
  return { aborted, end };
}

/** Collects the aborted transactions reported while reading the whole log. */
function reportedAborted(world: StorageWorld, end: number): string[] {
  const found: (readonly number[])[] = [];
  for (let from = 0; from < end; ) {
    const read = world.ask<'records'>(P, { type: 'read', offset: id<Offset>(from), bytesMax: 100_000 });
    found.push(...(read.aborted ?? []));
    from = read.next;
  }
  return [...new Set(texts(found))];
}
const texts = (entries: readonly (readonly number[])[]): string[] => entries.map((entry) => entry.join(' ')).sort();

/** Small files force frequent producer snapshots and journal recycling. */
const SMALL_FILES = { settings: { segmentBytes: 200 * KIB }, init: { journalFileBytes: 1100 * KIB } };

for (const kind of ['process', 'power', 'stop', 'actor'] as const) {
  test(`open and aborted transactions are recovered after a restart: ${kind}`, (t) => {
    const world = new StorageWorld(SMALL_FILES);
    const { aborted, end } = fill(t, world, 150);
    if (kind === 'stop') {
      world.stop();
      world.start();
    } else if (kind === 'actor') world.crashActor(`partition/${P}`);
    else world.restart(kind);
    world.run(100);
    t.deepEqual(seen(world), { offsets: [], stable: 0, end, aborted: undefined });
    t.is(world.ask(P, marking(7, 0, false)).type, 'appended');
    t.deepEqual(reportedAborted(world, end), texts([[7, 0], ...aborted]));
    t.is(world.written(P, transactional(1, 10, 1, ['of an older epoch'])), 'PRODUCER_FENCED');
  });
}

/** Deletes a file. */
function lose(world: StorageWorld, path: string): void {
  let error: unknown;
  world.disk.remove(path, (failure) => {
    error = failure;
  });
  world.run(100);
  if (error !== null) throw new Error(`${path} was not removed`);
}

/** Decodes the producer snapshot slots, oldest first. */
function statesOf(world: StorageWorld): { position: number; sequence: number; upTo: number }[] {
  const bytes = world.disk.peek(producersPath(id(P)));
  const states = [0, bytes.length / 2].flatMap((position) => {
    const slot = bytes.subarray(position, position + bytes.length / 2);
    if (slot[0] === 0) return [];
    const line = JSON.parse(new TextDecoder().decode(slot.subarray(0, slot.indexOf(10)))) as {
      sequence: number;
      state: { upTo: number };
    };
    return { position, sequence: line.sequence, upTo: line.state.upTo };
  });
  return states.sort((one, other) => one.sequence - other.sequence);
}

/** Checks that a start logs `says` and recovers the state from {@link fill}, and that the next start logs nothing. */
function checkRecovery(
  t: ExecutionContext,
  world: StorageWorld,
  { aborted, end }: ReturnType<typeof fill>,
  says: RegExp,
) {
  const before = world.logged.length;
  world.start();
  world.run(100);
  t.deepEqual(seen(world), { offsets: [], stable: 0, end, aborted: undefined });
  t.regex(world.logged.slice(before).join(), says);
  t.is(world.written(P, transactional(1, 149, 0, ['x'.repeat(8 * KIB)])), 'PRODUCER_FENCED');
  t.is(world.ask(P, marking(7, 0, false)).type, 'appended');
  t.deepEqual(reportedAborted(world, end), texts([[7, 0], ...aborted]));
  world.run(1_000);
  const again = world.logged.length;
  world.restart('power');
  world.run(100);
  t.deepEqual(reportedAborted(world, end), texts([[7, 0], ...aborted]));
  t.deepEqual(world.logged.slice(again), [], 'the snapshot was rewritten');
}

for (const [what, kind] of [
  ['damaged', 'process'],
  ['damaged', 'stop'],
  ['missing', 'process'],
  ['missing', 'stop'],
] as const) {
  test(`a ${what} producer snapshot is rebuilt from the log: ${kind}`, (t) => {
    const world = new StorageWorld(SMALL_FILES);
    const filled = fill(t, world, 150);
    if (kind === 'stop') world.stop();
    else world.crash(kind);
    if (what === 'damaged')
      for (const { position } of statesOf(world)) world.disk.flip(producersPath(id(P)), position + 40, 3);
    else lose(world, producersPath(id(P)));
    checkRecovery(t, world, filled, new RegExp(`is ${what}; rebuilding it from the log`));
  });
}

test('a producer snapshot that was first written at a shutdown is rebuilt if it is lost', (t) => {
  const world = new StorageWorld();
  const filled = fill(t, world, 150);
  t.throws(() => statesOf(world));
  world.stop();
  lose(world, producersPath(id(P)));
  checkRecovery(t, world, filled, /is missing; rebuilding it from the log/);
});

for (const kind of ['process', 'stop'] as const) {
  test(`recovery falls back to the previous producer snapshot if the latest is corrupt: ${kind}`, (t) => {
    const world = new StorageWorld(SMALL_FILES);
    const filled = fill(t, world, 150);
    if (kind === 'stop') world.stop();
    else world.crash(kind);
    const [older, newest] = statesOf(world);
    t.true(older !== undefined && newest !== undefined && older.upTo < newest.upTo);
    world.disk.flip(producersPath(id(P)), (newest?.position ?? 0) + 40, 3);
    checkRecovery(t, world, filled, /is corrupt; recovering from the other copy and the log/);
  });
}

test('a lost producer snapshot write is detected from the segment indexes', (t) => {
  const world = new StorageWorld(SMALL_FILES);
  const { aborted, end } = fill(t, world, 150);
  const path = producersPath(id(P));
  const before = world.disk.peek(path);
  world.stop();
  t.notDeepEqual(world.disk.peek(path), before, 'the stop has written it');
  world.disk.open(path, { mode: 'write' }, (_error, file) => {
    if (file !== undefined) world.disk.write(file, [before], 0, () => {});
  });
  world.run(100);
  t.deepEqual(world.disk.peek(path), before);
  world.start();
  world.run(100);
  t.is(world.written(P, transactional(1, 149, 0, ['x'.repeat(8 * KIB)])), 'PRODUCER_FENCED');
  t.is(world.ask(P, marking(7, 0, false)).type, 'appended');
  t.deepEqual(reportedAborted(world, end), texts([[7, 0], ...aborted]));
  t.deepEqual(world.logged, []);
});

test('producer state is recovered from segments for batches missing from the journal', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval' } });
  t.is(world.written(P, transactional(1, 0, 0, ['a'])), 0);
  t.is(world.ask(P, marking(1, 1, true)).type, 'appended');
  world.stop();
  world.start();
  t.is(world.written(P, batch(['the journal goes on'])), 2);
  const before = [world.journals().at(-1) ?? '', producersPath(id(P))].map((path) => ({
    path,
    bytes: world.disk.peek(path),
  }));
  t.is(world.written(P, transactional(1, 1, 0, ['open'])), 3);
  world.stop();
  for (const { path, bytes } of before) {
    world.disk.open(path, { mode: 'write' }, (_error, file) => {
      if (file !== undefined) world.disk.write(file, [bytes], 0, () => {});
    });
    world.run(100);
    world.disk.cut(path, bytes.length);
    t.deepEqual(world.disk.peek(path), bytes, path);
  }
  world.start();
  world.run(100);
  const { stable, end } = seen(world);
  t.deepEqual([stable, end], [3, 4]);
});

test('producer state is recovered from the journal for batches deleted by retention', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 100 * KIB, retentionBytes: 1 } });
  const sent = (sequence: number): Uint8Array =>
    batch(['a'], 1_000, {
      producer: { producerId: id<ProducerId>(1), producerEpoch: id<ProducerEpoch>(0), baseSequence: sequence },
    });
  t.is(world.written(P, sent(0)), 0);
  world.stop();
  world.start();
  t.is(world.written(P, sent(1)), 1);
  for (let count = 0; count < 40; count++) t.is(world.written(P, batch([`${'x'.repeat(8 * KIB)}`])), 2 + count);
  world.run(10_000);
  t.true(world.ask<'found'>(P, { type: 'find', at: 'begin' }).offset > 2, 'retention has run');
  world.restart('process');
  world.run(100);
  t.is(world.written(P, sent(2)), 42);
  t.is(world.written(P, sent(1)), 1, 'known');
  t.deepEqual(world.logged, []);
});

test('a transaction stays open if a crash comes between the snapshot and the manifest', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 4 * KIB } });
  const filling = batch(['x'.repeat(5 * KIB)]);
  t.is(world.appended(P, filling), 0);
  t.is(world.written(P, transactional(1, 0, 0, ['aborted'])), 1);
  t.is(world.appended(P, filling), 2);
  world.run(1_000);
  const path = (name: string): boolean => name.includes('manifest');
  world.disk.faults.add({ operations: ['rename'], path, effect: { kind: 'error', code: 'ENOSPC' } });
  t.is(world.ask(P, marking(1, 0, false)).type, 'appended');
  for (let count = 0; count < 2; count++) world.appended(P, filling);
  world.send(P, { type: 'trim', offset: id<Offset>(1) });
  world.run(5_000);
  world.crash('process');
  world.disk.faults.clear();
  world.start();
  t.deepEqual(seen(world, 1).aborted, [[1, 1]]);
});

test('a partition without idempotent producers needs no snapshot rebuild', (t) => {
  const world = new StorageWorld(SMALL_FILES);
  for (let count = 0; count < 200; count++) t.is(world.written(P, batch([`${'x'.repeat(8 * KIB)}`])), count);
  world.restart('process');
  world.run(100);
  t.is(world.written(P, batch(['more'])), 200);
  t.deepEqual(world.logged, []);
});

test('rebuilding producer state skips damaged batches', (t) => {
  const world = new StorageWorld(SMALL_FILES);
  const { aborted, end } = fill(t, world, 60);
  world.stop();
  for (const { position } of statesOf(world)) world.disk.flip(producersPath(id(P)), position + 40, 3);
  // Corrupt an aborted batch. Its transaction cannot be recovered from the marker alone.
  world.disk.flip(segmentPath(id(P), id(0), 0), 9_000, 0);
  world.start();
  world.run(100);
  t.is(world.ask(P, marking(7, 0, false)).type, 'appended');
  const told = new Set<string>();
  for (let from = 0; from < end; from++) {
    const read = world.ask<'records' | 'refused'>(P, { type: 'read', offset: id<Offset>(from), bytesMax: 1 });
    if (read.type === 'records') for (const entry of read.aborted ?? []) told.add(entry.join(' '));
  }
  const expected = texts([[7, 0], ...aborted]);
  t.true([...told].every((entry) => expected.includes(entry)));
  t.true(told.size >= expected.length - 1, `${told.size} of ${expected.length}`);
});

test('a duplicate marker does not wait for the fsync of later batches', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 3_600_000 } });
  t.is(world.written(P, transactional(1, 0, 0, ['a'])), 0);
  t.is(world.ask(P, marking(1, 0, true)).type, 'appended');
  t.is(world.written(P, transactional(2, 0, 0, ['of another'])), 2);
  const again = world.send(P, marking(1, 0, true));
  t.true(world.until(() => world.answer(again) !== undefined, 30_000));
});
