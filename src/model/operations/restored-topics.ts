/** What the command line and the broker share about the restore of topics into a running cluster. See docs/contributing/backups.md. */

import { type Fault, fault } from '../faults.ts';
import type { Offset, PartitionId, PartitionIndex, TopicId } from '../ids.ts';
import type { Documents } from '../metadata/documents.ts';
import { isReadOnly, STATE_TOPIC } from '../mirror/link.ts';
import { firstIdsOf } from '../mirror/state.ts';
import type { Topic } from '../topics/topic.ts';
import type { Standing } from './backup.ts';
import { protectedTopic, queueProtection } from './protection.ts';

/** The entry of `configText` by which a repeated restore recognizes its topic. */
export const RESTORED_FROM = 'callboard.restored-from';
/** The action of the undo entry under which a restored topic waits for its name. */
export const RESTORE_ACTION = 'backup restore';

export const restoredFromText = (backup: string, source: TopicId): string => `${backup}/${source}`;

export const restoredBefore = (name: string): string =>
  `topic ${name}: left as it is, because it was restored from this backup before`;

export const existsText = (name: string): string =>
  `topic ${name} exists; delete it first, or give another name with --as`;

/** The group of the component whose state a topic holds. It goes by the name, because earlier releases declare no owners. */
export const groupOfState = (topic: string): string | undefined =>
  /^(plugin\.[\w-]+)\.(state(\..+)?|repartition)$/.exec(topic)?.[1];

/** The hidden name of a topic while it is filled, or of the topic that has the backup's state logs. */
export const hiddenNameOf = (backup: string, source: TopicId | 'state'): string =>
  `${STATE_TOPIC}restore_${backup}_${source}`;

const firstCreatedAt = ({ origin, createdAt }: Topic): number => origin?.createdAt ?? createdAt;

/** Whether a topic is an earlier one, or has begun as a restored or mirrored copy of it. */
export const descendsFrom = (topic: Topic, earlier: Topic): boolean =>
  (firstIdsOf(topic)[0] === firstIdsOf(earlier)[0] && firstCreatedAt(topic) === firstCreatedAt(earlier)) ||
  topic.configText?.[RESTORED_FROM]?.endsWith(`/${earlier.id}`) === true;

export function standingOf(live: Topic | undefined, source: Topic, backup: string): Standing {
  if (live === undefined) return 'absent';
  if (isReadOnly(live.mirror)) return 'other';
  if (live.id === source.id && live.createdAt === source.createdAt) return 'same';
  if (live.configText?.[RESTORED_FROM] === restoredFromText(backup, source.id)) return 'restored';
  return descendsFrom(live, source) || live.createdAt < source.createdAt ? 'other' : 'newer';
}

/** A restored topic takes the name of a present one by appending that topic's records to its own, and deleting it. */
export function mergeRefusal(live: Topic, source: Topic): Fault | null {
  const isNewer = standingOf(live, source, '') === 'newer' && groupOfState(live.name) === undefined;
  if (!isNewer) return fault('INVALID_REQUEST', existsText(live.name));
  return live.settings.protected ? protectedTopic(live.name, 'a restore cannot replace it') : null;
}

/** @param others the topics that the present queue consumes, and the restored one does not. */
export function queueReplacementRefusal(documents: Documents, name: string, others: readonly string[]): Fault | null {
  if (others.length === 0) return queueProtection(documents, name, 'a restore cannot replace it');
  return fault(
    'INVALID_REQUEST',
    `queue ${name} now also consumes ${others[0]}, and would lose those messages; unbind that topic and finish them, or delete the queue first`,
  );
}

/** A queue of the backup that is to take the place of its namesake. */
export interface RestoredQueue {
  readonly name: string;
  readonly isIndexed: boolean;
  /** The topics in which it returns. */
  readonly topics: readonly string[];
  /** If the present queue consumes further topics, it is left as it is, and the reply says so in a note. */
  readonly isOptional: boolean;
}

/** Offsets of one group, in this cluster's topics. */
export interface RestoredOffsets {
  readonly group: string;
  readonly offsets: readonly {
    readonly topic: TopicId;
    readonly partition: PartitionIndex;
    readonly offset: Offset;
    readonly metadata: string;
    /** Where the partition began at the backup. A rewind may skip the offsets before that. Default: 0. */
    readonly begin?: number;
  }[];
  /** The group is that of a stopped component, and the topics are in use. An offset of -1 is deleted. */
  readonly rewinds?: boolean;
}

export interface RestoredDocument {
  readonly key: string;
  readonly json: string;
}

/** The state that a cluster takes from a backup. */
export interface RestoredState {
  /** The filled topics, which still have their hidden names. */
  readonly topics: readonly TopicId[];
  /** The topics that stay as they are, although restored queues consume them, with their ids in the backup. */
  readonly staying: readonly {
    readonly local: TopicId;
    readonly topic: TopicId;
    readonly partitions: readonly PartitionId[];
  }[];
  /** The queues that return in the filled topics, and those that also return in the staying ones. */
  readonly queues: readonly string[];
  readonly wholeQueues: readonly string[];
  /** The filled topics whose messages return to AMQP queues and MQTT sessions. */
  readonly mapped?: readonly TopicId[];
  /** The state logs in the hidden topic. Empty if no queue or delayed message returns. */
  readonly logs: readonly { readonly log: PartitionId; readonly begin: number; readonly end: number }[];
  /** The backup's format markers. Only a node of 0.6.0 reads them. */
  readonly markers: readonly string[];
  readonly definitions: readonly RestoredDocument[];
  /** The documents that replace those of a plugin's `api.state`. */
  readonly pluginStates: readonly { readonly plugin: string; readonly documents: readonly RestoredDocument[] }[];
  /** The backup is of another cluster, so its state may not fit in this one's memory. */
  readonly isForeign: boolean;
}
