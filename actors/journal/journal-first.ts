/**
 * Journal-first appends: the journal appends to the logs whose partitions have lent it their ends, and acknowledges the
 * batches itself. The shard's produce stage and partitions call this directly, so that they agree at every moment on who
 * assigns a log's offsets.
 */
import type { Address } from '../../runtime/actor.ts';
import type { RingBatch } from '../../src/log/journal/batch-ring.ts';
import type { LogEnd, LogEnds } from '../../src/log/journal/log-ends.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { Waiter } from '../messaging/append-waiter.ts';

export interface JournalFirst {
  readonly ends: LogEnds;
  /** The journal has ended, and the ring's memory with it. */
  readonly isLost: boolean;
  /**
   * Returns false if the batch must be sent to its partition. Otherwise `from` gets `appended` or `refused` as usual. The
   * caller must have no earlier batch in the partition's mailbox.
   */
  append(partition: PartitionId, batch: Uint8Array, request: number, from: Address): boolean;
  /** Takes over the end of the log of the partition at `address`, and returns its row. */
  lend(partition: PartitionId, end: LogEnd, address: Address): number;
  /** Frees the row and its `batches`. Returns the appends that are not acknowledged yet, in offset order. */
  giveBack(partition: PartitionId, row: number, batches: readonly RingBatch[]): readonly Waiter[];
}
