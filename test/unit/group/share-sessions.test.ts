/** Share sessions: epochs, the order of partitions, and which sessions are kept. */
import test from 'ava';
import { ShareSessions } from '../../../src/core/group/share-sessions.ts';
import type { SessionStep } from '../../../src/model/groups/share-group.ts';
import { id } from '../../../src/model/ids.ts';
import { PARTITIONS_PER_REQUEST_MAX } from '../../../src/model/limits.ts';

const places = (...partitions: number[]): SessionStep['add'] =>
  partitions.map((partition) => ({ topic: id(1), partition: id(partition) }));
const step = (member: string, epoch: number, more: Partial<SessionStep> = {}): SessionStep => ({
  ...{ group: 'group', member, epoch, fetches: true, add: [], forget: [] },
  ...more,
});

test('all connections of a member advance one epoch, and its partitions take turns at the front', (t) => {
  const sessions = new ShareSessions();
  t.deepEqual(sessions.step(step('a', 0, { add: places(0, 1, 2) }), 'one'), {
    places: places(0, 1, 2),
    id: 0,
    dropped: [],
  });
  t.deepEqual(sessions.step(step('a', 1, { fetches: false }), 'two'), { places: [] });
  t.deepEqual(sessions.step(step('a', 1), 'one'), { error: 'wrong epoch', expected: 2 });
  t.deepEqual(sessions.step(step('b', 2), 'one'), { error: 'not found' });
  t.deepEqual(sessions.step(step('a', 2, { forget: places(2) }), 'one'), {
    places: places(1, 0),
    id: 0,
    dropped: places(2),
  });
  t.deepEqual(sessions.step(step('a', -1, { fetches: false }), 'two'), { places: places(0, 1) });
  t.is(sessions.size, 0);
});

test('a session outlives its connection, but only those of open connections survive a flood of others', (t) => {
  const sessions = new ShareSessions();
  for (const member of ['open', 'closed']) sessions.step(step(member, 0), member);
  sessions.disconnected('closed');
  t.deepEqual(sessions.step(step('closed', 1, { fetches: false }), 'another'), { places: [] });
  for (let member = 0; member < 10_000; member++) sessions.step(step(`${member}`, 0), 'flood');
  t.true(sessions.size <= 2_002);
  t.deepEqual(sessions.step(step('closed', 2), 'another'), { error: 'not found' });
  t.deepEqual(sessions.step(step('open', 1), 'open'), { places: [], id: 0, dropped: [] });
});

test('a session with too many partitions is closed', (t) => {
  const sessions = new ShareSessions();
  const add = places(...new Array(PARTITIONS_PER_REQUEST_MAX + 1).keys());
  t.deepEqual([sessions.step(step('a', 0, { add }), 'one'), sessions.size], [{ error: 'too large' }, 0]);
});
