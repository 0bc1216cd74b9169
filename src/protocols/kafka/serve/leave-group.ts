/** LeaveGroup: one member, or from version 3 on several, each with its own outcome. */

import type { Fault } from '../../../model/faults.ts';
import { type LeaveGroupRequest, type LeaveGroupResponse, leaveGroup } from '../calls/leave-group.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

const SEVERAL_SINCE = 3;

export const serveLeaveGroup = service(leaveGroup, function* (request, _peer, version) {
  const { groupId: group, memberId } = request;
  const error = checkGroup(group);
  if (error !== null) return { errorCode: coordinatorErrorOf(error.code), members: [] };
  const several = version >= SEVERAL_SINCE;
  const members = several
    ? request.members.map((each) => ({ member: each.memberId, ...instanceField(each.groupInstanceId) }))
    : [{ member: memberId }];
  const left = yield* ask<'leaveGroup'>({ call: 'leaveGroup', group, members });
  if (!left.ok) return refused(left.fault, several ? request.members : []);
  const responses = left.value.members.map(({ member, instance, fault }) => ({
    memberId: member,
    groupInstanceId: instance ?? null,
    errorCode: fault === undefined ? errors.NONE : coordinatorErrorOf(fault.code),
  }));
  return several
    ? { errorCode: errors.NONE, members: responses }
    : { errorCode: responses[0]?.errorCode ?? errors.NONE, members: [] };
});

/** An unknown group yields UNKNOWN_MEMBER_ID for each member. Other faults become the top-level error. */
function refused(cause: Fault, members: LeaveGroupRequest['members']): LeaveGroupResponse {
  const errorCode = coordinatorErrorOf(cause.code);
  if (cause.code !== 'UNKNOWN_MEMBER' || members.length === 0) return { errorCode, members: [] };
  const responses = members.map(({ memberId, groupInstanceId }) => ({ memberId, groupInstanceId, errorCode }));
  return { errorCode: errors.NONE, members: responses };
}
