/** A topic that is compacted only later has batches that nobody looked into when they came. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { compress } from '../../../src/compression/compression.ts';
import { BatchBuilder, type BatchOptions } from '../../../src/model/batch-builder.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { OPENED_BATCH_BYTES_MAX } from '../../../src/model/limits.ts';
import { StorageWorld } from '../storage-world.ts';

const P = 64;
/** More than the longest time between two looks at what is to be compacted. */
const LOOK_MS = 20_000;

function keyed(
  records: readonly (readonly [key: string | null, value: string | null])[],
  options?: BatchOptions,
): Uint8Array {
  const builder = new BatchBuilder();
  for (const [key, value] of records) builder.add(1_000, key, value);
  return builder.finish(crc32c, options);
}

test('a removed key does not come back where an older record of it lies in a batch too large to be opened', (t) => {
  const world = new StorageWorld({ settings: { segmentMs: 5_000 } });
  const compression = { codec: 'gzip', compress: (bytes: Uint8Array) => compress('gzip', bytes) } as const;
  const large = [
    ['gone', 'old'],
    ['filler', 'x'.repeat(OPENED_BATCH_BYTES_MAX)],
  ] as const;
  t.is(world.appended(P, keyed(large, { compression })), 0);
  world.stop();
  world.settings = { ...world.settings, cleanup: 'compact', dirtyRatioMin: 0, tombstoneRetentionMs: 1_000 };
  world.start();
  t.is(world.appended(P, keyed([['gone', null]])), 2);
  for (let offset = 3; offset < 10; offset++) {
    world.run(LOOK_MS);
    t.is(world.appended(P, keyed([['other', `${offset}`]])), offset);
  }
  world.run(LOOK_MS);
  const next = (offset: number): number =>
    world.ask<'records'>(P, { type: 'read', offset: id<Offset>(offset), bytesMax: 1 }).next;
  t.is(next(2), 3, 'the tombstone is gone');
  t.true(next(3) > 4, 'nothing was compacted');
  t.deepEqual(world.logged, []);
});

test('records without a key stay: none of them replaces another', (t) => {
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
  world.run(LOOK_MS);
  t.deepEqual(world.readAll(P), [
    [0, 'first'],
    [2, 'second'],
    [3, 'new'],
  ]);
});
