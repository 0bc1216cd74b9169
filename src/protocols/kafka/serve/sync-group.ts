/** SyncGroup: the coordinator delays the response until the leader has sent the assignment. */

import type { Fault } from '../../../model/faults.ts';
import { type SyncGroupResponse, syncGroup } from '../calls/sync-group.ts';
import { coordinatorErrorOf, type ErrorCode, errors, movedErrorOf } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { readAssignment, writeAssignment } from '../subscription.ts';

/** First version that requires ProtocolType and ProtocolName. */
const SAYS_KIND_SINCE = 5;

export const serveSyncGroup = service(syncGroup, function* (request, _peer, version) {
  const { groupId: group, memberId: member, generationId: generation, protocolType, protocolName } = request;
  const error = checkGroup(group);
  if (error !== null) return refused(coordinatorErrorOf(error.code));
  if (version >= SAYS_KIND_SINCE && (protocolType === null || protocolName === null))
    return refused(errors.INCONSISTENT_GROUP_PROTOCOL);
  const synced = yield* ask<'syncGroup'>({
    ...{ call: 'syncGroup', group, member, generation },
    ...instanceField(request.groupInstanceId),
    ...(protocolType === null ? {} : { protocolType }),
    ...(protocolName === null ? {} : { protocol: protocolName }),
    assignments: request.assignments.map(({ memberId: to, assignment }) => ({
      ...{ member: to, assignment: assignment.slice() },
      places: readAssignment(assignment),
    })),
  });
  if (!synced.ok) return refused(errorIn(synced.fault));
  const { places, protocol } = synced.value;
  const assignment = places === undefined ? synced.value.assignment : writeAssignment(places);
  return { errorCode: errors.NONE, protocolType: synced.value.protocolType, protocolName: protocol, assignment };
});

/** Clients handle COORDINATOR_LOAD_IN_PROGRESS in JoinGroup but not in SyncGroup, so overload makes them rejoin. */
function errorIn({ code }: Fault): ErrorCode {
  return code === 'OVERLOADED' ? errors.REBALANCE_IN_PROGRESS : movedErrorOf(code);
}

function refused(errorCode: number): SyncGroupResponse {
  return { errorCode, assignment: new Uint8Array(0) };
}
