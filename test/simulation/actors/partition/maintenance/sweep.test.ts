/** Cleanup of the files that a crash leaves in a partition's directory. */
import test from 'ava';
import { id, type Offset } from '../../../../../src/model/ids.ts';
import { KIB } from '../../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../../support/storage-world.ts';

const P = 64;
/** Longer than the retention check interval. */
const CHECK_MS = 310_000;

function segments(world: StorageWorld): readonly string[] {
  let found: readonly string[] = [];
  world.disk.list(`partitions/${P}`, (_error, entries) => {
    found = (entries ?? []).map(({ name }) => name).filter((name) => /^\d/.test(name));
  });
  world.run(100);
  return found;
}

test('leftover files of deleted segments are removed after a restart', (t) => {
  const world = new StorageWorld({ settings: { segmentBytes: 20 * KIB } });
  for (let each = 0; each < 60; each++) world.appended(P, batch([`${each}`.padEnd(2 * KIB)]));
  world.run(1_000);
  world.disk.faults.add({ operations: ['remove'], effect: { kind: 'slow', ms: 1_000 } });
  t.is(world.ask(P, { type: 'trim', offset: id<Offset>(50) }).type, 'trimmed');
  world.restart('process');
  world.disk.faults.clear();
  const kept = world.readAll(P, 50);
  t.is(kept.length, 10);
  t.true(segments(world).length > 4, 'the crash has left nothing');
  world.run(CHECK_MS);
  t.deepEqual(
    segments(world).map((name) => Number.parseInt(name, 10)),
    [45, 45, 54, 54],
  );
  t.deepEqual(world.readAll(P, 50), kept);
  t.deepEqual(world.logged, []);
});
