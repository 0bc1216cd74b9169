/** Sequence errors that only follow from a temporary failure are not reported as such. */
import test from 'ava';
import { SequenceGaps } from '../../../../actors/produce/sequence-gaps.ts';
import { fault } from '../../../../src/model/faults.ts';
import { id } from '../../../../src/model/ids.ts';

const place = (partition: number) => ({ topic: id<never>(1), partition: id<never>(partition) });
const GAP = fault('OUT_OF_ORDER_SEQUENCE', 'got sequence 7, expected 5');
const MOVED = fault('NOT_LEADER', 'node 2 leads the partition');

test("the four batches behind a refused one share its fault, and a later sequence error is the producer's", (t) => {
  const gaps = new SequenceGaps();
  t.is(gaps.explain(place(0), GAP), GAP);
  t.is(gaps.explain(place(0), MOVED), MOVED);
  t.is(gaps.explain(place(1), GAP), GAP);
  const reported = Array.from({ length: 5 }, () => gaps.explain(place(0), GAP));
  t.deepEqual(reported, [MOVED, MOVED, MOVED, MOVED, GAP]);
});

test('other permanent faults are neither replaced nor a cause', (t) => {
  const gaps = new SequenceGaps();
  const tooLarge = fault('BATCH_TOO_LARGE', 'the batch has 2 MiB');
  gaps.explain(place(0), tooLarge);
  t.is(gaps.explain(place(0), GAP), GAP);
  gaps.explain(place(0), MOVED);
  t.is(gaps.explain(place(0), tooLarge), tooLarge);
});
