/** SyncGroup: distributes the leader's assignment to the members of a classic group. */
import { call, type ResponseOf } from '../codec/call.ts';
import { array, bytes, int16, int32, nullable, since, string } from '../codec/schema.ts';

export const syncGroup = call({
  key: 14,
  name: 'SyncGroup',
  versions: [0, 5],
  flexible: 4,
  request: {
    groupId: string,
    generationId: int32,
    memberId: string,
    groupInstanceId: since(3, nullable(string), null),
    protocolType: since(5, nullable(string), null),
    protocolName: since(5, nullable(string), null),
    assignments: array({ memberId: string, assignment: bytes }),
  },
  response: {
    throttleTimeMs: since(1, int32, 0),
    errorCode: int16,
    protocolType: since(5, nullable(string), null),
    protocolName: since(5, nullable(string), null),
    assignment: bytes,
  },
});
export type SyncGroupResponse = ResponseOf<typeof syncGroup>;
