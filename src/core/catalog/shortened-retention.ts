/** Adds the undo entry to the records that shorten a retention or empty a topic. */

import { failed, ok, type Result } from '../../model/faults.ts';
import type { TopicId } from '../../model/ids.ts';
import { afterChange, RETENTION_SETTINGS, type Starts } from '../../model/operations/shortened-retention.ts';
import { type RetentionUndo, undoEntry } from '../../model/operations/undo.ts';
import { nextVersion } from '../../model/topics/mapping-starts.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { applyDefaults, effectiveDefaults } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import type { TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';
import { type DefaultsRecord, isKept } from './shortened-topics.ts';
import { keepForUndo } from './undo.ts';

type Records = readonly CatalogRecord[];

/** What the sender of a change has learned from the partitions. */
export interface RetentionFacts {
  /** Absent if the change is final. */
  readonly entry?: RetentionUndo;
  readonly starts: Readonly<Record<TopicId, Starts>>;
}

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
  const isWanted = entry !== undefined && (defaults.undoKeepMs ?? 0) > 0 && !undoEntry(documents, entry.id);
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

/** Hides the records before the new starts. A repeat changes nothing. */
export function decideEmptying(catalog: Catalog, entry: RetentionUndo, starts: Starts): Result<Records> {
  const { documents } = catalog.shared;
  const before = catalog.topicById(entry.topic as TopicId);
  if (before === undefined) return failed('UNKNOWN_TOPIC', `topic ${entry.subject} does not exist`);
  if (undoEntry(documents, entry.id) !== undefined) return ok([]);
  const stored = keepForUndo(catalog, entry);
  const topic = nextVersion(before, afterChange(documents, before, before, entry.id, starts));
  return stored.ok ? ok([...stored.value, { type: 'topic', topic }]) : stored;
}

function formerDefaults(
  { defaults: altered }: Catalog,
  { scope, changed = {} }: DefaultsRecord,
  { settings: set }: TopicDefaults,
) {
  const names = RETENTION_SETTINGS.filter((name) => name in changed);
  const settings = Object.fromEntries(names.map((name) => [name, altered[scope][name] ?? null]));
  const inForce = effectiveDefaults(set, altered);
  return {
    change: { scope, settings },
    before: Object.fromEntries(names.map((name) => [name, inForce[name] ?? null])),
  };
}
