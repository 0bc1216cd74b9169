/** ShareGroupHeartbeat: maintains share group membership and delivers assignments (KIP-932). */
import { call } from '../codec/call.ts';
import { array, arrayOf, int16, int32, message, nullable, or, string, struct, uuid } from '../codec/schema.ts';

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
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: int16,
    errorMessage: or(nullable(message), null),
    memberId: nullable(string),
    memberEpoch: int32,
    heartbeatIntervalMs: int32,
    assignment: nullable(struct({ topicPartitions: array({ topicId: uuid, partitions: arrayOf(int32) }) })),
  },
});
