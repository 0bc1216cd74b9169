/** After a failed directory fsync, a manifest can survive a restart and still be lost in a power failure. */
import test from 'ava';
import { KIB } from '../../../../src/model/limits.ts';
import { sized } from '../../../support/long.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;

test('recovery fsyncs the directory of the manifest before the journal discards data', (t) => {
  const value = 'v'.repeat(8 * KIB);
  for (let seed = 1; seed <= sized(3, 8); seed++) {
    const world = new StorageWorld({ seed, init: { journalFileBytes: 1100 * KIB } });
    const append = (count: number): void => {
      for (let sent = 0; sent < count; sent++) world.written(P, batch([value]));
    };
    const path = `partitions/${P}`;
    // The directory fsyncs for the segment and its index succeed; the one for the manifest fails.
    world.disk.faults.add({
      operations: ['syncFolder'],
      effect: { kind: 'error', code: 'EIO' },
      path: (folder) => folder === path,
      skip: 2,
      times: 1_000,
    });
    append(150);
    world.restart('process');
    world.disk.faults.clear();
    world.run(5_000);
    append(300);
    world.restart('power');
    world.run(1_000);
    const found = world.readAll(P);
    t.is(typeof found === 'string' ? found : found.length, 450, `seed ${seed}`);
  }
});
