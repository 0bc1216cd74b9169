/** alterTopic: changes a topic's settings or adds partitions. */

import { TOPIC_SETTING_NAMES } from '../../../model/topic.ts';
import type { AlterTopicRequest, TopicReply } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { partitionCount, topicName, topicResponse } from '../common-shapes.ts';
import { list, oneOf, optional, struct, topicSettings } from '../shape.ts';
import { undoId } from './undo.ts';

export const alterTopic: Call<'alterTopic'> = {
  kind: 7,
  request: plain<'alterTopic', AlterTopicRequest>(
    'alterTopic',
    struct<Omit<AlterTopicRequest, 'principal' | 'call' | 'validateOnly' | 'assignments' | 'configText'>>({
      name: topicName,
      partitions: optional(partitionCount),
      settings: topicSettings,
      byDefault: optional(list(oneOf(...TOPIC_SETTING_NAMES), TOPIC_SETTING_NAMES.length)),
      undo: optional(undoId),
    }),
  ),
  reply: plain<'alterTopic', TopicReply<'alterTopic'>>('alterTopic', topicResponse),
};
