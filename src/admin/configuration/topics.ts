/** The `topics` section: partitions, settings, modes and schema bindings. */

import type { QueueDescription } from '../../client/index.ts';
import { AUTH_NAMESPACE, documentKeys } from '../../core/access/policy.ts';
import { TOPIC_MODES, type TopicMode } from '../../model/access/access.ts';
import { mapSameExchange, mapsExchange } from '../../model/amqp/mapping.ts';
import { appNameOf } from '../../model/budgets/app.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';
import { topicDefaultOf } from '../../model/metadata/live-settings.ts';
import type { SchemaBinding } from '../../model/metadata/schemas.ts';
import { prefixesOverlap } from '../../model/mqtt/mapping.ts';
import { lossIn } from '../../model/operations/impact.ts';
import { protectedTopic } from '../../model/operations/protection.ts';
import { resultsTopicOf } from '../../model/queues/job.ts';
import { JOB_TOPIC_SETTINGS } from '../../model/queues/job-topic.ts';
import {
  isInternal,
  type OwnSettings,
  TOPIC_DEFAULTS,
  type Topic,
  type TopicSettings,
} from '../../model/topics/topic.ts';
import { namesOf, picked } from '../../model/topics/topic-defaults.ts';
import { topicLosses } from '../../model/topics/topic-losses.ts';
import { readTopicSetting } from '../../model/topics/topic-setting-text.ts';
import { showQuantity } from '../../model/units.ts';
import { bind } from '../../schemas/changes.ts';
import { documentWrite } from '../../schemas/registry.ts';
import { TOPIC_PARTITIONS_DEFAULT } from '../../settings/settings.ts';
import { mapConcurrently, nullIfRefused } from '../broker.ts';
import { resourceOf } from '../schemas/visibility.ts';
import type { Entry } from './entry.ts';
import { holdsDeadLetters, implicitTopics, isBrokers, untouchedTopics } from './implicit-topics.ts';
import { impactOf, lossOf, storedIn, unfinished } from './losses.ts';
import {
  type Cluster,
  compact,
  differences,
  isExported,
  type Plan,
  type Section,
  sortedBy,
  sortedFields,
} from './plan.ts';
import { record } from './schemas.ts';

type Settings = Partial<TopicSettings>;

const BINDING_DEFAULTS = { match: 'any', encoding: 'auto', onFailure: 'reject' } as const;

/** Sizes and times get their units. */
export function written(settings: object): Record<string, unknown> {
  const entries = Object.entries(sortedFields(settings)).map(([name, value]) => {
    const text = showQuantity(name, value);
    return [name, text === String(value) ? value : text];
  });
  return Object.fromEntries(entries);
}

interface Present {
  readonly topic: Topic;
  /** The settings that it would not get from the defaults. */
  readonly own: Settings;
  /** Also those that it has from this node's settings file, which another cluster may lack. */
  readonly exported: Settings;
  readonly mode: TopicMode;
  /** The settings that it has because a job queue consumes it. */
  readonly forJobs: OwnSettings;
  /** Those of them that it would get again without being in the file. */
  readonly implied: OwnSettings;
  /** Its partition count is the default, both here and without any settings. */
  readonly hasDefaultCount: boolean;
}

