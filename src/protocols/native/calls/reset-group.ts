/** resetGroup: committed offsets set by an admin, while the group has no members. */

import type { Offset } from '../../../model/ids.ts';
import type { ResetGroupRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { define } from '../call.ts';
import { anyGroupName, offsetAt, offsetOrNone, partitionFault, partitionFields, parts } from '../common-shapes.ts';
import { byField, flag, natural, optional, struct } from '../shape.ts';
import { undoId } from './undo.ts';

const to = byField('offset', struct<{ readonly offset: Offset }>({ offset: natural() }), offsetAt);
type Moved = TopicIdPartition & { readonly from: number; readonly to: Offset };
const moved = struct<Moved>({ ...partitionFields, from: offsetOrNone, to: natural() });

export const resetGroup = define<'resetGroup', 'creates'>(
  'resetGroup',
  16,
  {
    group: anyGroupName,
    places: parts(struct<ResetGroupRequest['places'][number]>({ ...partitionFields, to })),
    dryRun: flag,
    undo: optional(undoId),
  },
  { parts: parts(byField('fault', partitionFault, moved)) },
);
