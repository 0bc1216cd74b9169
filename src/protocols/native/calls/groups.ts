/** groups: lists all groups. */
import type { GroupState, GroupSummary } from '../../../requests/request.ts';
import { plainCall } from '../plain-call.ts';
import { anyString, list, natural, oneOf, type Shape, struct } from '../shape.ts';

export const groupState: Shape<GroupState> = oneOf(
  'empty',
  'assigning',
  'reconciling',
  'preparing',
  'completing',
  'stable',
);

export const groups = plainCall(
  'groups',
  14,
  {},
  {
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
  },
);
