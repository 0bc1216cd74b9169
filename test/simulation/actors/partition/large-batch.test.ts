/** Batches above 16 MiB, whose length needs the high bits of the index entry. */
import test from 'ava';
import { MIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;

test('a 17 MiB batch is recovered after a power failure and read from disk', (t) => {
  const world = new StorageWorld({ settings: { batchBytesMax: 20 * MIB }, arenaBytes: 80 * MIB });
  const request = world.appendFromArena(P, batch(['x'.repeat(17 * MIB)])) ?? -1;
  world.until(() => world.answer(request) !== undefined);
  t.is(world.outcome(request), 0);
  world.restart('power');
  t.is(world.appended(P, batch(['next'])), 1);
  const records = world.readAll(P);
  t.deepEqual(typeof records === 'string' ? records : records.map(([, value]) => value.length), [17 * MIB, 4]);
  t.deepEqual(world.logged, []);
});

test('a batch too large for the memory setting is rejected, whatever its topic allows', (t) => {
  const world = new StorageWorld({ init: { batchBytesLimit: 1_000 } });
  t.is(world.appended(P, batch(['x'.repeat(1_000)])), 'BATCH_TOO_LARGE');
});
