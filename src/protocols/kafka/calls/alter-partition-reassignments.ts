/** AlterPartitionReassignments: starts or cancels replica reassignments. */
import { call, ERROR_FIELDS, type RequestOf, type ResponseOf } from '../codec/call.ts';
import { array, arrayOf, boolean, int16, int32, message, nullable, or, since, string } from '../codec/schema.ts';

export const alterPartitionReassignments = call({
  key: 45,
  name: 'AlterPartitionReassignments',
  versions: [0, 1],
  flexible: 0,
  request: {
    timeoutMs: int32,
    allowReplicationFactorChange: since(1, boolean, true),
    topics: array({
      name: string,
      partitions: array({ partitionIndex: int32, replicas: nullable(arrayOf(int32)) }),
    }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    allowReplicationFactorChange: since(1, boolean, true),
    ...ERROR_FIELDS,
    responses: array({
      name: string,
      partitions: array({ partitionIndex: int32, errorCode: int16, errorMessage: nullable(message) }),
    }),
  },
});
export type AlterPartitionReassignmentsRequest = RequestOf<typeof alterPartitionReassignments>;
export type AlterPartitionReassignmentsResponse = ResponseOf<typeof alterPartitionReassignments>;
