/**
 * Decides the steps of a topic that is restored with its consumers. It is filled under a hidden name, so that no consumer
 * starts without its position. It is then kept like a deleted topic, and gets its name as an undo would give it back.
 */

import { failed, ok, type Result } from '../../model/faults.ts';
import type { TopicId } from '../../model/ids.ts';
import { isRestoreLink, isStateTopic, restoreLink, type TopicOrigin } from '../../model/mirror/link.ts';
import { COPIED_LOGS, COPIED_LOGS_SETTINGS, firstIdsOf } from '../../model/mirror/state.ts';
import { hiddenNameOf, RESTORE_ACTION } from '../../model/operations/restored-topics.ts';
import { nextVersion } from '../../model/topics/mapping-starts.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { effectiveDefaults, namesOf, picked } from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import type { TopicDefaults } from './decide.ts';
import { keepTopic } from './kept-topics.ts';
import { mappingsClash } from './mirrors.ts';
import type { CatalogRecord } from './record.ts';
import { isCount } from './restore-checks.ts';
import { type Creation, createRestored, type Decision, logsOf, withOwnSettings } from './restore-creation.ts';

export type HiddenStep =
  | { readonly action: 'beginState'; readonly id: string }
  /** `undo` is the id of the entry under which the topic is kept. */
  | { readonly action: 'keepTopic'; readonly id: string; readonly topic: TopicId; readonly undo: string };

const ABANDONED_MS = 86_400_000;
const MAPPING = ['mqttPrefix', 'amqpExchange', 'amqpVhost'] as const;

const mappingRival = (catalog: Catalog, name: string, settings: TopicSettings): Topic | undefined =>
  [...catalog.topics()].find((other) => other.name !== name && mappingsClash(settings, other.settings));

/** Removes the hidden topics that an interrupted restore of another backup has left. */
const abandoned = (catalog: Catalog, backup: string, now: number): CatalogRecord[] =>
  [...catalog.topics()]
    .filter(({ name, mirror }) => isStateTopic(name) && isRestoreLink(mirror) && mirror?.id !== restoreLink(backup).id)
    .flatMap(({ id, createdAt }) => (createdAt + ABANDONED_MS < now ? { type: 'topicGone', id } : []));

/** @param routedTo how far the plugins' routes had got in each partition. */
export function beginHiddenTopic(
  catalog: Catalog,
  source: Topic,
  { ends, routedTo }: { readonly ends: unknown; readonly routedTo: unknown },
  creation: Creation,
  notes: string[],
): Result<Decision> {
  const { name, partitions, settings, mappedBy } = source;
  const areOffsets = (value: unknown): value is number[] =>
    Array.isArray(value) && value.length === partitions.length && value.every(isCount);
  if (!areOffsets(ends) || !areOffsets(routedTo) || !Array.isArray(source.origin?.firstIds ?? []))
    return failed('INVALID_REQUEST', 'ends and routedTo must have one offset for each partition');
  const rival = mappingRival(catalog, name, settings);
  if (rival) notes.push(`topic ${name}: restored without its mapping, which topic ${rival.name} has taken`);
  const { retentionMs, retentionBytes, archive } = settings;
  const mapping = picked(settings, rival ? [] : MAPPING.filter((key) => settings[key]));
  const withheld = { retentionMs, retentionBytes, ...(archive && { archive }), ...mapping };
  const link = { ...restoreLink(creation.backup), restores: { name, withheld, ends } };
  const hiddenName = hiddenNameOf(creation.backup, source.id);
  const before = catalog.topic(hiddenName);
  if (before !== undefined) {
    const topic = nextVersion(before, { ...before, mirror: link });
    return ok({ records: [{ type: 'topic', topic }], notes, into: logsOf(topic) });
  }
  const unmapped = picked(
    settings,
    namesOf(settings).filter((key) => !MAPPING.some((one) => one === key)),
  );
  const filled = { ...unmapped, retentionMs: -1, retentionBytes: -1, ...(archive && { archive: false }) };
  const created = createRestored(catalog, { ...source, name: hiddenName, settings: filled }, creation);
  if (!created.ok) return created;
  // Reports on jobs name a partition by its first id, and routes start after the copied records.
  const origin: TopicOrigin = {
    ...{ topic: source.id, partitions, firstIds: firstIdsOf(source), followed: [], copiedTo: routedTo },
    createdAt: source.origin?.createdAt ?? source.createdAt,
  };
  const own = (created.value.own ?? []).filter((key) => !(key in withheld) || source.own?.includes(key));
  const topic = { ...created.value, own, mirror: link, origin, ...(mappedBy && { mappedBy }) };
  const records = abandoned(catalog, creation.backup, creation.now);
  return ok({ records: [...records, { type: 'topic', topic }], notes, into: logsOf(topic) });
}

export function decideHiddenStep(
  catalog: Catalog,
  step: HiddenStep,
  defaults: TopicDefaults,
  now: number,
): Result<Decision> {
  if (step.action === 'keepTopic') return keepRestored(catalog, step, defaults, now);
  const name = hiddenNameOf(step.id, 'state');
  const before = catalog.topic(name);
  if (before !== undefined) return ok({ records: [], notes: [], into: logsOf(before) });
  const model = { name, partitions: COPIED_LOGS, settings: COPIED_LOGS_SETTINGS, own: namesOf(COPIED_LOGS_SETTINGS) };
  const created = createRestored(catalog, model, { backup: step.id, defaults, now, configText: {} });
  if (!created.ok) return created;
  const topic = created.value;
  const records = [...abandoned(catalog, step.id, now), { type: 'topic', topic } as const];
  return ok({ records, notes: [], into: logsOf(topic) });
}

function keepRestored(
  catalog: Catalog,
  step: HiddenStep & { readonly action: 'keepTopic' },
  defaults: TopicDefaults,
  now: number,
): Result<Decision> {
  const hidden = catalog.topicById(step.topic);
  if (hidden?.mirror?.restores === undefined) return ok({ records: [], notes: [] });
  const { mirror: _, ...opened } = hidden;
  const { name, withheld, ends } = hidden.mirror.restores;
  const wanted = { ...hidden.settings, ...withheld };
  const isTaken = mappingRival(catalog, name, wanted) !== undefined;
  const inherited = effectiveDefaults(defaults.settings, catalog.defaults);
  const keys = namesOf(withheld).filter((key) => !isTaken || !MAPPING.some((one) => one === key));
  const own = picked(
    wanted,
    keys.filter((key) => wanted[key] !== inherited[key]),
  );
  const named = withOwnSettings({ ...opened, name, settings: { ...hidden.settings, ...picked(wanted, keys) } }, own);
  // The mappings start after the restored records, most of which their consumers have had.
  const topic = nextVersion(hidden, named, { topic: hidden.id, offsets: ends });
  const messages = ends.reduce((sum, end) => sum + end, 0);
  const entry = {
    id: step.undo,
    at: Math.floor(now),
    messages,
    bytes: 0,
    action: RESTORE_ACTION,
    isApplying: true,
  } as const;
  const records = keepTopic(catalog, topic, entry);
  return records.ok ? ok({ records: records.value, notes: [] }) : records;
}
