/** What a mirror of another Callboard cluster copies beside the records. See docs/contributing/mirrors.md. */

import { id, type PartitionId, type TopicId } from '../ids.ts';
import { BATCH_BYTES_MAX, MIB } from '../limits.ts';
import { type Documents, parsedDocument } from '../metadata/documents.ts';
import { mirroredDocuments } from '../metadata/state-kinds.ts';
import { BACKUP_DOCUMENTS } from '../operations/backup.ts';
import type { UndoBase } from '../operations/undo.ts';
import { FIRST_QUEUE_PARTITION, RELOCATION_LOG } from '../queues/queue.ts';
import type { Topic } from '../topics/topic.ts';
import type { Selection } from './documents.ts';
import { MIRROR_DOCUMENTS } from './link.ts';

/** The logs of the queue coordinators and schedulers, and those with their payloads and pages. */
export const COPIED_LOGS: readonly PartitionId[] = Array.from(
  { length: RELOCATION_LOG - FIRST_QUEUE_PARTITION + 1 },
  (_, index) => id(FIRST_QUEUE_PARTITION + index),
);

/** Of the hidden topic that has one partition for each of them. */
export const COPIED_LOGS_SETTINGS = {
  engine: 'local',
  durability: 'fsync',
  cleanup: 'delete',
  keyIndex: false,
  keepUnconsumed: false,
  retentionMs: -1,
  retentionBytes: -1,
  segmentBytes: 8 * MIB,
  batchBytesMax: BATCH_BYTES_MAX,
} as const;

/** The namespace and key prefix of each kind of document that takes effect with a promotion. */
export const DEFINITIONS = mirroredDocuments('at promotion');

/** Among the definitions of a cut, precedes the name of a shovel's plugin. */
export const POSITION = 'position/';

/** The same for the documents that are named after a topic. They take effect at once. */
export const TOPIC_ATTACHMENTS = mirroredDocuments('with its topic');
export type Attachment = keyof typeof TOPIC_ATTACHMENTS;
export const ATTACHMENTS = Object.keys(TOPIC_ATTACHMENTS) as Attachment[];

export function attachmentOf(documents: Documents, kind: Attachment, topic: string): string | undefined {
  const [namespace, prefix] = TOPIC_ATTACHMENTS[kind];
  return documents.get(namespace, prefix + topic)?.json;
}

/** A topic as its cluster describes it to a mirror, with the JSON of its attachments. */
export interface TopicFacts extends Topic {
  /** The groups of the plugins and connectors that read it. */
  readonly consumers?: readonly string[];
  /** The plugins that intercept it. Absent if the source is 0.6.0 or older. */
  readonly interceptors?: readonly string[];
  /** The entries of those in `shortened` that can still be undone. */
  readonly undoable?: readonly Pick<UndoBase, 'id' | 'action' | 'subject' | 'at' | 'messages' | 'bytes'>[];
  /** Of the mirror that it was promoted from. Only the first such topic in a response has it. */
  readonly selection?: Selection | undefined;
  readonly attachments: Readonly<Partial<Record<Attachment, string | undefined>>>;
}

export type LogSpan = readonly [log: PartitionId, begin: number, end: number];

/** One moment of the source's {@link COPIED_LOGS}. */
export interface StateCut {
  /** Only the logs that have ever had a record. */
  readonly logs: readonly LogSpan[];
  /** The source's format markers. Only a mirror of 0.6.0 reads them. */
  readonly markers: readonly string[];
  /** Changes whenever the definitions do. */
  readonly version: string;
  /** The versions of some namespaces of metadata, which only rise. Absent if the source is older than 0.6.0. */
  readonly counters?: Readonly<Record<string, number>>;
  /** The latest actions that only the source can undo, such as `queue purge mails`. */
  readonly undoable?: readonly string[];
  /** JSON by `KIND/NAME`. Absent if the mirror has this version. */
  readonly definitions?: readonly (readonly [string, string])[];
}

