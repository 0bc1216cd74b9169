/** DescribeConfigs, for topics, groups and the broker. */

import type { Result } from '../../../model/faults.ts';
import { LINK_CONFIG, linkText } from '../../../model/mirror/link.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { resourceTypes } from '../broker-constants.ts';
import {
  type DescribeConfigsRequest,
  type DescribeConfigsResponse,
  describeConfigs,
} from '../calls/describe-configs.ts';
import { staticBrokerConfigs } from '../config/broker-configs.ts';
import { configTypes } from '../config/config-values.ts';
import { configSources, type DescribedConfig } from '../config/configs.ts';
import {
  askDefaults,
  type Defaults,
  scopeOf,
  showAlteredForAll,
  showConfigs,
  showDefaults,
} from '../config/default-configs.ts';
import { showGroupConfigs } from '../config/group-configs.ts';
import { showLoggers, showSettings } from '../config/setting-configs.ts';
import { showShareConfigs } from '../config/share-configs.ts';
import { showThrottles } from '../config/throttle-configs.ts';
import { coordinatorErrorOf, errorOf, errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask, askEach, type HandlerSteps, zip } from '../handler-steps.ts';
import { lookUpReadable } from '../look-up.ts';
import { type Broker, type Peer, service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';

type RequestEntry = DescribeConfigsRequest['resources'][number];
type ResponseEntry = DescribeConfigsResponse['results'][number];

const RESOURCES: Readonly<Record<number, 'topic' | 'group'>> = {
  [resourceTypes.topic]: 'topic',
  [resourceTypes.group]: 'group',
};

const OF_NODE: readonly number[] = [resourceTypes.node, resourceTypes.logger];

export const serveDescribeConfigs = service(describeConfigs, function* (request, peer) {
  const ofTopics = request.resources.filter(({ resourceType }) => resourceType === resourceTypes.topic);
  const ofNode = request.resources.filter(({ resourceType }) => OF_NODE.includes(resourceType));
  const defaults = ofTopics.length + ofNode.length > 0 ? yield* askDefaults(peer.broker) : null;
  const settings = ofNode.length > 0 ? yield* ask<'settings'>({ call: 'settings' }) : null;
  const topics = defaults === null ? null : yield* describeTopics(ofTopics, defaults);
  const groups = yield* describeGroups(request.resources, peer);
  const results = request.resources.map((requested) => {
    const type = RESOURCES[requested.resourceType] ?? 'cluster';
    const denied = peer.access.authorize('describeConfigs', { type, name: requested.resourceName });
    if (denied !== null) return show(refused(errorOf(denied.code), denied.message), requested, request);
    const response =
      topics?.get(requested) ?? groups.get(requested) ?? describeOther(requested, defaults, settings, peer.broker);
    return show(response, requested, request);
  });
  return { results };
});

interface Described {
  readonly errorCode: number;
  readonly errorMessage: string | null;
  readonly configs: readonly DescribedConfig[];
}

function refused(errorCode: number, errorMessage: string): Described {
  return { errorCode, errorMessage, configs: [] };
}

function* describeTopics(
  requested: readonly RequestEntry[],
  defaults: Result<Defaults>,
): HandlerSteps<ReadonlyMap<RequestEntry, Described>> {
  const describe = (topic: Result<Topic>, name: string): Described =>
    topic.ok
      ? known(defaults, (inForce) => [...showConfigs(topic.value, inForce), ...showLink(topic.value)])
      : refused(errorOfNamed(topic.fault, name), topic.fault.message);
  const names = requested.map(({ resourceName }) => resourceName);
  const found = zip(requested, yield* lookUpReadable(names, false));
  return new Map(found.map(([one, topic]) => [one, describe(topic, one.resourceName)]));
}

/** Not a topic's own config, so that tools which copy those leave it out. */
function showLink({ mirror }: Topic): DescribedConfig[] {
  if (mirror === undefined) return [];
  const about = "The state of a mirrored topic, and the id of the source's topic.";
  const type = configTypes.string;
  return [{ name: LINK_CONFIG, value: linkText(mirror), source: configSources.byDefault, type, about, readOnly: true }];
}

function known(defaults: Result<Defaults>, show: (defaults: Defaults) => readonly DescribedConfig[]): Described {
  if (!defaults.ok) return refused(errorOf(defaults.fault.code), defaults.fault.message);
  return { errorCode: errors.NONE, errorMessage: null, configs: show(defaults.value) };
}

/** A group's configs can be described before the group exists. */
function* describeGroups(
  requested: readonly RequestEntry[],
  { broker }: Peer,
): HandlerSteps<ReadonlyMap<RequestEntry, Described>> {
  const described = new Map<RequestEntry, Described>();
  const valid = requested.filter((one) => {
    if (one.resourceType !== resourceTypes.group) return false;
    const error = checkGroup(one.resourceName);
    if (error !== null) described.set(one, refused(errors.INVALID_REQUEST, error.message));
    return error === null;
  });
  const settings = yield* askEach(valid, ({ resourceName: group }) => ({ call: 'groupSettings', group }));
  const queues = yield* askEach(valid, ({ resourceName: name }) => ({ call: 'queueDefinitions', name }));
  for (const [[one, found], [, queue]] of zip(settings, queues))
    if (!found.ok) described.set(one, refused(coordinatorErrorOf(found.fault.code), found.fault.message));
    else {
      const configs = [
        ...showGroupConfigs(found.value, broker.groupBounds),
        ...(queue.ok ? queue.value.definitions.flatMap(showShareConfigs) : []),
      ];
      described.set(one, { errorCode: errors.NONE, errorMessage: null, configs });
    }
  return described;
}

function describeOther(
  { resourceType, resourceName }: RequestEntry,
  defaults: Result<Defaults> | null,
  settings: Result<ReplyOf<'settings'>> | null,
  broker: Broker,
): Described {
  if (!OF_NODE.includes(resourceType) || defaults === null || settings === null)
    return refused(
      errors.INVALID_REQUEST,
      `resource type must be topic, group, broker or broker logger, got ${resourceType}`,
    );
  const scope = scopeOf(resourceName, broker);
  if (!scope.ok) return refused(errorOf(scope.fault.code), scope.fault.message);
  if (!settings.ok) return refused(errorOf(settings.fault.code), settings.fault.message);
  const values = settings.value.settings;
  if (resourceType === resourceTypes.logger) return known(defaults, () => showLoggers(values));
  if (scope.value === 'all')
    return known(defaults, (current) => [
      ...showAlteredForAll(current),
      ...showSettings(values.filter(({ from }) => from === 'cluster')),
      ...showThrottles(current.throttles, undefined),
    ]);
  // A node that answers for another one can report only its own settings.
  const node = Number(resourceName);
  return known(defaults, (current) => [
    ...staticBrokerConfigs({ ...broker, node }, current.inForce),
    ...showSettings(values),
    ...showDefaults(current),
    ...showThrottles(current.throttles, node),
  ]);
}

function show(
  { errorCode, errorMessage, configs }: Described,
  { resourceType, resourceName, configurationKeys }: RequestEntry,
  { includeSynonyms, includeDocumentation }: DescribeConfigsRequest,
): ResponseEntry {
  const byName = new Map(configs.map((config) => [config.name, config]));
  // Clients read the entries by position, so keep the requested order.
  const names = configurationKeys?.length ? new Set(configurationKeys) : byName.keys();
  return {
    errorCode,
    errorMessage,
    resourceType,
    resourceName,
    configs: [...names]
      .flatMap((name) => byName.get(name) ?? [])
      .map(({ name, value, source, type, about, readOnly = false, synonyms = [{ name, value, source }] }) => ({
        name,
        value,
        readOnly,
        configSource: source,
        isSensitive: false,
        synonyms: includeSynonyms ? synonyms : [],
        configType: type,
        documentation: includeDocumentation ? about : null,
      })),
  };
}
