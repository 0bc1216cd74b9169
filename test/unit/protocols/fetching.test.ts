/** Fetch sessions against fake partitions: fairness, size limits, idle cost, and no lost or duplicate records. */
import test from 'ava';
import fc from 'fast-check';
import { fault } from '../../../src/model/faults.ts';
import { id } from '../../../src/model/ids.ts';
import { type FetchEffect, type FetchPartition, FetchSession } from '../../../src/requests/fetching.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { sized } from '../../support/long.ts';

type Effect = FetchEffect<string>;

const add = (partition: number, offset = 0, bytesMax = 1_000) => ({
  topic: id<never>(1),
  partition: id<never>(partition),
  offset: id<never>(offset),
  bytesMax,
});
const fetchOf = (fields: Partial<RequestOf<'fetch'>> = {}): RequestOf<'fetch'> => ({
  call: 'fetch',
  session: 0,
  add: [],
  drop: [],
  bytesMin: 1,
  bytesMax: 10_000,
  waitMs: 500,
  ...fields,
});

/** Fake partitions with one-byte records in batches of ten, so batch n starts at offset 10n. */
class World {
  readonly session = new FetchSession<string>(() => null);
  readonly ends = new Map<number, number>();
  readonly watches = new Map<number, { of: FetchPartition; offset: number }>();
  readonly answers: { token: number; parts: ReplyOf<'fetch'>['parts'] }[] = [];
  readonly holds = new Set<string>();
  readonly pending: Effect[] = [];
  reads = 0;
  watched = 0;
  /** The size that partitions report for a new batch. */
  batchBytes: number | undefined;
  /** The partitions whose records are only in the remote store, and the reads that wait for it. */
  tiered: readonly number[] = [];
  readonly remoteReads: (() => void)[] = [];
  #hold = 0;

  /** Simulates a full response buffer for the first pending read. */
  crowd(): void {
    this.pending.push(...this.session.effects.splice(0));
    const at = this.pending.findIndex(({ type }) => type === 'read');
    const effect = this.pending[at];
    if (effect?.type === 'read' && this.session.deferRead(effect.of)) this.pending.splice(at, 1);
  }
  /** Runs one effect; reads may be left for later. */
  step(): boolean {
    this.pending.push(...this.session.effects.splice(0));
    const effect = this.pending.shift();
    if (effect === undefined) return false;
    this.#perform(effect);
    return true;
  }
  settle(): void {
    while (this.step());
  }
  /** Lets the store answer until no read waits for it. */
  settleRemote(): void {
    for (this.settle(); this.remoteReads.length > 0; this.settle()) this.remoteReads.shift()?.();
  }
  /** Lets the fetch's waits end. */
  elapse(token: number): void {
    this.settle();
    this.session.expire(token);
    this.session.leaveRemoteReads(token);
    this.settle();
    this.session.leaveRemoteReads(token);
    this.settle();
  }
  append(partition: number, records: number): void {
    const end = (this.ends.get(partition) ?? 0) + records;
    this.ends.set(partition, end);
    const watch = this.watches.get(partition);
    if (watch === undefined || watch.offset >= end) return;
    this.watches.delete(partition);
    this.session.ready(watch.of, this.batchBytes);
  }
  #perform(effect: Effect): void {
    switch (effect.type) {
      case 'locate':
        if (effect.of.partition >= 900) this.session.failed(effect.of, fault('UNKNOWN_PARTITION', 'none'));
        else this.session.located(effect.of, id(effect.of.partition + 64));
        break;
      case 'read':
        if (!this.tiered.includes(effect.of.partition)) this.#read(effect.of, effect.offset, effect.bytesMax);
        else if (effect.localOnly) this.session.needsRemoteRead(effect.of);
        else this.remoteReads.push(() => this.#read(effect.of, effect.offset, effect.bytesMax));
        break;
      case 'watch':
        this.watched++;
        if ((this.ends.get(effect.of.partition) ?? 0) > effect.offset) this.session.ready(effect.of);
        else this.watches.set(effect.of.partition, { of: effect.of, offset: effect.offset });
        break;
      case 'unwatch':
        this.watches.delete(effect.of.partition);
        break;
      case 'release':
        this.holds.delete(effect.hold);
        break;
      case 'answer':
        this.answers.push(effect);
        for (const hold of effect.holds) this.holds.delete(hold);
        break;
    }
  }
  #read(of: FetchPartition, offset: number, bytesMax: number): void {
    this.reads++;
    const end = this.ends.get(of.partition) ?? 0;
    if (offset > end) {
      this.session.failed(of, fault('OFFSET_OUT_OF_RANGE', `${offset}`));
      return;
    }
    // Return whole batches, at least one.
    const stop = Math.min(end, offset + Math.max(10, bytesMax - (bytesMax % 10)));
    const bytes = Uint8Array.from({ length: stop - offset }, (_, i) => (offset + i) % 251);
    const hold = `hold ${++this.#hold}`;
    this.holds.add(hold);
    this.session.records(of, { begin: id(0), end: id(end), stable: id(end), next: id(stop), bytes }, hold);
  }
}

