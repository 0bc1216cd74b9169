/** Validates catalog requests and returns the records that implement them, without changing state. */

import { unreachable } from '../../base/assert.ts';
import { quoteShort } from '../../base/text.ts';
import type { Allowance, Principal } from '../../model/access/access.ts';
import { mapSameExchange, mapsExchange } from '../../model/amqp/mapping.ts';
import { QUOTAS_MAX, type Quota, type QuotaChange } from '../../model/budgets/quota.ts';
import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import { id, type PartitionId, type Timestamp } from '../../model/ids.ts';
import { CLIENT_ID_CHARS_MAX, PARTITIONS_MAX, PARTITIONS_PER_TOPIC_MAX, TOPICS_MAX } from '../../model/limits.ts';
import { REMOTE_LOGS_MAX } from '../../model/metadata/documents.ts';
import { defaultVersion, topicVersion, versionConflict } from '../../model/metadata/versions.ts';
import { prefixesOverlap } from '../../model/mqtt/mapping.ts';
import { deadLetterTopicOf, definitionOf } from '../../model/queues/named-queue.ts';
import { checkErasure } from '../../model/topics/erasure.ts';
import { nextVersion, type TopicEnds } from '../../model/topics/mapping-starts.ts';
import { isOrdered } from '../../model/topics/ordered-topics.ts';
import {
  type ConfigTextChange,
  checkConflicts,
  checkName,
  checkTopicSettings,
  isInternal,
  isTiered,
  type OwnSettings,
  remoteLogsOf,
  type Topic,
  type TopicSettings,
  usesRemoteStore,
} from '../../model/topics/topic.ts';
import {
  changedDefaults,
  type DefaultsChange,
  differences,
  effectiveDefaults,
  namesOf,
  picked,
  withDiscardMark,
} from '../../model/topics/topic-defaults.ts';
import type { Catalog } from './catalog.ts';
import { giveUpDerived, isKeepable, type Keeping, keepTopic, markDerived } from './kept-topics.ts';
import { checkGrowth } from './owned-topics.ts';
import type { CatalogRecord } from './record.ts';
import { withShortenedDefaults } from './shortened-topics.ts';

/** Defaults for new topics, from the node's configuration. */
export interface TopicDefaults {
  readonly partitions: number;
  readonly settings: TopicSettings;
  readonly hasRemoteStore?: boolean;
  /** The setting `undo.keepMs`. */
  readonly undoKeepMs?: number;
  /** The topics of the queue protocols. They get one partition and these settings, whichever client creates them. */
  readonly presets?: ReadonlyMap<string, Partial<TopicSettings>>;
}

interface WantedTopic {
  readonly name: string;
  readonly partitions?: number;
  readonly settings: Partial<TopicSettings>;
  readonly configText?: ConfigTextChange;
  readonly allowance?: Allowance | undefined;
  readonly mappedBy?: Principal | undefined;
}

export type CatalogChange =
  /** With `onDemand` (auto-creation), an existing topic is returned instead of TOPIC_EXISTS. */
  | (WantedTopic & {
      readonly type: 'create';
      readonly onDemand: boolean;
      /** The broker creates it for itself, so it may have a reserved name. */
      readonly isOwn?: boolean;
    })
  | (WantedTopic & {
      readonly type: 'alter';
      readonly ends?: TopicEnds;
      /** Settings to reset to their defaults. */
      readonly byDefault?: OwnSettings;
      /** The plugin or connector that owns the topic makes the change. */
      readonly byOwner?: true;
      /** Keyed actors add partitions to their own topic, provided that it still has this many. */
      readonly growsFrom?: number;
      /** The sender has found that the change deletes no record of a protected topic. */
      readonly isHarmless?: boolean;
      readonly ifVersion?: string;
    })
  /** With `keep`, the topic is kept for undo if it can be. */
  | { readonly type: 'remove'; readonly name: string; readonly keep?: Keeping; readonly ifVersion?: string };