async function present(cluster: Cluster, queues: readonly QueueDescription[]): Promise<Map<string, Present>> {
  const { broker } = cluster.api;
  const [{ topics }, { settings }, documents] = await Promise.all([
    broker.call({ call: 'topics' }),
    broker.call({ call: 'settings' }),
    broker.readDocuments(AUTH_NAMESPACE),
  ]);
  const defaults = new Map(settings.map(({ key, json }) => [topicDefaultOf(key), JSON.parse(json)]));
  defaults.set('engine', 'local');
  const fromFile = new Set(settings.flatMap(({ key, from }) => (from === 'node' ? topicDefaultOf(key) : [])));
  const modes = new Map(documents.map(({ key, json }) => [key, json]));
  const ofJobs = new Set(queues.flatMap((queue) => (queue.settings.jobs ? queue.topics : [])));
  const defaultCount = Number(settings.find(({ key }) => key === 'topics.partitions')?.json);
  const all = topics
    .filter(({ name }) => !isInternal(name) && isExported(cluster, name))
    .map((topic): [string, Present] => {
      const names = namesOf(topic.settings).filter(
        (name) => topic.own?.includes(name) || topic.settings[name] !== defaults.get(name),
      );
      const unusual = namesOf(topic.settings).filter(
        (name) => fromFile.has(name) && topic.settings[name] !== TOPIC_DEFAULTS[name],
      );
      const exported = picked(topic.settings, [...names, ...unusual]);
      const mode = JSON.parse(modes.get(documentKeys.topic(topic.name)) ?? '"read-write"');
      const forJobs = namesOf(JOB_TOPIC_SETTINGS).filter(
        (name) => ofJobs.has(topic.name) && topic.settings[name] === (JOB_TOPIC_SETTINGS as Settings)[name],
      );
      // A job queue refuses a compacted topic, so the file must override such a default.
      const implied = forJobs.filter((name) => name !== 'cleanup' || defaults.get(name) === 'delete');
      const hasDefaultCount = topic.partitions.length === defaultCount && defaultCount === TOPIC_PARTITIONS_DEFAULT;
      return [
        topic.name,
        { topic, own: picked(topic.settings, names), exported, mode, forJobs, implied, hasDefaultCount },
      ];
    });
  return new Map(sortedBy(all, ([name]) => name));
}

const queuesOf = async ({ session }: Cluster): Promise<QueueDescription[]> => (await session.admin()).queues.list();

function settingsOf(entry: Entry): Settings {
  const settings = new Map<string, unknown>();
  for (const [name, value] of entry.entries()) {
    const read = readTopicSetting(name, value.scalar());
    if (!read.ok) value.refuse(read.fault.message);
    else if (settings.has(read.value[0])) value.refuse(`sets ${read.value[0]} a second time`);
    else settings.set(...read.value);
  }
  return Object.fromEntries(settings);
}

/** The catalog checks each topic only against those that exist. */
function checkMappings(entry: Entry, name: string, settings: TopicSettings, mapped: Map<string, TopicSettings>): void {
  if (!settings.mqttPrefix && !mapsExchange(settings)) return;
  for (const [other, theirs] of mapped) {
    if (settings.mqttPrefix && prefixesOverlap(settings.mqttPrefix, theirs.mqttPrefix ?? ''))
      entry.refuse(`mqttPrefix overlaps that of ${other}`);
    if (mapsExchange(settings) && mapSameExchange(settings, theirs))
      entry.refuse(`amqpExchange is also mapped to ${other}`);
  }
  mapped.set(name, settings);
}

/** The section `apps` checks the partitions of its apps, against the limits that they will have. */
const limitCheck = ({ apps }: Plan, topic: string) =>
  apps.listed.has(appNameOf(topic)) ? { ignoresAppLimit: true } : {};

async function planCreation(item: Entry, plan: Plan, name: string, partitions: number | undefined, settings: Settings) {
  const request = { call: 'createTopic', name, settings, ...(partitions !== undefined && { partitions }) } as const;
  // A client cannot ask for a validation of this call, so the node does that in the caller's name.
  const caller = plan.app === undefined ? {} : { principal: plan.session.principal };
  const validation = { ...request, ...limitCheck(plan, name), ...caller, validateOnly: true };
  const { topic } = await item.check(() => plan.api.broker.call(validation));
  const details = differences(undefined, { ...compact({ partitions }), ...written(settings) });
  plan.add('create', 'topic', name, details, () => plan.session.call(request));
  return topic;
}