const bytesOf = (parts: ReplyOf<'fetch'>['parts']): Record<number, number> => {
  const sums: Record<number, number> = {};
  for (const part of parts) sums[part.partition] = (sums[part.partition] ?? 0) + part.bytes.length;
  return sums;
};

test('available records are returned at once, and the session advances past them', (t) => {
  const world = new World();
  world.append(0, 30);
  world.session.fetch(1, fetchOf({ add: [add(0), add(1)] }));
  world.settle();
  t.deepEqual(
    world.answers.map(({ token, parts }) => [token, bytesOf(parts)]),
    [[1, { 0: 30 }]],
  );
  world.append(0, 10);
  world.session.fetch(2, fetchOf());
  world.settle();
  t.deepEqual(
    world.answers[1]?.parts.map((part) => [part.partition, part.end, part.bytes[0]]),
    [[0, 40, 30]],
  );
});

test('a fetch waits for its minimum size or its timeout', (t) => {
  const world = new World();
  world.session.fetch(1, fetchOf({ add: [add(0)], bytesMin: 25 }));
  world.settle();
  world.append(0, 10);
  world.settle();
  world.append(0, 10);
  world.settle();
  t.is(world.answers.length, 0);
  world.append(0, 10);
  world.settle();
  t.deepEqual(bytesOf(world.answers[0]?.parts ?? []), { 0: 30 });
  world.session.fetch(2, fetchOf({ bytesMin: 25 }));
  world.append(0, 10);
  world.settle();
  t.is(world.answers.length, 1);
  world.session.expire(1);
  world.settle();
  t.is(world.answers.length, 1, 'the timeout of a completed fetch is ignored');
  world.session.expire(2);
  world.settle();
  t.deepEqual(bytesOf(world.answers[1]?.parts ?? []), { 0: 10 });
});

test('a fetch with no wait returns immediately, even if empty', (t) => {
  const world = new World();
  world.session.fetch(1, fetchOf({ add: [add(0)], waitMs: 0 }));
  world.settle();
  t.deepEqual(world.answers, [{ type: 'answer', token: 1, parts: [], holds: [], heldBytes: 0 } as never]);
});

test('an idle partition costs one watch and no work per fetch', (t) => {
  const world = new World();
  world.session.fetch(1, fetchOf({ add: Array.from({ length: 1_000 }, (_, n) => add(n % 900, 0)), waitMs: 0 }));
  world.settle();
  const { reads, watched } = world;
  t.is(watched, 900);
  for (let token = 2; token < 52; token++) {
    world.session.fetch(token, fetchOf());
    world.append(7, 10);
    world.settle();
  }
  t.is(world.answers.length, 51);
  t.is(world.reads - reads, 50);
  t.is(world.watched - watched, 50);
});

/** Returns a session that waits at the end of its partitions. */
function waitingAt(partitions: number): World {
  const world = new World();
  const added = Array.from({ length: partitions }, (_, n) => add(n, 0, 1_000_000));
  world.session.fetch(1, fetchOf({ add: added, bytesMax: 50_000_000 }));
  world.settle();
  return world;
}