/** `topic` is the state after the change, or the last state of a deleted topic. */
export interface CatalogDecision {
  readonly records: readonly CatalogRecord[];
  readonly topic: Topic;
}

/** Producer ids reserved per log record. A restart wastes at most one block of the 2^53 ids. */
export const PRODUCER_BLOCK = 1_000;

/** Divisible by every shard count up to 16 except 11 and 13. */
const SHARD_CYCLE = 5_040;

export function decideChange(
  catalog: Catalog,
  change: CatalogChange,
  defaults: TopicDefaults,
  now: number,
): Result<CatalogDecision> {
  const current = 'ifVersion' in change && catalog.topic(change.name);
  const conflict = current && versionConflict(`topic ${change.name}`, topicVersion(current), change.ifVersion);
  if (conflict) return { ok: false, fault: conflict };
  switch (change.type) {
    case 'create':
      return create(catalog, change, defaults, now);
    case 'alter':
      return alter(catalog, change, defaults, now);
    case 'remove':
      return remove(catalog, change, defaults);
    default:
      return unreachable(change);
  }
}

/** Merges a quota change into the client's current quota. */
export function decideQuota({ quotas }: Catalog, change: QuotaChange): Result<CatalogRecord> {
  const { client } = change;
  const before = quotas.get(client);
  if (client !== null && client.length > CLIENT_ID_CHARS_MAX)
    return failed(
      'INVALID_REQUEST',
      `client id must have at most ${CLIENT_ID_CHARS_MAX} characters, got ${client.length}`,
    );
  if (before === undefined && quotas.full)
    return failed(
      'INVALID_REQUEST',
      `the limit of ${QUOTAS_MAX} quotas is reached; use a default quota to cover all clients`,
    );
  const quota: { -readonly [K in keyof Quota]: Quota[K] } = { client };
  for (const name of ['produceRate', 'fetchRate', 'requestPercentage'] as const) {
    const value = change[name] === undefined ? before?.[name] : change[name];
    if (typeof value === 'number') quota[name] = value;
  }
  return ok({ type: 'quota', quota });
}

/** Builds the record that changes the topic defaults and the topics that inherit them. */
export function decideDefaults(
  catalog: Catalog,
  change: DefaultsChange,
  { settings: set }: TopicDefaults,
): Result<CatalogRecord> {
  const { scope } = change;
  const before = catalog.defaults;
  const replaced = Object.keys(change.settings) as (keyof TopicSettings)[];
  const [name] = replaced;
  const conflict = name && versionConflict(`topics.${name}`, defaultVersion(before, name), change.ifVersion);
  if (conflict) return { ok: false, fault: conflict };
  const after = changedDefaults(before, change, set);
  if (!after.ok) return after;
  const settings = after.value;
  const changed = differences(effectiveDefaults(set, before), effectiveDefaults(set, { ...before, [scope]: settings }));
  const text = mergeConfigText(before.configText?.[scope], change.configText, replaced);
  return ok({ type: 'defaults', scope, settings, changed, ...text });
}

/**
 * Reserves a block of producer ids, derived from the clock (one block per millisecond). With a plain counter, a
 * truncated or restored log would reissue the ids of live producers, and partitions would drop their batches as
 * duplicates.
 */
export function decideProducers(catalog: Catalog, now: number): CatalogRecord {
  return { type: 'producers', next: Math.max(catalog.nextProducer, now * PRODUCER_BLOCK) + PRODUCER_BLOCK };
}

type Create = Extract<CatalogChange, { readonly type: 'create' }>;
type Remove = Extract<CatalogChange, { readonly type: 'remove' }>;
type Alter = Extract<CatalogChange, { readonly type: 'alter' }>;