async function planChange(
  item: Entry,
  plan: Plan,
  { topic, own, exported, forJobs }: Present,
  count: number | undefined,
  wanted: Settings,
) {
  const { name } = topic;
  const had = topic.partitions.length;
  const isManaged = isBrokers(topic, plan);
  const partitions = count === undefined || (isManaged && count < had) ? had : count;
  // A mapping implies keepUnconsumed, the engine is fixed, and the protection changes only by name.
  const isMapped = wanted.mqttPrefix || wanted.amqpExchange;
  const kept: OwnSettings = ['engine', 'protected', ...(isMapped ? (['keepUnconsumed'] as const) : [])];
  const isReset = (setting: keyof Settings): boolean =>
    !(setting in wanted) && ![...kept, ...forJobs].includes(setting);
  const byDefault = plan.prunesAt(name) && !isManaged ? namesOf(own).filter(isReset) : [];
  const before = { ...exported, engine: topic.settings.engine };
  const details = differences(
    { partitions: had, ...written(before) },
    { partitions, ...written({ ...picked({}, byDefault), ...wanted }) },
  );
  if (details.length === 0) return topic;
  const request = { call: 'alterTopic', name, partitions, settings: wanted, byDefault } as const;
  const altered = await item.check(() => plan.validate({ ...request, ...limitCheck(plan, name) }));
  plan.add('change', 'topic', name, details, () => plan.session.call(request));
  const losses = topicLosses(topic.settings, altered.topic.settings);
  const asked = topicLosses(topic.settings, { ...topic.settings, ...wanted });
  if (losses.length > 0) {
    // The partition count may exceed a limit of the app that the plan has yet to raise.
    const impact = await impactOf(plan, { call: 'alterTopic', name, settings: wanted, byDefault });
    plan.destroys({ ...lossOf(losses, await storedIn(plan, name), asked), impact });
  }
  return altered.topic;
}

function planMode(entry: Entry, plan: Plan, name: string, before: TopicMode = 'read-write'): void {
  if (plan.app !== undefined && entry.given) entry.refuse('can only be set by an administrator');
  const mode = entry.choice(TOPIC_MODES, plan.prunes && plan.app === undefined ? 'read-write' : before);
  const details = differences({ mode: before }, { mode });
  plan.add('change', 'topic', name, details, () => plan.session.call({ call: 'topicAccess', name, mode }), true);
}

async function planBinding(entry: Entry, plan: Plan, name: string): Promise<void> {
  const { api, session, registry } = plan;
  if (!entry.given) return;
  const fields = entry.fields('value', 'key', 'match', 'encoding', 'onFailure');
  const binding: SchemaBinding = {
    value: fields.value.texts(),
    key: fields.key.texts(),
    match: fields.match.choice(['any', 'all'], BINDING_DEFAULTS.match),
    encoding: fields.encoding.choice(['auto', 'confluent', 'plain'], BINDING_DEFAULTS.encoding),
    onFailure: fields.onFailure.choice(['reject', 'ignore'], BINDING_DEFAULTS.onFailure),
  };
  const counts = [binding.value.length, binding.key.length];
  if (Math.max(...counts) === 0 || Math.max(...counts) > 16) entry.refuse('value or key must name 1 to 16 subjects');
  // A binding restricts who may change and delete the subject, so it needs the same right as those.
  for (const subject of [...binding.value, ...binding.key])
    if (!registry.topicsBoundTo(subject).includes(name))
      await entry.check(() => session.require('alterConfigs', resourceOf(subject)));
  const before = registry.get('topic', name);
  record(registry, (await entry.check(() => bind(registry, name, binding))).writes);
  const details = before ? differences(before, binding) : differences(undefined, compact(binding, BINDING_DEFAULTS));
  plan.add(before ? 'change' : 'create', 'schema binding', name, details, async () => {
    await api.schemas.change(session.principal, (workspace) => bind(workspace.registry, name, binding));
    session.audit('bindSchema', 'topic', name);
  });
}

function planUnbinding(plan: Plan, name: string): void {
  if (plan.registry.get('topic', name) === undefined) return;
  const writes = [documentWrite('topic', name, null)];
  record(plan.registry, writes);
  plan.add('delete', 'schema binding', name, [], async () => {
    await plan.api.schemas.change(plan.session.principal, () => ({ result: null, writes, isRemoval: true }));
    plan.session.audit('unbindSchema', 'topic', name);
  });
}

