/** heartbeat: joins or leaves a group, renews the session, and exchanges assigned and owned partitions. */

import type { MemberLimits } from '../../../model/group-limits.ts';
import { CLIENT_ID_CHARS_MAX, PATTERN_CHARS_MAX, SUBSCRIPTIONS_MAX, WAIT_MS_MAX } from '../../../model/limits.ts';
import { define } from '../call.ts';
import { clientId, groupName, groupPartitions, topicName } from '../common-shapes.ts';
import { anyString, integer, list, natural, oneOf, optional, struct, text } from '../shape.ts';
import { groupLimitFields } from './queues.ts';

export const heartbeat = define(
  'heartbeat',
  11,
  {
    group: groupName,
    member: clientId,
    epoch: integer(-2, Number.MAX_SAFE_INTEGER),
    instance: optional(clientId),
    topics: optional(list(topicName, SUBSCRIPTIONS_MAX)),
    assignor: optional(oneOf('range', 'roundrobin', 'sticky')),
    pattern: optional(text(0, PATTERN_CHARS_MAX)),
    rack: optional(text(0, CLIENT_ID_CHARS_MAX)),
    filterHash: optional(natural()),
    owned: optional(groupPartitions),
    sessionMs: optional(integer(1_000, 1_800_000)),
    rebalanceMs: optional(integer(1_000, 3_600_000)),
    waitMs: integer(0, WAIT_MS_MAX),
  },
  {
    member: anyString,
    epoch: integer(-2, Number.MAX_SAFE_INTEGER),
    heartbeatMs: natural(),
    assignment: optional(groupPartitions),
    limits: optional(struct<MemberLimits>({ ...groupLimitFields, members: natural() })),
  },
);
