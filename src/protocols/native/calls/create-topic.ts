/** createTopic: creates a topic, and responds once every shard can use it. */
import type { CreateTopicRequest, TopicReply } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { partitionCount, topicName, topicResponse } from '../common-shapes.ts';
import { optional, struct, topicSettings } from '../shape.ts';

export const createTopic: Call<'createTopic'> = {
  kind: 6,
  request: plain<'createTopic', CreateTopicRequest>(
    'createTopic',
    struct<Omit<CreateTopicRequest, 'principal' | 'call' | 'validateOnly' | 'assignments' | 'configText'>>({
      name: topicName,
      partitions: optional(partitionCount),
      settings: topicSettings,
    }),
  ),
  reply: plain<'createTopic', TopicReply<'createTopic'>>('createTopic', topicResponse),
};
