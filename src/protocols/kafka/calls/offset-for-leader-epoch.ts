/** OffsetForLeaderEpoch: returns a leader epoch's end offset, which consumers use to detect truncation. */
import { call, type RequestOf, type ResponseOf } from '../codec/call.ts';
import { array, int16, int32, int64, or, since, string } from '../codec/schema.ts';

export const offsetForLeaderEpoch = call({
  key: 23,
  name: 'OffsetForLeaderEpoch',
  versions: [2, 4],
  flexible: 4,
  request: {
    replicaId: since(3, int32, -2),
    topics: array({
      topic: string,
      partitions: array({ partition: int32, currentLeaderEpoch: int32, leaderEpoch: int32 }),
    }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    topics: array({
      topic: string,
      partitions: array({ errorCode: int16, partition: int32, leaderEpoch: int32, endOffset: int64 }),
    }),
  },
});
export type OffsetForLeaderEpochRequest = RequestOf<typeof offsetForLeaderEpoch>;
export type OffsetForLeaderEpochResponse = ResponseOf<typeof offsetForLeaderEpoch>;
