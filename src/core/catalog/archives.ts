/** What becomes of archives when an undo merges two topics, and in a backup. */

import type { PartitionId } from '../../model/ids.ts';
import type { DocumentsRecord } from '../../model/metadata/documents.ts';
import {
  ARCHIVE_EDITS,
  ARCHIVE_NAMESPACES,
  edited,
  editOf,
  INHERITED_ARCHIVES,
  WHOLE_LOG,
} from '../../model/topics/archive.ts';
import { parseHead, REMOTE_NAMESPACES } from '../../model/topics/remote.ts';
import { isCompacted, type Topic } from '../../model/topics/topic.ts';
import type { Catalog } from './catalog.ts';

/**
 * A topic that absorbs a newer one archives the copied records as its own, so they leave the newer topic's archive. Those
 * that retention had deleted before the copy stay.
 * @param copiedFrom for each partition of the newer topic, the offset from which all of its records were copied.
 */
export function archiveCuts(
  { shared: { documents } }: Catalog,
  newer: Topic,
  copiedFrom: readonly number[],
): DocumentsRecord[] {
  const offsets = copiedFrom.map((offset, index) => [newer.partitions[index] as PartitionId, offset] as const);
  const isArchived =
    newer.settings.archive || newer.partitions.some((log) => documents.get(REMOTE_NAMESPACES.archive, String(log)));
  const written = documents.decide(ARCHIVE_EDITS, [editOf(`merge/${newer.id}`, 'cutAt', offsets)]);
  // Only the archive has what compaction has removed. Duplicates are the lesser harm.
  return isArchived && written.ok && !isCompacted(newer.settings) ? [written.value] : [];
}

/**
 * All archive logs, as the restored cluster inherits them. They get negative ids, in their order, because its partitions
 * keep their ids and begin logs of their own.
 */
export function inheritedArchives({ shared: { documents } }: Catalog): DocumentsRecord[] {
  const edits = documents.list(ARCHIVE_EDITS);
  const heads = ARCHIVE_NAMESPACES.flatMap((namespace) => documents.list(namespace))
    .map((document) => edited(parseHead(document), edits))
    .filter(({ begin, cutAt = WHOLE_LOG }) => begin < cutAt)
    .sort((a, b) => a.partition - b.partition);
  const written = heads.map(({ version: _, earlier, ...head }, at) => {
    const partition = at - heads.length;
    return {
      key: String(partition),
      json: JSON.stringify({ ...head, partition, root: null, sequence: 0 }),
      version: 1,
    };
  });
  return written.length > 0
    ? [{ type: 'documents', namespace: INHERITED_ARCHIVES, version: 1, written, deleted: [] }]
    : [];
}
