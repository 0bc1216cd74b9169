/** What a partition comes back from whose manifest is missing or damaged, while its sidecars are there. */
import test from 'ava';
import { id, type Offset } from '../../../src/model/ids.ts';
import { batch, StorageWorld } from '../storage-world.ts';

const P = 64;
const OTHER = 65;

// A power cut has left the sidecar without its manifest, and the journal has less: it had not been fsynced yet.
test('the end of a sidecar that was left over is not taken for what the partition has written since', (t) => {
  const world = new StorageWorld({ settings: { durability: 'interval', flushIntervalMs: 100 } });
  for (const value of ['a', 'b', 'c']) world.appended(P, batch([value]));
  world.fillJournalFile(OTHER);
  const journals = world.journals();
  world.crash('process');
  for (const path of [`partitions/${P}/manifest`, ...journals]) world.disk.remove(path, (error) => t.is(error, null));
  world.run(5);
  world.start();
  t.is(world.appended(P, batch(['d'])), 0);
  world.fillJournalFile(OTHER);
  t.is(world.appended(P, batch(['e'])), 1);
  world.restart('process');
  t.deepEqual(world.readAll(P), [
    [0, 'd'],
    [1, 'e'],
  ]);
});

test('a log whose manifest is damaged begins with what it has, not with what was removed before that was written', (t) => {
  const world = new StorageWorld();
  world.appended(P, batch(['a', 'b', 'c']));
  world.ask(P, { type: 'trim', offset: id<Offset>(3) });
  t.is(world.appended(P, batch(['d'])), 3);
  world.restart('process');
  world.fillJournalFile(OTHER);
  world.crash('process');
  world.disk.flip(`partitions/${P}/manifest`, 40, 1);
  world.start();
  t.is(Number(world.ask<'trimmed'>(P, { type: 'trim', offset: id<Offset>(2) }).begin), 3);
  t.deepEqual(world.readAll(P, 3), [[3, 'd']]);
});
