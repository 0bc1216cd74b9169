/** An erasure deletes every journal file that has batches, including stale ones. */
import test from 'ava';
import { id } from '../../../../src/model/ids.ts';
import { begin, give, kinds, store, take, write } from '../../../support/log/journals.ts';

test('the current file is flushed and deleted, and an idle journal then has nothing to do', (t) => {
  const journal = begin();
  give(journal, store(64, 0));
  journal.prepared(null);
  write(journal);
  take(journal);
  journal.erase();
  t.deepEqual(kinds(take(journal)), ['retire', 'flush']);
  journal.flushed(id(64), 1);
  t.deepEqual(take(journal), [{ kind: 'remove', name: '0-1' }]);
  journal.erase();
  t.deepEqual([take(journal), journal.files.isErasing], [[], false]);
});

test('free files and a prepared one that was recycled are deleted too', (t) => {
  const journal = begin();
  const { files } = journal;
  for (const name of ['a', 'b']) files.adopt(name, new Map(), 1, 'recycle');
  t.deepEqual(files.collect(), []);
  const prepared = files.prepare();
  files.prepared(true);
  t.like(prepared, { recycle: 'a' });
  journal.erase();
  t.deepEqual(
    take(journal).flatMap((effect) => (effect.kind === 'remove' ? effect.name : [])),
    ['b', prepared?.name],
  );
  t.deepEqual(files.names, []);
});
