/** The time at which a committed offset last changed. */
import test from 'ava';
import { Group } from '../../../../src/core/group/group.ts';
import type { GroupRecord } from '../../../../src/core/group/record.ts';

function replay(records: Iterable<GroupRecord>): Group {
  const group = new Group('billing');
  for (const record of records) group.apply(record as Parameters<Group['apply']>[0]);
  return group;
}
const commit = (offset: number, at: number) =>
  ({ group: 'billing', type: 'offsets', offsets: [[1, 0, offset, '', -1, at]] }) as const;
const timesOf = ({ offsets }: Group) => [...offsets.values()].map(({ at, movedAt = at }) => [movedAt, at]);

test('committing the same offset again does not move it, also after a snapshot', (t) => {
  const stuck = replay([commit(4, 100), commit(5, 200), commit(5, 300), commit(5, 400)]);
  t.deepEqual(timesOf(stuck), [[200, 400]]);
  t.deepEqual(timesOf(replay(stuck.snapshot())), [[200, 400]]);
  t.deepEqual(timesOf(replay([...stuck.snapshot(), commit(6, 500)])), [[500, 500]]);
});
