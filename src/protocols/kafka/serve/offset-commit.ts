/** OffsetCommit: accepts commits from group members, and from any client while the group is empty. */

import { offsetCommit } from '../calls/offset-commit.ts';
import { coordinatorErrorOf } from '../faults.ts';
import { instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { commitOffsets } from '../named-offsets.ts';
import { service } from '../service.ts';

const BY_ID_SINCE = 10;

export const serveOffsetCommit = service(offsetCommit, function* (request, peer, version) {
  const { groupId: group, memberId: member, generationIdOrMemberEpoch: generation } = request;
  const identity = { group, member, generation, ...instanceField(request.groupInstanceId) };
  const topics = yield* commitOffsets(
    request,
    peer,
    version >= BY_ID_SINCE,
    (offsets) => ask<'commitOffsets'>({ call: 'commitOffsets', ...identity, offsets, isKafka: true }),
    ({ code }) => coordinatorErrorOf(code),
  );
  return { topics };
});
