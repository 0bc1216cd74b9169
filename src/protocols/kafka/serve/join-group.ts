/** JoinGroup: the coordinator delays the response until all members have joined. */
import type { Fault } from '../../../model/faults.ts';
import { type JoinGroupRequest, type JoinGroupResponse, joinGroup } from '../calls/join-group.ts';
import { errors, movedErrorOf } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { parseSubscription } from '../subscription.ts';

/** First version in which a new member must rejoin with its assigned id (KIP-394). */
const TWO_STEPS_SINCE = 4;
/** First version with SkipAssignment (KIP-814). */
const SKIPS_SINCE = 9;
/** First version in which ProtocolName is nullable. */
const NO_PROTOCOL_SINCE = 7;

export const serveJoinGroup = service(joinGroup, function* (request, _peer, version) {
  const error = checkGroup(request.groupId);
  if (error !== null) return refused(request, error, version);
  const { groupId: group, memberId: member, protocolType, sessionTimeoutMs: sessionMs, rebalanceTimeoutMs } = request;
  const protocols = request.protocols.map(({ name, metadata }) => ({
    name,
    metadata: metadata.slice(),
    ...parseSubscription(protocolType, metadata),
  }));
  const joined = yield* ask<'joinGroup'>({
    ...{ call: 'joinGroup', group, member, protocolType, protocols, sessionMs },
    ...instanceField(request.groupInstanceId),
    rebalanceMs: rebalanceTimeoutMs < 0 ? sessionMs : rebalanceTimeoutMs,
    twoSteps: version >= TWO_STEPS_SINCE,
    maySkip: version >= SKIPS_SINCE,
  });
  if (!joined.ok) return refused(request, joined.fault, version);
  const { value } = joined;
  if (value.fault !== undefined) return refused({ ...request, memberId: value.member }, value.fault, version);
  return {
    errorCode: errors.NONE,
    generationId: value.generation,
    protocolType: value.protocolType,
    protocolName: value.protocol,
    leader: value.leader,
    skipAssignment: value.skip,
    memberId: value.member,
    members: value.members.map((each) => ({
      memberId: each.member,
      groupInstanceId: each.instance ?? null,
      metadata: each.metadata,
    })),
  };
});

function refused({ memberId }: Pick<JoinGroupRequest, 'memberId'>, cause: Fault, version: number): JoinGroupResponse {
  const protocolName = version >= NO_PROTOCOL_SINCE ? null : '';
  return { errorCode: movedErrorOf(cause.code), generationId: -1, protocolName, leader: '', memberId, members: [] };
}
