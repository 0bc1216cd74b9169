/** DeleteShareGroupOffsets: deletes an empty share group's state for topics (KIP-932). */
import { call, ERROR_FIELDS } from '../codec/call.ts';
import { array, int32, or, string, uuid } from '../codec/schema.ts';

export const deleteShareGroupOffsets = call({
  key: 92,
  name: 'DeleteShareGroupOffsets',
  versions: [0, 0],
  flexible: 0,
  request: { groupId: string, topics: array({ topicName: string }) },
  response: {
    throttleTimeMs: or(int32, 0),
    ...ERROR_FIELDS,
    responses: array({ topicName: string, topicId: uuid, ...ERROR_FIELDS }),
  },
});
