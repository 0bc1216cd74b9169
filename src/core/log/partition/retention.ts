/**
 * Removes whole segments from the start of a log by age, by size or after DeleteRecords. Only sealed segments qualify
 * (rolled ones for the memory engine), never the active one.
 */

import { VHOST_TOPIC_MARK } from '../../../model/amqp/mapping.ts';
import type { Offset } from '../../../model/ids.ts';
import { MIB } from '../../../model/limits.ts';
import { DEFAULT_TOPIC_MARK } from '../../../model/mqtt/mapping.ts';
import { RELOCATION_LOG } from '../../../model/queues/queue.ts';
import { epochsFrom } from '../../../model/topics/epoch-history.ts';
import { isTiered, mayExpire, segmentMsOf, type TopicSettings, usesRemoteStore } from '../../../model/topics/topic.ts';
import type { PartitionLog } from './partition-log.ts';
import { isSealed, type Segment } from './segment.ts';
import { ageOf, ageOfCopy } from './segment-age.ts';

const KEPT = { retentionMs: -1, retentionBytes: -1 };
/** The retention with which the broker creates its topics for AMQP and MQTT. A longer one is a user's choice. */
const PRESET_RETENTION_MS = 3_600_000;
/** A smaller active segment is not worth a roll to free space. */
const RECLAIMED_BYTES_MIN = MIB;

/** The time from which an age is counted back, for a limit of this length. */
type AgeClock = (limitMs: number) => number;

/**
 * `by size` leaves the age limit to the caller, which first asks the consumers. `as copy` is for a tiered copy of another
 * log, whose records also age by their timestamps. Otherwise a new copy would keep its source's whole tier on disk at first.
 */
export type Expires = boolean | 'by size' | 'as copy';

/** Removes expired, excess and fully deleted segments, and returns them so that their files can be deleted. */
export function retain(
  log: PartitionLog,
  now: number,
  expires: Expires = true,
  clock: AgeClock = () => now,
): readonly Segment[] {
  rollIfOld(log, now, clock);
  return take(log, expired(log, clock, expires));
}

/** The offset below which retention by age and size would delete. */
export function expiredBefore(log: PartitionLog, clock: AgeClock): Offset {
  return expired(log, clock, true).at(-1)?.end ?? log.logStartOffset;
}

/** Whether the oldest segment is due for deletion, but has yet to be flushed and sealed. */
export function awaitsSeal(log: PartitionLog, now: number): boolean {
  const [first] = log.segments;
  if (first === undefined || !first.rolled || isSealed(first)) return false;
  return first.end <= log.logStartOffset || expiryWith(log, log.retention, () => now).segmentEnds.length > 0;
}

/** What retention would delete now, if a log had other settings. */
export interface Expiry {
  /** The end offsets of the expired segments, in ascending order. */
  readonly segmentEnds: readonly number[];
  /** The offset below which the size limit alone would delete. */
  readonly excessBefore: number;
  /** `drop-oldest` deletes up to this offset, if a consumer is behind it. */
  readonly overflowBefore: number;
  /** The records before this offset exceed the limit of `drop-oldest` too, and go once their segment is closed. */
  readonly overflowLater: number;
  /** No local segment has expired, but older records in the remote store may have. */
  readonly isRemoteUnknown: boolean;
}

/** Includes the active segment if it is too old, because retention rolls it first. */
export function expiryWith(log: PartitionLog, settings: TopicSettings, clock: AgeClock): Expiry {
  const { retentionMs, retentionBytes } = mayExpire(settings) ? settings : KEPT;
  const segmentEnds: number[] = [];
  let excessBefore = 0;
  let bytes = log.sizeBytes;
  for (const segment of log.segments) {
    const tooOld = retentionMs >= 0 && ageOf(segment, clock(retentionMs)) > retentionMs;
    const tooMuch = retentionBytes >= 0 && bytes - segment.bytes >= retentionBytes && segment !== log.active;
    if (!tooOld && !tooMuch && segment.end > log.logStartOffset) break;
    bytes -= segment.bytes;
    // A segment that is empty, or is only leaving the disk, says nothing about the tiered records before it.
    const hasExpired = segment.base < segment.end && (tooOld || tooMuch);
    if (hasExpired || segment.end <= log.firstOffset) segmentEnds.push(segment.end);
    if (tooMuch) excessBefore = segment.end;
  }
  const { keepUnconsumed, unconsumedOverflow, unconsumedBytesMax = -1 } = settings;
  const drops =
    mayExpire(settings) && keepUnconsumed && unconsumedOverflow === 'drop-oldest' && unconsumedBytesMax >= 0;
  const hasLimit = Math.max(retentionMs, retentionBytes) >= 0;
  return {
    segmentEnds,
    excessBefore,
    overflowBefore: drops ? boundaryKeeping(log, unconsumedBytesMax) : 0,
    overflowLater: drops ? offsetKeeping(log, unconsumedBytesMax) : 0,
    isRemoteUnknown: hasLimit && segmentEnds.length === 0 && log.firstOffset < log.logStartOffset,
  };
}

/** The offset that has about this many bytes after it, if the records of a segment have equal sizes. */
function offsetKeeping(log: PartitionLog, bytes: number): number {
  let left = bytes;
  for (const { base, end, bytes: size } of log.segments.toReversed()) {
    if (size > left) return end - Math.floor(((end - base) * left) / size);
    left -= size;
  }
  return 0;
}

