/**
 * The entries of what can be undone. An entry is a metadata document, and the only reason to keep a deleted topic, old
 * records or a purged queue. Whatever keeps such a thing releases it once the entry is gone.
 */

import { groupBy } from '../../base/collections.ts';
import type { Fault } from '../faults.ts';
import type { GroupLimits } from '../groups/group-limits.ts';
import type { NodeId, PartitionIndex, TopicId } from '../ids.ts';
import { type Documents, parsedDocument } from '../metadata/documents.ts';
import type { QueueDefinition } from '../queues/named-queue.ts';
import type { TopicSettings } from '../topics/topic.ts';
import type { DefaultsChange } from '../topics/topic-defaults.ts';
import type { Effect } from './impact.ts';

export const UNDO_DOCUMENTS = 'undo';
export const GIVEN_UP_DOCUMENTS = 'undo-given-up';
export const UNDO_ENTRIES_MAX = 1_000;
/** The default of `undo.keepMs`. */
export const UNDO_KEEP_MS = 86_400_000;

export interface UndoBase {
  readonly id: string;
  /** The command that is taken back, such as `topic delete`, whichever protocol has carried it out. */
  readonly action: string;
  /** The name of the topic, queue, group or setting. */
  readonly subject: string;
  /** The broker's time of the action. */
  readonly at: number;
  readonly user?: string;
  /** How many messages an undo brings back. */
  readonly messages: number;
  /** An estimate of the disk space that giving the entry up would free, for one replica. */
  readonly bytes: number;
  /** Keeps the entry for less than `undo.keepMs`, as `eraseWithinMs` demands. */
  readonly keepMsMax?: number;
  /** An undo has begun that must be finished, so the entry is never given up. */
  readonly isApplying?: true | undefined;
}

/** Stands for an entry that the broker has given up early, until that would have expired. */
export interface GivenUp extends UndoBase {
  readonly reason: string;
}

/** The latest run of offsets that is copied without a gap. Retention can make one, by overtaking the copy. */
export type CopiedRange = readonly [first: number, next: number];

/** The state of an undo that appends the records of a newer topic to the kept one. */
export interface Merge {
  /** The node whose undo keeper does the work. */
  readonly node: NodeId;
  /** The newer topic, and how far each of its partitions is copied. */
  readonly newer: TopicId;
  readonly ranges: readonly CopiedRange[];
  readonly copied: number;
  readonly total: number;
  /** Why the last attempt has failed, if another follows. */
  readonly waitsFor?: string | undefined;
  /** Why the undo has stopped. */
  readonly failure?: Fault | undefined;
}

export interface TopicUndo extends UndoBase {
  readonly kind: 'topic';
  readonly topic: TopicId;
  /** The version of the accounts and rules at the deletion. A right that was granted later does not open the topic. */
  readonly rightsVersion: number;
  readonly merge?: Merge;
}

/** An emptied topic has an entry like that of a shortened retention, with this action. */
export const EMPTY_ACTION = 'topic empty';

export interface RetentionUndo extends UndoBase {
  readonly kind: 'retention';
  /** Set if one topic was altered. The topics that keep records for the entry list it in `shortened`. */
  readonly topic?: TopicId;
  /** Set if defaults were changed: the scope's former overrides, and the values that were in force. */
  readonly defaults?: { readonly change: DefaultsChange; readonly before: Partial<TopicSettings> };
  /** The consumers that had not finished the records. */
  readonly dropped: readonly Effect[];
}

/** What one queue coordinator keeps for an entry. The names decide who may undo. */
export interface QueueShare {
  readonly queues: readonly string[];
  readonly topics: readonly TopicId[];
  readonly messages?: number;
  readonly bytes?: number;
}

export interface QueueUndo extends UndoBase {
  readonly kind: 'queue';
  /** By the id of the coordinator's state log. */
  readonly shares: Readonly<Record<number, QueueShare>>;
  /** Of a deleted native queue. */
  readonly definition?: QueueDefinition;
  /** `deleted` has the definition and the bindings, for the virtual host's primary. */
  readonly amqp?: {
    readonly vhost: string;
    readonly queue: string;
    readonly declarer?: string;
    readonly deleted?: unknown;
  };
}