function create(catalog: Catalog, change: Create, defaults: TopicDefaults, now: number): Result<CatalogDecision> {
  const name = checkName('topic', change.name);
  if (!name.ok) return name;
  if (isInternal(change.name) && !change.isOwn)
    return failed('TOPIC_INTERNAL', `topic name ${change.name} is reserved for internal use`);
  const existing = catalog.topic(change.name);
  if (existing !== undefined)
    return change.onDemand ? ok({ records: [], topic: existing }) : failed('TOPIC_EXISTS', `${change.name} exists`);
  const preset = defaults.presets?.get(change.name);
  const settings = checkTopicSettings({ ...preset, ...withImplied(change.settings) });
  if (!settings.ok) return settings;
  const count = change.partitions ?? (preset === undefined ? defaults.partitions : 1);
  const all = { ...effectiveDefaults(defaults.settings, catalog.defaults), ...settings.value };
  const error =
    checkCount(count) ??
    checkCapacity(catalog, 1, count) ??
    checkRemote(defaults, all) ??
    checkConflicts(all) ??
    checkPrefix(catalog, change) ??
    checkExchange(catalog, change.name, all);
  if (error !== null) return { ok: false, fault: error };
  const topic: Topic = {
    id: id(catalog.nextTopic),
    name: change.name,
    createdAt: id<Timestamp>(now),
    partitions: freshPartitions(catalog, count),
    settings: all,
    own: namesOf(settings.value),
    ...mergeConfigText({}, change.configText, []),
    ...(change.allowance && { createdBy: change.allowance.user }),
    ...(change.allowance && isClaim(catalog, change.name) && { claimed: true }),
    ...(change.mappedBy && { mappedBy: change.mappedBy }),
    version: 1,
  };
  return store(catalog, undefined, withShortenedDefaults(catalog, topic), change.allowance);
}

function isClaim({ shared }: Catalog, name: string): boolean {
  const suffix = deadLetterTopicOf('');
  return (
    name.endsWith(suffix) &&
    definitionOf(shared.documents, name.slice(0, -suffix.length)).settings.deadLetterTopic !== name
  );
}

/** Growth is charged to the topic's creator, or else to the user who causes it. */
function store(
  catalog: Catalog,
  before: Topic | undefined,
  changed: Topic,
  allowance: Allowance | undefined,
): Result<CatalogDecision> {
  const unsuitable = checkErasure((name) => catalog.topic(name), changed);
  if (unsuitable !== null) return { ok: false, fault: unsuitable };
  const { topics, partitions, remoteLogs } = catalog.usage;
  const count = changed.partitions.length;
  const had = before?.partitions.length ?? 0;
  const logs = remoteLogsOf(changed.settings, count);
  const hadLogs = before === undefined ? 0 : remoteLogsOf(before.settings, had);
  const user = changed.createdBy ?? (count > had || logs > hadLogs ? allowance?.user : undefined);
  const topic = withDiscardMark(user === undefined ? changed : { ...changed, createdBy: user });
  const charged = allowance && user !== undefined ? { user, share: allowance.share } : undefined;
  const counted = before?.createdBy === undefined ? 0 : 1;
  const exceeded =
    topics.check(charged, 1 - counted, { name: 'topics', size: TOPICS_MAX, used: catalog.topicCount }) ??
    partitions.check(charged, count - counted * had, {
      name: 'partitions',
      size: PARTITIONS_MAX,
      used: catalog.partitionCount,
    }) ??
    remoteLogs.check(charged, logs - counted * hadLogs, { name: 'remoteLogs', size: REMOTE_LOGS_MAX });
  if (exceeded !== null) return { ok: false, fault: exceeded };
  const erased = topic.settings.eraseWithinMs === undefined ? [] : giveUpDerived(catalog, topic.name);
  return ok({ records: [...erased, { type: 'topic', topic }], topic });
}

function checkRemote({ hasRemoteStore }: TopicDefaults, after: TopicSettings, before?: TopicSettings): Fault | null {
  if (before !== undefined && isTiered(before) && !isTiered(after))
    return fault(
      'INVALID_SETTING',
      'tiered cannot be switched off, because older records may exist only in the remote store',
    );
  if (hasRemoteStore || !usesRemoteStore(after)) return null;
  return fault(
    'INVALID_SETTING',
    'tiered, archive and engine remote need a remote store; start every node with remote.url',
  );
}

