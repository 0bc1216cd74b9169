/**
 * Records of a transaction coordinator's log, stored as msgpack. Each holds the result of a decision, so applying it
 * needs neither validation nor a clock.
 */

import type { GroupOffsets } from '../../model/groups/group.ts';
import type { DirectReply } from '../../model/replies.ts';

/** A partition's internal id, its topic id and its index in the topic. */
export type PackedPartition = readonly [partition: number, topic: number, index: number];

/** What the coordinator writes and sends for a logged commit, once its decision is durable. */
export interface Effects {
  /** At most one batch for each partition. It is not transactional, and its producer id, epoch and sequence make a repeat harmless. */
  readonly batches: readonly (readonly [partition: number, bytes: Uint8Array])[];
  readonly replies: readonly DirectReply[];
}

/** `at` is the decision time in Unix ms. An absent producer id or epoch is -1. */
export type TransactionRecord = { readonly transaction: string; readonly at: number } & (
  | {
      /** Assigns a producer id and epoch. No transaction is open. */
      readonly type: 'opened';
      readonly producer: number;
      readonly epoch: number;
      readonly lastProducer: number;
      readonly lastEpoch: number;
      readonly timeoutMs: number;
    }
  /** Adds partitions and groups, starting a transaction if none is open. */
  | { readonly type: 'joined'; readonly places: readonly PackedPartition[]; readonly groups: readonly string[] }
  | {
      /** The final decision to commit or abort (Kafka's PrepareCommit and PrepareAbort). Markers follow. */
      readonly type: 'ending';
      readonly commit: boolean;
      /** The producer epoch written in the markers. */
      readonly epoch: number;
      readonly lastEpoch: number;
      /** The replacement producer id, if the current one has exhausted its epochs. */
      readonly next: number;
      readonly effects?: Effects;
    }
  /** The offsets of logged commits that their group does not have yet. It replaces the previous such record. */
  | ({ readonly type: 'owed' } & GroupOffsets)
  /** All markers are written. */
  | { readonly type: 'ended' }
  /** Removes a transactional id that has been idle for too long, or that makes room for a new one. */
  | { readonly type: 'expired' }
);

const TYPES: readonly string[] = [
  'opened',
  'joined',
  'ending',
  'owed',
  'ended',
  'expired',
] satisfies TransactionRecord['type'][];

/** Returns null for an unknown record type. Fields are not validated, because the batch checksum covers them. */
export function decodeTransactionRecord(value: unknown): TransactionRecord | null {
  if (typeof value !== 'object' || value === null || !('type' in value)) return null;
  return typeof value.type === 'string' && TYPES.includes(value.type) ? (value as TransactionRecord) : null;
}
