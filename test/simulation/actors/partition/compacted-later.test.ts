/** Compaction of batches that were written, without validation, before the topic became compacted. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { compress } from '../../../../src/compression/compression.ts';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { DECOMPRESSED_BYTES_MAX } from '../../../../src/model/limits.ts';
import { BatchBuilder, type BatchOptions } from '../../../../src/records/batch-builder.ts';
import { StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
/** Longer than the compaction check interval. */
const CHECK_MS = 20_000;

function keyed(
  records: readonly (readonly [key: string | null, value: string | null])[],
  options?: BatchOptions,
): Uint8Array {
  const builder = new BatchBuilder();
  for (const [key, value] of records) builder.add(1_000, key, value);
  return builder.finish(crc32c, options);
}

test('a tombstone is kept if an older batch is too large to decompress', (t) => {
  const world = new StorageWorld({ settings: { segmentMs: 5_000 } });
  const compression = { codec: 'gzip', compress: (bytes: Uint8Array) => compress('gzip', bytes) } as const;
  const large = [
    ['gone', 'old'],
    ['filler', 'x'.repeat(DECOMPRESSED_BYTES_MAX)],
  ] as const;
  t.is(world.appended(P, keyed(large, { compression })), 0);
  world.stop();
  world.settings = { ...world.settings, cleanup: 'compact', dirtyRatioMin: 0, tombstoneRetentionMs: 1_000 };
  world.start();
  t.is(world.appended(P, keyed([['gone', null]])), 2);
  for (let offset = 3; offset < 10; offset++) {
    world.run(CHECK_MS);
    t.is(world.appended(P, keyed([['other', `${offset}`]])), offset);
  }
  world.run(CHECK_MS);
  const next = (offset: number): number =>
    world.ask<'records'>(P, { type: 'read', offset: id<Offset>(offset), bytesMax: 1 }).next;
  t.is(next(2), 3, 'the tombstone is gone');
  t.true(next(3) > 4, 'nothing was compacted');
  t.deepEqual(world.logged, []);
});

test('compaction keeps records without a key', (t) => {
  const world = new StorageWorld({ settings: { segmentMs: 5_000 } });
  const records = [
    [null, 'first'],
    ['key', 'old'],
    [null, 'second'],
    ['key', 'new'],
  ] as const;
  for (const record of records) world.appended(P, keyed([record]));
  world.stop();
  world.settings = { ...world.settings, cleanup: 'compact', dirtyRatioMin: 0 };
  world.start();
  world.run(CHECK_MS);
  t.deepEqual(world.readAll(P), [
    [0, 'first'],
    [2, 'second'],
    [3, 'new'],
  ]);
});
