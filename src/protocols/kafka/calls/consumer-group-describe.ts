/** ConsumerGroupDescribe: consumer groups with their members (KIP-848). */
import { call, ERROR_FIELDS, NO_OPERATIONS, type ResponseOf } from '../codec/call.ts';
import { array, arrayOf, boolean, int8, int32, nullable, or, since, string, struct, uuid } from '../codec/schema.ts';

/** ShareGroupDescribe has the same structure. */
export const describedAssignment = struct({
  topicPartitions: array({ topicId: uuid, topicName: string, partitions: arrayOf(int32) }),
});

export const consumerGroupDescribe = call({
  key: 69,
  name: 'ConsumerGroupDescribe',
  versions: [0, 1],
  flexible: 0,
  request: {
    groupIds: arrayOf(string),
    includeAuthorizedOperations: boolean,
  },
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
        instanceId: or(nullable(string), null),
        rackId: or(nullable(string), null),
        memberEpoch: int32,
        clientId: string,
        clientHost: string,
        subscribedTopicNames: arrayOf(string),
        subscribedTopicRegex: nullable(string),
        assignment: describedAssignment,
        targetAssignment: describedAssignment,
        memberType: since(1, int8, -1),
      }),
      authorizedOperations: or(int32, NO_OPERATIONS),
    }),
  },
});
export type ConsumerGroupDescribeResponse = ResponseOf<typeof consumerGroupDescribe>;
