/** DeleteRecords: advances the log start offset of partitions. */
import { call, type RequestOf } from '../codec/call.ts';
import { array, int16, int32, int64, or, string } from '../codec/schema.ts';

export const deleteRecords = call({
  key: 21,
  name: 'DeleteRecords',
  versions: [0, 2],
  flexible: 2,
  request: {
    topics: array({
      name: string,
      partitions: array({ partitionIndex: int32, offset: int64 }),
    }),
    timeoutMs: int32,
  },
  response: {
    throttleTimeMs: or(int32, 0),
    topics: array({
      name: string,
      partitions: array({ partitionIndex: int32, lowWatermark: int64, errorCode: int16 }),
    }),
  },
});
export type DeleteRecordsRequest = RequestOf<typeof deleteRecords>;
