/** The pace of moves in a simulated cluster, measured in simulated time. */
import test from 'ava';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import {
  type MoveThrottle,
  NO_THROTTLE,
  THROTTLES_NAMESPACE,
  throttleWrites,
} from '../../../src/model/metadata/throttles.ts';
import { Scenario } from '../../support/replication/scenario.ts';

const throttle = (s: Scenario, change: MoveThrottle) =>
  s.catalog({ type: 'writeDocuments', namespace: THROTTLES_NAMESPACE, writes: throttleWrites(change) });

/** Creates one partition for each list of replicas, and writes `bytes` to each. */
function filled(s: Scenario, replicas: number[][], bytes: number, batchBytes = 64 * KIB): readonly PartitionId[] {
  const partitions = s.createTopic(`filled-${s.cluster.state.assignments.size}`, replicas);
  for (s.partition of partitions)
    for (let written = 0; written < bytes; written += batchBytes) s.append(['key'], { size: batchBytes });
  return partitions;
}

function startMoves(s: Scenario, partitions: readonly PartitionId[], to: number[]): void {
  const moves = partitions.map((partition) => ({ partition, replicas: to as NodeId[] }));
  s.catalog({ type: 'cluster', command: { kind: 'move', moves } });
}

function secondsUntilSettled(s: Scenario): number {
  const start = s.cluster.world.clock.monotonic();
  s.until(() => s.cluster.problems.length === 0);
  return (s.cluster.world.clock.monotonic() - start) / 1_000;
}

const RATE = 512 * KIB;
/** Each case moves 4 MiB through the throttled node. */
const CASES: [string, MoveThrottle, from: number[][], to: number[]][] = [
  ['the default rate', { send: RATE, receive: RATE }, [[1]], [3]],
  ['a sender with several shards and two destinations', { node: 1, send: RATE }, [[1], [1], [1], [1]], [2, 3]],
  ['a receiver with several sources', { node: 3, receive: RATE }, [[1], [1], [2], [2]], [3]],
];

for (const [name, change, from, to] of CASES)
  test(`moves keep to, and reach, ${name}`, (t) => {
    const s = new Scenario();
    const partitions = filled(s, from, (4 * MIB) / from.length / to.length);
    throttle(s, change);
    startMoves(s, partitions, to);
    const seconds = secondsUntilSettled(s);
    t.true(seconds > 6 && seconds < 10, `${seconds} s`);
    t.is(s.keys(3).length, 64 / from.length / to.length);
  });

test('a rate of 0 pauses a move, but neither writes nor the catch-up of a member, and a new rate applies at once', (t) => {
  const s = new Scenario();
  const replicated = s.partition;
  const [moved] = filled(s, [[1]], MIB) as [PartitionId];
  throttle(s, { send: 0, receive: 0 });
  startMoves(s, [moved], [2]);
  s.node(3).crash('process');
  s.wait(3_000);
  s.append(['during']);
  s.partition = replicated;
  s.append(['missed']);
  s.cluster.start(s.node(3));
  s.until(() => s.placement.group.inSync.length === 3);
  t.deepEqual(s.keys(3), ['missed']);
  s.partition = moved;
  t.is(s.placement.move?.phase, 'copying');
  throttle(s, { send: NO_THROTTLE, receive: NO_THROTTLE });
  t.true(secondsUntilSettled(s) < 1);
  t.is(s.keys(2).at(-1), 'during');
});

test('a throttled move also copies what is written meanwhile before commits wait for the destination', (t) => {
  const s = new Scenario();
  const partitions = filled(s, [[1]], MIB);
  throttle(s, { send: RATE });
  startMoves(s, partitions, [2]);
  for (let round = 0; round < 16; round++) {
    s.append(['key'], { size: 256 * KIB });
    s.wait(250);
  }
  t.is(s.placement.move?.phase, 'copying');
  const seconds = secondsUntilSettled(s);
  t.true(seconds > 4 && seconds < 7, `${seconds} s`);
});

test('a drained node is throttled too', (t) => {
  const s = new Scenario();
  s.move(1, 2, 3);
  filled(s, [[1]], 2 * MIB);
  throttle(s, { node: 1, send: RATE });
  s.catalog({ type: 'cluster', command: { kind: 'drain', node: 1 as NodeId } });
  s.wait(500);
  const seconds = secondsUntilSettled(s);
  t.true(seconds > 2 && seconds < 5, `${seconds} s`);
  t.false(s.placement.assigned.includes(1 as NodeId));
});

test('empty partitions move in bulk, even at a rate of 0', (t) => {
  const s = new Scenario();
  const partitions = filled(s, Array(300).fill([1]), 0);
  throttle(s, { send: 0, receive: 0 });
  const before = s.cluster.state.info.version;
  startMoves(s, partitions, [2]);
  t.true(secondsUntilSettled(s) < 5);
  const entries = s.cluster.state.info.version - before;
  t.true(entries < 100, `${entries} entries in the metadata log`);
});