/** An offset of -1 stands for a partition in which the group had none. */
export type KeptOffset = readonly [partition: PartitionIndex, offset: number, leaderEpoch?: number, metadata?: string];

export interface OffsetsUndo extends UndoBase {
  readonly kind: 'offsets';
  /** The right on the group that the action has needed. */
  readonly needs: 'read' | 'delete';
  readonly offsets: readonly (readonly [TopicId, readonly KeptOffset[]])[];
  readonly lacksMetadata?: true;
  /** The pause and rate limits of a deleted group. */
  readonly limits?: GroupLimits;
  /** Set if the action only moved offsets forward: when its connection was opened. */
  readonly advancedBy?: number;
}

/** The deletion is the archive edit whose key is the entry's id. */
export interface ArchiveUndo extends UndoBase {
  readonly kind: 'archive';
  /** The version of the accounts at the deletion. A later account of the same name is another user. */
  readonly rightsVersion: number;
}

export type UndoEntry = TopicUndo | RetentionUndo | QueueUndo | OffsetsUndo | ArchiveUndo;

/** Whether an action goes ahead without an entry that could not be stored. After a passing failure, it is refused instead. */
export const mayProceedUnkept = ({ code, retryable }: Fault): boolean => code === 'DISK_FULL' || !retryable;

/** Eight hexadecimal digits of a random UUID. */
export const newUndoId = (uuid: string): string => uuid.replaceAll('-', '').slice(0, 8);

interface Parsed {
  readonly version: number;
  readonly byId: ReadonlyMap<string, UndoEntry>;
}

const parsedByStore = new WeakMap<Documents, Parsed>();

/** All entries by id, oldest first. The map is valid until the documents change. */
export function undoEntries(documents: Documents): ReadonlyMap<string, UndoEntry> {
  const version = documents.version(UNDO_DOCUMENTS);
  const known = parsedByStore.get(documents);
  if (known?.version === version) return known.byId;
  const changes = known && documents.changesSince(UNDO_DOCUMENTS, known.version);
  const byId = changes ? (known.byId as Map<string, UndoEntry>) : new Map<string, UndoEntry>();
  for (const key of changes?.deleted ?? []) byId.delete(key);
  for (const { key, json } of changes?.written ?? documents.list(UNDO_DOCUMENTS)) byId.set(key, JSON.parse(json));
  parsedByStore.set(documents, { version, byId });
  return byId;
}

export const undoEntry = (documents: Documents, id: string): UndoEntry | undefined => undoEntries(documents).get(id);

/** For how long after its action an entry is kept. */
export const lifetimeOf = ({ keepMsMax }: UndoBase, keepMs: number): number => Math.min(keepMs, keepMsMax ?? keepMs);

/** In the order in which they were given up. */
export const givenUpEntries = (documents: Documents): GivenUp[] =>
  documents.list(GIVEN_UP_DOCUMENTS).map((document) => parsedDocument(document) as GivenUp);

/**
 * The order in which entries are given up: each time the oldest of the user who holds the most, so that one user's test
 * suite does not push out the entries of others. It leaves out those that weigh nothing or are being applied.
 * @param entries oldest first.
 * @param spared the weight that each user may keep.
 */
export function* inOrderOfLoss<Entry extends UndoBase>(
  entries: Iterable<Entry>,
  weightOf: (entry: Entry) => number,
  spared = 0,
): Generator<Entry> {
  const candidates = [...entries].filter((entry) => !entry.isApplying && weightOf(entry) > 0);
  const holders = [...groupBy(candidates, ({ user }) => user).values()].map((own) => ({
    own: own as Entry[],
    weight: own.reduce((sum, entry) => sum + weightOf(entry), 0),
  }));
  for (let left = candidates.length; left > 0; left--) {
    const largest = holders.reduce((most, one) => (one.weight > most.weight ? one : most));
    const oldest = largest.weight > spared ? largest.own.shift() : undefined;
    if (oldest === undefined) return;
    largest.weight = largest.own.length === 0 ? 0 : largest.weight - weightOf(oldest);
    yield oldest;
  }
}
