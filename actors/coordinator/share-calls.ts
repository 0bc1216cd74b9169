/** The coordinator's share group requests. */
import type { ClientInfo } from '../../src/core/group/consumer/heartbeat.ts';
import { assignmentOf, type ShareGroups } from '../../src/core/group/share-groups.ts';
import { failed, ok, type Result } from '../../src/model/faults.ts';
import { definitionOf, SHARE_DEFAULTS } from '../../src/model/queues/named-queue.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { CoordinatorState } from './parts.ts';

export function serveShareCall(
  { groups, topics, metadata }: CoordinatorState,
  members: ShareGroups,
  ask: RequestOf<'shareHeartbeat' | 'describeShareGroup'>,
  who: ClientInfo,
  now: number,
): Result<ReplyOf<'shareHeartbeat' | 'describeShareGroup'>> {
  const { kind, share } = definitionOf(metadata.documents, ask.group);
  members.expire(now);
  if (ask.call === 'describeShareGroup')
    return kind === 'partition'
      ? ok({ call: ask.call, ...members.describe(ask.group, topics) })
      : failed('UNKNOWN_GROUP', `share group ${ask.group} does not exist`);
  if (kind === 'indexed')
    return failed('UNKNOWN_GROUP', `${ask.group} is a queue with priorities or limits, not a share group`);
  if (kind === 'unused' && groups.get(ask.group) !== undefined)
    return failed('UNKNOWN_GROUP', `${ask.group} is a consumer group, not a share group`);
  const { sessionMs, heartbeatMs } = { ...SHARE_DEFAULTS, ...share };
  const member = members.heartbeat(ask, who, now + sessionMs);
  if (!member.ok) return member;
  return ok({
    call: ask.call,
    epoch: member.value.epoch,
    heartbeatMs,
    assignment: assignmentOf(member.value, topics),
  });
}
