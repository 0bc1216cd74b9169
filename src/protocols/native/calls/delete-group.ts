/** deleteGroup: deletes an empty group and its committed offsets. */
import type { DeleteGroupReply, DeleteGroupRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { groupName } from '../common-shapes.ts';
import { anyString, flag, optional, struct } from '../shape.ts';

export const deleteGroup: Call<'deleteGroup'> = {
  kind: 17,
  request: plain<'deleteGroup', DeleteGroupRequest>(
    'deleteGroup',
    struct<Omit<DeleteGroupRequest, 'call'>>({ group: groupName, validateOnly: optional(flag) }),
  ),
  reply: plain<'deleteGroup', DeleteGroupReply>('deleteGroup', struct({ group: anyString })),
};
