/** Decides which topics keep their records when their retention is shortened. */

import type { Documents } from '../../model/metadata/documents.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { afterChange, afterUndo, shortens } from '../../model/operations/shortened-retention.ts';
import { undoEntries } from '../../model/operations/undo.ts';
import { eraseWithinMsOf } from '../../model/topics/erasure.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { applyDefaults } from '../../model/topics/topic-defaults.ts';
import type { CatalogRecord } from './record.ts';

export type DefaultsRecord = Extract<CatalogRecord, { readonly type: 'defaults' }>;

/** The part of the catalog that these decisions read. */
interface Topics {
  readonly shared: { readonly documents: Documents };
  topic(name: string): Topic | undefined;
}

/** Records in memory would count against a limit, and `eraseWithinMs` promises that expired ones leave the disk. */
export function canKeep(find: (name: string) => Topic | undefined, topic: Topic, after: TopicSettings): boolean {
  const erasedWithinMs = eraseWithinMsOf({ topic: (name) => find(String(name)) }, { ...topic, settings: after });
  return after.engine !== 'memory' && !isReadOnly(topic.mirror) && erasedWithinMs === undefined;
}

export const isKept = (catalog: Topics, before: Topic, after: Topic): boolean =>
  shortens(before.settings, after.settings) && canKeep((name) => catalog.topic(name), before, after.settings);

/** A topic as a `defaults` record leaves it. */
export function afterDefaults(catalog: Topics, before: Topic, record: DefaultsRecord): Topic {
  const after = applyDefaults(before, record.changed ?? {});
  if (record.undone !== undefined) return afterUndo(after, record.undone);
  if (after === before || record.starts === undefined) return after;
  const undo = isKept(catalog, before, after) ? record.undo : undefined;
  return afterChange(catalog.shared.documents, before, after, undo, record.starts[before.id]);
}

/** A topic that is created while a default is shortened keeps its records by the former default too. */
export function withShortenedDefaults(catalog: Topics, created: Topic): Topic {
  const { documents } = catalog.shared;
  let topic = created;
  for (const entry of undoEntries(documents).values()) {
    if (entry.kind !== 'retention' || entry.defaults === undefined) continue;
    const before = applyDefaults(topic, entry.defaults.before);
    if (isKept(catalog, before, topic)) topic = afterChange(documents, before, topic, entry.id);
  }
  return topic;
}
