/** Fits a backup's topic to this cluster, and decides how a running cluster takes a single one. */

import type { RestoredTopic } from '../../model/backup.ts';
import { componentsOf, stopCommandOf, titleOf } from '../../model/components.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { FEATURES, FORMATS_DOCUMENTS, isInUse, markerOf } from '../../model/features.ts';
import { nextVersion } from '../../model/mapping-starts.ts';
import { isRestoreLink, restoreLink } from '../../model/mirror/link.ts';
import { checkName, mayExpire, type Topic, type TopicSettings, usesRemoteStore } from '../../model/topic.ts';
import { effectiveDefaults, namesOf, picked } from '../../model/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import { decideChange, type TopicDefaults } from './decide.ts';
import type { CatalogRecord } from './record.ts';
import { isTopic } from './restore-checks.ts';

/** The entry of `configText` by which a repeated restore recognizes its topic. */
const RESTORED_FROM = 'callboard.restored-from';

export interface TopicStep {
  readonly action: 'beginTopic' | 'finishTopic';
  readonly id: string;
  /** The topic's record in the backup, with its new name. */
  readonly records: readonly unknown[];
}

interface Decision {
  readonly records: readonly CatalogRecord[];
  readonly notes: readonly string[];
  readonly into?: RestoredTopic;
}

export function fitReplicas<T extends Partial<TopicSettings>>(
  catalog: Catalog,
  what: string,
  settings: T,
  notes: string[],
): T {
  const nodes = Math.max(1, catalog.shared.cluster.members.filter(({ state }) => state !== 'removing').length);
  if ((settings.replicas ?? 0) <= nodes) return settings;
  notes.push(`${what}: one replica per node, up to three, because ${settings.replicas} need more nodes`);
  return { ...settings, replicas: 0 };
}

export function fitTopic(catalog: Catalog, defaults: TopicDefaults, topic: Topic, notes: string[]): TopicSettings {
  const settings = fitReplicas(catalog, `topic ${topic.name}`, topic.settings, notes);
  if (!usesRemoteStore(settings) || defaults.hasRemoteStore) return settings;
  notes.push(`topic ${topic.name}: kept on local disk only, because the nodes have no remote.url`);
  return { ...settings, engine: 'local', tiered: false, archive: false };
}

/** A single topic comes without its queues and groups, and a mapping would deliver all its old records again. */
function withoutConsumers(name: string, all: TopicSettings, notes: string[]): TopicSettings {
  const { mqttPrefix, amqpExchange, amqpVhost: _, ...settings } = all;
  if (mqttPrefix || amqpExchange) notes.push(`topic ${name}: restored without its mapping to MQTT or AMQP`);
  if (!settings.keepUnconsumed || !mayExpire(settings)) return settings;
  notes.push(`topic ${name}: its retention is off, because no consumer holds its backlog yet`);
  return { ...settings, retentionMs: -1, retentionBytes: -1 };
}

export function decideTopicRestore(
  catalog: Catalog,
  step: TopicStep,
  defaults: TopicDefaults,
  now: number,
): Result<Decision> {
  const source: Topic = Object(step.records[0]).topic;
  const named = checkName('topic', source?.name);
  if (!named.ok) return named;
  if (step.records.length !== 1 || !isTopic(source))
    return failed('INVALID_REQUEST', 'the raw bytes must be the record of one topic');
  const { name, grownAt } = source;
  const origin = `${step.id}/${source.id}`;
  const notes: string[] = [];
  const all = withoutConsumers(name, fitTopic(catalog, defaults, source, notes), notes);
  const logsOf = ({ id, partitions }: Topic): RestoredTopic => ({ id, partitions });
  const before = catalog.topic(name);
  if (before?.configText?.[RESTORED_FROM] === origin) {
    const { mirror: link, ...opened } = before;
    if (!isRestoreLink(link))
      return ok({
        records: [],
        notes: [`topic ${name}: left as it is, because it was restored from this backup before`],
      });
    if (step.action === 'beginTopic') return ok({ records: [], notes, into: logsOf(before) });
    return ok({ records: [{ type: 'topic', topic: nextVersion(before, opened) }], notes: [] });
  }
  if (step.action === 'finishTopic') return failed('INVALID_REQUEST', `topic ${name} was deleted during its restore`);
  const owner = componentsOf(catalog.shared.documents).ownerOfState(name);
  if (owner?.isEnabled)
    return failed(
      'INVALID_REQUEST',
      `topic ${name} is the state of ${titleOf(owner)}, which is running; stop it with "${stopCommandOf(owner)}", or give another name, as with --as 'restored.*'`,
    );
  if (before !== undefined)
    return failed('INVALID_REQUEST', `topic ${name} exists; delete it first, or give another name with --as`);
  if (defaults.presets?.has(name))
    return failed('INVALID_REQUEST', `topic ${name} belongs to MQTT or AMQP; give another name with --as`);

  const inherited = effectiveDefaults(defaults.settings, catalog.defaults);
  const settings = picked(
    all,
    namesOf(all).filter((key) => source.own?.includes(key) || all[key] !== inherited[key]),
  );
  const change = { name, partitions: source.partitions.length, settings, configText: { [RESTORED_FROM]: origin } };
  const created = decideChange(catalog, { type: 'create', onDemand: false, ...change }, defaults, now);
  if (!created.ok) return created;
  const { documents } = catalog.shared;
  const marker = documents.decide(FORMATS_DOCUMENTS, [markerOf('mirrors')]);
  if (!marker.ok) return marker;
  const topic = { ...created.value.topic, mirror: restoreLink(step.id), ...(grownAt && { grownAt }) };
  const markers = isInUse(documents, FEATURES.mirrors) ? [] : [marker.value];
  return ok({ records: [...markers, { type: 'topic', topic }], notes, into: logsOf(topic) });
}
