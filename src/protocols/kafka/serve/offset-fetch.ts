/**
 * OffsetFetch: returns committed offsets. With RequireStable, a partition that has a pending transactional commit
 * returns UNSTABLE_OFFSET_COMMIT.
 */

import { groupBy } from '../../../base/collections.ts';
import { type Fault, type FaultCode, ok, type Result } from '../../../model/faults.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { OFFSETS_TOPIC } from '../../../model/topics/offsets-topic.ts';
import type { ReplyOf, RequestOf } from '../../../requests/request.ts';
import { type OffsetFetchRequest, type OffsetFetchResponse, offsetFetch } from '../calls/offset-fetch.ts';
import { NO_UUID } from '../codec/reader.ts';
import { type ErrorCode, errors, movedErrorOf } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask, askEach, type HandlerSteps, zip } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';

/** Lookup faults that mean the topic does not exist, and so has no committed offsets. */
const OF_NAMES: readonly FaultCode[] = ['UNKNOWN_TOPIC', 'INVALID_NAME'];
const ERROR_SINCE = 2;
const SEVERAL_SINCE = 8;
const BY_ID_SINCE = 10;

type Group = OffsetFetchRequest['groups'][number];
type Topic = NonNullable<Group['topics']>[number];
type GroupResponse = NonNullable<OffsetFetchResponse['groups']>[number];
type TopicResponse = GroupResponse['topics'][number];
type PartitionResponse = TopicResponse['partitions'][number];
type Committed = ReplyOf<'committed'>['parts'][number];

export const serveOffsetFetch = service(offsetFetch, function* (request, peer, version) {
  const groups = version >= SEVERAL_SINCE ? request.groups : [single(request)];
  const responses = yield* fetchAll(groups, peer, request.requireStable, version >= BY_ID_SINCE);
  if (version >= SEVERAL_SINCE) return { groups: responses };
  const [response] = responses;
  const { errorCode = errors.NONE } = response ?? {};
  if (version < ERROR_SINCE && errorCode !== errors.NONE) return { topics: refuseEach(request, errorCode) };
  const topics = response?.topics.map(({ name = '', partitions }) => ({ name, partitions })) ?? [];
  return { topics, errorCode };
});

/** Version 1 has no top-level error code. Each partition carries the error, or the client would reset its position. */
function refuseEach({ topics }: OffsetFetchRequest, errorCode: number): NonNullable<OffsetFetchResponse['topics']> {
  return (topics ?? []).map(({ name, partitionIndexes }) => ({
    name,
    partitions: partitionIndexes.map((index) => ({ ...partitionOf(index, undefined, errors.NONE), errorCode })),
  }));
}

/** Converts a single-group request (before version 8) to the batched form. */
function single({ groupId, topics }: OffsetFetchRequest): Group {
  const all = topics?.map(({ name, partitionIndexes }) => ({ name, topicId: NO_UUID, partitionIndexes })) ?? null;
  return { groupId, memberId: null, memberEpoch: -1, topics: all };
}

function* fetchAll(
  groups: readonly Group[],
  peer: Peer,
  stable: boolean,
  byId: boolean,
): HandlerSteps<GroupResponse[]> {
  const named = groups.flatMap(({ topics }) => topics ?? []);
  const found = yield* peer.topics.locate(
    named.map(({ name, topicId }) => ({ name, id: topicId })),
    byId,
    true,
  );
  const located = new Map(zip(named, found));
  const valid = groups.filter(({ groupId }) => checkGroup(groupId) === null);
  const results = new Map(yield* askEach(valid, (group) => requestOf(group, located)));
  const names = groups.some(({ topics }) => topics === null) ? yield* namesOfAll() : ok(new Map<TopicId, string>());
  return groups.map((group) => {
    const { groupId, topics } = group;
    const result = results.get(group);
    if (result === undefined) return { groupId, topics: [], errorCode: errors.INVALID_GROUP_ID };
    if (!result.ok) return refused(groupId, result.fault);
    const cause = lookupError(topics, names, located);
    if (cause !== null) return refused(groupId, cause);
    const checked = result.value.parts.map((part) => ({ ...part, unstable: stable && part.unstable === true }));
    const responses =
      topics === null
        ? all(checked, names.ok ? names.value : new Map(), peer)
        : requested(topics, located, checked, peer, byId);
    return { groupId, topics: responses, errorCode: errors.NONE };
  });
}

