/** Reads the source's topic configs, committed offsets and ACL rules, and translates them. */
import { chunks } from '../../../src/base/collections.ts';
import type { SourceRule } from '../../../src/core/access/mirrored-rules.ts';
import type { TopicId } from '../../../src/model/ids.ts';
import { LINK_CONFIG } from '../../../src/model/mirror/link.ts';
import type { TopicFacts } from '../../../src/model/mirror/state.ts';
import type { ConfigTextChange, TopicSettings } from '../../../src/model/topics/topic.ts';
import { TOPIC_SETTINGS } from '../../../src/model/topics/topic.ts';
import { ruleOf } from '../../../src/protocols/kafka/acls.ts';
import { resourceTypes } from '../../../src/protocols/kafka/broker-constants.ts';
import { describeAcls } from '../../../src/protocols/kafka/calls/describe-acls.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { listGroups } from '../../../src/protocols/kafka/calls/list-groups.ts';
import { listTransactions } from '../../../src/protocols/kafka/calls/list-transactions.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { configSources, settingsOf, shown, topicConfigs } from '../../../src/protocols/kafka/config/configs.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { checkGroup } from '../../../src/protocols/kafka/group-names.ts';
import { TopicIds } from '../../../src/protocols/kafka/topic-ids.ts';
import type { Task } from '../../messaging/task.ts';
import { sourceError } from '../host.ts';
import { topicFacts } from './callboard.ts';
import { errorName, type Received } from './connection.ts';
import type { Source } from './source.ts';

export interface SourceSettings {
  readonly settings: Partial<TopicSettings>;
  readonly configText: ConfigTextChange;
  /** The topic's own configs that do not take effect here as they do at the source. */
  readonly notes: readonly string[];
  /** The value of `callboard.mirror`, if the source's topic is or was a mirror's copy. */
  readonly link: string | null;
  /** The settings that some of the notes are about. A copy may have them anyway. */
  readonly noted: ReadonlyMap<string, Partial<TopicSettings>>;
  readonly isCallboard: boolean;
  /** Absent unless all nodes of the source can show them. */
  readonly facts?: TopicFacts;
}

export interface SourceOffset {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly metadata: string;
}

const CONFIGS_PER_REQUEST = 200;
const ALL_CONFIGS = { resourceType: resourceTypes.topic, configurationKeys: null };
const ANY = 1;

/** The id under which Kafka clients, and so the mirrors of other clusters, know a local topic. */
export const kafkaIdOf = (cluster: string, topic: TopicId): string => new TopicIds(cluster).uuidOf(topic);

/** A topic that cannot be described gets the name of the error. */
export function* sourceSettings(source: Source, names: readonly string[]): Task<Map<string, SourceSettings | string>> {
  const found = new Map<string, SourceSettings | string>();
  for (const some of chunks(names, CONFIGS_PER_REQUEST)) {
    const resources = some.map((resourceName) => ({ ...ALL_CONFIGS, resourceName }));
    const connection = yield* source.connection();
    const { results } = yield* connection.call(describeConfigs, { resources, includeSynonyms: false });
    const all = yield* topicFacts(source, some);
    const byName = new Map(all?.map((facts) => [facts.name, facts]));
    for (const { resourceName, errorCode, configs } of results) {
      const facts = byName.get(resourceName);
      if (errorCode !== 0) found.set(resourceName, errorName(errorCode));
      else if (facts || all === null)
        found.set(resourceName, { ...translateConfigs(configs), ...(facts && { facts }) });
    }
  }
  return found;
}

/** Values that the topic inherits at the source are taken too, because the defaults may differ here. */
export function translateConfigs(
  configs: readonly Pick<
    Received<typeof describeConfigs>['results'][0]['configs'][0],
    'name' | 'value' | 'configSource'
  >[],
): SourceSettings {
  const settings: Partial<TopicSettings> = {};
  const configText = {};
  const notes: string[] = [];
  const noted = new Map<string, Partial<TopicSettings>>();
  for (const { name, value, configSource } of configs) {
    if (value === null) continue;
    const config = topicConfigs.get(name);
    const isMirrored = config?.setting && TOPIC_SETTINGS[config.setting].mirrored === 'always';
    const parsed = isMirrored ? settingsOf([{ name, value }]) : undefined;
    if (parsed?.ok) {
      Object.assign(settings, parsed.value.settings);
      Object.assign(configText, parsed.value.configText);
      const inForce = config?.show(settings as TopicSettings);
      const isExact = name === 'cleanup.policy' || inForce === config?.normalize(value);
      if (!isExact && configSource === configSources.topic)
        notes.push(`${name}=${shown(value)} takes effect as ${inForce}`);
    } else if (isMirrored || configSource === configSources.topic) {
      const note = `${name.slice(0, 100)}=${shown(value)} is not copied`;
      const meant = config?.setting && settingsOf([{ name, value }]);
      notes.push(note);
      if (meant?.ok) noted.set(note, meant.value.settings);
    }
  }
  const isCallboard = configs.some(({ name }) => name === TOPIC_SETTINGS.engine.kafka?.name);
  return {
    settings,
    configText,
    notes,
    noted,
    isCallboard,
    link: configs.find(({ name }) => name === LINK_CONFIG)?.value ?? null,
  };
}

