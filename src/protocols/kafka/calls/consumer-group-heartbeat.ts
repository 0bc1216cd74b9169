/** ConsumerGroupHeartbeat: maintains group membership and delivers assignments (KIP-848). */
import { call, ERROR_FIELDS, type RequestOf, type ResponseOf } from '../codec/call.ts';
import { array, arrayOf, int32, nullable, or, since, string, struct, uuid } from '../codec/schema.ts';

/** ShareGroupHeartbeat has the same response. */
export const heartbeatResponse = {
  throttleTimeMs: or(int32, 0),
  ...ERROR_FIELDS,
  memberId: nullable(string),
  memberEpoch: int32,
  heartbeatIntervalMs: int32,
  assignment: nullable(
    struct({
      topicPartitions: array({ topicId: uuid, partitions: arrayOf(int32) }),
    }),
  ),
};

export const consumerGroupHeartbeat = call({
  key: 68,
  name: 'ConsumerGroupHeartbeat',
  versions: [0, 1],
  flexible: 0,
  request: {
    groupId: string,
    memberId: string,
    memberEpoch: int32,
    instanceId: or(nullable(string), null),
    rackId: or(nullable(string), null),
    rebalanceTimeoutMs: int32,
    subscribedTopicNames: nullable(arrayOf(string)),
    subscribedTopicRegex: since(1, nullable(string), null),
    serverAssignor: nullable(string),
    topicPartitions: nullable(array({ topicId: uuid, partitions: arrayOf(int32) })),
  },
  response: heartbeatResponse,
});
export type ConsumerGroupHeartbeatRequest = RequestOf<typeof consumerGroupHeartbeat>;
export type ConsumerGroupHeartbeatResponse = ResponseOf<typeof consumerGroupHeartbeat>;
