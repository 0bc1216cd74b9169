/** The batches that a mirror stores, and the check that its source is still the same log. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { writeInt16 } from '../../../src/base/bytes.ts';
import { type Anchor, hasDiverged, lastAnchorIn, toCopyable } from '../../../src/core/mirror/batches.ts';
import { id } from '../../../src/model/ids.ts';
import {
  BATCH_HEADER_BYTES,
  batchesIn,
  readBaseOffset,
  readProducerId,
  readRecordCount,
  stampBatch,
  stampProducer,
  TRANSACTIONAL_FLAG,
} from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { checkRange } from '../../../src/records/batch-range.ts';
import { isControl, isTransactional, markerBatch } from '../../../src/records/control.ts';
import { seedOf } from '../../support/seeds.ts';

const LIMITS = { from: 0, batchBytesMax: 1_000 };
const SEEDED = { seed: seedOf(1), numRuns: 200 };
const join = (batches: readonly Uint8Array[]): Uint8Array => new Uint8Array(Buffer.concat(batches));

function at(offset: number, batch: Uint8Array): Uint8Array {
  stampBatch(batch, 0, id(offset), id(5));
  return batch;
}

function data(offset: number, values: readonly string[], producer?: number): Uint8Array {
  const builder = new BatchBuilder();
  for (const value of values) builder.add(1, 'key', value);
  const batch = builder.finish(crc32c);
  if (producer === undefined) return at(offset, batch);
  writeInt16(batch, 21, TRANSACTIONAL_FLAG);
  stampProducer(batch, { producerId: id(producer), producerEpoch: id(0), baseSequence: 0 }, crc32c);
  return at(offset, batch);
}

/** Interleaved transactions of three producers, all of which end. */
function history(steps: readonly (readonly [number, string])[]) {
  const open = new Map<number, Uint8Array[]>();
  const [batches, committed, aborted] = [[] as Uint8Array[], [] as Uint8Array[], [] as [number, number, number][]];
  for (const [producer, step] of [...steps, ...[0, 1, 2].map((one) => [one, 'abort'] as const)]) {
    const [offset, written] = [batches.length, open.get(producer) ?? []];
    if (step === 'plain' || step === 'write') {
      const batch = data(offset, [`v${offset}`], step === 'write' ? producer : undefined);
      batches.push(batch);
      if (step === 'plain') committed.push(batch);
      else open.set(producer, [...written, batch]);
    } else if (written[0] !== undefined) {
      const commit = step === 'commit';
      batches.push(at(offset, markerBatch({ producer, epoch: 0, commit, coordinatorEpoch: 0, at: 1 }, crc32c)));
      if (commit) committed.push(...written);
      else aborted.push([producer, readBaseOffset(written[0]), offset]);
      open.delete(producer);
    }
  }
  return { batches, committed, aborted };
}

const summary = (batch: Uint8Array): string => `${readBaseOffset(batch)} ${batch.subarray(BATCH_HEADER_BYTES).join()}`;

test('a fetch from any offset keeps exactly the committed records, without their producers', (t) => {
  const step = fc.tuple(fc.nat(2), fc.constantFrom('plain', 'write', 'write', 'commit', 'abort'));
  const property = fc.property(fc.array(step, { maxLength: 30 }), fc.nat(5), fc.nat(60), (steps, skipped, partial) => {
    const { batches, committed, aborted } = history(steps);
    const from = Math.min(skipped, batches.length);
    const fetched = join([...batches.slice(from), data(batches.length, ['cut off']).subarray(0, partial)]);
    const listed = aborted.flatMap(([producer, first, last]) => (last >= from ? [[producer, first] as const] : []));
    const { bytes, next, obstacle } = toCopyable(fetched, listed, { ...LIMITS, from }, crc32c);
    t.deepEqual([next, obstacle, checkRange({ start: from, end: next, bytes }, crc32c)], [batches.length, null, null]);
    const stored = [...batchesIn(bytes)];
    t.is(stored.length, batches.length - from);
    t.true(stored.every((batch) => readProducerId(batch) === -1 && !isTransactional(batch) && !isControl(batch)));
    t.deepEqual(
      stored
        .filter((batch) => readRecordCount(batch) > 0)
        .map(summary)
        .sort(),
      committed
        .filter((batch) => readBaseOffset(batch) >= from)
        .map(summary)
        .sort(),
    );
  });
  fc.assert(property, SEEDED);
});

test('a damaged response never yields an invalid batch', (t) => {
  const property = fc.property(fc.nat(), fc.integer({ min: 1, max: 255 }), (position, mask) => {
    const fetched = join([data(0, ['a']), data(1, ['b'], 7), data(2, ['c'])]);
    fetched[position % fetched.length] = (fetched[position % fetched.length] as number) ^ mask;
    const { bytes, next } = toCopyable(fetched, [], LIMITS, crc32c);
    t.is(checkRange({ start: 0, end: next, bytes }, crc32c), null);
  });
  fc.assert(property, SEEDED);
});

test('an old message format or an oversized batch ends the copy before it, with the reason', (t) => {
  const old = new Uint8Array(34).fill(1, 16, 17);
  t.like(toCopyable(join([data(0, ['a']), old]), [], LIMITS, crc32c), { next: 1, obstacle: { isCorrupt: false } });
  t.regex(toCopyable(old, [], LIMITS, crc32c).obstacle?.message ?? '', /message format 1/);
  const large = toCopyable(join([data(0, ['a']), data(1, ['x'.repeat(1_000)])]), [], LIMITS, crc32c);
  t.is(large.next, 1);
  t.regex(large.obstacle?.message ?? '', /offset 1 has \d+ bytes, and this node takes 1000/);
});

test('the source has diverged unless it has the last copied batch, or may have compacted it', (t) => {
  const anchor = lastAnchorIn(join([data(0, ['a']), data(4, ['b', 'c'])])) as Anchor;
  const verdicts = (...batches: Uint8Array[]) =>
    [false, true].map((isCompacted) => hasDiverged(anchor, 7, join(batches), isCompacted));
  t.deepEqual(verdicts(data(4, ['b', 'c']), data(7, ['d'])), [false, false]);
  t.deepEqual(verdicts(data(4, ['b', 'x'])), [true, true]);
  t.deepEqual(verdicts(data(4, ['b']), data(5, ['c'])), [true, true]);
  t.deepEqual(verdicts(data(7, ['d'])), [true, false]);
  t.true(hasDiverged(anchor, 7, join([data(4, ['b', 'c']), data(6, ['in place of a marker'])]), false));
});
