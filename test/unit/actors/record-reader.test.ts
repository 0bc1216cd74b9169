import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { RecordReader } from '../../../actors/delivery/record-reader.ts';
import { writeInt64 } from '../../../src/base/bytes.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { MIB } from '../../../src/model/limits.ts';
import { hasBatch, type StoredMessage } from '../../../src/model/message.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { seedOf } from '../../support/seeds.ts';

const LOG = 1 as never;

/** A reader that waits at offset 0 of an empty log, and is then asked for the record there. */
function readBehindWatch() {
  const finds: ((response: object) => void)[] = [];
  const watches: ((response: object) => void)[] = [];
  const client = {
    context: { count() {} },
    topics: { ownerOf: () => undefined },
    leaderOf: () => null,
    after: (_ms: number, run: () => void) => run(),
    partition: (_log: number, _message: unknown, then: (response: object) => void) =>
      then({ type: 'records', bytes: new Uint8Array(0), next: 0 }),
    ask: (_to: unknown, _message: unknown, then: (response: object) => void) => watches.push(then),
    find: (_log: number, _at: string, then: (response: object) => void) => finds.push(then),
  };
  const reader = new RecordReader(client as never, new RecordCache(new HeapBudget(MIB)));
  reader.lookup(LOG, 0, { wake() {} });
  const values: (string | null)[] = [];
  reader.read({ log: LOG, logOffset: 0 as never }, (message) =>
    values.push(message && Buffer.from(message.value ?? []).toString()),
  );
  return { finds, watches, values };
}

test('a committed record is not reported missing while the wait at the end of its log lags', (t) => {
  const { finds, watches, values } = readBehindWatch();
  finds.shift()?.({ type: 'found', offset: 1 });
  t.deepEqual(values, []);
  const builder = new BatchBuilder();
  builder.add(0, null, 'late');
  watches.shift()?.({ type: 'records', bytes: builder.finish(crc32c), next: 1, stable: 1, end: 1 });
  t.deepEqual(values, ['late']);
});

test('a record is missing once its partition reports that the log ends before it', (t) => {
  const { finds, values } = readBehindWatch();
  finds.shift()?.({ type: 'refused', fault: { code: 'TIMED_OUT' } });
  t.deepEqual(values, []);
  finds.shift()?.({ type: 'found', offset: 0 });
  t.deepEqual(values, [null]);
});

/** A reader with a standing watch at offset 0 of an empty log. */
function standingWatch() {
  const [watches, reads, told] = [[], [], []] as [((response: object) => void)[], number[], string[]];
  const client = {
    topics: { ownerOf: () => undefined },
    context: {
      count() {},
      forget: () => told.push('forget'),
      tell: (_to: unknown, { type }: { type: string }) => told.push(type),
    },
    leaderOf: () => null,
    partition(_log: number, { offset }: { offset: number }, then: (response: object) => void) {
      if (reads.push(offset) === 1) then({ type: 'records', bytes: new Uint8Array(0), next: 0 });
    },
    ask: (_to: unknown, _message: unknown, then: (response: object) => void) => watches.push(then),
  };
  const reader = new RecordReader(client as never, new RecordCache(new HeapBudget(MIB)));
  const lookUp = (offset: number): unknown => {
    const found = reader.lookup(LOG, offset, { wake() {} });
    return typeof found === 'string' || 'next' in found ? found : Buffer.from(found.value ?? []).toString();
  };
  const notify = (offset: number, continues = true): void => {
    const builder = new BatchBuilder();
    builder.add(0, null, `record ${offset}`);
    const bytes = builder.finish(crc32c);
    writeInt64(bytes, 0, offset);
    const next = offset + 1;
    watches.at(-1)?.({ type: 'records', offset, bytes, next, stable: next, end: next, continues });
  };
  lookUp(0);
  return { watches, reads, told, lookUp, notify };
}

test('a reader at the end of a log asks again only when its credit has ended', (t) => {
  const { watches, reads, lookUp, notify } = standingWatch();
  notify(0);
  notify(1);
  t.deepEqual([0, 1, 2].map(lookUp), ['record 0', 'record 1', 'end']);
  t.is(watches.length, 1);
  notify(2, false);
  t.deepEqual([2, 3].map(lookUp), ['record 2', 'end']);
  t.deepEqual([watches.length, reads], [2, [0]]);
});

test('after a lost notice, the reader ends its watch and reads the missing record', (t) => {
  const { reads, told, lookUp, notify } = standingWatch();
  notify(0);
  notify(2);
  t.is(lookUp(1), 'loading');
  t.deepEqual({ reads, told }, { reads: [0, 1], told: ['forget', 'unwatch'] });
});

const valueAt = (offset: number): string => `record ${offset}`;