async function planDeletions(plan: Plan, names: readonly string[]): Promise<void> {
  if (names.length === 0) return;
  const scheduled = await (await plan.session.admin()).scheduled.count().catch(nullIfRefused);
  const pruned = await mapConcurrently(names, async (name) => {
    const stored = await storedIn(plan, name);
    if (stored !== 0 && (await holdsDeadLetters(plan, name))) return [];
    return [{ name, stored, impact: await impactOf(plan, { call: 'deleteTopic', name }) }];
  });
  for (const { name, stored, impact } of pruned.flat()) {
    planUnbinding(plan, name);
    plan.add('delete', 'topic', name, ['with all its messages'], () =>
      plan.session.call({ call: 'deleteTopic', name }),
    );
    const delayed = scheduled?.reduce((sum, { topic, messages }) => sum + (topic === name ? messages : 0), 0);
    const held = stored === null || delayed === undefined ? null : stored + delayed;
    // In a topic that has no consumer, no message is finished, unless it is the result of a job.
    const isResults = name.endsWith(resultsTopicOf('')) && plan.storedTopics.get(name)?.settings.keyIndex;
    const isFinished =
      delayed === 0 && (isResults || impact.effects.length > 0) && lossIn({ ...impact, deleted: 0 }) === 0;
    plan.destroys({
      ...lossOf(['its messages, also the delayed ones'], held),
      ...unfinished(isFinished ? 0 : held),
      impact,
    });
  }
}

export const topics: Section = {
  async read(cluster) {
    const registry = await cluster.api.schemas.read();
    const queues = await queuesOf(cluster);
    const all = await present(cluster, queues);
    const isUntouched = await untouchedTopics(cluster, queues);
    return [...all].flatMap(([name, { topic, own, exported, mode, implied, hasDefaultCount }]) => {
      const binding = registry.get('topic', name);
      const extras = compact(
        {
          mode: cluster.app === undefined ? mode : undefined,
          schema: binding && sortedFields(compact(binding, BINDING_DEFAULTS)),
        },
        { mode: 'read-write' },
      );
      if (Object.keys(extras).length === 0 && isUntouched(topic, own)) return [];
      const settings = picked(
        exported,
        namesOf(exported).filter((setting) => !implied.includes(setting)),
      );
      const partitions = hasDefaultCount && !isBrokers(topic, cluster) ? undefined : topic.partitions.length;
      return { ...compact({ name, partitions, settings: written(settings) }), ...extras };
    });
  },

  async plan(entry, plan) {
    const existing = await present(plan, plan.prunes ? await queuesOf(plan) : []);
    const mapped = new Map<string, TopicSettings>();
    const unbound: string[] = [];
    const listed = await plan.each(entry, async (item, claim) => {
      const fields = item.fields('name', 'partitions', 'settings', 'mode', 'schema');
      const name = fields.name.text();
      claim(name);
      await plan.requireOwn(fields.name, name);
      plan.topics.add(name);
      const partitions = fields.partitions.given ? fields.partitions.integer(1, PARTITIONS_PER_TOPIC_MAX) : undefined;
      const settings = settingsOf(fields.settings);
      const before = existing.get(name);
      const after = await (before
        ? planChange(item, plan, before, partitions, settings)
        : planCreation(item, plan, name, partitions, settings));
      plan.listedTopics.set(name, after);
      checkMappings(fields.settings, name, after.settings, mapped);
      planMode(fields.mode, plan, name, before?.mode);
      await planBinding(fields.schema, plan, name);
      if (!fields.schema.given && plan.covers(name)) unbound.push(name);
    });
    const unlisted = [...existing.values()].flatMap(({ topic }) =>
      plan.prunesAt(topic.name) && !listed.has(topic.name) ? topic : [],
    );
    const unused = (): string[] => {
      const isImplicit = implicitTopics(plan);
      return unlisted.flatMap((topic) => (isImplicit(topic) ? [] : topic.name));
    };
    for (const name of unused()) plan.topics.delete(name);
    plan.onPrune(async () => {
      const guarded = unused().find((name) => existing.get(name)?.topic.settings.protected);
      if (guarded !== undefined) entry.refuse(protectedTopic(guarded, 'it cannot be pruned').message);
      for (const name of unbound) planUnbinding(plan, name);
      await planDeletions(plan, unused());
    });
  },
};
