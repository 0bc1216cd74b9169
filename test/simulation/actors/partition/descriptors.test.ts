/** The number of open files does not grow with the number of active partitions. */
import test from 'ava';
import { KIB } from '../../../../src/model/limits.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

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

test('a thousand partitions whose segments roll at once take turns, also if some crash', (t) => {
  const world = new StorageWorld({ settings: { segmentMs: 60_000 } });
  const { disk } = world;
  const partitions = Array.from({ length: 1_000 }, (_, index) => 64 + index);
  const sent = partitions.map((partition) => world.append(partition, batch(['a'])));
  world.until(() => sent.every((request) => world.answer(request) !== undefined));
  const write = disk.write.bind(disk);
  const writing = new Set<string>();
  const written = new Set<string>();
  let peak = 0;
  disk.write = (file, views, position, done) => {
    if (file.path.endsWith('.log')) peak = Math.max(peak, writing.add(file.path).size);
    write(file, views, position, (error) => {
      if (writing.delete(file.path)) written.add(file.path);
      done(error);
    });
  };
  disk.faults.add({
    operations: ['write'],
    path: (path) => path.endsWith('.log'),
    effect: { kind: 'slow', ms: 2_000 },
  });
  world.run(300_500);
  t.is(peak, 256);
  for (const partition of partitions.filter((_, index) => index % 3 === 0)) world.crashActor(`partition/${partition}`);
  world.run(60_000);
  t.true(written.size >= 666, `${written.size} segments were written`);
  t.deepEqual(world.stop(), []);
});
