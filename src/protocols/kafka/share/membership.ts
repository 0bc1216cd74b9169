/** ShareGroupHeartbeat and ShareGroupDescribe, and the share groups in ListGroups and DeleteGroups. */

import { type Fault, fault, ok, type Result } from '../../../model/faults.ts';
import type { ShareGroupReport, ShareHeartbeat } from '../../../model/groups/share-group.ts';
import type { PartitionId } from '../../../model/ids.ts';
import { CLIENT_ID_CHARS_MAX, NAME_CHARS_MAX } from '../../../model/limits.ts';
import { newUndoId } from '../../../model/operations/undo.ts';
import { operationsOn } from '../acls.ts';
import { shareGroupDescribe } from '../calls/share-group-describe.ts';
import { shareGroupHeartbeat } from '../calls/share-group-heartbeat.ts';
import { NO_OPERATIONS } from '../codec/call.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask, askEach, type HandlerSteps } from '../handler-steps.ts';
import { toAssignment } from '../serve/consumer-group-describe.ts';
import { type Broker, service } from '../service.ts';
import { invalid } from '../topic-names.ts';

export const groupError = ({ code, message, isProtected }: Fault) => ({
  errorCode: isProtected ? errors.POLICY_VIOLATION : coordinatorErrorOf(code),
  errorMessage: message,
});

export function checkMember(group: string, member: string): Fault | null {
  const error = checkGroup(group);
  if (error !== null) return invalid(error.message);
  return member === '' || member.length > CLIENT_ID_CHARS_MAX
    ? invalid(`MemberId must have 1 to ${CLIENT_ID_CHARS_MAX} characters`)
    : null;
}

export const serveShareGroupHeartbeat = service(shareGroupHeartbeat, function* (request, peer) {
  const { groupId: group, memberId: member, memberEpoch: epoch, rackId: rack, subscribedTopicNames: topics } = request;
  const heartbeat = { group, member, epoch, rack, topics };
  const refused = (cause: Fault) => ({
    ...groupError(cause),
    memberId: null,
    memberEpoch: 0,
    heartbeatIntervalMs: 0,
    assignment: null,
  });
  const error = checkMember(group, member) ?? checkHeartbeat(heartbeat);
  if (error !== null) return refused(error);
  const reply = yield* ask<'shareHeartbeat'>({ call: 'shareHeartbeat', ...heartbeat });
  if (!reply.ok) return refused(reply.fault);
  if (epoch >= 0) {
    const created = yield* ask<'defineQueue'>({ call: 'defineQueue', name: group, create: 'share' });
    if (!created.ok) return refused(created.fault);
  }
  return {
    errorCode: errors.NONE,
    memberId: member,
    memberEpoch: reply.value.epoch,
    heartbeatIntervalMs: reply.value.heartbeatMs,
    assignment: epoch < 0 ? null : toAssignment(reply.value.assignment, peer),
  };
});

function checkHeartbeat({ epoch, rack, topics }: ShareHeartbeat): Fault | null {
  if (epoch < -1) return invalid(`MemberEpoch is ${epoch}; expected at least -1`);
  if (epoch === 0 && !topics?.length) return invalid('SubscribedTopicNames is required when MemberEpoch is 0');
  if (rack === '' || (rack ?? '').length > CLIENT_ID_CHARS_MAX)
    return invalid(`RackId must have 1 to ${CLIENT_ID_CHARS_MAX} characters`);
  return topics?.some((name) => name === '' || name.length > NAME_CHARS_MAX)
    ? invalid(`topic names must be 1 to ${NAME_CHARS_MAX} characters long`)
    : null;
}

const stateOf = ({ members }: ShareGroupReport): string => (members.length === 0 ? 'Empty' : 'Stable');

export const serveShareGroupDescribe = service(shareGroupDescribe, function* (request, peer) {
  const names = [...new Set(request.groupIds)];
  const reports = yield* askEach(names, (group) => ({ call: 'describeShareGroup', group }));
  const groups = reports.map(([groupId, described]) => {
    const report: ShareGroupReport = described.ok ? described.value : { epoch: 0, members: [] };
    return {
      ...(described.ok ? { errorCode: errors.NONE } : groupError(described.fault)),
      groupId,
      groupState: described.ok ? stateOf(report) : '',
      groupEpoch: report.epoch,
      assignmentEpoch: report.epoch,
      assignorName: 'simple',
      members: report.members.map((one) => ({
        memberId: one.member,
        rackId: one.rack,
        memberEpoch: one.epoch,
        clientId: one.client,
        clientHost: one.host,
        subscribedTopicNames: one.topics,
        assignment: toAssignment(one.assignment, peer),
      })),
      authorizedOperations:
        described.ok && request.includeAuthorizedOperations
          ? operationsOn(peer.access, 'group', groupId)
          : NO_OPERATIONS,
    };
  });
  return { groups };
});

/** Clients merge the lists of all brokers, so each lists only the groups that it coordinates. */
const coordinates = ({ topology }: Broker, group: string): boolean =>
  !topology || topology.relays || topology.metadata.leads(topology.coordinatorOf(group) as PartitionId);

/** Returns ListGroups entries. Groups that the client may not describe are left out. */
export function* listShareGroups(
  broker: Broker,
): HandlerSteps<Result<Record<'groupId' | 'protocolType' | 'groupState' | 'groupType', string>[]>> {
  const listed = yield* ask<'queueDefinitions'>({ call: 'queueDefinitions' });
  if (!listed.ok) return listed;
  const names = listed.value.definitions
    .filter(({ name, kind }) => kind === 'partition' && coordinates(broker, name))
    .map(({ name }) => name);
  const groups = [];
  for (const [groupId, described] of yield* askEach(names, (group) => ({ call: 'describeShareGroup', group }))) {
    if (described.ok)
      groups.push({ groupId, protocolType: 'share', groupState: stateOf(described.value), groupType: 'share' });
    else if (described.fault.retryable) return described;
  }
  return ok(groups);
}

/** Returns null if the share group exists and has no members. */
export function* checkEmpty(group: string): HandlerSteps<Fault | null> {
  const described = yield* ask<'describeShareGroup'>({ call: 'describeShareGroup', group });
  if (!described.ok) return described.fault;
  return described.value.members.length === 0 ? null : fault('GROUP_NOT_EMPTY', `share group ${group} has members`);
}

/** Lets the requests of one admin call be taken back together. */
export function* undoField(): HandlerSteps<{ readonly undo?: string }> {
  const fresh = yield* ask<'freshId'>({ call: 'freshId' });
  return fresh.ok ? { undo: newUndoId(fresh.value.id) } : {};
}

/** Returns null if there is no such share group. */
export function* deleteShareGroup(group: string): HandlerSteps<Result<unknown> | null> {
  const error = yield* checkEmpty(group);
  if (error?.code === 'UNKNOWN_GROUP') return null;
  return error === null ? yield* ask<'dropQueue'>({ call: 'dropQueue', name: group }) : { ok: false, fault: error };
}