/** The last segment boundary that has at least this many bytes after it. */
export function boundaryKeeping(log: PartitionLog, bytes: number): number {
  let kept = 0;
  for (const segment of log.segments.toReversed()) {
    kept += segment.bytes;
    if (kept >= bytes) return segment.base;
  }
  return 0;
}

/** Whether the log keeps consumed records only by the broker's own choice, so that a full disk may take them. */
export function yieldsConsumed(
  { settings, partition, inMemory }: Pick<PartitionLog, 'settings' | 'partition' | 'inMemory'>,
  isBrokersForApp = false,
): boolean {
  const { amqpExchange, mqttPrefix, retentionMs } = settings;
  const isOwn = amqpExchange === VHOST_TOPIC_MARK || mqttPrefix === DEFAULT_TOPIC_MARK || partition === RELOCATION_LOG;
  return (isOwn || isBrokersForApp) && !inMemory && retentionMs >= 0 && retentionMs <= PRESET_RETENTION_MS;
}

/** Rolls the active segment if it begins below `unneededTo`, so that it can be deleted later. */
export function rollToReclaim(log: PartitionLog, unneededTo: number, now: number, anySize = false): void {
  const { active } = log;
  if (active === undefined || unneededTo <= active.base || active.bytes < (anySize ? 1 : RECLAIMED_BYTES_MIN)) return;
  log.roll(log.logEndOffset, now);
}

/** Retention never deletes records that are still waiting for upload. */
export const uploadedTo = (log: PartitionLog): number =>
  usesRemoteStore(log.settings) ? (log.remote?.uploadedTo ?? 0) : Number.POSITIVE_INFINITY;

function localRetention(settings: TopicSettings): typeof KEPT {
  const total = mayExpire(settings) ? settings : KEPT;
  if (!isTiered(settings)) return total;
  const { localRetentionMs = -2, localRetentionBytes = -2 } = settings;
  const stricter = (local: number, limit: number): number =>
    local < 0 || (limit >= 0 && limit < local) ? limit : local;
  // By default, the remote engine keeps only its active segment.
  const isCache = settings.engine === 'remote' && localRetentionMs === -2 && localRetentionBytes === -2;
  return {
    retentionMs: stricter(localRetentionMs, total.retentionMs),
    retentionBytes: isCache ? 0 : stricter(localRetentionBytes, total.retentionBytes),
  };
}

function expired(log: PartitionLog, clock: AgeClock, expires: Expires): readonly Segment[] {
  const { retentionMs, retentionBytes } = expires ? localRetention(log.retention) : KEPT;
  const age = expires === 'as copy' ? ageOfCopy : ageOf;
  const removed: Segment[] = [];
  let bytes = log.sizeBytes;
  for (const segment of log.segments) {
    const tooOld = expires !== 'by size' && retentionMs >= 0 && age(segment, clock(retentionMs)) > retentionMs;
    const tooMuch = retentionBytes >= 0 && bytes - segment.bytes >= retentionBytes;
    const isDeleted = segment.end <= log.logStartOffset;
    if (!isDeletable(log, segment) || !(tooOld || tooMuch || isDeleted)) break;
    if (!isDeleted && segment.end > uploadedTo(log)) break;
    bytes -= segment.bytes;
    removed.push(segment);
  }
  return removed;
}

/** Advances the log start offset and returns the segments that this removes. */
export function trim(log: PartitionLog, offset: Offset): readonly Segment[] {
  const to = Math.min(offset, log.highWatermark) as Offset;
  if (to > log.logStartOffset) log.logStartOffset = to;
  return removeBefore(log, to);
}

/** Removes and returns the segments that end at or below an offset. */
export function removeBefore(log: PartitionLog, to: number): readonly Segment[] {
  const removed: Segment[] = [];
  for (const segment of log.segments) {
    if (segment.end > to || !isDeletable(log, segment)) break;
    removed.push(segment);
  }
  return take(log, removed);
}

/**
 * Rolls the active segment if it has expired or reached its maximum age, so that it can be deleted later. It may be rolled
 * already, because its empty successor does not survive a restart.
 */
function rollIfOld(log: PartitionLog, now: number, clock: AgeClock): void {
  const active = log.active;
  if (active === undefined || active.entries === 0) return;
  const { retentionMs } = localRetention(log.retention);
  const outlived = retentionMs >= 0 && ageOf(active, clock(retentionMs)) > retentionMs;
  if (outlived || now - active.openedAt >= segmentMsOf(log.settings)) log.roll(log.logEndOffset, now);
}

function isDeletable(log: PartitionLog, segment: Segment): boolean {
  if (segment === log.active || segment.end > log.highWatermark) return false;
  return log.inMemory ? segment.rolled : isSealed(segment);
}

function take(log: PartitionLog, removed: readonly Segment[]): readonly Segment[] {
  const last = removed.at(-1);
  if (last === undefined) return removed;
  log.segments.splice(0, removed.length);
  log.epochs = epochsFrom(log.epochs, last.end);
  if (last.end > log.logStartOffset) log.logStartOffset = last.end;
  while (log.chunks[0] !== undefined && removed.includes(log.chunks[0].segment)) log.dropFirstChunk();
  log.damaged = log.damaged.filter((range) => range[1] > log.logStartOffset);
  return removed;
}
