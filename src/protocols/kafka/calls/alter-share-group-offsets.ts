/** AlterShareGroupOffsets: moves the start offsets of an empty share group (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, int32, int64, or, string, uuid } from '../codec/schema.ts';

export const alterShareGroupOffsets = call({
  key: 91,
  name: 'AlterShareGroupOffsets',
  versions: [0, 0],
  flexible: 0,
  request: {
    groupId: string,
    topics: array({ topicName: string, partitions: array({ partitionIndex: int32, startOffset: int64 }) }),
  },
  response: {
    throttleTimeMs: or(int32, 0),
    ...ERROR_FIELDS,
    responses: array({
      topicName: string,
      topicId: uuid,
      partitions: array({ partitionIndex: int32, ...ERROR_FIELDS }),
    }),
  },
});
