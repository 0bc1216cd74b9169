/** What a partition tells its readers about the times of its appends. See src/core/log/partition/append-times.ts. */
import { LOG_APPEND_TIME_FLAG, readAttributes, readBaseOffset, readBaseTimestamp, readMaxTimestamp } from './batch.ts';

/** The offsets from `first` up to `end` were appended between the two times, in Unix ms. */
export type AppendRun = readonly [first: number, end: number, since: number, until: number];

export interface SavedAppendTimes {
  /** The runs are complete below this offset. */
  readonly knownTo: number;
  readonly runs: readonly AppendRun[];
}

export const readFirstTimestamp = (batch: Uint8Array): number =>
  readAttributes(batch) & LOG_APPEND_TIME_FLAG ? readMaxTimestamp(batch) : readBaseTimestamp(batch);

/** When a stored batch was appended, given the runs that came with its read. */
export function appendTimeOf(batch: Uint8Array, runs: readonly AppendRun[] | undefined): number {
  const offset = readBaseOffset(batch);
  return runs?.findLast(([first, end]) => first <= offset && offset < end)?.[3] ?? readFirstTimestamp(batch);
}
