/** One partition of a shard is compacted at a time: what each needs for its keys would not fit into the shard's memory for all. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { CompactionLock } from '../../../../actors/partition/maintenance/compaction-lock.ts';
import { BatchBuilder } from '../../../../src/model/batch-builder.ts';
import { StorageWorld } from '../../storage-world.ts';

const P = 64;
/** More than the longest time between two looks at what is to be compacted. */
const LOOK_MS = 20_000;

test('a partition waits with its compaction until another one of its shard is through', (t) => {
  const compactions = new CompactionLock();
  const another = {};
  t.true(compactions.enter(another));
  const settings = { cleanup: 'compact', segmentMs: 1_000, dirtyRatioMin: 0 } as const;
  const world = new StorageWorld({ settings, init: { compactions } });
  for (const value of ['old', 'new']) {
    const builder = new BatchBuilder();
    builder.add(1_000, 'key', value);
    world.appended(P, builder.finish(crc32c));
  }
  const left = (): unknown => {
    world.run(2 * LOOK_MS);
    return world.readAll(P);
  };
  t.deepEqual(left(), [
    [0, 'old'],
    [1, 'new'],
  ]);
  compactions.leave(another);
  t.deepEqual(left(), [[1, 'new']]);
  t.true(compactions.enter(another), 'nobody else may begin any more');
});