/** A mapped topic keeps the messages that queues and offline sessions still wait for, unless the change says otherwise. */
const withImplied = (settings: Partial<TopicSettings>): Partial<TopicSettings> =>
  (mapsExchange(settings) || (settings.mqttPrefix && settings.mqttPrefix[0] !== '$')) && settings.engine !== 'memory'
    ? { keepUnconsumed: true, ...settings }
    : settings;

function checkPrefix(catalog: Catalog, { name, settings: { mqttPrefix = '' } }: Create | Alter | Topic): Fault | null {
  for (const other of mqttPrefix === '' ? [] : catalog.topics())
    if (other.name !== name && prefixesOverlap(mqttPrefix, other.settings.mqttPrefix ?? ''))
      return failed(
        'INVALID_SETTING',
        `mqttPrefix ${mqttPrefix} overlaps ${other.settings.mqttPrefix}, the prefix of ${other.name}`,
      ).fault;
  return null;
}

function checkExchange(catalog: Catalog, name: string, settings: TopicSettings): Fault | null {
  for (const other of mapsExchange(settings) ? catalog.topics() : [])
    if (other.name !== name && mapSameExchange(settings, other.settings))
      return failed('INVALID_SETTING', `amqpExchange ${settings.amqpExchange} is already mapped to ${other.name}`)
        .fault;
  return null;
}

function alter(catalog: Catalog, change: Alter, defaults: TopicDefaults, now: number): Result<CatalogDecision> {
  const before = catalog.topic(change.name);
  if (before === undefined) return failed('UNKNOWN_TOPIC', `topic ${quoteShort(change.name)} does not exist`);
  const settings = checkTopicSettings(withImplied(change.settings));
  if (!settings.ok) return settings;
  const { byDefault = [] } = change;
  const inForce = effectiveDefaults(defaults.settings, catalog.defaults);
  const all = { ...before.settings, ...picked(inForce, byDefault), ...settings.value };
  // A setting without a default is reset by removing it.
  for (const name of byDefault) if (all[name] === undefined) delete all[name];
  if (all.engine !== before.settings.engine)
    return failed('INVALID_SETTING', `engine of ${change.name} is ${before.settings.engine} and cannot be changed`);
  const had = before.partitions.length;
  const count = change.partitions ?? had;
  const error =
    checkCount(count) ??
    checkCapacity(catalog, 0, count - had) ??
    checkGrowth(catalog, before, count, change.growsFrom) ??
    checkRemote(defaults, all, before.settings) ??
    checkConflicts(all) ??
    checkPrefix(catalog, change) ??
    checkExchange(catalog, change.name, all);
  if (error !== null) return { ok: false, fault: error };
  if (count < had) return failed('INVALID_SETTING', `${change.name} has ${had} partitions; their number can only grow`);
  // Older records do not list the topic's overrides. Treat each setting that differs from the default as one.
  const owned = before.own ?? namesOf(before.settings).filter((name) => before.settings[name] !== inForce[name]);
  const kept = owned.filter((name) => !byDefault.includes(name));
  // The engine is immutable, so repeating it does not create an override.
  const given = namesOf(settings.value).filter((name) => name !== 'engine' && !kept.includes(name));
  const own = [...kept, ...given];
  const { configText, ...unchanged } = before;
  const changed: Topic = {
    ...unchanged,
    ...mergeConfigText(configText, change.configText, [...byDefault, ...namesOf(settings.value)]),
    ...(change.mappedBy && { mappedBy: change.mappedBy }),
    ...(count > had && { grownAt: id<Timestamp>(now) }),
    partitions: [...before.partitions, ...freshPartitions(catalog, count - had, idsToSkip(catalog, before))],
    settings: all,
    own,
  };
  const topic = nextVersion(before, changed, change.ends);
  const isSame =
    sameTopic({ ...before, own: owned }, topic) &&
    JSON.stringify(configText) === JSON.stringify(topic.configText) &&
    change.mappedBy === undefined;
  return isSame ? ok({ records: [], topic: before }) : store(catalog, before, topic, change.allowance);
}

