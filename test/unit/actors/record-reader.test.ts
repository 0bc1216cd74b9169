import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { RecordReader } from '../../../actors/delivery/record-reader.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { BatchBuilder } from '../../../src/model/batch-builder.ts';
import { writeInt64 } from '../../../src/model/bytes.ts';
import { HeapBudget } from '../../../src/model/heap-account.ts';
import { MIB } from '../../../src/model/limits.ts';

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
    partition: (_log: number, _make: unknown, then: (response: object) => void) =>
      then({ type: 'records', bytes: new Uint8Array(0), next: 0 }),
    ask: (_to: unknown, _make: unknown, then: (response: object) => void) => watches.push(then),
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
    context: { count() {} },
    topics: { ownerOf: () => undefined },
    tracker: { forget: () => told.push('forget'), tell: (_to: unknown, { type }: { type: string }) => told.push(type) },
    leaderOf: () => null,
    partition(_log: number, make: (request: number) => { offset: number }, then: (response: object) => void) {
      if (reads.push(make(0).offset) === 1) then({ type: 'records', bytes: new Uint8Array(0), next: 0 });
    },
    ask: (_to: unknown, _make: unknown, then: (response: object) => void) => watches.push(then),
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
