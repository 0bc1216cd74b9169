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
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';

/**
 * A topic that absorbs a newer one archives the copied records as its own, so they leave the newer topic's archive. Those
 * that retention had deleted before the copy stay. A log that has not recorded this freeze stays whole.
 */
export function withArchiveCuts(catalog: Catalog, records: readonly CatalogRecord[]): readonly CatalogRecord[] {
  const { documents } = catalog.shared;
  const writes = records.flatMap((record) => {
    const newer = record.type === 'topicGone' ? catalog.storedTopic(record.id) : undefined;
    const absorbs = (other: CatalogRecord): boolean =>
      other.type === 'topic' && other.topic.absorbed?.topic === newer?.id && other.topic.settings.archive === true;
    if (newer?.frozenFor === undefined || !records.some(absorbs)) return [];
    const offsets = newer.partitions.flatMap((log): [PartitionId, number][] => {
      const document = documents.get(REMOTE_NAMESPACES.archive, String(log));
      const frozen = document && parseHead(document).frozen;
      return frozen?.version === newer.version ? [[log, frozen.begin]] : [];
    });
    return offsets.length > 0 ? editOf(`merge/${newer.id}`, 'cutAt', offsets) : [];
  });
  const written = writes.length > 0 ? documents.decide(ARCHIVE_EDITS, writes) : undefined;
  return written?.ok ? [written.value, ...records] : records;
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
  const written = heads.map(({ version: _, earlier, frozen, ...head }, at) => {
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
