/** alterTopic: changes a topic's settings or adds partitions. */
import type { AlterTopicRequest, TopicReply } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { partitionCount, topicName, topicResponse } from '../common-shapes.ts';
import { optional, struct, topicSettings } from '../shape.ts';

export const alterTopic: Call<'alterTopic'> = {
  kind: 7,
  request: plain<'alterTopic', AlterTopicRequest>(
    'alterTopic',
    struct<Omit<AlterTopicRequest, 'principal' | 'call' | 'validateOnly' | 'assignments' | 'configText' | 'byDefault'>>(
      {
        name: topicName,
        partitions: optional(partitionCount),
        settings: topicSettings,
      },
    ),
  ),
  reply: plain<'alterTopic', TopicReply<'alterTopic'>>('alterTopic', topicResponse),
};
