/** Compaction keeps up with more keys than its map holds, and with many partitions. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { CompactionLock } from '../../../../../actors/partition/maintenance/compaction-lock.ts';
import { KIB } from '../../../../../src/model/limits.ts';
import { BatchBuilder } from '../../../../../src/records/batch-builder.ts';
import { StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
/** More than one interval between compaction checks, and less than two. */
const CHECK_MS = 25_000;
/** Every batch gets a segment, and so is the first of a piece. */
const settings = { cleanup: 'compact', segmentBytes: KIB, dirtyRatioMin: 0 } as const;

/** Room for 256 keys. */
class SmallMap extends CompactionLock {
  override readonly tableBytesMax = 8 * KIB;
}

function writeTwice(world: StorageWorld, partition: number, keys: number, keysPerBatch: number): void {
  const write = (first: number, count: number, value: string): void => {
    const builder = new BatchBuilder();
    for (let key = first; key < first + count; key++) builder.add(1_000, `key-${key}`, value);
    world.appended(partition, builder.finish(crc32c));
  };
  for (const value of ['old', 'new'])
    for (let first = 0; first < keys; first += keysPerBatch) write(first, keysPerBatch, value);
  write(keys, 1, 'active');
}

function valuesIn(world: StorageWorld, partition: number): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const [, value = ''] of world.readAll(partition)) counts[value] = (counts[value] ?? 0) + 1;
  return counts;
}

for (const [when, keysPerBatch] of [
  ['at the first batch of a piece', 100],
  ['within one batch', 600],
] as const)
  test(`passes advance and follow each other if the map fills ${when}`, (t) => {
    const world = new StorageWorld({ settings, init: { compactions: new SmallMap() } });
    writeTwice(world, P, 600, keysPerBatch);
    world.run(CHECK_MS);
    t.deepEqual(valuesIn(world, P), { new: 600, active: 1 });
  });

test('partitions that are due at the same moment take turns, also if some of them crash', (t) => {
  const compactions = new CompactionLock();
  const world = new StorageWorld({ settings, init: { compactions } });
  const partitions = Array.from({ length: 10 }, (_, index) => P + index);
  for (const partition of partitions) world.send(partition, { type: 'describe' });
  for (const partition of partitions) writeTwice(world, partition, 100, 100);
  compactions.enter(world);
  world.run(CHECK_MS);
  for (const partition of partitions.splice(0, 3)) world.crashActor(`partition/${partition}`);
  compactions.leave(world);
  world.run(2_000);
  for (const partition of partitions) t.deepEqual(valuesIn(world, partition), { new: 100, active: 1 });
});
