/** DescribeLogDirs: lists a broker's log directories and partition sizes. */
import { call, type RequestOf } from '../codec/call.ts';
import { array, arrayOf, boolean, int16, int32, int64, nullable, or, since, string } from '../codec/schema.ts';

export const describeLogDirs = call({
  key: 35,
  name: 'DescribeLogDirs',
  versions: [1, 5],
  flexible: 2,
  request: {
    topics: nullable(array({ topic: string, partitions: arrayOf(int32) })),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: since(3, int16, 0),
    results: array({
      errorCode: int16,
      logDir: string,
      topics: array({
        name: string,
        partitions: array({ partitionIndex: int32, partitionSize: int64, offsetLag: int64, isFutureKey: boolean }),
      }),
      totalBytes: since(4, int64, -1),
      usableBytes: since(4, int64, -1),
      isCordoned: since(5, boolean, false),
    }),
  },
});
export type DescribeLogDirsRequest = RequestOf<typeof describeLogDirs>;
