/** After a segment failure, recovery relocates journaled batches to a new segment. */
import test, { type ExecutionContext } from 'ava';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';
import type { TopicSettings } from '../../../../src/model/topics/topic.ts';
import { batch, StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const large = 'x'.repeat(100 * KIB);

/** Stores one flushed and one unflushed batch, and makes the next segment write fail. */
function aboutToFail(t: ExecutionContext, settings: Partial<TopicSettings> = {}): StorageWorld {
  const world = new StorageWorld({ settings });
  t.is(world.appended(P, batch(['first'])), 0);
  world.stop();
  world.start();
  t.is(world.appended(P, batch(['moved'])), 1);
  world.disk.faults.add({
    operations: ['write'],
    path: (path) => path.endsWith('.log'),
    times: 1,
    effect: { kind: 'error', code: 'EIO' },
  });
  return world;
}

test('a direct write after relocated batches is recovered once the failed segment is deleted', (t) => {
  const world = aboutToFail(t);
  t.is(world.appended(P, batch([large])), 'STORAGE_FAILED');
  world.run(1_000);
  t.is(world.ask(P, { type: 'trim', offset: id<Offset>(1) }).type, 'trimmed');
  t.is(world.appended(P, batch([large])), 2);
  world.restart('power');
  t.deepEqual(world.readAll(P, 1), [
    [1, 'moved'],
    [2, large],
  ]);
});

test('a rejected batch does not seal the segment holding relocated batches', (t) => {
  const world = aboutToFail(t, { segmentBytes: 300 * KIB });
  // This batch would have rolled a new segment, and its entry stays in the journal.
  t.is(world.appended(P, batch(['y'.repeat(600 * KIB)])), 'STORAGE_FAILED');
  world.run(1_000);
  t.is(world.appended(P, batch([large])), 2);
  t.is(world.appended(P, batch(['last'])), 3);
  world.restart('power');
  t.deepEqual(world.readAll(P), [
    [0, 'first'],
    [1, 'moved'],
    [2, large],
    [3, 'last'],
  ]);
  t.deepEqual(world.described(P).damaged, []);
});
