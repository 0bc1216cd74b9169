/** committed: returns a group's committed offsets. */
import type { CommittedReply, CommittedRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { anyGroupName, clientId, partitionFields, places } from '../common-shapes.ts';
import { anyString, flag, integer, list, natural, optional, struct } from '../shape.ts';

export const committed: Call<'committed'> = {
  kind: 13,
  request: plain<'committed', CommittedRequest>(
    'committed',
    struct<Omit<CommittedRequest, 'call' | 'isRocketmq' | 'reportsVacancy'>>({
      group: anyGroupName,
      places: optional(places),
      member: optional(clientId),
      epoch: optional(natural()),
    }),
  ),
  reply: plain<'committed', CommittedReply>(
    'committed',
    struct({
      parts: list(
        struct<Omit<CommittedReply['parts'][number], 'exact'>>({
          ...partitionFields,
          offset: integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER),
          metadata: anyString,
          leaderEpoch: optional(natural()),
          unstable: optional(flag),
        }),
        Number.MAX_SAFE_INTEGER,
      ),
    }),
  ),
};