/** A reader of a log with batches of these sizes. It counts its reads and the records that it decodes. */
function readerOf(batchSizes: readonly number[]) {
  const batches: { next: number; bytes: Uint8Array }[] = [];
  let end = 0;
  for (const size of batchSizes) {
    const builder = new BatchBuilder();
    for (let index = 0; index < size; index++) builder.add(0, null, valueAt(end + index));
    const bytes = builder.finish(crc32c);
    writeInt64(bytes, 0, end);
    end += size;
    batches.push({ next: end, bytes });
  }
  const cost = { reads: 0, bytes: 0, decoded: 0 };
  const pending: (() => void)[] = [];
  const client = {
    context: {
      count(_name: string, count: number) {
        cost.decoded += count;
      },
    },
    topics: { ownerOf: () => undefined },
    partition(_log: number, message: { offset: number; bytesMax: number }, then: (response: object) => void) {
      const { offset, bytesMax } = message;
      let total = 0;
      const parts = batches.filter(({ next, bytes }) => {
        if (next <= offset) return false;
        total += bytes.length;
        return total === bytes.length || total <= bytesMax;
      });
      const bytes = Buffer.concat(parts.map((part) => part.bytes));
      cost.reads++;
      cost.bytes += bytes.length;
      // The log goes on, so no read starts a watch. The memory of a released arena reference is used again.
      pending.push(() =>
        then({ type: 'records', bytes, stable: end + 1, arenaRef: { release: () => bytes.fill(0xff) } }),
      );
    },
  };
  const budget = new HeapBudget(64 * MIB);
  const cache = new RecordCache(budget);
  const reader = new RecordReader(client as never, cache);
  const answer = (): void => {
    while (pending.length > 0) pending.shift()?.();
  };
  const get = (offset: number, recordsWanted = 1, needsBatch = false): StoredMessage => {
    const lookUp = () => reader.lookup(LOG, offset, { wake() {}, recordsWanted }, needsBatch);
    lookUp();
    answer();
    return lookUp() as StoredMessage;
  };
  return { reader, cache, budget, cost, end, answer, get };
}

const textOf = ({ value }: StoredMessage): string => Buffer.from(value ?? []).toString();
const LONG_LOG = Array<number>(200).fill(100);

test('reading one record from the middle of a log fetches one batch and decodes one record', (t) => {
  const { cost, get } = readerOf(LONG_LOG);
  const offsets = Array.from({ length: 100 }, (_, index) => (index * 7_919) % 20_000);
  for (const offset of offsets) t.is(textOf(get(offset)), valueAt(offset));
  t.like(cost, { reads: 100, decoded: 100 });
  t.true(cost.bytes < 100 * 2_200);
});

test('a reader that goes through a log in order reads ahead, even if it skips records', (t) => {
  for (const [step, wanted] of [
    [1, 1],
    [20, 10],
  ] as const) {
    const { cost, get, end } = readerOf(LONG_LOG);
    for (let offset = 0; offset < end; offset += step) get(offset, wanted);
    t.true(cost.reads <= 8 && cost.decoded <= end, JSON.stringify(cost));
  }
});

test('a crowd that waits for neighbouring records shares a few reads', (t) => {
  const { reader, cost, answer } = readerOf(LONG_LOG);
  const values = new Map<number, string>();
  for (let index = 0; index < 1_000; index++) {
    const logOffset = (index * 7_919) % 5_000;
    reader.read({ log: LOG, logOffset: logOffset as never }, (message) =>
      values.set(logOffset, textOf(message as never)),
    );
  }
  answer();
  t.is([...values].filter(([offset, value]) => value === valueAt(offset)).length, 1_000);
  t.true(cost.reads < 50, JSON.stringify(cost));
});

test('any mix of reads finds the right records, with their batches where needed, and its memory is released', (t) => {
  const read = fc.tuple(fc.nat(), fc.constantFrom(1, 1, 5, 1_000), fc.boolean());
  fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 }),
      fc.array(read, { size: 'medium' }),
      (sizes, reads) => {
        const { cache, budget, end, get } = readerOf(sizes);
        for (const [at, wanted, needsBatch] of reads) {
          const message = get(at % end, wanted, needsBatch);
          t.is(textOf(message), valueAt(at % end));
          if (needsBatch) t.true(hasBatch(message));
        }
        for (let second = 0; second < 12; second++) cache.age();
        t.is(budget.bytes, 0);
      },
    ),
    { seed: seedOf(1) },
  );
});

test('large records leave the cache soon after they were read, even while a queue lags', (t) => {
  const budget = new HeapBudget(64 * MIB);
  const cache = new RecordCache(budget);
  const value = new Uint8Array(100_000);
  for (let first = 0; first < 200; first++) {
    const messages = [{ logOffset: first, value } as StoredMessage];
    cache.add({ log: LOG, first, next: first + 1, lost: false, messages, memoryBytes: value.length }, first % 2 === 0);
    if (first > 0) cache.get(LOG, first);
    cache.keepTail();
  }
  t.true(budget.bytes < 5 * MIB);
  t.truthy(cache.spanAt(LOG, 0), 'a record that has not been read stays');
});

test('a queue finds all its next records at once, although a lookup has read only the first', (t) => {
  const { reader, get } = readerOf(LONG_LOG);
  get(500);
  get(500, 10);
  t.is(textOf(reader.lookup(LOG, 509, { wake() {} }) as StoredMessage), valueAt(509));
});
