/** deleteTopic: deletes a topic and its records. */
import type { DeleteTopicRequest, TopicReply } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { topicName, topicResponse } from '../common-shapes.ts';
import { optional, struct } from '../shape.ts';
import { undoId } from './undo.ts';

export const deleteTopic: Call<'deleteTopic'> = {
  kind: 8,
  request: plain<'deleteTopic', DeleteTopicRequest>(
    'deleteTopic',
    struct<Omit<DeleteTopicRequest, 'call'>>({ name: topicName, undo: optional(undoId) }),
  ),
  reply: plain<'deleteTopic', TopicReply<'deleteTopic'>>('deleteTopic', topicResponse),
};
