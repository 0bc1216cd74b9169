/**
 * ConsumerGroupHeartbeat (KIP-848), translated to the internal heartbeat. Kafka's `uniform` assignor maps to `sticky`,
 * which is equally balanced and stable. The session timeout and heartbeat interval come from the group's settings.
 */
import { type Fault, fault, type Result } from '../../../model/faults.ts';
import type { TopicPartitions as GroupPartitions } from '../../../model/groups/group.ts';
import type { PartitionIndex } from '../../../model/ids.ts';
import { NAME_CHARS_MAX } from '../../../model/limits.ts';
import type { RequestOf } from '../../../requests/request.ts';
import {
  type ConsumerGroupHeartbeatRequest,
  type ConsumerGroupHeartbeatResponse,
  consumerGroupHeartbeat,
} from '../calls/consumer-group-heartbeat.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { type Peer, service } from '../service.ts';

/**
 * The coordinator's range for rebalance timeouts. Values are clamped, because clients send INT32_MAX for "no limit".
 */
const REBALANCE_MS = { least: 1_000, most: 3_600_000 };

type RequestEntry = ConsumerGroupHeartbeatRequest;
/** First version in which clients generate their own member id (KIP-1082). */
const OWN_ID_SINCE = 1;
const JOIN = 0;
/** Member epoch of a static member that leaves temporarily. */
const STATIC_LEAVE = -2;

export const serveConsumerGroupHeartbeat = service(consumerGroupHeartbeat, function* (request, peer, version) {
  if (version >= OWN_ID_SINCE && request.memberId === '')
    return refused(fault('INVALID_REQUEST', 'MemberId must not be empty'));
  const heartbeat = toHeartbeat(request, peer);
  if (!heartbeat.ok) return refused(heartbeat.fault);
  const reply = yield* ask<'heartbeat'>(heartbeat.value);
  if (!reply.ok) return refused(reply.fault);
  const { member, epoch, heartbeatMs, assignment } = reply.value;
  const { ids } = peer.topics;
  const topicPartitions = assignment?.map(({ topic, partitions }) => ({ topicId: ids.uuidOf(topic), partitions }));
  return {
    errorCode: errors.NONE,
    memberId: member,
    memberEpoch: epoch,
    heartbeatIntervalMs: heartbeatMs,
    assignment: topicPartitions === undefined ? null : { topicPartitions },
  };
});

function toHeartbeat(request: RequestEntry, peer: Peer): Result<RequestOf<'heartbeat'>> {
  const { groupId: group, memberId: member, memberEpoch: epoch, rackId, subscribedTopicRegex: pattern } = request;
  const topics = request.subscribedTopicNames;
  const error = checkGroup(group) ?? checkTopics(topics) ?? checkJoin(request);
  if (error !== null) return { ok: false, fault: error };
  const assignor = request.serverAssignor === 'uniform' ? 'sticky' : request.serverAssignor;
  if (assignor !== null && assignor !== 'sticky' && assignor !== 'range')
    return { ok: false, fault: fault('UNKNOWN_ASSIGNOR', `ServerAssignor must be uniform or range, got ${assignor}`) };
  const value: RequestOf<'heartbeat'> = {
    call: 'heartbeat',
    group,
    member,
    epoch,
    waitMs: 0,
    ...instanceField(request.instanceId),
    ...(request.rebalanceTimeoutMs < 0 ? {} : { rebalanceMs: bounded(request.rebalanceTimeoutMs) }),
    ...(rackId === null ? {} : { rack: rackId }),
    ...(topics === null ? {} : { topics }),
    ...(pattern === null ? {} : { pattern }),
    ...(assignor === null ? {} : { assignor }),
    ...(request.topicPartitions === null ? {} : { owned: toPartitions(request.topicPartitions, peer) }),
  };
  return { ok: true, value };
}

function checkTopics(names: readonly string[] | null): Fault | null {
  if (names === null || names.every((name) => name !== '' && name.length <= NAME_CHARS_MAX)) return null;
  return fault('INVALID_REQUEST', `topic names must be 1 to ${NAME_CHARS_MAX} characters long`);
}

function checkJoin({
  memberEpoch,
  topicPartitions,
  rebalanceTimeoutMs,
  instanceId,
  rackId,
}: RequestEntry): Fault | null {
  if (rackId === '') return fault('INVALID_REQUEST', 'RackId must not be empty');
  if (memberEpoch === STATIC_LEAVE && instanceId === null)
    return fault('INVALID_REQUEST', 'InstanceId is required when MemberEpoch is -2');
  if (memberEpoch !== JOIN) return null;
  if (rebalanceTimeoutMs < 0) return fault('INVALID_REQUEST', 'RebalanceTimeoutMs is required when MemberEpoch is 0');
  if (topicPartitions?.length === 0) return null;
  return fault('INVALID_REQUEST', 'TopicPartitions must be empty when MemberEpoch is 0');
}

const bounded = (ms: number): number => Math.max(REBALANCE_MS.least, Math.min(REBALANCE_MS.most, ms));

/** Converts the owned partitions, ignoring foreign topic ids and negative indexes. */
function toPartitions(held: NonNullable<RequestEntry['topicPartitions']>, { topics }: Peer): GroupPartitions[] {
  return held.flatMap(({ topicId, partitions }) => {
    const topic = topics.ids.topicOf(topicId);
    const known = partitions.filter((index) => index >= 0) as PartitionIndex[];
    return topic === undefined ? [] : [{ topic, partitions: known }];
  });
}

function refused(cause: Fault): ConsumerGroupHeartbeatResponse {
  // As in Kafka, a classic group that cannot be migrated is reported as GROUP_ID_NOT_FOUND.
  const errorCode =
    cause.code === 'INCONSISTENT_PROTOCOL'
      ? errors.GROUP_ID_NOT_FOUND
      : cause.code === 'INVALID_NAME'
        ? errors.INVALID_REQUEST
        : coordinatorErrorOf(cause.code);
  const nothing = { heartbeatIntervalMs: 0, assignment: null };
  return { errorCode, errorMessage: cause.message, memberId: null, memberEpoch: 0, ...nothing };
}
