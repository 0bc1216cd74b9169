/** DeleteShareGroupOffsets: deletes an empty share group's state for topics (KIP-932). */
import { call } from '../codec/call.ts';
import { array, int16, int32, message, nullable, or, string, uuid } from '../codec/schema.ts';

export const deleteShareGroupOffsets = call({
  key: 92,
  name: 'DeleteShareGroupOffsets',
  versions: [0, 0],
  flexible: 0,
  request: { groupId: string, topics: array({ topicName: string }) },
  response: {
    throttleTimeMs: or(int32, 0),
    errorCode: int16,
    errorMessage: or(nullable(message), null),
    responses: array({ topicName: string, topicId: uuid, errorCode: int16, errorMessage: or(nullable(message), null) }),
  },
});
