/** When a replica that must copy the log again sets its committed records aside. */
import test from 'ava';
import type { ReplicaStore, Reset } from '../../../src/core/replication/protocol.ts';
import { Receiver } from '../../../src/core/replication/receiver.ts';

/** The replica has committed offsets 50 to 81 in epoch 3. Returns the offset from which it sets them aside. */
function setAsideFrom(epochs: readonly (readonly [epoch: number, first: number])[], start: number): unknown {
  let from: unknown = 'no reset';
  const log = { epochs: [[3, 50]], logStartOffset: 50, logEndOffset: 82, highWatermark: 82, purgedTo: 0 };
  const reset = (_message: Reset, divergedAt: number | null): void => {
    from = divergedAt;
  };
  const source = { epochs, logStartOffset: start, logEndOffset: 200, highWatermark: 200, purgedTo: 0 };
  const message = { type: 'reset', epoch: 4, start, source } as unknown as Reset;
  new Receiver({ log, reset } as unknown as ReplicaStore).accept(message);
  return from;
}

test("records that the leader's retention has deleted are not taken for lost", (t) => {
  t.is(setAsideFrom([[4, 82]], 107), null);
  t.is(setAsideFrom([[4, 90]], 107), null);
});

test('committed records whose offsets the leader has given to others are set aside', (t) => {
  const epochs = [
    [3, 50],
    [4, 70],
  ] as const;
  t.is(setAsideFrom(epochs, 50), 70);
  t.is(setAsideFrom([[4, 70]], 107), 50);
});
