/**
 * The messages between the replicas of a partition, and the ports through which the state machines reach their log and
 * their peers. R1 to R10 are the rules in docs/contributing/replication.md. Any message may be lost, repeated or delayed.
 */

import type { Epoch, NodeId, Offset } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import type { EpochSpan } from '../../model/topics/epoch-history.ts';

/** Size of one replicated range, unless its first batch is larger. */
export const RANGE_BYTES_MAX = 256 * KIB;

export interface LogPosition extends EpochSpan {
  readonly logStartOffset: Offset;
  readonly highWatermark: Offset;
  /** Compaction may have removed tombstones and transaction markers below this offset. */
  readonly purgedTo: Offset;
}

export interface ReplicaLog extends LogPosition {
  /** End of the batches that meet the storage class on this replica. */
  readonly stored: Offset;
  /** End of the fsynced batches. */
  readonly durable: Offset;
}

export function positionOf({
  epochs,
  logStartOffset,
  logEndOffset,
  highWatermark,
  purgedTo,
}: LogPosition): LogPosition {
  return { epochs, logStartOffset, logEndOffset, highWatermark, purgedTo };
}

/** Batches, and the memory that holds them. Sending a message passes its arena reference on. */
export interface Payload {
  readonly bytes?: Uint8Array | undefined;
  readonly arenaRef?: PayloadArenaRef | undefined;
}

interface PayloadArenaRef {
  readonly bytes: Uint8Array;
  retain(): PayloadArenaRef;
  release(): void;
}

/** The offsets [start, end), all of `batchEpoch`. Those that no batch covers were removed by compaction. */
export interface Range extends Payload {
  readonly start: Offset;
  readonly end: Offset;
  readonly batchEpoch: Epoch;
}

/** → `replicated` or `mismatch`. An empty range carries only the offsets and the round. */
export interface Replicate extends Range {
  readonly type: 'replicate';
  readonly epoch: Epoch;
  readonly previousEpoch: Epoch;
  readonly logStartOffset: Offset;
  readonly highWatermark: Offset;
  /** Numbers the leader's requests to confirm its epoch. */
  readonly round: number;
}

/** Tells a replica that cannot catch up to discard its log and continue at `start`. */
export interface Reset {
  readonly type: 'reset';
  readonly epoch: Epoch;
  readonly start: Offset;
  readonly source: LogPosition;
  readonly producers: unknown;
}

/** Cumulative within an epoch. */
export interface Acknowledgement {
  readonly stored: number;
  readonly durable: number;
  readonly logStartOffset: number;
  readonly round: number;
}

export interface Replicated extends Acknowledgement {
  readonly type: 'replicated';
  readonly epoch: Epoch;
}

export type ReplicaMessage =
  | Replicate
  | Reset
  /** → `fenced`. Also finds out where to continue after a message was lost. `hasRecords`: the leader's log is not empty. */
  | { readonly type: 'fence'; readonly epoch: Epoch; readonly hasRecords?: boolean }
  | { readonly type: 'fenced'; readonly epoch: Epoch; readonly position: LogPosition }
  /** From a recovering leader → the `replicate` or `reset` that continues its log. */
  | { readonly type: 'fetch'; readonly epoch: Epoch; readonly position: LogPosition }
  | Replicated
  | { readonly type: 'mismatch'; readonly epoch: Epoch };

/** The batches that a read found, from offset `base` to `next`. */
export interface Batches {
  readonly base: Offset;
  readonly next: Offset;
  readonly payload: Payload;
}

/** Methods that return false have not finished, and are called again later. */
export interface ReplicaStore {
  readonly log: ReplicaLog;
  /** The log is being truncated, reset or saved, and must not be changed or described to a peer. */
  readonly busy: boolean;
  /** Whether only fsynced batches count as stored. */
  readonly needsFsync: boolean;
  /** The log is a mirror's copy, all of whose batches have the same epoch; see `COPY_EPOCH`. */
  readonly isCopy?: boolean;
  /** The log start offset that would survive a crash. */
  readonly storedLogStart: number;
  /** Names the replica that this log copies from now on. Must precede any position that is sent to it. */
  copyFrom(source: NodeId, epoch: Epoch): void;
  /** Whether the disk may take the range. Default: true. */
  hasSpaceFor?(range: Range): boolean;
  /** Appends the part of the range that lies beyond the log's end. */
  append(range: Range): boolean;
  appendEpochMarker(epoch: Epoch): boolean;
  truncate(offset: Offset): boolean;
  /**
   * Discards the log and restarts the replica.
   * @param divergedAt the source lacks the batches from here on, though some are committed. They are set aside first.
   */
  reset(reset: Reset, divergedAt: Offset | null): void;
  /** Lets the high watermark rise to `offset`, as far as the log is stored. */
  commit(offset: number): void;
  /** Raises the log start offset, at most to the high watermark. */
  trim(offset: number): void;
  /** Reads at least one batch, stopping at `limit`. Yields null on failure. May call back at once. */
  read(offset: Offset, limit: Offset, done: (batches: Batches | null) => void, bytesMax?: number): void;
  producersAt(offset: Offset): unknown;
}

export interface ReplicaNetwork {
  readonly node: NodeId;
  isReachable(node: NodeId): boolean;
  /** Whether the node's disk is too full for this log's new batches. Default: false. */
  isFull?(node: NodeId): boolean;
  /** After returning false, the owner advances the state machine once there is room. */
  maySend(node: NodeId): boolean;
  /** A thin link to the node has enough to send, so further ranges would only delay other messages. Default: false. */
  isCongested?(node: NodeId): boolean;
  /** Messages to or from the node may be waiting behind other bytes. Default: false. */
  isTransferring?(node: NodeId): boolean;
  /** The size of range that suits the link to the node. Default: {@link RANGE_BYTES_MAX}. */
  rangeBytes?(node: NodeId): number;
  /** Whether the next range of a learner's backlog may be read now. If so, {@link copied} follows. */
  mayCopy(node: NodeId, isLarge: boolean): boolean;
  copied(node: NodeId, bytes: number, isLast: boolean): void;
  send(node: NodeId, message: ReplicaMessage): void;
  respond(node: NodeId, message: ReplicaMessage): void;
  /** A received payload has been copied or dropped, so its memory may be reused. */
  recycle?(bytes: Uint8Array): void;
}
