/** groups: lists all groups. */
import type { GroupState, GroupSummary, GroupsReply, GroupsRequest } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { nothing } from '../common-shapes.ts';
import { anyString, list, natural, oneOf, type Shape, struct } from '../shape.ts';

export const groupState: Shape<GroupState> = oneOf(
  'empty',
  'assigning',
  'reconciling',
  'preparing',
  'completing',
  'stable',
);

export const groups: Call<'groups'> = {
  kind: 14,
  request: plain<'groups', GroupsRequest>('groups', nothing),
  reply: plain<'groups', GroupsReply>(
    'groups',
    struct({
      groups: list(
        struct<GroupSummary>({
          group: anyString,
          state: groupState,
          members: natural(),
          kind: oneOf('consumer', 'classic'),
          protocolType: anyString,
        }),
        Number.MAX_SAFE_INTEGER,
      ),
    }),
  ),
};
