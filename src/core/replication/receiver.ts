/** R5: copies one other replica's log within one epoch. Followers use it, and so does a recovering leader. */

import type { Offset } from '../../model/ids.ts';
import { endOfEpoch, epochAt } from '../../model/topics/epoch-history.ts';
import type { ReplicaStore, Replicate, Reset } from './protocol.ts';
import { cursorOf, mustStartOver } from './transfer.ts';

export class Receiver {
  readonly #store: ReplicaStore;
  /** The log is known to equal the source's below this offset; -1 before the first range. */
  matched = -1;
  #sourceHighWatermark = 0;
  #sourceLogStart = 0;
  /** A range was dropped for lack of disk space, so those that follow it do not continue the log. */
  #hasDropped = false;

  constructor(store: ReplicaStore) {
    this.#store = store;
  }

  /**
   * After `blocked`, the same message must be offered again. A range without disk space is dropped instead, and sent
   * again after the source's timeout. Otherwise it would hold up the confirmations and deletions behind it.
   */
  accept(message: Replicate | Reset): 'accepted' | 'mismatch' | 'blocked' {
    if (message.type === 'reset') return this.#reset(message);
    const { log } = this.#store;
    const { start, end, previousEpoch } = message;
    if (start > log.logEndOffset && this.#hasDropped) return 'accepted';
    if (start > log.logEndOffset || epochAt(log.epochs, start - 1) !== previousEpoch) return 'mismatch';
    const conflict = this.#firstConflict(message);
    if (conflict !== null && conflict < log.highWatermark) return 'mismatch';
    if (conflict !== null && !this.#store.truncate(conflict)) return 'blocked';
    if (end > log.logEndOffset) this.#hasDropped = this.#store.hasSpaceFor?.(message) === false;
    const isComplete = end <= log.logEndOffset || this.#hasDropped || this.#store.append(message);
    this.matched = Math.max(this.matched, Math.min(end, log.logEndOffset));
    this.observe(message);
    return isComplete ? 'accepted' : 'blocked';
  }

  observe({ highWatermark, logStartOffset }: Replicate): void {
    this.#sourceHighWatermark = Math.max(this.#sourceHighWatermark, highWatermark);
    this.#sourceLogStart = Math.max(this.#sourceLogStart, logStartOffset);
  }

  /** Adopts the source's high watermark and log start offset, as far as the logs match. */
  advance(): void {
    this.#store.commit(Math.min(this.#sourceHighWatermark, this.matched));
    this.#store.trim(Math.min(this.#sourceLogStart, this.matched));
  }

  #firstConflict({ start, end, batchEpoch }: Replicate): Offset | null {
    const { epochs, logEndOffset } = this.#store.log;
    const equalTo = epochAt(epochs, start) === batchEpoch ? endOfEpoch(epochs, batchEpoch, logEndOffset) : start;
    return equalTo < Math.min(end, logEndOffset) ? equalTo : null;
  }

  /** Repeats the sender's decision, so that a delayed message cannot discard what was acknowledged since. */
  #reset(reset: Reset): 'blocked' | 'mismatch' {
    const cursor = cursorOf(this.#store.log, reset.source, reset.epoch);
    if (cursor.next >= reset.start && !mustStartOver(cursor, reset.source)) return 'mismatch';
    // The source's history does not reach back to records that its retention has deleted. Those are not lost.
    const isLost = cursor.diverged && this.#store.log.highWatermark > (reset.source.epochs[0]?.[1] ?? 0);
    this.#store.reset(reset, isLost ? cursor.next : null);
    return 'blocked';
  }
}
