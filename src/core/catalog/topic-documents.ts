/** Deletes the documents that describe a topic together with the topic, or when an undo can no longer bring it back. */
import { ROCKETMQ_TOPIC_DOCUMENTS } from '../../model/rocketmq/options.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';

export function withTopicDocuments(catalog: Catalog, records: readonly CatalogRecord[]): readonly CatalogRecord[] {
  const { documents } = catalog.shared;
  const writes = records.flatMap((record) => {
    if (record.type !== 'topicGone') return [];
    const document = documents.get(ROCKETMQ_TOPIC_DOCUMENTS, catalog.storedTopic(record.id)?.name ?? '');
    return document && JSON.parse(document.json).id === record.id ? { key: document.key, json: null } : [];
  });
  // A decision may have only one record of a namespace.
  const isWritten = (record: CatalogRecord): boolean =>
    record.type === 'documents' && record.namespace === ROCKETMQ_TOPIC_DOCUMENTS;
  if (writes.length === 0 || records.some(isWritten)) return records;
  const deleted = documents.decide(ROCKETMQ_TOPIC_DOCUMENTS, writes);
  return deleted.ok ? [deleted.value, ...records] : records;
}
