/**
 * The messages that a partition actor accepts and sends. `→` names the reply. In replies, `begin` is the log start
 * offset and `end` is the high watermark (`records`) or the last stable offset (`measured`, `described`).
 */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import type { Expiry } from '../../src/core/log/partition/retention.ts';
import type { Aborted } from '../../src/core/log/producers/transactions.ts';
import type { Principal } from '../../src/model/access/principal.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Epoch, NodeId, Offset, PartitionId, PartitionIndex, Timestamp, TopicId } from '../../src/model/ids.ts';
import { holdsPayloads } from '../../src/model/ids.ts';
import { BATCH_BYTES_MAX, MIB } from '../../src/model/limits.ts';
import type { TopicSequence } from '../../src/model/message.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS, RELOCATION_LOG } from '../../src/model/queues/queue.ts';
import type { Holder } from '../../src/model/topics/holders.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../src/model/topics/topic.ts';
import type { AppendRun } from '../../src/records/append-runs.ts';
import type { BatchRange } from '../../src/records/batch-range.ts';
import type { TierBounds } from '../../src/requests/calls/fetch.ts';
import type { ProducerReport } from '../../src/requests/calls/transactions.ts';

/** Reads stop at the last stable offset, or at the high watermark if `uncommitted` is set. */
interface Isolation {
  readonly uncommitted?: boolean;
  /**
   * A `read` or `watch` of committed records also stops where a power failure could cut off an `interval` topic. The
   * next fsync does not end such a watch, so its reader must poll.
   */
  readonly flushed?: boolean;
  /** Lets a follower serve a `read` or `watch`, up to its own high watermark (KIP-392). */
  readonly follower?: boolean;
}

interface FromMirror {
  /** The id of the mirror that sends the request. */
  readonly mirror?: string;
}

/** `leader` acknowledges once the leader has stored the batch, so a failover may lose it. */
export type Acks = 'none' | 'leader' | 'all';

export interface ReplicaProgress {
  readonly node: NodeId;
  /** End of the leader's log that the replica has stored; -1 if it has not responded in this epoch. */
  readonly stored: number;
  readonly inSync: boolean;
}

export interface LogBounds {
  readonly begin: number;
  readonly stable: number;
  /** The high watermark. */
  readonly end: number;
  /** Changes whenever this replica's committed records may have been replaced or compacted. */
  readonly version: string;
}

/** A request gets one reply: `refused` or the one named below. */
export type PartitionRequest = PartitionCall & {
  /** In a cluster, the request is refused unless this is the partition's epoch, also after a wait (KIP-320). */
  readonly leaderEpoch?: number | undefined;
};

