/** Metadata: describes the brokers and topics. Missing topics are created if both client and broker allow it. */

import { ok, type Result } from '../../../model/faults.ts';
import { isOffsetsTopic } from '../../../model/topics/offsets-topic.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import { operationsOn } from '../acls.ts';
import { type MetadataRequest, type MetadataResponse, metadata } from '../calls/metadata.ts';
import { NO_UUID } from '../codec/reader.ts';
import { errorOf, errors } from '../faults.ts';
import { ask, type HandlerSteps } from '../handler-steps.ts';
import { lookUpReadable } from '../look-up.ts';
import { Disconnect, type Peer, service } from '../service.ts';
import { errorOfNamed } from '../topic-names.ts';
import { controllerOf, describePartition, listedBrokers } from '../topology.ts';

type Described = MetadataResponse['topics'][number];
type Wanted = NonNullable<MetadataRequest['topics']>[number];

const ERROR_SINCE = 13;

export const serveMetadata = service(metadata, function* (request, peer, version) {
  const { broker } = peer;
  const { topics: wanted } = request;
  // In version 0 the list is not nullable, and an empty list means all topics.
  const all = wanted === null || (version === 0 && wanted.length === 0);
  const found = all ? yield* everyTopic(peer) : yield* someTopics(peer, wanted, request.allowAutoTopicCreation);
  // Old versions have no top-level error code, and an empty list would mean "no topics", so disconnect instead.
  if (!found.ok && version < ERROR_SINCE) return new Disconnect(found.fault);
  const topics = found.ok ? found.value : [];
  return {
    brokers: listedBrokers(broker),
    clusterId: broker.cluster,
    controllerId: controllerOf(broker),
    topics: request.includeTopicAuthorizedOperations ? topics.map((topic) => withOperations(topic, peer)) : topics,
    ...(request.includeClusterAuthorizedOperations
      ? { clusterAuthorizedOperations: operationsOn(peer.access, 'cluster') }
      : {}),
    errorCode: found.ok ? errors.NONE : errorOf(found.fault.code),
  };
});

function* everyTopic(peer: Peer): HandlerSteps<Result<readonly Described[]>> {
  const listed = yield* ask<'topics'>({ call: 'topics' });
  return listed.ok ? ok(listed.value.topics.map((topic) => describe(topic, peer))) : listed;
}

/** Describes each distinct name and id once. */
function* someTopics(
  peer: Peer,
  wanted: readonly Wanted[],
  create: boolean,
): HandlerSteps<Result<readonly Described[]>> {
  const names = [...new Set(wanted.flatMap(({ topicId, name }) => (topicId === NO_UUID ? [name ?? ''] : [])))];
  const ids = [...new Set(wanted.flatMap(({ topicId }) => (topicId === NO_UUID ? [] : [topicId])))];
  const named = names.length === 0 ? [] : yield* byName(peer, names, create);
  const numbered = ids.length === 0 ? [] : yield* byId(peer, ids);
  return ok([...named, ...numbered]);
}

function* byName(peer: Peer, names: readonly string[], create: boolean): HandlerSteps<readonly Described[]> {
  const found = yield* lookUpReadable(names, create);
  return found.map((topic, index) => {
    const name = names[index] ?? '';
    if (topic.ok) return describe(topic.value, peer);
    // A node that is out of service may not know the newest topics.
    if (topic.fault.overShare) return missing(name, NO_UUID, errors.POLICY_VIOLATION);
    const isStale = topic.fault.code === 'UNKNOWN_TOPIC' && peer.broker.topology?.metadata.outage;
    return missing(name, NO_UUID, isStale ? errors.LEADER_NOT_AVAILABLE : errorOfNamed(topic.fault, name));
  });
}

function* byId(peer: Peer, ids: readonly string[]): HandlerSteps<readonly Described[]> {
  const found = yield* peer.topics.byUuid(ids);
  return found.map((topic, index) => {
    if (topic.ok) return describe(topic.value, peer);
    return missing(null, ids[index] ?? NO_UUID, peer.topics.errorOf(topic.fault, { name: '', id: '' }, true));
  });
}

function missing(name: string | null, topicId: string, errorCode: number): Described {
  return { errorCode, name, topicId, isInternal: false, partitions: [] };
}

function describe(topic: Topic, { broker, topics }: Peer): Described {
  const { id, name, partitions } = topic;
  topics.remember(topic);

  return {
    errorCode: errors.NONE,
    name,
    topicId: topics.ids.uuidOf(id),
    isInternal: isOffsetsTopic(id),
    partitions: partitions.map((_id, index) => describePartition(broker, topic, index)),
  };
}

function withOperations(topic: Described, { access }: Peer): Described {
  return topic.errorCode === errors.NONE
    ? { ...topic, topicAuthorizedOperations: operationsOn(access, 'topic', topic.name ?? '') }
    : topic;
}
