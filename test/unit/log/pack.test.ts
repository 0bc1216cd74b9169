/** Seeded property tests of the pack format. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { join } from '../../../src/base/copy.ts';
import { ENTRY_BYTES, type Entry, INDEX_SEED, writeEntry } from '../../../src/core/log/format/entry.ts';
import { type Extent, PackDirectory, readExtent, readExtents } from '../../../src/core/log/format/pack.ts';
import { packFileName, parsePackName } from '../../../src/core/log/format/paths.ts';
import { readCrc, stampBatch } from '../../../src/records/batch.ts';
import { seedOf } from '../../support/seeds.ts';
import { batch } from '../../support/storage-world.ts';

const RUNS = { seed: seedOf(48), numRuns: 200 };
const u32 = fc.integer({ min: 0, max: 2 ** 32 - 1 });
const offset = fc.integer({ min: 0, max: 2 ** 52 });
const row = fc
  .record({
    partition: fc.oneof(fc.integer({ min: 64, max: 70 }), fc.integer({ min: 0, max: 2 ** 47 })),
    checkpoint: fc.integer({ min: 0, max: 0xffff }),
    base: offset,
    span: u32,
    segment: offset,
    position: u32,
    length: u32,
    count: u32,
    epoch: u32,
    at: u32,
  })
  .map(({ span, at, ...rest }) => ({ extent: { ...rest, next: rest.base + span } as Extent, at }));

test('a directory returns the rows of each partition in their order', (t) => {
  fc.assert(
    fc.property(fc.array(row, { minLength: 1, maxLength: 100 }), (rows) => {
      const directory = PackDirectory.decode(PackDirectory.of(rows, 1_234, crc32c).bytes, rows.length, crc32c);
      t.is(directory?.createdAt, 1_234);
      for (const { partition } of rows.map(({ extent }) => extent))
        t.deepEqual(
          directory?.rowsOf(partition),
          rows.filter(({ extent }) => extent.partition === partition),
        );
    }),
    { ...RUNS, numRuns: 30 },
  );
});

test('a directory with any flipped bit is refused', (t) => {
  fc.assert(
    fc.property(fc.array(row, { minLength: 1, maxLength: 5 }), fc.nat(4_096 * 8 - 1), (rows, bit) => {
      const { bytes } = PackDirectory.of(rows, 0, crc32c);
      bytes[bit >> 3] = (bytes[bit >> 3] as number) ^ (1 << (bit & 7));
      t.is(PackDirectory.decode(bytes, rows.length, crc32c), null);
    }),
    RUNS,
  );
});

/** An extent of the batches [from, to) of a log in which batch n has n + 1 records. */
function extentOf(from: number, to: number) {
  const entries = new Uint8Array((to - from) * ENTRY_BYTES);
  const bodies: Uint8Array[] = [];
  let [base, position] = [0, 0];
  let start = { base, position };
  for (let index = 0; index < to; index++) {
    const body = batch(Array.from({ length: index + 1 }, () => 'value'));
    const place = { partition: 64, segment: 0, epoch: 3, base, next: base + index + 1, position, length: body.length };
    const entry = { ...place, maxTimestamp: 1_000, crc: readCrc(body), durable: 0, flags: 0 } as Entry;
    stampBatch(body, 0, entry.base, entry.epoch);
    if (index === from) start = { base, position };
    if (index >= from) {
      writeEntry(entries, (index - from) * ENTRY_BYTES, entry, INDEX_SEED);
      bodies.push(body);
    }
    [base, position] = [entry.next, position + body.length];
  }
  const size = { next: base, length: position - start.position, count: to - from };
  const extent = { partition: 64, checkpoint: 0, segment: 0, epoch: 3, ...start, ...size } as Extent;
  return { extent, bytes: join([entries, ...bodies]) };
}

test('the batches of a corrupt extent still cover its offsets and bytes, and the intact ones are unchanged', (t) => {
  const { extent, bytes } = extentOf(2, 8);
  const intact = readExtent(extent, bytes, crc32c);
  t.is(intact.filter(({ damaged }) => !damaged).length, 6);
  fc.assert(
    fc.property(fc.nat(bytes.length - 1), fc.integer({ min: 1, max: 300 }), fc.nat(255), (at, length, fill) => {
      const corrupt = bytes.slice().fill(fill, at, at + length);
      let { base, position } = extent;
      for (const found of readExtent(extent, corrupt, crc32c)) {
        t.like(found.entry, { base, position, length: found.body?.length, epoch: 3 });
        if (!found.damaged)
          t.deepEqual(
            found,
            intact.find(({ entry }) => entry.base === base),
          );
        [base, position] = [found.entry.next, position + found.entry.length];
      }
      t.deepEqual([base, position], [extent.next, extent.position + extent.length]);
    }),
    RUNS,
  );
});

test('overlapping extents yield each batch once', (t) => {
  const parts = [extentOf(0, 4), extentOf(2, 3), extentOf(2, 6)];
  const [extents, bytes] = [parts.map((part) => part.extent), join(parts.map((part) => part.bytes))];
  t.deepEqual(
    readExtents(extents, bytes, 2, crc32c).map(({ entry }) => entry.base),
    [1, 3, 6, 10, 15],
  );
});

test("a pack's name is parsed back, and other names are not taken for one", (t) => {
  const name = { shard: 2, shards: 4, sequence: 17, rows: 10_000 };
  t.deepEqual(parsePackName(packFileName(name)), name);
  for (const other of ['0-17', '0.pack.new', '0of1-17-0.pack', `${packFileName(name)}.damaged`])
    t.is(parsePackName(other), null);
});
