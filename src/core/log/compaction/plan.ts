/**
 * Chooses the segments to compact and merge. They must be sealed, below the last stable offset and older than the
 * minimum lag. Damaged segments are left untouched for inspection.
 *
 * Crash safety depends on this order: fsync the new segment, install its index atomically, update the manifest, then
 * delete the old files. Groups are replaced oldest first, so a tombstone never disappears before the records that it
 * deletes.
 */

import type { Offset } from '../../../model/ids.ts';
import { isCompacted } from '../../../model/topics/topic.ts';
import type { SegmentRecord } from '../format/manifest.ts';
import { type PartitionLog, SEGMENT_ENTRIES_MAX } from '../partition/partition-log.ts';
import { fromRecord, isSealed, type Segment } from '../partition/segment.ts';
import { ageOf } from '../partition/segment-age.ts';

export interface CompactionPlan {
  /** First offset to add to the offset map. */
  readonly from: Offset;
  /** Segments that may be rewritten, oldest first. */
  readonly segments: readonly Segment[];
}

/** Returns null if no compaction is due. `stable` is the last stable offset. */
export function planCompaction(log: PartitionLog, stable: Offset, now: number): CompactionPlan | null {
  if (log.inMemory || !isCompacted(log.settings)) return null;
  const segments = compactable(log, stable, now);
  const { compactionLagMsMax: lagMax } = log.settings;
  let clean = 0;
  let dirty = 0;
  let isDue = false;
  let isIntact = true;
  for (const segment of segments) {
    const { end, bytes, openedAt, tombstonesUntil } = segment;
    if (end <= log.cleanedTo) clean += bytes;
    else dirty += bytes;
    isDue ||= end > log.cleanedTo && lagMax >= 0 && openedAt <= now - lagMax && !hasDamage(log, segment);
    isIntact &&= !hasDamage(log, segment);
    isDue ||= isIntact && tombstonesUntil >= 0 && tombstonesUntil <= now;
  }
  const isDirty = dirty > 0 && dirty / (clean + dirty) >= log.settings.dirtyRatioMin;
  return isDirty || isDue ? { from: Math.max(log.cleanedTo, log.logStartOffset) as Offset, segments } : null;
}

function compactable(log: PartitionLog, stable: Offset, now: number): Segment[] {
  const segments: Segment[] = [];
  const { compactionLagMsMin } = log.settings;
  for (const segment of log.segments) {
    const isYoung = compactionLagMsMin > 0 && ageOf(segment, now) < compactionLagMsMin;
    if (!isSealed(segment) || segment.end > stable || isYoung) break;
    segments.push(segment);
  }
  return segments;
}

export function hasDamage(log: PartitionLog, segment: Segment): boolean {
  return log.damaged.some(([first, end]) => first < segment.end && segment.base < end);
}

/** Damaged segments are not rewritten and may hold deleted keys, so later tombstones must be kept. */
export function hasDamageBefore(log: PartitionLog, offset: Offset): boolean {
  return log.damaged.some(([first]) => first < offset);
}

/** Groups adjacent segments that fit into one even if no record is removed. Damaged segments are left out. */
export function groupsOf(
  log: PartitionLog,
  segments: readonly Segment[],
  to: Offset,
  bytesMax = Infinity,
): Segment[][] {
  const fitting = Math.min(bytesMax, log.settings.segmentBytes);
  const groups: Segment[][] = [];
  let bytes = 0;
  let entries = 0;
  let open = false;
  for (const segment of segments) {
    if (segment.base >= to) break;
    const isIntact = !hasDamage(log, segment);
    bytes += segment.bytes;
    entries += segment.entries;
    if (!isIntact) open = false;
    else if (open && bytes <= fitting && entries <= SEGMENT_ENTRIES_MAX) groups.at(-1)?.push(segment);
    else {
      groups.push([segment]);
      ({ bytes, entries } = segment);
      open = true;
    }
  }
  return groups;
}

/** Describes the segment that replaces a group. */
export type Compacted = Pick<SegmentRecord, 'generation' | 'bytes' | 'entries' | 'maxTimestamp' | 'tombstonesUntil'>;

/** Generation for the group's replacement, chosen so that its file names are unused. */
export function generationOf(group: readonly Segment[]): number {
  return 1 + Math.max(...group.map(({ generation }) => generation));
}

/** Whether all the group's segments are still present and intact. Retention may have deleted some. */
export function isGroupIntact(log: PartitionLog, group: readonly Segment[]): boolean {
  return group.every((segment) => log.segments.includes(segment) && !hasDamage(log, segment));
}

/** Switches readers to the compacted segment, which must already be on disk. */
export function replaceGroup(log: PartitionLog, group: readonly Segment[], compacted: Compacted): Segment {
  const [first, last] = [group[0] as Segment, group.at(-1) as Segment];
  const { base, openedAt } = first;
  // The output does not show when its batches were appended, so it inherits the age of its youngest input.
  const agesFrom = group.reduce((latest, one) => Math.max(latest, one.agesFrom ?? latest), -1);
  const lateMs = group.reduce((most, one) => Math.max(most, one.lateMs), 0);
  const segment = fromRecord({ base, openedAt, agesFrom, lateMs, end: last.end, sealed: true, ...compacted });
  log.segments.splice(log.segments.indexOf(first), group.length, segment);
  // Cached chunks still hold the uncompacted bytes.
  while (log.chunks[0] !== undefined && log.chunks[0].segment.base <= last.base) log.dropFirstChunk();
  return segment;
}
