/** How much may lie in segments without a name: much for one partition, little for each of many. */
import test from 'ava';
import { UnindexedBudget } from '../../src/log/unlisted.ts';
import { MIB } from '../../src/model/limits.ts';

test('a partition that is alone names what it has written seldom, and never has more than is read quickly', (t) => {
  const room = new UnindexedBudget(1_024 * MIB);
  room.note(t, 31 * MIB);
  t.true(room.admits(31 * MIB, 'fsync'));
  t.false(room.admits(32 * MIB, 'fsync'));
});

test('what an interval topic has written is named half as often', (t) => {
  const room = new UnindexedBudget(1_024 * MIB);
  room.note(t, 63 * MIB);
  t.true(room.admits(63 * MIB, 'interval'));
  t.false(room.admits(64 * MIB, 'interval'));
});

test('once all of them have their share of the memory, each names what is more than a little', (t) => {
  const room = new UnindexedBudget(128 * MIB);
  const [one, other] = [{}, {}];
  room.note(one, 9 * MIB);
  t.true(room.admits(9 * MIB, 'fsync'));
  room.note(other, 7 * MIB);
  t.false(room.admits(9 * MIB, 'fsync'));
  t.true(room.admits(7 * MIB, 'fsync'));
  room.note(other, 6 * MIB);
  t.true(room.admits(9 * MIB, 'fsync'), 'it counts what each has now');
  room.note(other, 7 * MIB);
  room.note(one, 0);
  t.true(room.admits(15 * MIB, 'fsync'), 'who has left has nothing');
});
