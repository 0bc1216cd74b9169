/** Builds the message that continues another replica's log. Leaders use it, and so does the source of a recovery. */

import type { Epoch, Offset } from '../../model/ids.ts';
import { commonPrefix, endOfEpoch, epochAt, lastEpoch } from '../../model/topics/epoch-history.ts';
import {
  type Batches,
  type LogPosition,
  type Payload,
  positionOf,
  type ReplicaStore,
  type Replicate,
  type Reset,
} from './protocol.ts';

/** Where a receiver's log continues. */
export interface Cursor {
  next: Offset;
  readonly purgedTo: Offset;
  /** The receiver has committed batches that the source lacks, after an unclean recovery or an undetected loss. */
  readonly diverged: boolean;
}

export function cursorOf(receiver: LogPosition, source: LogPosition, epoch: Epoch): Cursor {
  // A log that ends in the current epoch is a prefix of the leader's, even if `source` is out of date.
  const next = lastEpoch(receiver.epochs) === epoch ? receiver.logEndOffset : commonPrefix(receiver, source);
  return { next, purgedTo: receiver.purgedTo, diverged: next < receiver.highWatermark };
}

/**
 * A receiver that has missed a purged tombstone would keep the deleted record forever. Discarding its log is safe,
 * because a quorum without it has committed a longer one.
 */
export const mustStartOver = ({ next, purgedTo, diverged }: Cursor, source: LogPosition): boolean =>
  diverged || Math.max(next, purgedTo) < source.purgedTo;

export interface Sender {
  readonly store: ReplicaStore;
  readonly epoch: Epoch;
  readonly round: number;
}

export function replicateMessage(
  { store, epoch, round }: Sender,
  start: Offset,
  end: Offset,
  payload?: Payload,
): Replicate {
  const { epochs, logStartOffset, highWatermark } = store.log;
  const previousEpoch = epochAt(epochs, start - 1);
  const batchEpoch = epochAt(epochs, start);
  return {
    type: 'replicate',
    epoch,
    start,
    end,
    previousEpoch,
    batchEpoch,
    logStartOffset,
    highWatermark,
    round,
    ...payload,
  };
}

/** Yields null if the log could not be read. May call back at once. */
export function nextTransfer(
  sender: Sender,
  cursor: Cursor,
  done: (message: Replicate | Reset | null) => void,
  bytesMax?: number,
): void {
  const { store, epoch } = sender;
  const { log } = store;
  const { epochs } = log;
  const startsOver = mustStartOver(cursor, log);
  const from = Math.max(startsOver ? 0 : cursor.next, log.logStartOffset) as Offset;
  const limit = endOfEpoch(epochs, epochAt(epochs, from), log.logEndOffset);
  const finish = ({ base, next, payload }: Batches): void => {
    // The log start offset can lie inside a batch, which is copied whole.
    const start = Math.min(base, from) as Offset;
    const isDeleted = from < log.logStartOffset;
    if (!isDeleted && !startsOver && start <= cursor.next) {
      done(replicateMessage(sender, cursor.next, Math.min(next, limit) as Offset, payload));
      return;
    }
    payload.arenaRef?.release();
    if (isDeleted) nextTransfer(sender, cursor, done, bytesMax);
    else done({ type: 'reset', epoch, start, source: positionOf(log), producers: store.producersAt(start) });
  };
  if (from >= limit) finish({ base: from, next: from, payload: {} });
  else store.read(from, limit, (batches) => (batches === null ? done(null) : finish(batches)), bytesMax);
}
