/** Selection of segments for compaction, by dirty ratio, minimum lag and last stable offset. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { planCompaction } from '../../../../src/core/log/compaction/plan.ts';
import { PartitionLog } from '../../../../src/core/log/partition/partition-log.ts';
import { fromRecord } from '../../../../src/core/log/partition/segment.ts';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../../../src/model/topics/topic.ts';

interface Given {
  /** The time from which each segment ages. Each holds ten records. */
  readonly times: readonly number[];
  readonly now?: number;
  /** Offset below which no transaction is open. */
  readonly stable?: number;
  /** First uncompacted offset. */
  readonly cleanedTo?: number;
}

/** Returns the base offsets of the selected segments. */
function planned(settings: Partial<TopicSettings>, given: Given): number[] {
  const { times, now = 10_000, stable = 1_000, cleanedTo = 0 } = given;
  const all = { ...TOPIC_DEFAULTS, cleanup: 'compact', ...settings } as const;
  const log = new PartitionLog(id(64), all, { crc32c, allocate: () => null });
  log.cleanedTo = id(cleanedTo);
  log.segments = times.map((maxTimestamp, index) =>
    fromRecord({
      ...{ base: id(10 * index), end: id(10 * index + 10), generation: 0, bytes: 1_000, entries: 10 },
      ...{ maxTimestamp, agesFrom: Math.max(maxTimestamp, 0), openedAt: 0, sealed: true, tombstonesUntil: -1 },
    }),
  );
  return planCompaction(log, id(stable), now)?.segments.map(({ base }) => Number(base)) ?? [];
}

test('compaction stops at the first segment younger than the minimum lag', (t) => {
  const times = [1_000, 2_000, 9_000, 3_000];
  t.deepEqual(planned({}, { times }), [0, 10, 20, 30]);
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times }), [0, 10]);
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times, now: 14_000 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ compactionLagMsMin: 60_000 }, { times }), []);
  // The segment's age decides, even if its records have no timestamp.
  t.deepEqual(planned({ compactionLagMsMin: 5_000 }, { times: [-1] }), [0]);
});

test('compaction starts at the configured dirty ratio', (t) => {
  const times = [1, 1, 1, 1];
  t.deepEqual(planned({ dirtyRatioMin: 0.5 }, { times, cleanedTo: 20 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ dirtyRatioMin: 0.5 }, { times, cleanedTo: 30 }), []);
  t.deepEqual(planned({ dirtyRatioMin: 0.2 }, { times, cleanedTo: 30 }), [0, 10, 20, 30]);
  t.deepEqual(planned({ dirtyRatioMin: 0 }, { times, cleanedTo: 40 }), []);
});

test('segments past the last stable offset are not compacted', (t) => {
  t.deepEqual(planned({}, { times: [1, 1, 1], stable: 25 }), [0, 10]);
});
