/** The turns of large copies. The rates are tested on whole clusters, in moves.test.ts. */
import test from 'ava';
import { CopyPacer } from '../../../src/core/replication/copy-pacer.ts';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';

test('two large copies run at once, and the next starts when one ends or stalls', (t) => {
  const pacer = new CopyPacer(new ShardMetadata(1 as NodeId, 'token'));
  const learner = 2 as NodeId;
  const granted = (now: number, ...partitions: number[]) =>
    partitions.filter((partition) => pacer.mayCopy(partition as PartitionId, learner, true, now));
  t.deepEqual(granted(0, 1, 2, 3, 4, 1), [1, 2, 1]);
  t.true(pacer.mayCopy(5 as PartitionId, learner, false, 0), 'a small copy needs no turn');
  pacer.sent(1 as PartitionId, learner, 100, true);
  t.deepEqual(granted(900, 3, 4), [3]);
  t.deepEqual(granted(1_100, 4, 2, 3), [4, 3]);
});