/** The groups that a broker coordinates. `hasOffsets` is false for those whose progress OffsetFetch does not show. */
export function* groupsAt(
  source: Source,
  broker: number,
): Task<{ name: string; hasOffsets: boolean; isShared: boolean }[]> {
  const connection = yield* source.connection(broker);
  const { errorCode, groups } = yield* connection.call(listGroups, { statesFilter: [], typesFilter: [] });
  if (errorCode !== 0) throw sourceError(`${connection.name} cannot list its groups: ${errorName(errorCode)}`);
  return groups.map(({ groupId: name, protocolType }) => ({
    name,
    isShared: protocolType === 'share',
    hasOffsets: protocolType !== 'share' && checkGroup(name) === null,
  }));
}

/** The producers with an open transaction, among those that the login may see. */
export function* ongoingProducers(source: Source): Task<Set<number>> {
  const producers = new Set<number>();
  for (const broker of source.brokers.keys()) {
    const connection = yield* source.connection(broker);
    const request = { stateFilters: ['Ongoing'], producerIdFilters: [] };
    const { transactionStates } = yield* connection.call(listTransactions, request);
    for (const { producerId } of transactionStates) producers.add(Number(producerId));
  }
  return producers;
}

/** @param requireStable fails while a transaction has pending offsets. */
export function* offsetsOf(
  source: Source,
  broker: number,
  group: string,
  requireStable: boolean,
): Task<SourceOffset[]> {
  function* ask(coordinator: number): Task<Received<typeof offsetFetch>> {
    const connection = yield* source.connection(coordinator);
    return yield* connection.call(offsetFetch, { groupId: group, topics: null, requireStable }, 2, 7);
  }
  let response = yield* ask(broker);
  if (response.errorCode === errors.NOT_COORDINATOR) {
    const found = yield* (yield* source.connection()).call(findCoordinator, { key: group }, 0, 3);
    if (found.errorCode === 0) response = yield* ask(found.nodeId);
  }
  if (response.errorCode === errors.GROUP_ID_NOT_FOUND) return [];
  const parts = response.topics.flatMap(({ name, partitions }) => partitions.map((part) => ({ ...part, name })));
  const errorCode =
    response.errorCode || parts.find((part) => part.errorCode === errors.UNSTABLE_OFFSET_COMMIT)?.errorCode;
  if (errorCode) throw sourceError(`cannot read the offsets of group ${shown(group)}: ${errorName(errorCode)}`);
  return parts.flatMap(({ name: topic, partitionIndex: partition, committedOffset, metadata, errorCode: error }) =>
    error === 0 && committedOffset >= 0
      ? { topic, partition, offset: Number(committedOffset), metadata: metadata ?? '' }
      : [],
  );
}

/** A binding on a resource or operation that does not exist here is given as the reason. */
export function* sourceRules(source: Source): Task<(SourceRule | string)[]> {
  const connection = yield* source.connection();
  const { errorCode, resources } = yield* connection.call(describeAcls, {
    ...{ resourceTypeFilter: ANY, patternTypeFilter: ANY, operation: ANY, permissionType: ANY },
    ...{ resourceNameFilter: null, principalFilter: null, hostFilter: null },
  });
  if (errorCode !== 0) throw sourceError(`${connection.name} cannot list its ACLs: ${errorName(errorCode)}`);
  return resources.flatMap(({ resourceType, resourceName, patternType: resourcePatternType, acls }) =>
    acls.map((acl) => {
      const binding = { resourceType, resourceName, resourcePatternType, ...acl };
      const rule = ruleOf(binding);
      if (rule.ok) return rule.value;
      const problem = `the ACL of ${shown(acl.principal)} on ${shown(resourceName)}: ${rule.fault.message}`;
      const ofAnyUser = ruleOf({ ...binding, principal: 'User:*' });
      return ofAnyUser.ok ? { ...ofAnyUser.value, problem } : problem;
    }),
  );
}
