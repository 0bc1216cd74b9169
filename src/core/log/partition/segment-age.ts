/**
 * Computes the time from which a segment ages, for retention and the minimum compaction lag. This is the later of its last
 * append and its largest record timestamp, because a producer's timestamp says nothing about how long the consumers have
 * had to read a record. If the time of the append is unknown, an upper bound is used: data may expire late, but never early.
 */
import { readBaseTimestamp, readMaxTimestamp } from '../../../records/batch.ts';
import type { Segment } from './segment.ts';

/** A timestamp further ahead is taken for a mistake, such as microseconds, that would block retention forever. */
const FUTURE_MS_MAX = 365 * 24 * 3_600_000;

export const isFarFuture = (timestamp: number, now: number): boolean => timestamp > now + FUTURE_MS_MAX;

/** The later of the two times, ignoring a timestamp in the far future. */
const notBefore = (appendedAt: number, timestamp: number): number =>
  isFarFuture(timestamp, appendedAt) ? appendedAt : Math.max(appendedAt, timestamp);

/** Accounts for a batch appended at `now`. Returns whether the segment's `lateMs` has grown. */
export function noteAppended(segment: Segment, batch: Uint8Array, now: number): boolean {
  if (segment.agesFrom !== null) segment.agesFrom = Math.max(segment.agesFrom, notBefore(now, readMaxTimestamp(batch)));
  const base = readBaseTimestamp(batch);
  if (base < 0 || now - base <= segment.lateMs) return false;
  segment.lateMs = now - base;
  return true;
}

/** Accounts for a batch replayed from the journal, which records no append times. */
export function noteReplayed(segment: Segment, batch: Uint8Array | null, now: number): void {
  segment.agesFrom = null;
  if (batch !== null) noteAppended(segment, batch, now);
}

/**
 * For erasure, which removes single records: a record of the segment was appended before `time` if its own timestamp and
 * its batch's base timestamp are below the result.
 */
export const timestampBoundOf = ({ agesFrom, lateMs }: Segment, time: number): number =>
  agesFrom !== null && agesFrom < time ? time : Math.max(0, time - lateMs);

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
export function ageOf({ agesFrom, maxTimestamp }: Segment, now: number): number {
  if (agesFrom === null) return 0;
  if (isFarFuture(maxTimestamp, now)) return now - agesFrom;
  // An append under a clock that was years ahead would otherwise block retention for those years.
  return now - (maxTimestamp >= 0 && isFarFuture(agesFrom, now) ? maxTimestamp : Math.max(agesFrom, maxTimestamp));
}

/** The age of a copied segment, if its records can still be read elsewhere once it is deleted. */
export const ageOfCopy = (segment: Segment, now: number): number =>
  Math.max(ageOf(segment, now), segment.maxTimestamp >= 0 ? now - segment.maxTimestamp : 0);