test('steady writes to many partitions do not hold back a response', (t) => {
  for (const isExpired of [false, true]) {
    const world = waitingAt(60);
    for (let written = 0; world.answers.length === 0 && written < 10_000; written++) {
      world.append(written % 60, 10);
      if (written === 10 && isExpired) world.session.expire(1);
      if (written > 0) world.step();
    }
    const partitions = world.answers.flatMap(({ parts }) => parts.map(({ partition }) => partition));
    t.is(world.answers.length, 1);
    t.is(new Set(partitions).size, partitions.length);
    t.true(partitions.length <= (isExpired ? 11 : 60));
  }
});

test('many partitions are read at once only if their new batches are small', (t) => {
  for (const [batchBytes, expected] of [
    [1_000, 128],
    [1_000_000, 4],
    [undefined, 4],
  ] as const) {
    const world = waitingAt(200);
    world.batchBytes = batchBytes;
    for (let n = 0; n < 200; n++) world.append(n, 10);
    const limits = world.session.effects.flatMap((effect) => (effect.type === 'read' ? [effect.bytesMax] : []));
    t.is(limits.length, expected);
    t.true(limits.reduce((sum, bytes) => sum + bytes) <= 4 * 2 ** 20);
    world.settle();
    t.is(world.answers[0]?.parts.length, 200);
  }
});

test('partitions are served round-robin when they do not all fit', (t) => {
  const world = new World();
  for (let n = 0; n < 6; n++) world.append(n, 1_000);
  const seen: number[] = [];
  world.session.fetch(1, fetchOf({ add: [0, 1, 2, 3, 4, 5].map((n) => add(n, 0, 100)), bytesMax: 200 }));
  world.settle();
  for (let token = 2; token <= 6; token++) {
    world.session.fetch(token, fetchOf({ bytesMax: 200 }));
    world.settle();
  }
  for (const { parts } of world.answers) {
    t.is(
      parts.reduce((sum, part) => sum + part.bytes.length, 0),
      200,
    );
    seen.push(...parts.map((part) => part.partition));
  }
  t.deepEqual(seen, [0, 1, 2, 3, 4, 5, 0, 1, 2, 3, 4, 5]);
});

test('only the first batch may exceed the response limit; deferred batches lead the next response', (t) => {
  for (const bytesMax of [1, 15]) {
    const world = new World();
    for (const n of [0, 1, 2]) world.append(n, 20);
    for (let token = 1; token <= 6; token++) {
      world.session.fetch(token, fetchOf({ add: token > 1 ? [] : [0, 1, 2].map((n) => add(n, 0, 5)), bytesMax }));
      world.settle();
    }
    const given = world.answers.map(({ parts }) => parts.map(({ partition, bytes }) => [partition, bytes.length]));
    const turns = [given.slice(0, 3).sort(), given.slice(3).sort()];
    t.deepEqual(turns, Array(2).fill([[[0, 10]], [[1, 10]], [[2, 10]]]), `${bytesMax}`);
    t.is(world.holds.size, 0);
  }
});

test('a native fetch exceeds the partition limit only to reach its minimum size', (t) => {
  const world = new World();
  world.append(0, 100);
  world.session.fetch(1, fetchOf({ add: [add(0, 0, 25)] }));
  world.settle();
  world.session.fetch(2, fetchOf({ bytesMin: 25 }));
  world.settle();
  t.deepEqual(
    world.answers.map(({ parts }) => bytesOf(parts)),
    [{ 0: 20 }, { 0: 30 }],
  );
});

test('a failed partition is reported at once and removed without affecting the others', (t) => {
  const world = new World();
  world.append(1, 10);
  world.session.fetch(1, fetchOf({ add: [add(0, 5), add(1), add(950)] }));
  world.settle();
  const reported = world.answers[0]?.parts.map((part) => part.fault?.code ?? `${part.bytes.length} bytes`);
  t.deepEqual(reported?.sort(), ['10 bytes', 'OFFSET_OUT_OF_RANGE', 'UNKNOWN_PARTITION']);
  t.is(world.session.size, 1);
});

