/** The calls with which `callboard backup` reads and restores a cluster. None names a path or URL. */

import type { PartitionId } from '../../model/ids.ts';
import { MIB, PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';
import { BACKUP_ID, type RestoredTopic, STANDINGS } from '../../model/operations/backup.ts';
import { call, type RequestsOf } from '../call.ts';
import { onCluster } from '../needs.ts';
import { offset, topicId } from '../shapes/common.ts';
import { withBytes } from '../shapes/direction.ts';
import {
  anyString,
  integer,
  list,
  natural,
  oneOf,
  optional,
  type Shape,
  struct,
  structOf,
  type TypeOf,
  text,
  type ValueOf,
} from '../shapes/shape.ts';

export const BACKUP_ACTIONS = ['begin', 'renew', 'cut', 'succeeded', 'end'] as const;
export const RESTORE_ACTIONS = [
  ...(['check', 'begin', 'load', 'finish', 'checkTopic', 'beginTopic', 'finishTopic'] as const),
  ...(['inspect', 'checkQueue', 'checkOffsets', 'beginState', 'offsets', 'adopt', 'takeName'] as const),
] as const;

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

const id: Shape<string> = {
  read: (value, context) =>
    typeof value === 'string' && BACKUP_ID.test(value)
      ? value
      : context.refuse('must be 1 to 64 letters, digits, dashes or underscores'),
};

/** A partition of a topic, or with topic 0, an internal one. */
const logId = { topic: topicId, log: natural<PartitionId>() };
export type LogId = ValueOf<typeof logId>;

/** What a backup needs of the cluster that restores it. */
const restoreNeeds = structOf({
  featureLevel: natural(),
  /** The data format of its logs, if that is higher than the one which every started node has. */
  format: optional(natural()),
  /** The size of its largest batch. */
  batchBytes: natural(),
  /** The keys with which its secrets are encrypted. */
  keyIds: list(text(1, 64), 100),
});
export type RestoreNeeds = TypeOf<typeof restoreNeeds>;

/**
 * Backups hold every record and credential, so they are for administrators. They count against no quota, because a restore
 * must not wait for one that it has just restored. The steps between the audited ones are refused without the first.
 */
export const backupCalls = {
  /**
   * `begin` pins the logs, `renew` extends the pin and `end` removes it. `cut` takes a consistent cut, whose JSON is in the
   * reply's bytes, and `succeeded` records that the backup is stored.
   */
  backup: call({
    kind: 100,
    effect: 'change',
    needs: onCluster('alter'),
    audited: (r) => ({ subject: ['backup', r.id] }),
    audit: (r) => r.action === 'begin' || r.action === 'end',
    large: true,
    fetches: null,
    request: { action: oneOf(...BACKUP_ACTIONS), id },
    reply: withBytes('bytes', {}),
  }),
  /** Reads committed batches, with markers and aborted transactions, for a backup whose pin is valid. */
  readLog: call({
    kind: 101,
    effect: 'read',
    needs: onCluster('alter'),
    fetches: null,
    request: { id, ...logId, offset, bytesMax: integer(1, MIB) },
    reply: withBytes('bytes', {
      /** If this is above the requested offset, there are no batches. */
      begin: offset,
    }),
  }),
  /**
   * `check` is `begin` without an effect. `finish` is a last `load` that also opens the cluster to clients. The next three
   * actions do the same for one topic in a running cluster.
   *
   * The rest restore consumers too. `inspect` compares topics with the cluster's, and `beginState` creates the topic for the
   * backup's state logs. `offsets` stores offsets, `adopt` merges queues and delayed messages, and `takeName` ends a topic's restore.
   * `checkOffsets` is `offsets` without an effect, and `checkQueue` tells whether `adopt` may replace a queue.
   *
   * Except for `check` and `begin`, the bytes are a JSON array, of the cut's catalog records or of the consumers' state.
   */
  restore: call({
    kind: 102,
    effect: (r) => (/^(check|inspect)/.test(r.action) ? 'read' : 'change'),
    needs: onCluster('alter'),
    audited: (r) => ({ subject: ['backup', r.id] }),
    audit: (r) => r.action !== 'load' && r.action !== 'offsets',
    produces: null,
    request: withBytes('bytes', { action: oneOf(...RESTORE_ACTIONS), id, needs: optional(restoreNeeds) }),
    reply: {
      /** When the first attempt of this restore began, in Unix ms. */
      startedAt: natural(),
      batchBytesMax: natural(),
      /** What was adapted to this cluster. */
      notes: list(anyString, 100_000),
      /** For `check`: the ids of the node's encryption keys. */
      keyIds: optional(list(anyString, 1_000)),
      /** For `beginTopic`: the logs to fill, unless that is done. */
      into: optional(struct<RestoredTopic>({ id: natural(), partitions: list(natural(), PARTITIONS_PER_TOPIC_MAX) })),
      /** For `inspect`: one for each topic. */
      standings: optional(list(oneOf(...STANDINGS), 100_000)),
      /** For `checkOffsets`, `offsets` and `adopt`: the step goes on, and the action `wait` of the call `mirror` has its notes as its result. */
      job: optional(anyString),
    },
  }),
  /** Appends a `BatchRange`, with the batches at their own offsets. Repeating it has no effect. */
  appendAt: call({
    kind: 103,
    effect: 'change',
    needs: onCluster('alter'),
    audit: false,
    produces: null,
    request: withBytes('bytes', {
      ...logId,
      start: natural(),
      end: natural(),
      /** Set on the last range: waits until the whole log is committed, and makes this its start offset. */
      begin: optional(offset),
    }),
    reply: {
      /** The log end offset, at which the next range must start. After a failover it can be lower than before. */
      next: offset,
    },
  }),
};

export type BackupsRequest = RequestsOf<typeof backupCalls>;
