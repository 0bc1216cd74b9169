/** Validates the catalog records that a restore sends, because every node would crash on a malformed one. */

import { isJson, isRecord } from '../../base/json.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { FIRST_USER_PARTITION } from '../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';
import { DOCUMENT_CHARS_MAX, type MetadataDocument } from '../../model/metadata/documents.ts';
import { isBackedUpDocument, type LocalRecordType } from '../../model/metadata/state-kinds.ts';
import { checkName, checkTopicSettings, type Topic } from '../../model/topics/topic.ts';
import { DEFAULTS_SCOPES } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';

/** The records that mean the same in another cluster. */
export type PortableRecord = Exclude<CatalogRecord, { readonly type: LocalRecordType | 'topicGone' }>;

/** Leaves room for the ids and versions that follow. */
export const isCount = (value: unknown): boolean =>
  Number.isSafeInteger(value) && (value as number) >= 0 && (value as number) < 2 ** 52;
const areSettings = (value: unknown): boolean => isRecord(value) && checkTopicSettings(value as never).ok;

const isDocument = (document: MetadataDocument): boolean =>
  isRecord(document) &&
  typeof document.key === 'string' &&
  typeof document.json === 'string' &&
  document.json.length <= DOCUMENT_CHARS_MAX &&
  isJson(document.json) &&
  isCount(document.version);

export const isTopic = (topic: Topic): boolean =>
  isRecord(topic) &&
  isCount(topic.id) &&
  topic.id > 0 &&
  checkName('topic', topic.name).ok &&
  isCount(topic.createdAt) &&
  isCount(topic.grownAt ?? 0) &&
  isCount(topic.version) &&
  areSettings(topic.settings) &&
  [topic.mappedFrom?.mqtt, topic.mappedFrom?.amqp].every(
    (start = []) => Array.isArray(start) && start.every(isCount),
  ) &&
  Array.isArray(topic.own ?? []) &&
  Array.isArray(topic.partitions) &&
  topic.partitions.length > 0 &&
  topic.partitions.length <= PARTITIONS_PER_TOPIC_MAX &&
  topic.partitions.every((log, at) => isCount(log) && log > (topic.partitions[at - 1] ?? FIRST_USER_PARTITION - 1));

function isSound(record: PortableRecord): boolean {
  switch (record.type) {
    case 'ids':
      return isCount(record.topic) && isCount(record.partition);
    case 'producers':
      return isCount(record.next);
    case 'defaults':
      return DEFAULTS_SCOPES.includes(record.scope) && areSettings(record.settings);
    case 'quota': {
      const { client, ...rates } = { ...record.quota };
      return (client === null || typeof client === 'string') && Object.values(rates).every(Number.isFinite);
    }
    case 'topic':
      return isTopic(record.topic);
    case 'documents':
      return (
        typeof record.namespace === 'string' &&
        isBackedUpDocument(record.namespace) &&
        isCount(record.version) &&
        Array.isArray(record.written) &&
        record.written.every(isDocument)
      );
    default:
      record satisfies never;
      return false;
  }
}

export function checkRestored(catalog: Catalog, values: readonly unknown[]): Result<PortableRecord[]> {
  const records = values as PortableRecord[];
  const wrong = records.findIndex((record) => !isRecord(record) || !isSound(record));
  if (wrong >= 0) return failed('INVALID_REQUEST', `metadata record ${wrong} of this request is malformed`);
  const topics = records.flatMap((record) => (record.type === 'topic' ? record.topic : []));
  if (topics.length === 0) return ok(records);
  const added = topics.filter(({ id, name }) => catalog.topicById(id)?.name !== name);
  const all = [...catalog.topics(), ...added];
  const isUnique = (items: readonly unknown[]): boolean => new Set(items).size === items.length;
  const lists = [all.map(({ id }) => id), all.map(({ name }) => name), all.flatMap(({ partitions }) => partitions)];
  return lists.every(isUnique) ? ok(records) : failed('INVALID_REQUEST', 'two topics share a name, id or partition');
}
