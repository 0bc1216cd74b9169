/** Evaluates catalog requests. The standalone catalog and the cluster's controller share this logic. */

import type { Context } from '../../runtime/actor.ts';
import { unreachable } from '../../src/base/assert.ts';
import { checkAppChange } from '../../src/core/catalog/apps.ts';
import type { Catalog } from '../../src/core/catalog/catalog.ts';
import {
  decideChange,
  decideDefaults,
  decideProducers,
  decideQuota,
  PRODUCER_BLOCK,
  type TopicDefaults,
} from '../../src/core/catalog/decide.ts';
import { checkClientChange, decideMirrorStep } from '../../src/core/catalog/mirrors.ts';
import { checkOwnedChange } from '../../src/core/catalog/owned-topics.ts';
import { checkProtectedChange, checkProtectedDefaults } from '../../src/core/catalog/protection.ts';
import type { CatalogRecord } from '../../src/core/catalog/record.ts';
import { decideRestore, portableRecords } from '../../src/core/catalog/restore.ts';
import { decideRetentionUndo } from '../../src/core/catalog/retention-undo.ts';
import { decideEmptying, withRetention } from '../../src/core/catalog/shortened-retention.ts';
import { withTopicDocuments } from '../../src/core/catalog/topic-documents.ts';
import { decideTopicUndo } from '../../src/core/catalog/topic-undo.ts';
import { decideUndoStep } from '../../src/core/catalog/undo.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { id } from '../../src/model/ids.ts';
import type { HeapRoom } from '../../src/model/metadata/heap-size.ts';
import { restoreRefusal } from '../../src/model/operations/backup.ts';
import { UNDO_DOCUMENTS } from '../../src/model/operations/undo.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { CatalogRequest, CatalogResponse } from './contract.ts';
import type { Publisher } from './publisher.ts';

const QUERIES = ['charge', 'quotas', 'defaults', 'snapshot'] as const;

export type ClientRequest = Exclude<CatalogRequest, { readonly type: 'subscribe' | 'applied' }>;
/** Requests that any node answers from its own copy. */
export type Query = Extract<ClientRequest, { readonly type: (typeof QUERIES)[number] }>;
export type Mutation = Exclude<ClientRequest, Query>;

export interface Decision {
  readonly records: readonly CatalogRecord[];
  /** The names of the kept topics that make room for the change. */
  readonly givenUp?: readonly string[];
  /** Call once, right after the records are applied. */
  response(): CatalogResponse;
}

export const isQuery = (message: ClientRequest): message is Query => QUERIES.some((type) => type === message.type);

export const isValidateOnly = (message: Mutation): boolean =>
  'validateOnly' in message && message.validateOnly === true;

export function answerQuery(catalog: Catalog, message: Query, monotonic: number): CatalogResponse {
  const { quotas, defaults, shared } = catalog;
  const { request } = message;
  switch (message.type) {
    case 'charge':
      return {
        type: 'charged',
        request,
        debtMs: quotas.charge(message.client, message.kind, message.amount * shared.quotaShares, monotonic),
      };
    case 'quotas':
      return { type: 'quotas', request, quotas: [...quotas.all()] };
    case 'defaults':
      return { type: 'defaults', request, altered: defaults };
    case 'snapshot':
      return {
        type: 'snapshot',
        request,
        version: shared.documents.version(message.namespace),
        records: portableRecords(catalog),
      };
    default:
      return unreachable(message);
  }
}

export function decideMutation(...request: Parameters<typeof decideRecords>): Result<Decision> {
  const decision = decideRecords(...request);
  if (!decision.ok) return decision;
  const [catalog, message, defaults] = request;
  const facts = 'retention' in message ? message.retention : undefined;
  const records = withRetention(catalog, decision.value.records, facts, defaults);
  return ok({ ...decision.value, records: withTopicDocuments(catalog, records) });
}

