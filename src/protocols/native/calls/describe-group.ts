/** describeGroup: returns members, their current and target assignments, committed offsets and lag. */
import { COMPONENT_KINDS } from '../../../model/components.ts';
import type { DescribeGroupReply, Lag } from '../../../requests/request.ts';
import { define } from '../call.ts';
import { anyGroupName, groupPartitions, offsetOrNone, partitionFields } from '../common-shapes.ts';
import { amount, anyString, flag, integer, list, natural, oneOf, optional, struct, textOrMap } from '../shape.ts';
import { groupState } from './groups.ts';

const lag = textOrMap(
  oneOf('unknown'),
  struct<Exclude<Lag, string>>({ messages: natural(), bytes: natural(), seconds: amount }),
);
const member = struct<DescribeGroupReply['members'][number]>({
  member: anyString,
  instance: optional(anyString),
  client: anyString,
  host: optional(anyString),
  user: optional(anyString),
  epoch: integer(-2, Number.MAX_SAFE_INTEGER),
  topics: list(anyString, Number.MAX_SAFE_INTEGER),
  owned: groupPartitions,
  target: groupPartitions,
});
const partition = struct<DescribeGroupReply['partitions'][number]>({
  ...partitionFields,
  topicName: anyString,
  committed: offsetOrNone,
  movedAt: optional(natural()),
  begin: offsetOrNone,
  end: offsetOrNone,
  member: anyString,
  lag,
});

export const describeGroup = define<'describeGroup', 'popped'>(
  'describeGroup',
  15,
  { group: anyGroupName },
  {
    group: anyString,
    state: groupState,
    epoch: natural(),
    assignor: anyString,
    owner: optional(struct({ kind: oneOf(...COMPONENT_KINDS), name: anyString })),
    isOwnerRemoved: optional(flag),
    members: list(member, Number.MAX_SAFE_INTEGER),
    partitions: list(partition, Number.MAX_SAFE_INTEGER),
  },
);
