/** Fits a backup's topic to this cluster, and decides how a running cluster takes a single one. */

import { componentsOf, stopCommandOf, titleOf } from '../../model/components/components.ts';
import { STORE_SOURCE } from '../../model/components/plugins.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import { isRestoreLink } from '../../model/mirror/link.ts';
import { RETAINED_TOPIC_MARK } from '../../model/mqtt/mapping.ts';
import {
  existsText,
  groupOfState,
  mergeRefusal,
  RESTORED_FROM,
  restoredBefore,
  restoredFromText,
} from '../../model/operations/restored-topics.ts';
import { nextVersion } from '../../model/topics/mapping-starts.ts';
import {
  checkName,
  isInternal,
  mayExpire,
  type Topic,
  type TopicSettings,
  usesRemoteStore,
} from '../../model/topics/topic.ts';
import type { Catalog } from './catalog.ts';
import type { TopicDefaults } from './decide.ts';
import { isTopic } from './restore-checks.ts';
import { createRestored, type Decision, logsOf, withOwnSettings } from './restore-creation.ts';
import { beginHiddenTopic } from './restore-hidden.ts';

export interface TopicStep {
  readonly action: 'beginTopic' | 'finishTopic';
  readonly id: string;
  /** The topic's record in the backup, with its new name. It has `ends` if the consumers are restored too. */
  readonly records: readonly unknown[];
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

/** Without its queues and groups, nothing holds a topic's backlog, and a mapping would deliver all its old records again. */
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
  const {
    topic: source,
    ends,
    routedTo,
  }: { topic: Topic; ends?: unknown; routedTo?: unknown } = Object(step.records[0]);
  const named = checkName('topic', source?.name);
  if (!named.ok) return named;
  if (step.records.length !== 1 || !isTopic(source))
    return failed('INVALID_REQUEST', 'the raw bytes must be the record of one topic');
  const { name } = source;
  const notes: string[] = [];
  const fitted = fitTopic(catalog, defaults, source, notes);
  const newTopic = { backup: step.id, defaults, now, configText: configTextOf(source, step.id, ends !== undefined) };
  const before = catalog.topic(name);
  if (ends !== undefined) {
    // A component's present state is deleted only after the restored one has been copied.
    const merged = before && groupOfState(name) === undefined ? mergeRefusal(before, source) : null;
    // The index of retained messages is not restored, and would not know the records.
    const mayBePreset = source.settings.mqttPrefix !== RETAINED_TOPIC_MARK;
    const refusal = checkRestorable(catalog, name, mayBePreset ? {} : defaults) ?? merged;
    if (refusal !== null) return { ok: false, fault: refusal };
    return beginHiddenTopic(catalog, { ...source, settings: fitted }, { ends, routedTo }, newTopic, notes);
  }
  const settings = withoutConsumers(name, fitted, notes);
  if (before?.configText?.[RESTORED_FROM] === restoredFromText(step.id, source.id)) {
    const { mirror: link, ...opened } = before;
    if (!isRestoreLink(link)) return ok({ records: [], notes: [restoredBefore(name)] });
    if (step.action === 'beginTopic') return ok({ records: [], notes, into: logsOf(before) });
    // An interrupted restore may be repeated with `--no-retention`.
    const unlimited = settings.retentionMs === -1 && source.own?.includes('retentionMs');
    const finished = unlimited ? withOwnSettings(opened, { retentionMs: -1 }) : opened;
    return ok({ records: [{ type: 'topic', topic: nextVersion(before, finished) }], notes: [] });
  }
  if (step.action === 'finishTopic') return failed('INVALID_REQUEST', `topic ${name} was deleted during its restore`);
  const refusal = checkRestorable(catalog, name, defaults);
  if (refusal !== null) return { ok: false, fault: refusal };
  if (before !== undefined) return failed('INVALID_REQUEST', existsText(name));
  const created = createRestored(catalog, { ...source, settings }, newTopic);
  if (!created.ok) return created;
  const topic = created.value;
  return ok({ records: [{ type: 'topic', topic }], notes, into: logsOf(topic) });
}

/** A component recognizes its state by the mark of the topic that it belongs to. */
function configTextOf({ id, configText }: Topic, backup: string, withConsumers: boolean): Record<string, string> {
  const storeOf = withConsumers ? configText?.[STORE_SOURCE] : undefined;
  return {
    [RESTORED_FROM]: restoredFromText(backup, id),
    ...(typeof storeOf === 'string' && { [STORE_SOURCE]: storeOf }),
  };
}

function checkRestorable(catalog: Catalog, name: string, { presets }: Pick<TopicDefaults, 'presets'>): Fault | null {
  const owner = componentsOf(catalog.shared.documents).ownerOfState(name);
  if (owner?.isEnabled)
    return fault(
      'INVALID_REQUEST',
      `topic ${name} is the state of ${titleOf(owner)}, which is running; stop it with "${stopCommandOf(owner)}", or give another name, as with --as 'restored.*'`,
    );
  if (isInternal(name)) return fault('TOPIC_INTERNAL', `topic name ${name} is reserved for internal use`);
  return presets?.has(name)
    ? fault('INVALID_REQUEST', `topic ${name} belongs to MQTT or AMQP; give another name with --as`)
    : null;
}