test('an error between fetches is reported by the next fetch', (t) => {
  const world = new World();
  world.session.fetch(1, fetchOf({ add: [add(0)], waitMs: 0 }));
  world.settle();
  const watch = world.watches.get(0);
  if (watch === undefined) throw new Error('not watched');
  world.session.failed(watch.of, fault('UNKNOWN_PARTITION', 'deleted'));
  world.settle();
  world.session.fetch(2, fetchOf());
  world.settle();
  t.is(world.answers[1]?.parts[0]?.fault?.code, 'UNKNOWN_PARTITION');
});

test('a new fetch completes the one that is waiting', (t) => {
  const world = new World();
  t.true(world.session.fetch(1, fetchOf({ add: [add(0)] })));
  world.settle();
  t.true(world.session.fetch(2, fetchOf({ drop: [add(0)], add: [add(1)] })));
  world.settle();
  t.deepEqual(
    world.answers.map(({ token }) => token),
    [1],
  );
  t.deepEqual([...world.watches.keys()], [1]);
  t.true(world.session.fetch(3, fetchOf()));
  t.true(world.session.fetch(4, fetchOf()));
  world.settle();
  t.deepEqual(
    world.answers.map(({ token }) => token),
    [1, 2, 3],
  );
});

test('a fetch with a zero byte limit updates the session and returns at once', (t) => {
  const world = new World();
  world.append(0, 10);
  world.session.fetch(1, fetchOf({ add: [add(0), add(1)], bytesMax: 0, waitMs: 0 }));
  world.settle();
  t.deepEqual(world.answers[0]?.parts, []);
  t.is(world.reads, 0);
  world.session.fetch(2, fetchOf());
  world.settle();
  t.deepEqual(bytesOf(world.answers[1]?.parts ?? []), { 0: 10 });
});

test('a third fetch is rejected while the first still has reads in flight', (t) => {
  const world = new World();
  world.append(0, 10);
  world.session.fetch(1, fetchOf({ add: [add(0)] }));
  world.step();
  t.true(world.session.fetch(2, fetchOf()));
  t.false(world.session.fetch(3, fetchOf()));
  world.settle();
  t.deepEqual(bytesOf(world.answers[0]?.parts ?? []), { 0: 10 });
});

test('under back-pressure, a fetch with records completes and an empty one waits', (t) => {
  const world = new World();
  world.append(0, 2_000);
  world.append(1, 2_000);
  world.session.fetch(1, fetchOf({ add: [add(0), add(1)], bytesMin: 10_000 }));
  for (let located = 0; located < 2; located++) world.step();
  world.crowd();
  t.deepEqual(
    world.pending.map(({ type }) => type),
    ['read', 'read'],
    'the fetch has no records yet',
  );
  world.step();
  t.deepEqual(world.answers, [], 'it waits for more');
  world.crowd();
  world.settle();
  t.deepEqual(
    world.answers.map(({ parts }) => bytesOf(parts)),
    [{ 0: 1_000 }],
  );
  world.session.fetch(2, fetchOf({ bytesMin: 2_000 }));
  world.settle();
  t.deepEqual(
    bytesOf(world.answers[1]?.parts ?? []),
    { 0: 1_000, 1: 1_000 },
    'the deferred read is in the next response',
  );
  t.is(world.holds.size, 0);
});

test('closing completes pending fetches, cancels watches and releases late reads', (t) => {
  const world = new World();
  world.append(0, 10);
  world.session.fetch(1, fetchOf({ add: [add(0), add(1)], bytesMin: 100 }));
  world.settle();
  world.append(0, 10);
  world.session.fetch(2, fetchOf());
  world.session.close();
  world.settle();
  t.deepEqual(
    world.answers.map(({ token }) => token),
    [1, 2],
  );
  t.is(world.watches.size, 0);
  t.is(world.holds.size, 0);
  t.is(world.session.size, 0);
});

