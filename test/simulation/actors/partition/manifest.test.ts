/** Recovery with a missing or corrupt manifest and intact segment indexes. */
import test from 'ava';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const OTHER = 65;

// Simulates a power failure that keeps the index but loses the manifest and the unsynced journal.
test('stale entries of a leftover index are not mistaken for new records', (t) => {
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

test('a rebuilt manifest starts the log at the first indexed batch', (t) => {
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
