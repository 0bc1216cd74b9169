/** CreatePartitions: adds partitions to topics. */
import { call, ERROR_FIELDS, type RequestOf, type ResponseOf } from '../codec/call.ts';
import { array, arrayOf, boolean, int32, nullable, or, string } from '../codec/schema.ts';

export const createPartitions = call({
  key: 37,
  name: 'CreatePartitions',
  versions: [0, 3],
  flexible: 2,
  request: {
    topics: array({
      name: string,
      count: int32,
      assignments: nullable(array({ brokerIds: arrayOf(int32) })),
    }),
    timeoutMs: int32,
    validateOnly: boolean,
  },
  response: {
    throttleTimeMs: or(int32, 0),
    results: array({ name: string, ...ERROR_FIELDS }),
  },
});
export type CreatePartitionsRequest = RequestOf<typeof createPartitions>;
export type CreatePartitionsResponse = ResponseOf<typeof createPartitions>;
