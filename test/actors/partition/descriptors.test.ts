/** The number of open files does not grow with the number of active partitions. */
import test from 'ava';
import { KIB } from '../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../support/storage-world.ts';

test('hundreds of active partitions close their files after a flush', (t) => {
  const world = new StorageWorld();
  const { disk } = world;
  const [write, close] = [disk.write.bind(disk), disk.close.bind(disk)];
  const [written, open] = [new Set(), new Set()];
  let peak = 0;
  disk.write = (file, ...rest) => {
    if (file.path.endsWith('.log')) written.add(file.path);
    peak = Math.max(peak, open.add(file).size);
    write(file, ...rest);
  };
  disk.close = (file, done) => {
    open.delete(file);
    close(file, done);
  };
  const small = batch(['x'.repeat(10 * KIB)]);
  for (let count = 0; count < 1_000; count++) world.appended(64 + (count % 200), small);
  world.run(2_000);
  t.is(written.size, 200);
  t.true(peak < 40, `${peak} files were open at once`);
});
