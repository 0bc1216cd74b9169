/** Decides what topics keep for the undo of a shortened retention. */
import { eraseWithinMsOf } from '../../model/erasure.ts';
import type { TopicId } from '../../model/ids.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { afterChange, afterUndo, RETENTION_SETTINGS, type Starts, shortens } from '../../model/shortened-retention.ts';
import type { Topic, TopicSettings } from '../../model/topic.ts';
import { applyDefaults, effectiveDefaults, picked } from '../../model/topic-defaults.ts';
import { type RetentionUndo, undoEntries, undoEntry, undoKeepMs } from '../../model/undo.ts';
import type { Catalog } from './catalog.ts';
import type { TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';
import { keepForUndo } from './undo.ts';

export type DefaultsRecord = Extract<CatalogRecord, { readonly type: 'defaults' }>;
type Records = readonly CatalogRecord[];

/** What the sender of a change has learned from the partitions. */
export interface RetentionFacts {
  /** Absent if the change is final. */
  readonly entry?: RetentionUndo;
  readonly starts: Readonly<Record<TopicId, Starts>>;
}

/** Records in memory would count against a limit, and `eraseWithinMs` promises that expired ones leave the disk. */
export function canKeep(find: (name: string) => Topic | undefined, topic: Topic, after: TopicSettings): boolean {
  const erasedWithinMs = eraseWithinMsOf({ topic: (name) => find(String(name)) }, { ...topic, settings: after });
  return after.engine !== 'memory' && !isReadOnly(topic.mirror) && erasedWithinMs === undefined;
}

const isKept = (catalog: Catalog, before: Topic, after: Topic): boolean =>
  shortens(before.settings, after.settings) && canKeep((name) => catalog.topic(name), before, after.settings);

/** Adds the entry and the start offsets to the records of a change. The entry comes first, so that no partition misses it. */
export function withRetention(
  catalog: Catalog,
  records: Records,
  facts: RetentionFacts | undefined,
  defaults: TopicDefaults,
): Records {
  const record = records.at(-1);
  if (facts === undefined || (record?.type !== 'topic' && record?.type !== 'defaults')) return records;
  const { documents } = catalog.shared;
  const { entry, starts } = facts;
  const isWanted =
    entry !== undefined && undoKeepMs(catalog.shared, defaults.undoKeepMs) > 0 && !undoEntry(documents, entry.id);
  const keep = (whole: RetentionUndo): Records => {
    const stored = keepForUndo(catalog, whole);
    return stored.ok ? stored.value : [];
  };
  if (record.type === 'defaults') {
    const shortensAny = [...catalog.topics()].some((topic) =>
      isKept(catalog, topic, applyDefaults(topic, record.changed ?? {})),
    );
    const kept = isWanted && shortensAny ? keep({ ...entry, defaults: formerDefaults(catalog, record, defaults) }) : [];
    return [...kept, { ...record, starts, ...(entry && kept.length > 0 && { undo: entry.id }) }];
  }
  const before = catalog.topicById(record.topic.id) as Topic;
  const kept = isWanted && isKept(catalog, before, record.topic) ? keep({ ...entry, topic: before.id }) : [];
  const topic = afterChange(
    documents,
    before,
    record.topic,
    kept.length > 0 ? entry?.id : undefined,
    starts[before.id],
  );
  return [...records.slice(0, -1), ...kept, { type: 'topic', topic }];
}

function formerDefaults(
  { defaults: altered }: Catalog,
  { scope, changed = {} }: DefaultsRecord,
  { settings: set }: TopicDefaults,
) {
  const names = RETENTION_SETTINGS.filter((name) => name in changed);
  const settings = Object.fromEntries(names.map((name) => [name, altered[scope][name] ?? null]));
  return { change: { scope, settings }, before: picked(effectiveDefaults(set, altered), names) };
}

/** A topic as a `defaults` record leaves it. */
export function afterDefaults(catalog: Catalog, before: Topic, record: DefaultsRecord): Topic {
  const after = applyDefaults(before, record.changed ?? {});
  if (record.undone !== undefined) return afterUndo(after, record.undone);
  if (after === before || record.starts === undefined) return after;
  const undo = isKept(catalog, before, after) ? record.undo : undefined;
  return afterChange(catalog.shared.documents, before, after, undo, record.starts[before.id]);
}

/** A topic that is created while a default is shortened keeps its records by the former default too. */
export function withShortenedDefaults(catalog: Catalog, created: Topic): Topic {
  const { documents } = catalog.shared;
  let topic = created;
  for (const entry of undoEntries(documents).values()) {
    if (entry.kind !== 'retention' || entry.defaults === undefined) continue;
    const before = applyDefaults(topic, entry.defaults.before);
    if (isKept(catalog, before, topic)) topic = afterChange(documents, before, topic, entry.id);
  }
  return topic;
}
