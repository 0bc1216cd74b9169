/** Decides the undo of a shortened retention. */
import { failed, ok, type Result } from '../../model/faults.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { afterUndo, restorable, shorteningsOf } from '../../model/operations/shortened-retention.ts';
import { undoEntry } from '../../model/operations/undo.ts';
import { effectiveDefaults, namesOf } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import { decideDefaults, type TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';
import type { DefaultsRecord } from './shortened-topics.ts';
import { giveUp } from './undo.ts';

/** The entry goes last, so that no partition deletes by the short retention in between. */
export function decideRetentionUndo(catalog: Catalog, id: string, defaults: TopicDefaults): Result<CatalogRecord[]> {
  const { documents } = catalog.shared;
  const entry = undoEntry(documents, id);
  if (entry?.kind !== 'retention') return failed('UNKNOWN_UNDO', `${id} is no longer kept`);
  if (entry.topic !== undefined && catalog.topicById(entry.topic) === undefined) {
    const deletion = catalog.storedTopic(entry.topic)?.kept;
    const way = deletion === undefined ? ', and is not kept' : `; first run "callboard undo apply ${deletion}"`;
    return failed('INVALID_REQUEST', `topic ${entry.subject} was deleted${way}`);
  }
  const topics = [...catalog.topics()].filter(({ shortened }) => shortened?.some(({ undo }) => undo === id));
  for (const topic of topics) {
    const latest = shorteningsOf(documents, topic).at(-1)?.undo;
    if (isReadOnly(topic.mirror))
      return failed(
        'INVALID_REQUEST',
        `topic ${topic.name} follows the mirror ${topic.mirror.name}; undo the change at its source, or promote the topic`,
      );
    if (latest !== id)
      return failed(
        'INVALID_REQUEST',
        `topic ${topic.name} was emptied or its retention was shortened again; first run "callboard undo apply ${latest}"`,
      );
  }
  const inForce = effectiveDefaults(defaults.settings, catalog.defaults);
  if (entry.defaults === undefined)
    return ok([
      ...topics.map((topic) => ({ type: 'topic', topic: afterUndo(topic, id, inForce) }) as const),
      ...giveUp(catalog, [id]),
    ]);
  const { change, before } = entry.defaults;
  const names = namesOf(restorable(inForce, before));
  const settings = Object.fromEntries(names.map((name) => [name, change.settings[name]]));
  const record = decideDefaults(catalog, { ...change, settings }, defaults);
  return record.ok ? ok([{ ...(record.value as DefaultsRecord), undone: id }, ...giveUp(catalog, [id])]) : record;
}