/** Part of the data format: the cut that a promotion would adopt. */
export interface SavedCut extends Omit<StateCut, 'definitions'> {
  /** Unix ms. */
  readonly at: number;
  /** The topic that has the logs. Null if there are none. */
  readonly topic: TopicId | null;
  /** The copies that lack records from before the cut, or are `gone`. */
  readonly behind?: readonly TopicId[];
  /** The copies whose topic the source had deleted. */
  readonly gone?: readonly TopicId[];
  /** In the document of the latest cut: those that are kept for the topics that are behind it, the latest first. */
  readonly earlier?: readonly SavedCut[];
}

/** The topics that a promotion takes with the state of one cut. Null stands for all that are left. */
export interface Stage {
  readonly topics: readonly TopicId[] | null;
  readonly cut: SavedCut;
  /** The cut with the topics' delayed messages. It is a later one if only the workers of queues hold the topics back. */
  readonly scheduleCut: SavedCut;
}

/** The key of the {@link Adoption}. A cluster runs one at a time. */
export const ADOPTION = 'adoption';

/** Part of the data format: a promotion that has begun, and that any node can finish. */
export interface Adoption {
  readonly mirror: string;
  /** Null for all, which ends the mirror. */
  readonly topics: readonly TopicId[] | null;
  /** The owners of these logs hold no state, and the logs take only appends with the token of the latest attempt. */
  readonly logs: readonly PartitionId[];
  readonly token: string;
  /** Where this cluster's own records end in each log. */
  readonly ends: readonly (readonly [PartitionId, number])[];
  readonly isInstalled: boolean;
  readonly wasPlanned?: boolean;
  /** Set at the end of a rehearsal, which adopts nothing: the keys of the units that are removed. */
  readonly discards?: readonly string[];
  /** Set by the restore of a backup, whose link's id is in `mirror`: the hidden topics that get its state. */
  readonly restored?: readonly TopicId[];
  /** These are set once the stages are chosen. `topics` then has only those of the present stage. */
  readonly cut?: SavedCut;
  readonly scheduleCut?: SavedCut;
  readonly later?: readonly Stage[];
}

export const adoptionOf = (documents: Documents): Adoption | undefined =>
  parsedDocument(documents.get(MIRROR_DOCUMENTS, ADOPTION));

/** Undefined unless a promotion is writing the state log. */
export function adoptionTokenOf(documents: Documents, log: PartitionId): string | undefined {
  const adoption = adoptionOf(documents);
  return adoption?.logs.includes(log) ? adoption.token : undefined;
}

/** The key, among the documents of backups, of the topics that another cluster is promoting. */
export const DEFERRAL = 'deferral';
/** It lapses unless it is renewed within this time. */
export const DEFERRAL_MS = 6_000;

export interface Deferral {
  readonly topics: readonly TopicId[];
  /** Unix ms. */
  readonly until: number;
}

export function isDeferred(documents: Documents, topic: TopicId, now: number): boolean {
  const deferral = parsedDocument<Deferral>(documents.get(BACKUP_DOCUMENTS, DEFERRAL));
  return deferral !== undefined && now < deferral.until && deferral.topics.includes(topic);
}

export interface LogOwners {
  ownerOf(log: PartitionId): { readonly topic: Topic } | undefined;
}

/** The id by which records name a partition. It stays the same in every copy of the topic. */
export function firstIdOf(topics: LogOwners, log: PartitionId): PartitionId {
  const topic = topics.ownerOf(log)?.topic;
  return topic?.origin?.firstIds[topic.partitions.indexOf(log)] ?? log;
}

export const firstIdsOf = ({ partitions, origin }: Topic): PartitionId[] =>
  partitions.map((log, index) => origin?.firstIds[index] ?? log);

/** A batch of the source, as a copy would store it. `count` is 0 for an aborted batch or a transaction marker. */
export interface BatchSummary {
  readonly topic: TopicId;
  readonly base: number;
  readonly next: number;
  readonly count: number;
  readonly crc: number;
}
