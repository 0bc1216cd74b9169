/** Verification reports real differences, and none that compaction, retention or lag explain. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { runTask, wait } from '../../../actors/messaging/task.ts';
import { type Comparison, compareLogs, sharedEnd } from '../../../actors/mirror/manager/comparison.ts';
import { decompress } from '../../../src/compression/compression.ts';
import { digestsOf } from '../../../src/core/mirror/digests.ts';
import { id } from '../../../src/model/ids.ts';
import { stampBatch } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { seedOf } from '../../support/seeds.ts';

/** By offset: `key=value`, a tombstone `key`, or a gap. */
type Log = readonly (string | null)[];

const now = <T>(value: T) => wait<T>((done) => done(value));

const side = (name: string, log: Log, begin: number) => ({
  name,
  read(offset: number) {
    const text = offset < begin ? null : log[offset];
    const builder = new BatchBuilder();
    const [key = '', value = null] = text?.split('=') ?? [];
    builder.add(1, key, value);
    const batch = builder.finish(crc32c);
    stampBatch(batch, 0, id(offset), id(0));
    const next = offset >= begin && offset < log.length ? offset + 1 : offset;
    return now({ bytes: text ? batch : new Uint8Array(0), next, begin, end: log.length });
  },
});

function compare(
  local: Log,
  source: Log,
  { isCompacted = false, isPromoted = false, isErased = false, begins = [0, 0] } = {},
): Comparison {
  let outcome: Comparison | undefined;
  const digestRecords = isCompacted ? (bytes: Uint8Array) => now(digestsOf(bytes, decompress, crc32c)) : null;
  const rules = { digestRecords, isPromoted, isErased, limit: Math.min(local.length, source.length) };
  runTask(compareLogs(side('here', local, begins[0] ?? 0), side('there', source, begins[1] ?? 0), rules), (result) => {
    outcome = result;
  });
  return outcome as Comparison;
}

test('the first difference is reported, with the number of records that the logs share', (t) => {
  t.deepEqual(compare(['a=1', null, 'b=2'], ['a=1', null, 'b=2', 'c=3']), {
    records: 2,
    difference: null,
  });
  t.like(compare(['a=1', 'b=2'], ['a=1', 'b=3']), { records: 1, difference: { offset: 1 } });
  t.like(compare(['a=1', null], ['a=1', 'b=2']), { difference: { message: 'only there has the record' } });
  t.like(compare(['a=1', 'b=2'], ['a=1', null]), { difference: { message: 'only here has the record' } });
  t.is(compare(['a=1', 'b=2'], ['a=1', null], { isPromoted: true }).difference, null);
});

test('records below either start are not compared', (t) => {
  for (const begins of [
    [2, 0],
    [0, 2],
  ])
    t.like(compare(['a=1', 'b=2', 'c=3'], ['a=1', 'b=2', 'c=3'], { begins }), { records: 1, difference: null });
});

test('a value whose tombstone the mirror has missed is a difference', (t) => {
  t.like(compare(['a=1', null, 'b=1'], [null, null, 'b=1'], { isCompacted: true }), { difference: { offset: 0 } });
});

test('a record that one side has erased is no difference, but a changed one is', (t) => {
  const rules = { isCompacted: true, isErased: true };
  t.like(compare(['a=1', 'b=1', 'c=1'], ['a=1', null, 'c=1'], rules), { records: 2, difference: null });
  t.like(compare(['a=1', 'b=1', 'c=1'], ['a=1', null, 'c=2'], rules), { difference: { offset: 2 } });
});

test('logs that are compacted to different offsets are equal', (t) => {
  const compacted = (log: readonly string[], to: number): Log =>
    log.map((text, offset) => {
      const isSuperseded = log.slice(offset + 1, to).some((later) => later[0] === text[0]);
      return offset < to && (isSuperseded || text.length === 1) ? null : text;
    });
  const record = fc
    .tuple(fc.constantFrom('a', 'b', 'c'), fc.constantFrom('', '=1', '=2'))
    .map((parts) => parts.join(''));
  const property = fc.property(
    fc.array(record, { maxLength: 12 }),
    fc.nat(12),
    fc.nat(12),
    fc.nat(12),
    (log, end, ours, theirs) => {
      // The source keeps a tombstone until the mirror has copied it.
      const source = compacted(log, theirs).map((text, offset) =>
        offset >= end && log[offset]?.length === 1 ? (log[offset] as string) : text,
      );
      t.is(compare(compacted(log.slice(0, end), ours), source, { isCompacted: true }).difference, null);
    },
  );
  fc.assert(property, { seed: seedOf(1), numRuns: 300 });
});

test('the shared end is where two logs part, and is found with few reads', (t) => {
  const lengths = fc.tuple(fc.nat(5_000), fc.nat(300), fc.nat(300), fc.boolean());
  fc.assert(
    fc.property(lengths, ([shared, ours, theirs, isCompacted]) => {
      const logOf = (own: number, value: string) =>
        Array.from({ length: shared + own }, (_, offset) => `k${offset}=${offset < shared ? 'both' : value}`);
      const source = side('there', logOf(theirs, 'theirs'), 0);
      let reads = 0;
      const counted = {
        ...source,
        read(offset: number) {
          reads++;
          return source.read(offset);
        },
      };
      const digestRecords = isCompacted ? (bytes: Uint8Array) => now(digestsOf(bytes, decompress, crc32c)) : null;
      const rules = { digestRecords, isPromoted: false, limit: shared + Math.min(ours, theirs) };
      runTask(sharedEnd(side('here', logOf(ours, 'ours'), 0), counted, 0, rules), (end) => t.is(end, shared || null));
      t.true(reads <= 20, `${reads} reads`);
    }),
    { numRuns: 50 },
  );
});
