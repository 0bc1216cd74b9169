/** Reads and appends to a local partition on behalf of a mirror. */

import { type Anchor, lastAnchorIn, toCopyable, withoutRecords } from '../../src/core/mirror/batches.ts';
import { fault } from '../../src/model/faults.ts';
import type { Offset, PartitionId } from '../../src/model/ids.ts';
import { batchesIn, readBaseOffset } from '../../src/records/batch.ts';
import type { BatchRange } from '../../src/records/batch-range.ts';
import { committedIn } from '../../src/records/committed-batches.ts';
import type { Task } from '../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from './host.ts';

/** Committed batches as a mirror stores them. There are none if the offset is below `begin` or at `end`. */
export interface LogRead {
  readonly bytes: Uint8Array;
  readonly next: number;
  readonly begin: number;
  readonly end: number;
}

export const NO_BYTES = new Uint8Array(0);
/** How many empty batches the search for the last one with records passes. */
const ANCHOR_STEPS_MAX = 64;
const STALL_MS = 10;
const STALLS_MAX = 500;

/** `end` is the last stable offset, and `timestamp` that of the batch at `offset`, or -1. */
export const measure = (host: MirrorHost, log: PartitionId, offset = Number.MAX_SAFE_INTEGER) =>
  host.partition<'measured'>(log, { type: 'measure', offset: offset as Offset });

/** @param omit selects the offsets of uncompressed records to leave out, from the committed batches as they are stored. */
export function* readLocal(
  host: MirrorHost,
  log: PartitionId,
  from: number,
  bytesMax: number,
  omit?: (stored: readonly Uint8Array[]) => Task<ReadonlySet<number>>,
  localOnly = false,
): Task<LogRead> {
  const offset = from as Offset;
  const read = yield* attempt(host.partition<'records'>(log, { type: 'read', offset, bytesMax, localOnly }));
  if (read instanceof MirrorError) {
    if (read.fault.code !== 'OFFSET_OUT_OF_RANGE') throw read;
    const { begin, end } = yield* measure(host, log);
    return { bytes: NO_BYTES, next: from, begin, end };
  }
  const fetched = new Uint8Array(read.bytes);
  read.arenaRef?.release();
  const omitted = omit && (yield* omit([...committedIn(fetched, read.aborted ?? [])]));
  const limits = { from, batchBytesMax: Number.POSITIVE_INFINITY };
  const { bytes, next, obstacle } = toCopyable(fetched, read.aborted ?? [], limits, host.crc32c);
  if (obstacle !== null) throw new MirrorError(fault('DATA_DAMAGED', obstacle.message));
  const kept = omitted?.size ? withoutRecords(bytes, omitted, host.crc32c) : bytes;
  return { bytes: kept, next: Math.max(next, read.next), begin: read.begin, end: read.stable };
}

/**
 * The log's bounds, and its last batch with records before an offset.
 * @param localOnly fails at once if that batch is only in the remote store.
 */
export function* lastAnchorOf(
  host: MirrorHost,
  log: PartitionId,
  before = Number.POSITIVE_INFINITY,
  { localOnly = false } = {},
): Task<{ begin: number; end: number; anchor: Anchor | null }> {
  const { begin, end } = yield* measure(host, log);
  let anchor: Anchor | null = null;
  for (
    let offset = Math.min(end, before) - 1, step = 0;
    anchor === null && offset >= begin && step < ANCHOR_STEPS_MAX;
    step++
  ) {
    const { bytes } = yield* readLocal(host, log, offset, 1, undefined, localOnly);
    if (bytes.length === 0) break;
    anchor = lastAnchorIn(bytes);
    offset = readBaseOffset(bytes) - 1;
  }
  return { begin, end, anchor };
}

export function leadingBatches(bytes: Uint8Array, isWanted: (batch: Uint8Array) => boolean): Uint8Array {
  let length = 0;
  for (const batch of batchesIn(bytes)) if (isWanted(batch)) length += batch.length;
  return bytes.subarray(0, length);
}

/** A partition may take part of a range at a time. What it already has is skipped. */
export function* appendRange(host: MirrorHost, log: PartitionId, mirror: string, range: BatchRange): Task {
  for (let reached = -1, stalls = 0; reached < range.end; ) {
    const { baseOffset: end } = yield* host.partition<'appended'>(log, {
      type: 'appendAt',
      ...range,
      isLast: false,
      mirror,
    });
    if (end < range.start) throw new MirrorError(fault('UNAVAILABLE', `the copy has gone back to offset ${end}`));
    if (end === reached) {
      if (++stalls > STALLS_MAX) throw new MirrorError(fault('OVERLOADED', 'the partition takes no more batches'));
      yield* host.sleep(STALL_MS);
    }
    reached = end;
  }
}

export const trimTo = (host: MirrorHost, log: PartitionId, mirror: string, offset: number) =>
  host.partition<'trimmed'>(log, { type: 'trim', offset: offset as Offset, mirror });
