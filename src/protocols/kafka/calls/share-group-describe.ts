/** ShareGroupDescribe: share groups with their members (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, arrayOf, boolean, int32, nullable, or, string } from '../codec/schema.ts';
import { describedAssignment } from './consumer-group-describe.ts';

export const shareGroupDescribe = call({
  key: 77,
  name: 'ShareGroupDescribe',
  versions: [1, 1],
  flexible: 1,
  request: { groupIds: arrayOf(string), includeAuthorizedOperations: boolean },
  response: {
    throttleTimeMs: or(int32, 0),
    groups: array({
      ...ERROR_FIELDS,
      groupId: string,
      groupState: string,
      groupEpoch: int32,
      assignmentEpoch: int32,
      assignorName: string,
      members: array({
        memberId: string,
        rackId: nullable(string),
        memberEpoch: int32,
        clientId: string,
        clientHost: string,
        subscribedTopicNames: arrayOf(string),
        assignment: describedAssignment,
      }),
      authorizedOperations: int32,
    }),
  },
});
