/** OffsetCommit: accepts commits from group members, and from any client while the group is empty. */

import { offsetCommit } from '../calls/offset-commit.ts';
import { coordinatorErrorOf } from '../faults.ts';
import { checkGroup, instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { resolveOffsets } from '../named-offsets.ts';
import { service } from '../service.ts';

const BY_ID_SINCE = 10;

export const serveOffsetCommit = service(offsetCommit, function* (request, peer, version) {
  const { groupId: group, memberId: member, generationIdOrMemberEpoch: generation } = request;
  const { offsets, topics, settle } = yield* resolveOffsets(request.topics, peer, version >= BY_ID_SINCE);
  const whole = checkGroup(group);
  const committed =
    whole === null
      ? yield* ask<'commitOffsets'>({
          ...{ call: 'commitOffsets', group, member, generation, offsets, isKafka: true },
          ...instanceField(request.groupInstanceId),
        })
      : ({ ok: false, fault: whole } as const);
  settle(committed, ({ code }) => coordinatorErrorOf(code));
  return { topics };
});
