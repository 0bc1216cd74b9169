/** Selects the catalog records of a backup, and decides how an empty cluster takes them over. */

import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import type { DocumentsRecord, DocumentWrite } from '../../model/metadata/documents.ts';
import { isBackedUpDocument, isBackedUpRecord } from '../../model/metadata/state-kinds.ts';
import {
  BACKUP_DOCUMENTS,
  RESTORED,
  RESTORING,
  type RestoredTopic,
  type RestoreMark,
  restoreMark,
} from '../../model/operations/backup.ts';
import { ARCHIVE_EDITS, INHERITED_ARCHIVES } from '../../model/topics/archive.ts';
import { inheritedArchives } from './archives.ts';
import type { Catalog } from './catalog.ts';
import { PRODUCER_BLOCK, type TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';
import { checkRestored, type PortableRecord } from './restore-checks.ts';
import { decideHiddenStep, type HiddenStep } from './restore-hidden.ts';
import { decideTopicRestore, fitReplicas, fitTopic, type TopicStep } from './restore-topic.ts';

const AUTH = 'auth';
const NODES_SECRET = 'secret';

export type RestoreStep =
  | TopicStep
  | HiddenStep
  | { readonly action: 'begin'; readonly id: string; readonly keyIds: readonly string[] }
  | { readonly action: 'load' | 'finish'; readonly id: string; readonly records: readonly unknown[] };

export interface RestoreDecision {
  readonly records: readonly CatalogRecord[];
  readonly startedAt: number;
  readonly notes: readonly string[];
  readonly into?: RestoredTopic;
}

export function portableRecords(catalog: Catalog): PortableRecord[] {
  const records = [...catalog.snapshot()].flatMap((record): PortableRecord[] => {
    if (record.type === 'topic' && record.topic.kept !== undefined) return [];
    if (record.type !== 'documents') return isBackedUpRecord(record.type) ? [record as PortableRecord] : [];
    if (record.namespace === INHERITED_ARCHIVES || record.namespace === ARCHIVE_EDITS) return [];
    const written = record.written.filter(({ key }) => isBackedUpDocument(record.namespace, key));
    return isBackedUpDocument(record.namespace) ? [{ ...record, written }] : [];
  });
  return [...records, ...inheritedArchives(catalog)];
}

/** Every step can be repeated. */
export function decideRestore(
  catalog: Catalog,
  step: RestoreStep,
  defaults: TopicDefaults,
  now: number,
): Result<RestoreDecision> {
  const { documents } = catalog.shared;
  const running = restoreMark(documents, RESTORING);
  const finished = restoreMark(documents, RESTORED);
  const decided = (
    mark: RestoreMark,
    writes: DocumentWrite[],
    adoption?: ReturnType<typeof adopt>,
  ): Result<RestoreDecision> => {
    const marked = documents.decide(BACKUP_DOCUMENTS, writes);
    if (!marked.ok) return marked;
    const records = [...(adoption?.records ?? []), ...(writes.length > 0 ? [marked.value] : [])];
    return ok({ records, startedAt: mark.startedAt, notes: adoption?.notes ?? [] });
  };
  const isHidden = step.action === 'beginState' || step.action === 'keepTopic';
  const isOfTopic = isHidden || step.action === 'beginTopic' || step.action === 'finishTopic';
  if (running !== undefined && (running.id !== step.id || isOfTopic))
    return failed(
      'INVALID_REQUEST',
      `the restore of backup ${running.id} has not finished; repeat it, or start the nodes with empty data folders`,
    );
  if (isOfTopic) {
    const decision = isHidden
      ? decideHiddenStep(catalog, step, defaults, now)
      : decideTopicRestore(catalog, step, defaults, now);
    return decision.ok ? ok({ ...decision.value, startedAt: Math.floor(now) }) : decision;
  }
  if (step.action === 'begin') {
    if (running !== undefined) return decided(running, []);
    const refusal = checkEmpty(catalog, finished) ?? checkKeys(catalog, step.keyIds);
    const mark = { id: step.id, startedAt: Math.floor(now) };
    return refusal ? { ok: false, fault: refusal } : decided(mark, [{ key: RESTORING, json: JSON.stringify(mark) }]);
  }
  if (running === undefined)
    return step.action === 'finish' && finished?.id === step.id
      ? decided(finished, [])
      : failed('INVALID_REQUEST', `no restore of backup ${step.id} is running`);
  const checked = checkRestored(catalog, step.records);
  if (!checked.ok) return checked;
  const adoption = adopt(catalog, defaults, checked.value);
  const finish = [
    { key: RESTORING, json: null },
    { key: RESTORED, json: JSON.stringify(running) },
  ];
  return decided(running, step.action === 'finish' ? finish : [], adoption);
}

/** State logs refer to topics and partitions by id, so a backup keeps its ids, and no id may have been used here. */
function checkEmpty(catalog: Catalog, finished: RestoreMark | undefined): Fault | null {
  if (catalog.nextTopic === 1 && finished === undefined) return null;
  const [topic] = catalog.topics();
  const reason = topic === undefined ? 'has had topics' : `has the topic ${topic.name}`;
  return fault(
    'INVALID_REQUEST',
    `a restore needs an empty cluster, but this one ${finished ? `was restored from backup ${finished.id}` : reason}; start the nodes with empty data folders, or restore single topics with --topics`,
  );
}

/** A node that cannot decrypt a stored secret does not start. The nodes' own secret shows which key they have. */
function checkKeys({ shared }: Catalog, keyIds: readonly string[]): Fault | null {
  const own = JSON.parse(shared.documents.get(AUTH, NODES_SECRET)?.json ?? 'null')?.keyId;
  const missing = keyIds.find((keyId) => keyId !== own);
  if (missing === undefined) return null;
  return fault(
    'INVALID_REQUEST',
    `the backup's secrets are encrypted with the key ${missing}; start the nodes with auth.enabled and that key first in auth.encryptionKeys`,
  );
}

/** Adapts a backup's records to this cluster. */
function adopt(catalog: Catalog, defaults: TopicDefaults, portable: readonly PortableRecord[]) {
  const records: CatalogRecord[] = [];
  const notes: string[] = [];
  /**
   * The position of each namespace's record. A backup has a record for each document, but a reader that falls many versions
   * behind has to read its whole namespace again.
   */
  const positions = new Map<string, number>();
  for (const record of portable) {
    if (record.type === 'topic') {
      const settings = fitTopic(catalog, defaults, record.topic, notes);
      if (catalog.topicById(record.topic.id) === undefined)
        records.push({ type: 'topic', topic: { ...record.topic, settings } });
    } else if (record.type === 'documents') addDocuments(record);
    else if (record.type === 'defaults')
      records.push({
        type: 'defaults',
        scope: record.scope,
        settings: fitReplicas(catalog, 'new topics', record.settings, notes),
        ...(record.configText && { configText: record.configText }),
      });
    // The ids that this catalog has yet to give out are just below `next`, so they need a block that is unused in both.
    else if (record.type === 'producers')
      records.push({ ...record, next: Math.max(record.next, catalog.nextProducer) + PRODUCER_BLOCK });
    else records.push(record);
  }
  return { records, notes };

  /** Accounts that this cluster already has stay as they are, so that the restore does not end its own login. */
  function addDocuments({ namespace, version: source, written: all }: DocumentsRecord): void {
    const { documents } = catalog.shared;
    const at = positions.get(namespace) ?? records.length;
    const earlier = records[at] as DocumentsRecord | undefined;
    const version = Math.max(source, earlier?.version ?? documents.version(namespace) + 1);
    positions.set(namespace, at);
    const written = all.flatMap((document) => {
      const { key, json } = document;
      const own = documents.get(namespace, key);
      if (own === undefined) return document;
      if (own.json === json || !isBackedUpDocument(namespace, key)) return [];
      if (namespace !== AUTH || !key.startsWith('user/')) return { ...document, version };
      notes.push(`account ${key.slice('user/'.length)}: already exists here, and keeps its present credentials`);
      return [];
    });
    records[at] = {
      type: 'documents',
      namespace,
      version,
      written: [...(earlier?.written ?? []), ...written],
      deleted: [],
    };
  }
}
