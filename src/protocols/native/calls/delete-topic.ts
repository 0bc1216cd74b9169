/** deleteTopic: permanently deletes a topic and its records. */
import type { DeleteTopicRequest, TopicReply } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { topicName, topicResponse } from '../common-shapes.ts';
import { struct } from '../shape.ts';

export const deleteTopic: Call<'deleteTopic'> = {
  kind: 8,
  request: plain<'deleteTopic', DeleteTopicRequest>('deleteTopic', struct({ name: topicName })),
  reply: plain<'deleteTopic', TopicReply<'deleteTopic'>>('deleteTopic', topicResponse),
};
