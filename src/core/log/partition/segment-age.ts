/**
 * Computes the time from which a segment ages, for retention and the minimum compaction lag. This is normally its largest
 * record timestamp. A batch whose timestamp is unusable ages from its append time instead. If that time is unknown, an
 * upper bound is used: data may expire late, but never early.
 */
import { codecOf, readAttributes, readBaseTimestamp, readMaxTimestamp } from '../../../model/batch.ts';
import { PLAUSIBLE_SKEW_MS } from '../../../model/timestamp-audit.ts';
import type { Segment } from './segment.ts';

/** A timestamp further ahead is taken for a mistake, such as microseconds, that would block retention forever. */
const FUTURE_MS_MAX = 365 * 24 * 3_600_000;
/** A compressed batch with a more recent timestamp may be unverified. Includes ample time for queuing before the append. */
const UNVERIFIED_MS_MAX = 10 * PLAUSIBLE_SKEW_MS;

export const isFarFuture = (timestamp: number, now: number): boolean => timestamp > now + FUTURE_MS_MAX;

const isCompressed = (batch: Uint8Array): boolean => codecOf(readAttributes(batch)) !== 'none';

/** The later of the two times, ignoring a timestamp in the far future. */
const notBefore = (appendedAt: number, timestamp: number): number =>
  isFarFuture(timestamp, appendedAt) ? appendedAt : Math.max(appendedAt, timestamp);

/** Accounts for a batch appended at `now`. */
export function noteAppended(segment: Segment, batch: Uint8Array, now: number): void {
  if (segment.agesFrom === null) return;
  const max = readMaxTimestamp(batch);
  const isUndated = max < 0 || readBaseTimestamp(batch) < 0;
  const mayBeUnverified = isCompressed(batch) && max >= now - UNVERIFIED_MS_MAX;
  const time = isUndated || mayBeUnverified || max > now ? notBefore(now, max) : max;
  if (time > segment.agesFrom) segment.agesFrom = time;
}

/** Accounts for a batch replayed from the journal, which records neither append times nor which headers were verified. */
export function noteReplayed(segment: Segment, batch: Uint8Array | null, now: number): void {
  if (batch === null || isCompressed(batch)) segment.agesFrom = null;
  else noteAppended(segment, batch, now);
}

/**
 * Fills in the ages that recovery left unknown, and returns whether there were any. A segment's last append happened
 * before its successor was opened.
 */
export function estimateAges(segments: readonly Segment[], now: number): boolean {
  const anyUnknown = segments.some(({ agesFrom }) => agesFrom === null);
  for (const [index, segment] of segments.entries())
    segment.agesFrom ??= notBefore(segments[index + 1]?.openedAt ?? now, segment.maxTimestamp);
  return anyUnknown;
}

/**
 * Age in ms. Negative if the segment has future timestamps, and zero while unknown. A timestamp that looked like a mistake
 * counts once it no longer does, because the mistake may have been the broker's clock.
 */
export const ageOf = ({ agesFrom, maxTimestamp }: Segment, now: number): number =>
  agesFrom === null ? 0 : now - (isFarFuture(maxTimestamp, now) ? agesFrom : Math.max(agesFrom, maxTimestamp));
