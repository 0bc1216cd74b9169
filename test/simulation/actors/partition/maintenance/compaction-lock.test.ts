/** Only one partition per shard compacts at a time, which bounds offset map memory. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { CompactionLock } from '../../../../../actors/partition/maintenance/compaction-lock.ts';
import { BatchBuilder } from '../../../../../src/records/batch-builder.ts';
import { StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
/** Longer than the compaction check interval. */
const CHECK_MS = 20_000;

test('compaction waits for the lock of its shard', (t) => {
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
    world.run(2 * CHECK_MS);
    return world.readAll(P);
  };
  t.deepEqual(left(), [
    [0, 'old'],
    [1, 'new'],
  ]);
  compactions.leave(another);
  t.deepEqual(left(), [[1, 'new']]);
  t.true(compactions.enter(another), 'the lock must be released afterwards');
});
