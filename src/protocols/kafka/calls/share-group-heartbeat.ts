/** ShareGroupHeartbeat: maintains share group membership and delivers assignments (KIP-932). */
import { call } from '../codec/call.ts';
import { arrayOf, int32, nullable, string } from '../codec/schema.ts';
import { heartbeatResponse } from './consumer-group-heartbeat.ts';

export const shareGroupHeartbeat = call({
  key: 76,
  name: 'ShareGroupHeartbeat',
  versions: [1, 1],
  flexible: 1,
  request: {
    groupId: string,
    memberId: string,
    memberEpoch: int32,
    rackId: nullable(string),
    subscribedTopicNames: nullable(arrayOf(string)),
  },
  response: heartbeatResponse,
});
