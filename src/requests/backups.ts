/** The requests with which `callboard backup` reads and restores a cluster. None names a path or URL. */
import type { RestoredTopic, Standing } from '../model/backup.ts';
import type { BatchRange } from '../model/batch-range.ts';
import type { Offset, PartitionId, TopicId } from '../model/ids.ts';

export const BACKUP_ACTIONS = ['begin', 'renew', 'cut', 'succeeded', 'end'] as const;
export const CONSUMER_ACTIONS = ['inspect', 'beginState', 'offsets', 'adopt', 'takeName'] as const;
export const RESTORE_ACTIONS = [
  ...(['check', 'begin', 'load', 'finish', 'checkTopic', 'beginTopic', 'finishTopic'] as const),
  ...CONSUMER_ACTIONS,
] as const;

/**
 * `begin` pins the logs, `renew` extends the pin and `end` removes it. `cut` takes a consistent cut, and
 * `succeeded` records that the backup is stored.
 */
export interface BackupRequest {
  readonly call: 'backup';
  readonly action: (typeof BACKUP_ACTIONS)[number];
  readonly id: string;
}
export interface BackupReply {
  readonly call: 'backup';
  /** A {@link Cut} as JSON; empty for the other actions. */
  readonly bytes: Uint8Array;
}

/** A partition of a topic, or with topic 0, an internal one. */
export interface LogId {
  readonly topic: TopicId;
  readonly log: PartitionId;
}

/** A state that a crash of the whole cluster could have left. */
export interface Cut {
  readonly cluster: string;
  /** The backup from which the cluster was restored. */
  readonly restoredFrom?: string | undefined;
  readonly featureLevel: number;
  /** Catalog records, without those that concern only this cluster. */
  readonly metadata: readonly unknown[];
  /** Only the logs that have ever had a record. */
  readonly logs: readonly (LogId & { readonly begin: number; readonly end: number })[];
}

/** Reads committed batches, with markers and aborted transactions, for a backup whose pin is valid. */
export interface ReadLogRequest extends LogId {
  readonly call: 'readLog';
  readonly id: string;
  readonly offset: Offset;
  readonly bytesMax: number;
}
export interface ReadLogReply {
  readonly call: 'readLog';
  /** If this is above the requested offset, there are no batches. */
  readonly begin: Offset;
  readonly bytes: Uint8Array;
}

/** What a backup needs of the cluster that restores it. */
export interface RestoreNeeds {
  readonly featureLevel: number;
  /** The size of its largest batch. */
  readonly batchBytes: number;
  /** The keys with which its secrets are encrypted. */
  readonly keyIds: readonly string[];
}

/**
 * `check` is `begin` without an effect. `finish` is a last `load` that also opens the cluster to clients. The next three
 * actions do the same for one topic in a running cluster.
 *
 * The rest restore consumers too. `inspect` compares topics with the cluster's, and `beginState` creates the topic for the
 * backup's state logs. `offsets` stores offsets, `adopt` merges queues and delayed messages, and `takeName` ends a topic's restore.
 */
export interface RestoreRequest {
  readonly call: 'restore';
  readonly action: (typeof RESTORE_ACTIONS)[number];
  readonly id: string;
  readonly needs?: RestoreNeeds;
  /** Except for `check` and `begin`: a JSON array, of the cut's catalog records or of what `offsets` and `adopt` store. */
  readonly bytes: Uint8Array;
}
export interface RestoreReply {
  readonly call: 'restore';
  /** When the first attempt of this restore began, in Unix ms. */
  readonly startedAt: number;
  readonly batchBytesMax: number;
  /** What was adapted to this cluster. */
  readonly notes: readonly string[];
  /** For `check`: the ids of the node's encryption keys. */
  readonly keyIds?: readonly string[];
  /** For `beginTopic`: the logs to fill, unless that is done. */
  readonly into?: RestoredTopic;
  /** For `inspect`: one for each topic. */
  readonly standings?: readonly Standing[];
  /** For `offsets` and `adopt`: the step goes on, and the action `wait` of the call `mirror` has its notes as its result. */
  readonly job?: string;
}

/** Appends batches at their own offsets. Repeating it has no effect. */
export interface AppendAtRequest extends LogId, BatchRange {
  readonly call: 'appendAt';
  /** Set on the last range: waits until the whole log is committed, and makes this its start offset. */
  readonly begin?: Offset;
}
export interface AppendAtReply {
  readonly call: 'appendAt';
  /** The log end offset, at which the next range must start. After a failover it can be lower than before. */
  readonly next: Offset;
}

export type BackupsRequest = BackupRequest | ReadLogRequest | RestoreRequest | AppendAtRequest;
export type BackupsReply = BackupReply | ReadLogReply | RestoreReply | AppendAtReply;
