/** How many producers the partitions of a shard remember: many where there is room, those that write now in any case. */
import test from 'ava';
import { ProducerBudget } from '../../src/log/producers-room.ts';
import { KIB, PRODUCERS_PER_PARTITION_MAX } from '../../src/model/limits.ts';

test('where there is room a partition remembers as many as it may, and its share where there is none', (t) => {
  const room = new ProducerBudget(1_000 * KIB);
  const [one, other] = [{}, {}];
  room.note(one, 900);
  room.note(other, 100);
  t.is(room.each, PRODUCERS_PER_PARTITION_MAX);
  room.note(other, 101);
  t.is(room.each, 500);
  room.note(one, 500);
  t.is(room.each, PRODUCERS_PER_PARTITION_MAX, 'it counts what each has now');
  room.note(other, 501);
  room.note(one, 0);
  t.is(room.each, PRODUCERS_PER_PARTITION_MAX, 'who has left has none');
});

test('of many partitions each remembers those that write now', (t) => {
  const room = new ProducerBudget(1_000 * KIB);
  for (let partition = 0; partition < 100; partition++) room.note({}, 50);
  t.is(room.each, 100);
});
