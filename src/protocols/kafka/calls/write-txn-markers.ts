/** WriteTxnMarkers: writes commit or abort markers. Admin tools use it to abort hanging transactions. */
import { call } from '../codec/call.ts';
import { array, arrayOf, boolean, int8, int16, int32, int64, since, string } from '../codec/schema.ts';

export const writeTxnMarkers = call({
  key: 27,
  name: 'WriteTxnMarkers',
  versions: [1, 2],
  flexible: 1,
  request: {
    markers: array({
      producerId: int64,
      producerEpoch: int16,
      transactionResult: boolean,
      topics: array({ name: string, partitionIndexes: arrayOf(int32) }),
      coordinatorEpoch: int32,
      transactionVersion: since(2, int8, 0),
    }),
  },
  response: {
    markers: array({
      producerId: int64,
      topics: array({
        name: string,
        partitions: array({ partitionIndex: int32, errorCode: int16 }),
      }),
    }),
  },
});
