/** Random topic and journal settings for a storage history, and random changes to them. */
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import type { StorageOptions } from '../storage-world.ts';

const SEGMENT_BYTES = [20 * KIB, 60 * KIB, 300 * KIB, 2_000 * KIB];
const FLUSH_INTERVAL_MS = [100, 2_000];
const TOMBSTONE_RETENTION_MS = [0, 2_000, 30_000];
const JOURNAL_FILE_BYTES = [4 * MIB, MIB + 64 * KIB];
/** These retire before a partition has too much new data for a pack. */
const PACKED_JOURNAL_FILE_BYTES = 272 * KIB;

export const oneOf = <T>(random: SeededRandom, values: readonly T[]): T => values[random.below(values.length)] as T;

export function drawConditions(random: SeededRandom): Required<Pick<StorageOptions, 'settings' | 'init' | 'packs'>> {
  const settings: Partial<TopicSettings> = {
    durability: random.chance(0.6) ? 'fsync' : 'interval',
    cleanup: random.chance(0.6) ? 'compact' : 'delete',
    segmentBytes: oneOf(random, SEGMENT_BYTES),
    flushIntervalMs: oneOf(random, FLUSH_INTERVAL_MS),
    tombstoneRetentionMs: oneOf(random, TOMBSTONE_RETENTION_MS),
    dirtyRatioMin: 0,
  };
  if (random.chance(0.5)) return { settings, init: { journalFileBytes: oneOf(random, JOURNAL_FILE_BYTES) }, packs: {} };
  const packs = { partitionsMin: 1, countMax: oneOf(random, [2, 8]), ageMsMax: oneOf(random, [10_000, 600_000]) };
  return { settings, init: { journalFileBytes: PACKED_JOURNAL_FILE_BYTES }, packs };
}

/** Packs that stay for long, and fsync. */
export function drawColdConditions(random: SeededRandom): ReturnType<typeof drawConditions> {
  const { settings } = drawConditions(random);
  return {
    settings: { ...settings, durability: 'fsync', segmentBytes: oneOf(random, SEGMENT_BYTES.slice(1)) },
    init: { journalFileBytes: PACKED_JOURNAL_FILE_BYTES },
    packs: { partitionsMin: 1, countMax: oneOf(random, [4, 12]), ageMsMax: oneOf(random, [60_000, 600_000]) },
  };
}

/**
 * Changes settings without weakening the initial guarantees: fsync stays fsync, and a delete-only topic is never
 * compacted.
 */
export function changeSettings(random: SeededRandom, before: TopicSettings, first: TopicSettings): TopicSettings {
  return {
    ...before,
    durability: first.durability === 'fsync' || random.chance(0.3) ? 'fsync' : 'interval',
    cleanup: first.cleanup === 'delete' || random.chance(0.2) ? 'delete' : 'compact',
    segmentBytes: oneOf(random, SEGMENT_BYTES),
    flushIntervalMs: oneOf(random, FLUSH_INTERVAL_MS),
  };
}
