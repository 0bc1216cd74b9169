/** DescribeShareGroupOffsets: the start offsets and lag of share groups (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, arrayOf, int32, int64, nullable, or, since, string, uuid } from '../codec/schema.ts';

export const describeShareGroupOffsets = call({
  key: 90,
  name: 'DescribeShareGroupOffsets',
  versions: [0, 1],
  flexible: 0,
  request: {
    groups: array({ groupId: string, topics: nullable(array({ topicName: string, partitions: arrayOf(int32) })) }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    groups: array({
      groupId: string,
      topics: array({
        topicName: string,
        topicId: uuid,
        partitions: array({
          partitionIndex: int32,
          startOffset: int64,
          leaderEpoch: int32,
          lag: since(1, int64),
          ...ERROR_FIELDS,
        }),
      }),
      ...ERROR_FIELDS,
    }),
  },
});