/** Applies a change to a topic's config text. The old text of `replaced` settings is stale and is dropped. */
function mergeConfigText(
  before: Topic['configText'],
  change: ConfigTextChange | undefined,
  replaced: OwnSettings,
): Pick<Topic, 'configText'> {
  const merged = { ...before, ...Object.fromEntries(replaced.map((name) => [name, null])), ...change };
  const entries = Object.entries(merged).filter((entry): entry is [string, string] => entry[1] !== null);
  return entries.length === 0 ? {} : { configText: Object.fromEntries(entries) };
}

function remove(catalog: Catalog, { name, keep }: Remove, defaults: TopicDefaults): Result<CatalogDecision> {
  const topic = catalog.topic(name);
  if (topic === undefined) return failed('UNKNOWN_TOPIC', `topic ${quoteShort(name)} does not exist`);
  const isKept = (defaults.undoKeepMs ?? 0) > 0 && isKeepable((one) => catalog.topic(one), topic);
  if (keep === undefined || !isKept)
    return ok({ records: [{ type: 'topicGone', id: topic.id }, ...markDerived(catalog, topic)], topic });
  const records = keepTopic(catalog, topic, keep);
  return records.ok ? ok({ records: records.value, topic }) : records;
}

/** Why a kept topic could not be created as it is, in place of the one that has its name now. */
export function checkReturn(
  catalog: Catalog,
  kept: Topic,
  newer: Topic | undefined,
  allowance?: Allowance,
): Fault | null {
  const added = kept.partitions.length - (newer?.partitions.length ?? 0);
  const stored = store(catalog, newer, kept, allowance);
  return (
    checkCapacity(catalog, newer === undefined ? 1 : 0, added) ??
    checkPrefix(catalog, kept) ??
    checkExchange(catalog, kept.name, kept.settings) ??
    (stored.ok ? null : stored.fault)
  );
}

function checkCount(count: number): Fault | null {
  if (Number.isSafeInteger(count) && count >= 1 && count <= PARTITIONS_PER_TOPIC_MAX) return null;
  return failed('INVALID_SETTING', `partitions must be a whole number from 1 to ${PARTITIONS_PER_TOPIC_MAX}`).fault;
}

function checkCapacity(catalog: Catalog, topics: number, partitions: number): Fault | null {
  if (catalog.topicCount + topics > TOPICS_MAX)
    return failed('INVALID_REQUEST', `the limit of ${TOPICS_MAX} topics is reached`).fault;
  const sum = catalog.partitionCount + partitions;
  if (sum <= PARTITIONS_MAX) return null;
  return failed('INVALID_REQUEST', `the node would have ${sum} partitions; the limit is ${PARTITIONS_MAX}`).fault;
}

function freshPartitions(catalog: Catalog, count: number, skipped = 0): PartitionId[] {
  return Array.from({ length: count }, (_, index) => id<PartitionId>(catalog.nextPartition + skipped + index));
}

/** A partition's id decides its shard, so an ordered topic continues its own cycle over the shards when it is widened. */
function idsToSkip({ nextPartition }: Catalog, { settings, partitions }: Topic): number {
  const behind = (nextPartition - (partitions.at(-1) as number) - 1) % SHARD_CYCLE;
  return isOrdered(settings) && behind > 0 ? SHARD_CYCLE - behind : 0;
}

function sameTopic(a: Topic, b: Topic): boolean {
  const own = (topic: Topic): string => [...(topic.own ?? [])].sort().join();
  const isAlike = a.partitions.length === b.partitions.length && own(a) === own(b);
  return isAlike && namesOf(differences(a.settings, b.settings)).length === 0;
}
