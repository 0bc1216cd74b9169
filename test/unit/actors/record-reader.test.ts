import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { RecordReader } from '../../../actors/delivery/record-reader.ts';
import { RecordCache } from '../../../src/core/delivery/record-cache.ts';
import { BatchBuilder } from '../../../src/model/batch-builder.ts';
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
