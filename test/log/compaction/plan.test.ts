/**
 * Which segments of a partition are compacted now: once it is worth it, the oldest ones up to the first that is too young or
 * not committed yet.
 */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { planCompaction } from '../../../src/log/compaction/plan.ts';
import { PartitionLog } from '../../../src/log/partition/partition-log.ts';
import { fromRecord } from '../../../src/log/partition/segment.ts';
import { id } from '../../../src/model/ids.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../../src/model/topic.ts';

interface Given {
  /** Of the newest record of each segment; a segment has ten. */
  readonly times: readonly number[];
  readonly now?: number;
  /** Offset below which no transaction is open. */
  readonly stable?: number;
  /** Offset up to which it was compacted before. */
  readonly cleanedTo?: number;
}

/** @returns where the segments begin that are compacted now. */
function planned(settings: Partial<TopicSettings>, given: Given): number[] {
  const { times, now = 10_000, stable = 1_000, cleanedTo = 0 } = given;
  const all = { ...TOPIC_DEFAULTS, cleanup: 'compact', ...settings } as const;
  const log = new PartitionLog(id(64), all, { crc32c, lease: () => null });
  log.cleanedTo = id(cleanedTo);
  log.segments = times.map((maxTimestamp, index) =>
    fromRecord({
      ...{ base: id(10 * index), end: id(10 * index + 10), generation: 0, bytes: 1_000, entries: 10 },
      ...{ maxTimestamp, openedAt: 0, sealed: true, tombstonesUntil: -1 },
    }),
  );
  return planCompaction(log, id(stable), now)?.segments.map(({ base }) => Number(base)) ?? [];
}

test('records stay untouched for as long as the topic says, and so does what lies behind them', (t) => {
  const times = [1_000, 2_000, 9_000, 3_000];
  t.deepEqual(planned({}, { times }), [0, 10, 20, 30]);
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times }), [0, 10]);
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times, now: 14_000 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ compactionLagMsMin: 60_000 }, { times }), []);
  // Without a time of their producers' they are as old as their segment.
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times: [-1] }), [0]);
});

test('a partition is compacted once so much of it was not yet as the topic says', (t) => {
  const times = [1, 1, 1, 1];
  t.deepEqual(planned({ dirtyRatioMin: 0.5 }, { times, cleanedTo: 20 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ dirtyRatioMin: 0.5 }, { times, cleanedTo: 30 }), []);
  t.deepEqual(planned({ dirtyRatioMin: 0.2 }, { times, cleanedTo: 30 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ dirtyRatioMin: 0 }, { times, cleanedTo: 40 }), []);
});

test('what belongs to an open transaction, or is not committed, is not compacted', (t) => {
  t.deepEqual(planned({}, { times: [1, 1, 1], stable: 25 }), [0, 10]);
});
