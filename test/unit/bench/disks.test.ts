/** The verdicts of `bench disks`. */
import test from 'ava';
import type { Row, Sample } from '../../bench/disks/measure.ts';
import { verdictsOf } from '../../bench/disks/report.ts';
import { FSYNC, INTERVAL, PEERS, type Side } from '../../bench/disks/workloads.ts';

function row(side: Side, delayed: Partial<Sample>, clients = 1): Row {
  const fast = { delayMs: 0, rate: 1_000, operationsPerMessage: 1, othersCpu: 0 };
  return { side, clients, samples: [fast, { ...fast, delayMs: 2, ...delayed }] };
}

const states = (...rows: Row[]): string[] => verdictsOf('amqp', rows, [0, 2]).map(({ state }) => state);

test('interval must keep 0.8 of its rate without a delay', (t) => {
  t.deepEqual(states(row(INTERVAL, { rate: 800 }), row(INTERVAL, { rate: 799 }, 200)), ['reached', 'missed']);
});

test('fsync must be ahead only of syncing peers with as many clients', (t) => {
  const peers = [row(PEERS.classic, {}), row(PEERS.quorum, { rate: 400 }), row(PEERS.quorum, {}, 200)];
  t.deepEqual(states(row(FSYNC, { rate: 401 }), ...peers), ['reached']);
  t.deepEqual(states(row(FSYNC, { rate: 400 }), ...peers), ['missed']);
});

test('a busy machine, a stalled peer and unseen syncs each withhold the verdict', (t) => {
  for (const fault of [{ othersCpu: 1 }, { rate: 0 }, { operationsPerMessage: 0 }])
    t.deepEqual(states(row(FSYNC, {}), row(PEERS.quorum, fault)), ['not judged']);
});
