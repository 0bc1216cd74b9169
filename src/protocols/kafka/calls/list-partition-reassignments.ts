/** ListPartitionReassignments: lists the reassignments in progress. */
import { call } from '../codec/call.ts';
import { array, arrayOf, int16, int32, message, nullable, or, string } from '../codec/schema.ts';

export const listPartitionReassignments = call({
  key: 46,
  name: 'ListPartitionReassignments',
  versions: [0, 0],
  flexible: 0,
  request: {
    timeoutMs: int32,
    topics: nullable(array({ name: string, partitionIndexes: arrayOf(int32) })),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: int16,
    errorMessage: or(nullable(message), null),
    topics: array({
      name: string,
      partitions: array({
        partitionIndex: int32,
        replicas: arrayOf(int32),
        addingReplicas: arrayOf(int32),
        removingReplicas: arrayOf(int32),
      }),
    }),
  },
});
