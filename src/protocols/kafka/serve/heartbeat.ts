/** Heartbeat: renews a classic member's session and tells it when to rejoin. */

import { heartbeat } from '../calls/heartbeat.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';

export const serveHeartbeat = service(heartbeat, function* (request) {
  const { groupId: group, memberId: member, generationId: generation, groupInstanceId } = request;
  const error = checkGroup(group);
  if (error !== null) return { errorCode: coordinatorErrorOf(error.code) };
  const kept = yield* ask<'keepAlive'>({
    call: 'keepAlive',
    group,
    member,
    generation,
    ...instanceField(groupInstanceId),
  });
  return { errorCode: kept.ok ? errors.NONE : coordinatorErrorOf(kept.fault.code) };
});
