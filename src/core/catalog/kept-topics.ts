/** Decides which deleted topics are kept for undo, and the records that keep them and bring them back. */

import { failed, ok, type Result } from '../../model/faults.ts';
import { isRestoreLink } from '../../model/mirror/link.ts';
import { type UndoBase, undoEntry } from '../../model/operations/undo.ts';
import { derivedNamesOf, eraseWithinMsOf } from '../../model/topics/erasure.ts';
import { nextVersion } from '../../model/topics/mapping-starts.ts';
import { isInternal, type Topic } from '../../model/topics/topic.ts';
import type { Catalog } from './catalog.ts';
import type { CatalogRecord } from './record.ts';
import { giveUp, keepForUndo } from './undo.ts';

/** The fields of a kept topic's entry that the catalog cannot know. */
export type Keeping = Omit<UndoBase, 'action' | 'subject'> & { readonly action?: string };

/** Records in memory would keep others out, and erasure must not wait for an entry to expire. */
export function isKeepable(find: (name: string) => Topic | undefined, topic: Topic): boolean {
  const isErased = topic.wasErased || eraseWithinMsOf({ topic: (name) => find(name as string) }, topic) !== undefined;
  return !isErased && topic.settings.engine !== 'memory' && !isInternal(topic.name) && !isRestoreLink(topic.mirror);
}

/** Stores the entry, and takes the topic's name away. `topic` may have another name than the stored one. */
export function keepTopic(catalog: Catalog, topic: Topic, keeping: Keeping): Result<CatalogRecord[]> {
  const { documents } = catalog.shared;
  if (undoEntry(documents, keeping.id) !== undefined)
    return failed('INVALID_REQUEST', `the undo id ${keeping.id} is in use`);
  const stored = keepForUndo(catalog, {
    action: 'topic delete',
    ...keeping,
    kind: 'topic',
    subject: topic.name,
    topic: topic.id,
    rightsVersion: documents.version('auth'),
  });
  const { frozenFor: _, ...thawed } = topic;
  const kept = nextVersion(topic, { ...thawed, kept: keeping.id });
  return stored.ok ? ok([...stored.value, { type: 'topic', topic: kept }]) : stored;
}

/** Deletes a kept topic's entry, but does not release the topic. */
export const withoutEntry = (catalog: Catalog, { kept = '' }: Topic): CatalogRecord[] =>
  giveUp(catalog, [kept]).filter(({ type }) => type === 'documents');

/** A topic's `eraseWithinMs` also covers the topics that are named after it, so those must not stay kept. */
export function giveUpDerived(catalog: Catalog, name: string): CatalogRecord[] {
  const names = derivedNamesOf(name);
  return giveUp(
    catalog,
    [...catalog.keptTopics()].flatMap((topic) => (names.includes(topic.name) ? (topic.kept as string) : [])),
    `topic ${name} has eraseWithinMs`,
  );
}

/** When a topic with `eraseWithinMs` is deleted, the topics that it has covered remember that. */
export function markDerived(catalog: Catalog, { name, settings }: Topic): CatalogRecord[] {
  if (settings.eraseWithinMs === undefined) return [];
  return derivedNamesOf(name)
    .flatMap((derived) => catalog.topic(derived) ?? [])
    .map((topic) => ({ type: 'topic', topic: nextVersion(topic, { ...topic, wasErased: true }) }));
}