type PartitionCall =
  /**
   * Appends a batch whose CRC the sender has verified → `appended`, once committed. With acks=0 it gets no reply, even on failure.
   */
  | {
      readonly type: 'append';
      readonly request: number;
      readonly acks: Acks;
      readonly bytes: Uint8Array;
      readonly arenaRef?: ArenaRef | undefined;
      /**
       * Set for transactional batches. With `joins`, the first batch adds the partition to the transaction (KIP-890).
       */
      readonly transaction?: { readonly id: string; readonly joins: boolean } | undefined;
      /** `bytes` is only the header of a batch. The reply says whether the batch would be taken, and has the high watermark. */
      readonly checkOnly?: true;
      /** The batch has passed that check, and its commit is decided. Like a marker, it passes the limits and a freeze. */
      readonly isDecided?: true;
      /** The producer's first batch for this partition was sent earlier and is not acknowledged yet. */
      readonly follows?: true | undefined;
      /**
       * For a state log, which has one append in flight. If positive, the batch has `interval` durability, unless the
       * log is replicated.
       */
      readonly flushIntervalMs?: number;
      /** No client waits for the batch. */
      readonly isBackground?: boolean;
      /**
       * An undo appends records of the topic that has taken the name of this kept one. It is refused unless the batch's
       * producer has got exactly this far (src/model/operations/absorption.ts).
       */
      readonly undo?: { readonly after: number };
      /** The token of the promotion that writes this state log. */
      readonly mirror?: string;
    }
  /**
   * Appends another log's batches, which the sender has checked, at their own offsets and fills the gaps between them
   * → `appended`, whose `baseOffset` is the log end offset. What the log already has is skipped, and it may take less than
   * the range. The reply waits for the commit of what it took. Until the log reaches the end of the range that `isLast`,
   * a new leader appends no epoch marker. Only during a restore, or from the topic's mirror, when nothing else is appended.
   */
  | ({ readonly type: 'appendAt'; readonly request: number; readonly isLast: boolean } & BatchRange & FromMirror)
  /** Acknowledges no append beyond the high watermark, for up to `ms` → `found`, with that offset. */
  | { readonly type: 'hold'; readonly request: number; readonly holder: string; readonly ms: number }
  /** Ends a hold → `found` if it has lasted until now, and no other replica has led meanwhile. */
  | { readonly type: 'release'; readonly request: number; readonly holder: string }
  /**
   * Writes a transaction marker → `appended`, once committed, or immediately if the producer has no open transaction.
   */
  | {
      readonly type: 'mark';
      readonly request: number;
      readonly producer: number;
      readonly epoch: number;
      readonly commit: boolean;
      readonly coordinatorEpoch: number;
      /** Rejects the marker if the open transaction has the same epoch, since the marker belongs to an earlier one. */
      readonly anew?: boolean;
    }
  /** Reads whole batches, starting with the one containing `offset` → `records`, empty at the end of the log. */
  | ({
      readonly type: 'read';
      readonly request: number;
      readonly offset: Offset;
      readonly bytesMax: number;
      /** For `__consumer_offsets`, which shows only the groups that the reader may describe. */
      readonly principal?: Principal;
      /** Refuses at once, with `isInTier`, if the records would have to come from the remote store. */
      readonly localOnly?: boolean;
    } & Isolation)
  /** Optional hint that fetched records were written to the socket, so read-ahead can continue. No reply. */
  | { readonly type: 'taken'; readonly request: number }
  /**
   * → `ready` once data at or above `offset` is readable. At most one watch per sender and request number. With
   * `bytesMax`, the partition may reply as to a `read` instead.
   */
  | ({
      readonly type: 'watch';
      readonly request: number;
      readonly offset: Offset;
      readonly bytesMax?: number;
      /** With `bytesMax`: makes it a standing request (actors/messaging/credit.ts) while the new records are in memory. */
      readonly credit?: number;
      /** The high watermark that the sender knows. It also gets `ready` soon after that grows behind an open transaction. */
      readonly end?: Offset | undefined;
    } & Isolation)
  | { readonly type: 'unwatch'; readonly request: number }
  /** Looks up an offset by position or timestamp → `found`. */
  | ({
      readonly type: 'find';
      readonly request: number;
      readonly at: 'begin' | 'end' | 'newest' | Timestamp;
      /** The epoch of the replica on the sender's node, read for this request. It counts as that replica's confirmation. */
      readonly replicaEpoch?: Epoch | undefined;
      /** With `end`, from the replica's own node: the reply also has the log's `bounds`. */
      readonly withBounds?: true;
      /** With `begin`: the reply of a tiered partition also has `tier`. */
      readonly withTier?: true;
    } & Isolation)
  /**
   * Checks with a write quorum that this replica still leads → `found`, with the high watermark and the current epoch.
   * A `barrier` first commits the whole log in the current epoch. Partition 0 of an ordered topic adds a topic sequence
   * number.
   */
  | {
      readonly type: 'confirm';
      readonly request: number;
      readonly barrier?: boolean;
      /** Refused unless this replica knows that the mirror with this id has made the topic read-only, or knows this token. */
      readonly mirror?: string;
      /** For partition 0 of an ordered topic: the ends of batches that its other partitions have committed. */
      readonly committed?: readonly (readonly [partition: PartitionIndex, end: number])[];
    }
  /** → `found`: the greatest epoch that is not above `epoch`, and its end offset. Both are -1 for a future epoch. */
  | { readonly type: 'epochEnd'; readonly request: number; readonly epoch: number }
  /** Lists the producer states → `producers`. With `follower`, any replica lists its own. */
  | {
      readonly type: 'producers';
      readonly request: number;
      readonly follower?: boolean;
      /** Refused until the whole log is committed, and with `frozenVersion` until that version of the topic lets nothing follow. */
      readonly settled?: { readonly frozenVersion?: number | undefined };
    }
  /** Measures consumer lag in bytes and time from `offset`, which is clamped to the log's range → `measured`. */
  | { readonly type: 'measure'; readonly request: number; readonly offset: Offset }
  /** → `described`, whose `expiry` tells what retention would delete with `settings`. */
  | { readonly type: 'describe'; readonly request: number; readonly settings?: TopicSettings }
  /** Verifies all sealed segments at a throttled rate; sent by the janitor → `scrubbed`. */
  | { readonly type: 'scrub'; readonly request: number }
  /**
   * Advances the log start offset, at most to the high watermark → `trimmed`, once durable. Only whole segments leave
   * the disk, so `rolls` first closes the active one. An offset beyond the high watermark then means all records.
   */
  | ({ readonly type: 'trim'; readonly request: number; readonly offset: Offset; readonly rolls?: true } & FromMirror);

