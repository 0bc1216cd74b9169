/** Where a plugin with `from: 'end'` starts in a partition that has no committed offset. */
import test from 'ava';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { startIn } from '../../../src/plugins/worker/first-start.ts';

const ends = { 1: 7 } as never;
const HOUR = 3_600_000;
const partition = (id: number) => ({ id, topic: {} }) as LedPartition;

test('a partition that is opened late, or had no leader, starts where it was at the first start', (t) => {
  const first = { topics: 'in', partition: 2, at: Date.now() - HOUR, ends };
  t.deepEqual(
    [1, 2, 3].map((id) => startIn(partition(id), first)),
    [7, { since: first.at }, 'begin'],
  );
});

test('an expired offset, a deleted group and the record of an earlier release repeat nothing', (t) => {
  const first = { topics: 'in', partition: 2 };
  t.is(startIn(partition(1), first), 'end');
  t.is(startIn(partition(1), { ...first, at: Date.now() - 7 * 24 * HOUR, ends }), 'end');
});
