/** ListPartitionReassignments: lists the reassignments in progress. */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, arrayOf, int32, nullable, or, string } from '../codec/schema.ts';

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
    ...ERROR_FIELDS,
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