export type PartitionResponse =
  | { readonly type: 'scrubbed'; readonly request: number }
  | { readonly type: 'appended'; readonly request: number; readonly baseOffset: Offset; readonly begin: Offset }
  | {
      readonly type: 'records';
      readonly request: number;
      readonly begin: Offset;
      readonly end: Offset;
      /** Last stable offset. */
      readonly stable: Offset;
      /** Aborted transactions that overlap these records. Absent if there are none or the read is uncommitted. */
      readonly aborted?: readonly Aborted[];
      /** The append times of those batches whose timestamps do not show them. Absent if there are none. */
      readonly appendRuns?: readonly AppendRun[];
      /** Offset after the last returned batch, or the requested offset if the result is empty. */
      readonly next: Offset;
      readonly bytes: Uint8Array;
      readonly arenaRef?: ArenaRef | undefined;
      /**
       * From partition 0 of an ordered topic that has several.
       * Responses and selections call the topic sequence number `ticket`, as 0.6.0 expects.
       */
      readonly ticket?: TopicSequence;
      /** The offset that was asked for, which for a standing watch is the previous reply's `next`. The offsets topic omits it. */
      readonly offset?: Offset;
      readonly continues?: boolean;
    }
  /** `batchBytes` is the size of the batch at the watched offset, if that batch is in memory. */
  | { readonly type: 'ready'; readonly request: number; readonly batchBytes?: number | undefined }
  | {
      readonly type: 'found';
      readonly request: number;
      readonly offset: Offset;
      readonly timestamp: number;
      readonly epoch?: Epoch;
      readonly bounds?: LogBounds;
      readonly tier?: TierBounds;
      /** From partition 0 of an ordered topic. */
      readonly ticket?: TopicSequence;
    }
  | {
      readonly type: 'measured';
      readonly request: number;
      readonly begin: Offset;
      readonly end: Offset;
      /** Bytes of the batches from `offset` to the end. */
      readonly sizeBytes: number;
      /** Maximum timestamp of the batch containing `offset`; -1 at the end of the log. */
      readonly timestamp: number;
    }
  | {
      readonly type: 'described';
      readonly request: number;
      readonly begin: Offset;
      /** The records from here up to `begin` are hidden for an undo. */
      readonly keptFrom?: number;
      readonly end: Offset;
      readonly durable: Offset;
      readonly appended: Offset;
      /** Log end offset when the actor started. */
      readonly opened: Offset;
      readonly sizeBytes: number;
      /** The local records that only the undo of a shortened retention keeps. Release 0.6.0 omits it. */
      readonly hiddenBytes?: number;
      readonly segments: number;
      /** Where the last segment begins. Compaction has not read the records from there on. */
      readonly activeFrom?: number;
      readonly expiry?: Expiry;
      /** Some of the consumers for which retention is waiting. */
      readonly holders?: readonly Holder[];
      readonly hasMarkers?: boolean;
      /** Reported by the leader in a cluster. */
      readonly replicas?: readonly ReplicaProgress[] | undefined;
      readonly damaged: readonly (readonly [Offset, Offset])[];
    }
  | {
      readonly type: 'producers';
      readonly request: number;
      readonly producers: readonly ProducerReport[];
      readonly end?: Offset;
    }
  | { readonly type: 'trimmed'; readonly request: number; readonly begin: Offset }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault; readonly isInTier?: true };

/** Sent by the metadata cache in reply to `subscribePartition`, and again on every change. */
export type PartitionConfiguration =
  | {
      readonly type: 'configure';
      readonly topic: TopicId;
      readonly partition: PartitionIndex;
      readonly settings: TopicSettings;
    }
  /** The topic does not exist. The partition deletes its files, rejects requests with UNKNOWN_PARTITION and stops. */
  | { readonly type: 'gone' };

/** From the janitor, every few seconds while a disk is nearly full: the partition frees what it may. */
export interface Reclaim {
  readonly type: 'reclaim';
  /** Set if it comes from the controller instead, because the topic's app is near its limit or at it. */
  readonly forApp?: { readonly isFull: boolean; readonly isMqtt: boolean; readonly isRepartition?: boolean };
}

/** The client-visible identity of a partition. Internal logs have none. */
export interface PartitionIdentity {
  readonly topic: TopicId;
  readonly index: PartitionIndex;
}

export const partitionAddress = (node: Address['node'], id: PartitionId): Address<PartitionRequest> => ({
  node,
  name: `partition/${id}`,
  incarnation: 0,
});

/** Internal logs are always fsynced and have no time retention; their owners delete old records. */
export const INTERNAL_SETTINGS: TopicSettings = {
  ...TOPIC_DEFAULTS,
  retentionMs: -1,
  segmentBytes: 8 * MIB,
  batchBytesMax: 8 * MIB,
};

/** The logs that hold copies of messages must take any message that a topic has accepted. */
const PAYLOAD_SETTINGS: TopicSettings = { ...INTERNAL_SETTINGS, batchBytesMax: BATCH_BYTES_MAX };

/** The relocation log has many writers, so it asks them what it may delete. */
export const RELOCATION_SETTINGS: TopicSettings = { ...PAYLOAD_SETTINGS, retentionMs: 600_000, keepUnconsumed: true };

export function internalSettingsOf(partition: PartitionId): TopicSettings {
  if (partition === RELOCATION_LOG) return RELOCATION_SETTINGS;
  // A queue coordinator logs the messages that it moves.
  const isQueueLog = partition >= FIRST_QUEUE_PARTITION && partition < FIRST_QUEUE_PARTITION + QUEUE_PARTITIONS;
  return isQueueLog || holdsPayloads(partition) ? PAYLOAD_SETTINGS : INTERNAL_SETTINGS;
}
