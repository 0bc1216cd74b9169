/** commit: stores a group's consumed offsets. */
import type { Fault } from '../../../model/faults.ts';
import { CLIENT_ID_CHARS_MAX, COMMIT_METADATA_CHARS_MAX } from '../../../model/limits.ts';
import type { CommitRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { define } from '../call.ts';
import { groupName, partitionFields, parts } from '../common-shapes.ts';
import { faultShape, integer, natural, optional, struct, text } from '../shape.ts';

export const commit = define(
  'commit',
  12,
  {
    group: groupName,
    member: text(0, CLIENT_ID_CHARS_MAX),
    epoch: integer(-1, Number.MAX_SAFE_INTEGER),
    offsets: parts(
      struct<CommitRequest['offsets'][number]>({
        ...partitionFields,
        offset: natural(),
        metadata: optional(text(0, COMMIT_METADATA_CHARS_MAX)),
      }),
    ),
  },
  {
    parts: parts(
      struct<TopicIdPartition & { readonly fault?: Fault }>({ ...partitionFields, fault: optional(faultShape) }),
    ),
  },
);
