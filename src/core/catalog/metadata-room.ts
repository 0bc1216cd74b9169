/** Refuses topics and documents that some shard has no heap for, unless giving up kept topics makes room. */

import { partitionPoint } from '../../base/collections.ts';
import type { Allowance } from '../../model/access/access.ts';
import { checkShare } from '../../model/budgets/usage.ts';
import { type Fault, fault, ok, type Result } from '../../model/faults.ts';
import { MIB, PARTITIONS_MAX, TOPICS_MAX } from '../../model/limits.ts';
import { type HeapRoom, metadataBytes } from '../../model/metadata/heap-size.ts';
import { inOrderOfLoss, UNDO_DOCUMENTS, type UndoEntry, undoEntries } from '../../model/operations/undo.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';
import { giveUp } from './undo.ts';

export interface Fitted {
  readonly records: readonly CatalogRecord[];
  /** The names of the kept topics that the records give up. */
  readonly givenUp: readonly string[];
}

/**
 * Adds the records that give up as few kept topics as `check` needs. If it fails without any of them, they
 * all stay.
 */
export function makeRoom(
  catalog: Catalog,
  records: readonly CatalogRecord[],
  check: (records: readonly CatalogRecord[]) => Fault | null,
): Result<Fitted> {
  const refusal = check(records);
  if (refusal === null) return ok({ records, givenUp: [] });
  const { documents } = catalog.shared;
  // A decision may have only one record of a namespace.
  const writesEntries = records.some((record) => record.type === 'documents' && record.namespace === UNDO_DOCUMENTS);
  const partitionsOf = (entry: UndoEntry): number =>
    entry.kind === 'topic' ? (catalog.storedTopic(entry.topic)?.partitions.length ?? 0) : 0;
  const kept = [...inOrderOfLoss(undoEntries(documents).values(), partitionsOf)];
  if (writesEntries || kept.length === 0) return { ok: false, fault: refusal };
  const without = (count: number): CatalogRecord[] => [
    ...giveUp(
      catalog,
      kept.slice(0, count).map(({ id }) => id),
      'new topics or definitions needed the room',
    ),
    ...records,
  ];
  const remaining = check(without(kept.length));
  if (remaining !== null) return { ok: false, fault: remaining };
  const count = partitionPoint(kept.length, (tried) => check(without(tried)) !== null);
  return ok({ records: without(count), givenUp: kept.slice(0, count).map(({ subject }) => subject) });
}

export function checkMetadataRoom(
  catalog: Catalog,
  records: readonly CatalogRecord[],
  room: HeapRoom,
  allowance?: Allowance,
): Fault | null {
  const { documents, cluster } = catalog.shared;
  const size = { ...catalog.storedCounts, documentChars: documents.chargedChars };
  const isOfUndo = (record: CatalogRecord): boolean =>
    record.type === 'documents' && record.namespace === UNDO_DOCUMENTS;
  // What is released, and what is stored only for undo, is not the change's own growth.
  for (const record of records) {
    if (record.type === 'documents' && isOfUndo(record)) size.documentChars += documents.refusableGrowth(record);
    if (record.type !== 'topicGone') continue;
    size.topics--;
    size.partitions -= catalog.storedTopic(record.id)?.partitions.length ?? 0;
  }
  const before = metadataBytes(size, cluster.info.formed);
  for (const record of records) {
    if (record.type === 'documents' && !isOfUndo(record)) size.documentChars += documents.refusableGrowth(record);
    if (record.type !== 'topic') continue;
    const existing = catalog.storedTopic(record.topic.id);
    if (existing === undefined) size.topics++;
    size.partitions += record.topic.partitions.length - (existing?.partitions.length ?? 0);
  }
  if (size.topics > TOPICS_MAX || size.partitions > PARTITIONS_MAX)
    return fault('OVERLOADED', 'topics whose undo has begun take the room; finish it with "callboard undo apply"');
  const after = metadataBytes(size, cluster.info.formed);
  if (after <= Math.max(before, room.metadataBytesMax)) {
    const { topics, partitions } = catalog.usage;
    const user = allowance?.user;
    const own = { topics: topics.of(user), partitions: partitions.of(user), documentChars: documents.charsOf(user) };
    const budget = { name: 'metadataMemory', size: room.metadataBytesMax, used: before } as const;
    return checkShare(allowance, metadataBytes(own, cluster.info.formed), after - before, budget);
  }
  const available = (room.metadataBytesMax / MIB).toFixed(1);
  return fault(
    'INVALID_REQUEST',
    `metadata memory is full (the fullest shard allows ${available} MiB); ` +
      'raise the memory setting, or delete topics and definitions',
  );
}