test('a store that hangs delays one fetch of the local partitions, however many partitions need it', (t) => {
  const world = new World();
  world.tiered = Array.from({ length: 40 }, (_, n) => n + 1);
  for (const n of [0, ...world.tiered]) world.append(n, 10);
  world.session.fetch(1, fetchOf({ add: [...world.tiered, 0].map((n) => add(n)), bytesMax: 1_000 }));
  world.settle();
  world.session.leaveRemoteReads(1);
  world.settle();
  world.session.fetch(2, fetchOf());
  world.append(0, 20);
  world.settle();
  t.deepEqual(
    world.answers.map(({ parts }) => bytesOf(parts)),
    [{ 0: 10 }, { 0: 20 }],
  );
  t.is(world.remoteReads.length, 4);
  // These reads end between two fetches.
  world.settleRemote();
  t.is(world.holds.size, 0);
  world.session.fetch(3, fetchOf());
  world.settleRemote();
  t.deepEqual(bytesOf(world.answers[2]?.parts ?? []), Object.fromEntries(world.tiered.map((n) => [n, 10])));
});

test('local and tiered backlogs both advance if each could fill every response', (t) => {
  const world = new World();
  world.tiered = [1, 2, 3, 4, 5, 6];
  const all = [0, ...world.tiered];
  for (const n of all) world.append(n, 100_000);
  for (let token = 1; token <= 30; token++) {
    world.session.fetch(token, fetchOf({ add: token === 1 ? all.map((n) => add(n)) : [], bytesMax: 1_000 }));
    world.settleRemote();
  }
  t.deepEqual(Object.keys(bytesOf(world.answers.slice(10).flatMap(({ parts }) => parts))), all.map(String));
});

test('any interleaving delivers every record once and in order, and releases all memory', (t) => {
  const step = fc.oneof(
    fc.record({ do: fc.constant('append' as const), partition: fc.nat(4), records: fc.integer({ min: 1, max: 60 }) }),
    fc.record({ do: fc.constant('fetch' as const), bytesMin: fc.nat(80), bytesMax: fc.integer({ min: 1, max: 120 }) }),
    fc.record({ do: fc.constant('perform' as const), steps: fc.integer({ min: 1, max: 6 }) }),
    fc.record({ do: fc.constant('expire' as const) }),
    fc.record({ do: fc.constant('crowd' as const) }),
    fc.record({ do: fc.constant('download' as const) }),
    fc.record({ do: fc.constant('seek' as const), partition: fc.nat(4), back: fc.nat(30) }),
  );
  fc.assert(
    fc.property(
      fc.array(step, { maxLength: 60 }),
      fc.constantFrom(undefined, 10),
      fc.subarray([0, 1, 2, 3, 4]),
      (steps, batchBytes, tiered) => {
        const world = new World();
        world.tiered = tiered;
        world.batchBytes = batchBytes;
        const next = [0, 0, 0, 0, 0];
        let token = 1;
        let reported = 0;
        const check = (): void => {
          for (; reported < world.answers.length; reported++)
            for (const part of world.answers[reported]?.parts ?? []) {
              const at = next[part.partition] ?? 0;
              t.is(part.fault, undefined);
              t.is(part.bytes[0], at % 251);
              next[part.partition] = at + part.bytes.length;
            }
        };
        world.session.fetch(token, fetchOf({ add: [0, 1, 2, 3, 4].map((n) => add(n, 0, 50)), waitMs: 0 }));
        for (const one of steps) {
          if (one.do === 'append') world.append(one.partition, one.records * 10);
          else if (one.do === 'perform') for (let i = 0; i < one.steps; i++) world.step();
          else if (one.do === 'expire') world.session.expire(token);
          else if (one.do === 'crowd') world.crowd();
          else if (one.do === 'download') world.remoteReads.shift()?.();
          else {
            world.elapse(token);
            check();
            if (one.do === 'seek') {
              const to = Math.max(0, (next[one.partition] ?? 0) - one.back * 10);
              next[one.partition] = to;
              world.session.fetch(++token, fetchOf({ add: [add(one.partition, to, 50)], waitMs: 0 }));
            } else world.session.fetch(++token, fetchOf({ bytesMin: one.bytesMin, bytesMax: one.bytesMax }));
          }
        }
        for (let left = 0; left < 400; left++) {
          world.settleRemote();
          world.elapse(token);
          check();
          world.session.fetch(++token, fetchOf({ waitMs: 0 }));
        }
        world.settleRemote();
        check();
        for (let n = 0; n < 5; n++) t.is(next[n], world.ends.get(n) ?? 0);
        t.is(world.holds.size, 0);
      },
    ),
    { numRuns: sized(37, 150) },
  );
});
