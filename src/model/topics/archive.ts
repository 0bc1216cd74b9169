/**
 * The archive of a name consists of the remote logs of all topics that have had the name. This file says which of their
 * records belong to it, and who may read them. See docs/contributing/remote-objects.md#archives.
 */
import type { PartitionId } from '../ids.ts';
import { type Documents, type DocumentWrite, type MetadataDocument, parsedDocument } from '../metadata/documents.ts';
import { parseHead, REMOTE_NAMESPACES, type RemoteHead, type Retention } from './remote.ts';
import type { Topic, TopicSettings } from './topic.ts';

export const ARCHIVE_EDITS = 'remote-edits';
/** The heads that a backup has brought from another cluster. Their `partition` is negative. */
export const INHERITED_ARCHIVES = 'remote-inherited';
export const ARCHIVE_NAMESPACES = [INHERITED_ARCHIVES, REMOTE_NAMESPACES.archive] as const;

/** As an edit's offset, this also covers an upload that is still under way. */
export const WHOLE_LOG = Number.MAX_SAFE_INTEGER;

/**
 * Moves one bound in many heads at once, without a conflict with their uploads. It applies from the moment that it is
 * stored. The controller later writes it into the heads, unless an undo entry has the edit's key as its id.
 */
export interface ArchiveEdit {
  readonly bound: 'begin' | 'cutAt' | 'appFrom';
  readonly offsets: Readonly<Record<PartitionId, number>>;
}

export const editOf = (
  key: string,
  bound: ArchiveEdit['bound'],
  offsets: readonly (readonly [PartitionId, number])[],
): DocumentWrite => ({ key, json: JSON.stringify({ bound, offsets: Object.fromEntries(offsets) }) });

export const archiveRetentionOf = (settings: TopicSettings): Retention => ({
  retentionMs: settings.archiveRetentionMs ?? -1,
  retentionBytes: settings.archiveRetentionBytes ?? -1,
});

export const isInherited = ({ partition }: RemoteHead): boolean => partition < 0;

export const endOf = ({ end, cutAt = end }: RemoteHead): number => Math.min(end, cutAt);

/** The number of offsets, which includes transaction markers and gaps. */
export const lengthOfLog = (head: RemoteHead): number => Math.max(0, endOf(head) - head.begin);

export function edited(stored: RemoteHead, edits: readonly MetadataDocument[]): RemoteHead {
  const head = { ...stored };
  for (const document of edits) {
    const { bound, offsets } = parsedDocument(document) as ArchiveEdit;
    const offset = offsets[head.partition];
    if (offset !== undefined) head[bound] = (bound === 'cutAt' ? Math.min : Math.max)(head[bound] ?? offset, offset);
  }
  return head;
}

/** The heads under a name, as they are stored. It parses no others, because a cluster can have thousands. */
export function storedArchive(documents: Documents, name: string): RemoteHead[] {
  const field = `"topicName":${JSON.stringify(name)}`;
  return ARCHIVE_NAMESPACES.flatMap((namespace) => documents.list(namespace))
    .filter(({ json }) => json.includes(field))
    .map(parseHead);
}

/** A user other than an administrator. */
export interface ArchiveUser {
  readonly user: string;
  /** The user is an app, or a member of an app's team. */
  readonly isApp: boolean;
}

/**
 * The records before this offset belong to a former owner of the name, and are hidden from the user.
 * @param live the topic that has the name now.
 */
export function ownedFrom(head: RemoteHead, live: Topic | undefined, { user, isApp }: ArchiveUser): number {
  if (isApp && head.appFrom !== undefined) return head.appFrom;
  return live?.createdBy === user && head.topic !== live.id && head.owner !== user ? WHOLE_LOG : 0;
}
