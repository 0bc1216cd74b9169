/** CreateTopics: creates topics, or only validates the request. */

import type { Fault } from '../../../model/faults.ts';
import type { NodeId } from '../../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import { REPLICAS_MAX } from '../../../model/metadata/cluster.ts';
import { checkName, type Topic } from '../../../model/topics/topic.ts';
import type { RequestOf } from '../../../requests/request.ts';
import { type CreateTopicsRequest, type CreateTopicsResponse, createTopics } from '../calls/create-topics.ts';
import { NO_UUID } from '../codec/reader.ts';
import { settingsOf } from '../config/configs.ts';
import { askDefaults, type Defaults, showConfigs } from '../config/default-configs.ts';
import { creationErrorOf, type ErrorName, errors } from '../faults.ts';
import { askEach } from '../handler-steps.ts';
import { findDuplicates, uniqueBy } from '../repeated-names.ts';
import type { Broker } from '../service.ts';
import { type Peer, service } from '../service.ts';
import { checkAssignments, defaultReplicas } from '../topology.ts';

type RequestEntry = CreateTopicsRequest['topics'][number];
type ResponseEntry = CreateTopicsResponse['topics'][number];

/** Carries a Kafka error code that is more specific than any internal fault. */
type Rejection = { readonly code: number; readonly message: string };
const rejection = (name: ErrorName, message: string): Rejection => ({ code: errors[name], message });
const fromFault = (cause: Fault): Rejection => ({ code: creationErrorOf(cause), message: cause.message });

export const serveCreateTopics = service(createTopics, function* ({ topics: requested, validateOnly }, peer) {
  const duplicates = findDuplicates(requested.map(({ name }) => name));
  const topics = uniqueBy(requested, ({ name }) => name);
  const responses = new Map<string, ResponseEntry>();
  const requests: RequestOf<'createTopic'>[] = [];
  for (const one of topics) {
    const planned = duplicates.has(one.name)
      ? rejection('INVALID_REQUEST', 'duplicate topic in the request')
      : plan(one, peer);
    if ('code' in planned) responses.set(one.name, refused(one.name, planned));
    else requests.push({ ...planned, validateOnly });
  }
  const defaults = yield* askDefaults(peer.broker);
  if (!defaults.ok) for (const { name } of requests) responses.set(name, refused(name, fromFault(defaults.fault)));
  else
    for (const [{ name }, result] of yield* askEach(requests, (request) => request))
      responses.set(
        name,
        result.ok
          ? created(result.value.topic, validateOnly, defaults.value, peer)
          : refused(name, fromFault(result.fault)),
      );
  return { topics: topics.flatMap(({ name }) => responses.get(name) ?? []) };
});

function plan(requested: RequestEntry, { broker }: Peer): RequestOf<'createTopic'> | Rejection {
  const { name, replicationFactor, assignments, configs } = requested;
  const named = checkName('topic', name);
  if (!named.ok) return fromFault(named.fault);
  const count = assignments.length > 0 ? assigned(requested, broker) : counted(requested, broker);
  if (typeof count === 'object') return count;
  const empty = configs.find(({ value }) => value === null);
  if (empty !== undefined) return rejection('INVALID_CONFIG', `${empty.name} must not be null`);
  const parsed = settingsOf(configs);
  if (!parsed.ok) return fromFault(parsed.fault);
  const { settings, configText } = parsed.value;
  const request: RequestOf<'createTopic'> = {
    call: 'createTopic',
    name,
    settings,
    configText,
    ...(count === undefined ? {} : { partitions: count }),
  };
  const layout = assignments
    .toSorted((a, b) => a.partitionIndex - b.partitionIndex)
    .map(({ brokerIds }) => brokerIds as NodeId[]);
  const replicas = layout[0]?.length ?? replicationFactor;
  if (broker.topology === undefined || replicas === -1) return request;
  return { ...request, settings: { ...settings, replicas }, ...(layout.length > 0 ? { assignments: layout } : {}) };
}

/** Validates the partition count and replication factor; -1 selects the default. */
function counted(
  { numPartitions, replicationFactor }: RequestEntry,
  { topology }: Broker,
): number | undefined | Rejection {
  const most = Math.min(REPLICAS_MAX, topology?.metadata.cluster.members.length ?? 1);
  if (replicationFactor !== -1 && (replicationFactor < 1 || replicationFactor > most))
    return rejection(
      'INVALID_REPLICATION_FACTOR',
      `replication factor must be ${most === 1 ? '1 on a single node' : `1 to ${most}`}, got ${replicationFactor}`,
    );
  if (numPartitions === -1) return undefined;
  if (numPartitions < 1 || numPartitions > PARTITIONS_PER_TOPIC_MAX)
    return rejection(
      'INVALID_PARTITIONS',
      `partition count must be 1 to ${PARTITIONS_PER_TOPIC_MAX}, got ${numPartitions}`,
    );
  return numPartitions;
}

/** Validates a manual replica assignment and returns the partition count. */
function assigned({ assignments, numPartitions, replicationFactor }: RequestEntry, broker: Broker): number | Rejection {
  if (numPartitions !== -1 || replicationFactor !== -1)
    return rejection('INVALID_REQUEST', 'NumPartitions and ReplicationFactor must be -1 when Assignments is set');
  const numbers = assignments.map(({ partitionIndex }) => partitionIndex).sort((one, other) => one - other);
  const dense = numbers.every((number, index) => number === index);
  const layout = assignments.map(({ brokerIds }) => brokerIds);
  const error = dense
    ? checkAssignments(broker, layout, layout[0]?.length ?? 0)
    : 'partitions must be consecutive from 0';
  return error === null ? numbers.length : rejection('INVALID_REPLICA_ASSIGNMENT', error);
}

function refused(name: string, { code, message }: Rejection): ResponseEntry {
  // `configs` is empty, not null: some clients iterate over it before checking the error.
  return { name, topicId: NO_UUID, errorCode: code, errorMessage: message, configs: [] };
}

function created(topic: Topic, validateOnly: boolean, defaults: Defaults, { topics, broker }: Peer): ResponseEntry {
  const { id, name, partitions } = topic;
  return {
    name,
    topicId: validateOnly ? NO_UUID : topics.ids.uuidOf(id),
    errorCode: errors.NONE,
    numPartitions: partitions.length,
    replicationFactor: (broker.topology && topic.settings.replicas) || defaultReplicas(broker),
    configs: showConfigs(topic, defaults).map(({ name: config, value, source, readOnly = false }) => ({
      name: config,
      value,
      readOnly,
      configSource: source,
      isSensitive: false,
    })),
  };
}
