/** The metadata documents that tell every node of a running backup or an unfinished restore. See docs/guides/backup.md. */
import { type Fault, fault } from '../faults.ts';
import { FIRST_USER_PARTITION, holdsPayloads, id, type PartitionId, type TopicId } from '../ids.ts';
import type { Documents } from '../metadata/documents.ts';
import { RELOCATION_LOG } from '../queues/queue.ts';

export const BACKUP_DOCUMENTS = 'backups';
export const BACKUP_ID = /^\w[\w-]{0,63}$/;

/** The keys of the unfinished restore and of the finished one. Both hold a {@link RestoreMark}. */
export const RESTORING = 'restoring';
export const RESTORED = 'restored';

/** The key of the time at which the last backup was finished, in Unix ms. */
export const SUCCEEDED = 'succeeded';

export interface RestoreMark {
  readonly id: string;
  /** When the first attempt began, in Unix ms. */
  readonly startedAt: number;
}

/** The logs that the restore of a single topic fills. */
export interface RestoredTopic {
  readonly id: TopicId;
  readonly partitions: readonly PartitionId[];
}

/**
 * What has the name of a backup's topic in the cluster. `same`: that topic itself. `restored`: an earlier restore of it from
 * this backup. `pending`: such a restore has yet to get the name. `newer`: a topic that was created since. `other`: a topic
 * that may have some of the same records, or that a mirror writes.
 */
export const STANDINGS = ['absent', 'same', 'restored', 'pending', 'newer', 'other'] as const;
export type Standing = (typeof STANDINGS)[number];

/** A pin keeps the records that a running backup needs. It lapses unless it is renewed within this time. */
export const PIN_MS = 300_000;
/** Partitions honour a pin for this much longer, because the nodes' clocks differ. */
const PIN_GRACE_MS = 60_000;
const PIN_PREFIX = 'pin/';

export const pinKey = (backup: string): string => PIN_PREFIX + backup;

/** A pin's document is the time at which it lapses, in Unix ms. */
export function pinsOf(documents: Documents): { readonly key: string; readonly until: number }[] {
  return documents
    .list(BACKUP_DOCUMENTS)
    .flatMap(({ key, json }) => (key.startsWith(PIN_PREFIX) ? { key, until: Number(json) } : []));
}

export const isPinned = (documents: Documents, now: number): boolean =>
  pinsOf(documents).some(({ until }) => now < until + PIN_GRACE_MS);

export const isRestoring = (documents: Documents): boolean => documents.get(BACKUP_DOCUMENTS, RESTORING) !== undefined;

export function restoreMark(documents: Documents, key: typeof RESTORING | typeof RESTORED): RestoreMark | undefined {
  const document = documents.get(BACKUP_DOCUMENTS, key);
  return document && JSON.parse(document.json);
}

/** The fault for ordinary requests while a restore is unfinished; otherwise null. */
export function restoreRefusal(documents: Documents | undefined): Fault | null {
  const mark = documents && restoreMark(documents, RESTORING);
  if (mark === undefined) return null;
  return fault(
    'UNAVAILABLE',
    `the restore of backup ${mark.id} has not finished; if it was interrupted, repeat "callboard backup restore"`,
  );
}

/** Every internal partition but the catalog's. */
export const INTERNAL_LOGS: readonly PartitionId[] = Array.from({ length: FIRST_USER_PARTITION - 1 }, (_, index) =>
  id(index + 1),
);

/** Whether the partition holds the records of a state machine, and not messages. */
export const isStateLog = (log: PartitionId): boolean => !holdsPayloads(log) && log !== RELOCATION_LOG;
