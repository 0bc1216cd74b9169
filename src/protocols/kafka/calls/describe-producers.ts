/** DescribeProducers: lists the active producers of partitions. */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, arrayOf, int32, int64, or, string } from '../codec/schema.ts';

export const describeProducers = call({
  key: 61,
  name: 'DescribeProducers',
  versions: [0, 0],
  flexible: 0,
  request: {
    topics: array({ name: string, partitionIndexes: arrayOf(int32) }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    topics: array({
      name: string,
      partitions: array({
        partitionIndex: int32,
        ...ERROR_FIELDS,
        activeProducers: array({
          producerId: int64,
          producerEpoch: int32,
          lastSequence: int32,
          lastTimestamp: int64,
          coordinatorEpoch: int32,
          currentTxnStartOffset: int64,
        }),
      }),
    }),
  },
});
