/** A queue's reference to a record, and the summaries of many of them that retention needs. */
import type { PartitionId } from '../../../model/ids.ts';

export interface IndexEntry {
  readonly position: number;
  readonly log: PartitionId;
  readonly logOffset: number;
  /** Bytes of the value. */
  readonly size: number;
  /** Unix ms; 0 if the message does not expire. */
  readonly expiresAt: number;
  readonly tag: number;
  readonly transient: boolean;
  /** In a job queue: the hash of the job's own id, or 0. Entries of format 7 have none. */
  readonly idHash?: number;
  readonly past?: Past;
}

/** What a message takes along when it leaves the window before it is finished. */
export interface Past {
  /** The position that it had, or the start of its lane. */
  readonly home: number;
  /** The end of its delay, without the window's `shiftMs`, or the date for which it waits. */
  readonly dueAt: number;
  readonly deliveries: number;
  readonly stalls: number;
  readonly leaseId: number;
  readonly error: string;
  readonly history: string;
}

export type Rewrite = (entry: IndexEntry) => IndexEntry;

/** The offsets of one log from `from`, or from its beginning, up to `before`. */
export interface LogRange {
  readonly log: PartitionId;
  readonly from?: number;
  readonly before: number;
}

/** An accumulator: the lowest offset in use, and an estimate of the stored bytes in use. */
export interface LogUsage {
  lowest: number;
  bytes: number;
}

export interface Extent extends LogUsage {
  readonly log: PartitionId;
  highest: number;
}

/** Assumed size of a record without its value. */
export const RECORD_OVERHEAD_BYTES = 40;

export const isInRange = (entry: IndexEntry, { log, from = 0, before }: LogRange): boolean =>
  entry.log === log && entry.logOffset >= from && entry.logOffset < before;

export function addUsage(usage: LogUsage, entry: IndexEntry): void {
  usage.lowest = Math.min(usage.lowest, entry.logOffset);
  usage.bytes += entry.size + RECORD_OVERHEAD_BYTES;
}

export function extend(extents: Map<PartitionId, Extent>, { log, lowest, highest, bytes }: Extent): void {
  const known = extents.get(log);
  if (known === undefined) extents.set(log, { log, lowest, highest, bytes });
  else {
    known.lowest = Math.min(known.lowest, lowest);
    known.highest = Math.max(known.highest, highest);
    known.bytes += bytes;
  }
}

export const overlapOf = (extents: readonly Extent[], { log, from = 0, before }: LogRange): Extent | undefined =>
  extents.find((extent) => extent.log === log && extent.lowest < before && extent.highest >= from);
