/** deleteGroup: deletes an empty group and its committed offsets. */

import type { DeleteGroupReply, DeleteGroupRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { anyGroupName } from '../common-shapes.ts';
import { anyString, flag, optional, struct } from '../shape.ts';
import { undoId } from './undo.ts';

export const deleteGroup: Call<'deleteGroup'> = {
  kind: 17,
  request: plain<'deleteGroup', DeleteGroupRequest>(
    'deleteGroup',
    struct<Omit<DeleteGroupRequest, 'call'>>({
      group: anyGroupName,
      validateOnly: optional(flag),
      undo: optional(undoId),
    }),
  ),
  reply: plain<'deleteGroup', DeleteGroupReply>('deleteGroup', struct({ group: anyString })),
};