function refused(groupId: string, cause: Fault): GroupResponse {
  return { groupId, topics: [], errorCode: movedErrorOf(cause.code) };
}

function requestOf(group: Group, located: ReadonlyMap<Topic, Result<TopicId>>): RequestOf<'committed'> {
  const { groupId, memberId, memberEpoch, topics } = group;
  const member = memberId === null && memberEpoch < 0 ? {} : { member: memberId ?? '', epoch: memberEpoch };
  if (topics === null) return { call: 'committed', group: groupId, ...member };
  const places = topics.flatMap((topic) => {
    const result = located.get(topic);
    if (result?.ok !== true) return [];
    const indexes = topic.partitionIndexes.filter((index) => index >= 0);
    return indexes.map((index) => ({ topic: result.value, partition: index as PartitionIndex }));
  });
  return { call: 'committed', group: groupId, places, ...member };
}

function* namesOfAll(): HandlerSteps<Result<ReadonlyMap<TopicId, string>>> {
  const listed = yield* ask<'topics'>({ call: 'topics' });
  return listed.ok ? ok(new Map([OFFSETS_TOPIC, ...listed.value.topics].map(({ id, name }) => [id, name]))) : listed;
}

/**
 * Returns any transient topic lookup failure. Reporting "no offset" instead would make the client reset its position.
 */
function lookupError(
  topics: Group['topics'],
  names: Result<ReadonlyMap<TopicId, string>>,
  located: ReadonlyMap<Topic, Result<TopicId>>,
): Fault | null {
  if (topics === null) return names.ok ? null : names.fault;
  const failures = topics.map((topic) => located.get(topic)).filter((one) => one?.ok === false);
  return failures.find(({ fault }) => !OF_NAMES.includes(fault.code))?.fault ?? null;
}

/** Builds the response for all topics, omitting those that were just deleted. */
function all(parts: readonly Committed[], names: ReadonlyMap<TopicId, string>, { topics }: Peer): TopicResponse[] {
  return [...groupBy(parts, ({ topic }) => topic)].flatMap(([topic, own]) => {
    const name = names.get(topic);
    const partitions = own.map((part) => partitionOf(part.partition, part, errors.NONE));
    return name === undefined ? [] : { name, topicId: topics.ids.uuidOf(topic), partitions };
  });
}

/** Builds the response for the requested topics, in request order. */
function requested(
  topics: readonly Topic[],
  located: ReadonlyMap<Topic, Result<TopicId>>,
  parts: readonly Committed[],
  peer: Peer,
  byId: boolean,
): TopicResponse[] {
  let next = 0;
  return topics.map((topic) => {
    const result = located.get(topic);
    const { name, topicId } = topic;
    // An unknown topic name just has no offsets, but an unknown topic id is an error.
    const unknown: ErrorCode = byId ? errors.UNKNOWN_TOPIC_ID : errors.NONE;
    if (result !== undefined && !result.ok) peer.topics.errorOf(result.fault, { name, id: topicId }, byId);
    const partitions = topic.partitionIndexes.map((index) => {
      if (result?.ok !== true) return partitionOf(index, undefined, unknown);
      return partitionOf(index, index >= 0 ? parts[next++] : undefined, errors.NONE);
    });
    return { name, topicId, partitions };
  });
}

function partitionOf(partitionIndex: number, part: Committed | undefined, errorCode: ErrorCode): PartitionResponse {
  if (part?.unstable === true) {
    const nothing = { committedOffset: -1, committedLeaderEpoch: -1, metadata: '' };
    return { partitionIndex, ...nothing, errorCode: errors.UNSTABLE_OFFSET_COMMIT };
  }
  const { offset = -1, exact, leaderEpoch = -1, metadata = '' } = part ?? {};
  const committedOffset = exact === undefined ? offset : BigInt(exact);
  return { partitionIndex, committedOffset, committedLeaderEpoch: leaderEpoch, metadata, errorCode };
}