function decideRecords(
  catalog: Catalog,
  message: Exclude<Mutation, { readonly type: 'cluster' | 'describeQuorum' }>,
  defaults: TopicDefaults,
  now: number,
  room: HeapRoom,
): Result<Decision> {
  const { request } = message;
  const single = (record: Result<CatalogRecord>, response: Decision['response']): Result<Decision> =>
    record.ok ? ok({ records: [record.value], response }) : record;
  const ofEntries = (records: Result<readonly CatalogRecord[]>): Result<Decision> => {
    const version = (): number => catalog.shared.documents.version(UNDO_DOCUMENTS);
    const response = (): CatalogResponse => ({ type: 'documentsWritten', request, version: version() });
    return records.ok ? ok({ records: records.value, response }) : records;
  };
  switch (message.type) {
    case 'producer': {
      const records = catalog.freeProducers === 0 ? [decideProducers(catalog, now)] : [];
      const response = (): CatalogResponse => {
        if (records.length > 0) catalog.openProducers(PRODUCER_BLOCK);
        return { type: 'producer', request, producerId: catalog.takeProducer(), epoch: id(0) };
      };
      return ok({ records, response });
    }
    case 'alterQuota':
      return single(decideQuota(catalog, message.change), () => ({ type: 'quotas', request, quotas: [] }));
    case 'alterDefaults': {
      const record = decideDefaults(catalog, message.change, defaults);
      const changed = (record.ok && record.value.type === 'defaults' && record.value.changed) || {};
      const refusal = message.isHarmless ? null : checkProtectedDefaults(catalog, changed);
      if (refusal !== null) return { ok: false, fault: refusal };
      return single(record, () => ({ type: 'defaults', request, altered: catalog.defaults, changed }));
    }
    case 'writeDocuments': {
      const { documents } = catalog.shared;
      const { namespace, writes, allowance } = message;
      return single(documents.decide(namespace, writes, allowance, room.metadataBytesMax), () => ({
        type: 'documentsWritten',
        request,
        version: documents.version(namespace),
      }));
    }
    case 'undo':
      return ofEntries(decideUndoStep(catalog, message.step));
    case 'undoRetention':
      return ofEntries(decideRetentionUndo(catalog, message.id, defaults));
    case 'empty':
      return ofEntries(decideEmptying(catalog, message.entry, message.starts));
    case 'topicUndo': {
      const change = decideTopicUndo(catalog, message.step);
      if (!change.ok) return change;
      const { records, topic } = change.value;
      return ok({ records, response: () => ({ type: 'changed', request, topic }) });
    }
    case 'restore': {
      const decision = decideRestore(catalog, message.step, defaults, now);
      if (!decision.ok) return decision;
      const { records, ...result } = decision.value;
      return ok({ records, response: () => ({ type: 'restored', request, ...result }) });
    }
    default: {
      const restoring = restoreRefusal(catalog.shared.documents);
      if (restoring !== null) return { ok: false, fault: restoring };
      const change =
        message.type === 'mirror'
          ? decideMirrorStep(catalog, message.step, defaults, now)
          : decideChange(catalog, message, defaults, now);
      if (!change.ok) return change;
      const { topic } = change.value;
      const refusal =
        message.type === 'mirror'
          ? null
          : (checkClientChange(catalog, message, topic) ??
            checkOwnedChange(catalog, message, topic) ??
            checkProtectedChange(catalog, message, topic) ??
            checkAppChange(catalog, message, topic));
      if (refusal !== null) return { ok: false, fault: refusal };
      return ok({ records: change.value.records, response: () => ({ type: 'changed', request, topic }) });
    }
  }
}

export function logGivenUp({ log }: Pick<Context, 'log'>, { givenUp = [] }: Pick<Decision, 'givenUp'>): void {
  for (const topic of givenUp) log.warn({ topic }, 'gave up a deleted topic that was kept for undo, to make room');
}

/** Runs `apply` on the record, and returns the function that publishes its effect once it is committed. */
export function stageRecord(
  catalog: Catalog,
  record: CatalogRecord,
  apply: (record: CatalogRecord) => void,
): (publisher: Publisher) => void {
  const removed = record.type === 'topicGone' ? catalog.storedTopic(record.id) : undefined;
  const before = record.type === 'defaults' ? new Set(catalog.storedTopics()) : undefined;
  apply(record);
  const { nextPartition } = catalog;
  const inheriting: Topic[] = before ? [...catalog.storedTopics()].filter((topic) => !before.has(topic)) : [];
  return (publisher) => {
    if (record.type === 'cluster' || record.type === 'documents' || record.type === 'quota')
      publisher.publishShared(record);
    else if (removed !== undefined) publisher.publish('gone', removed, nextPartition);
    else publisher.publishAll(record.type === 'topic' ? [record.topic] : inheriting, nextPartition);
  };
}
