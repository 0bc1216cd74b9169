/** alterTopic: changes a topic's settings or adds partitions. */

import { TOPIC_SETTING_NAMES } from '../../../model/topic.ts';
import { define } from '../call.ts';
import { partitionCount, topic, topicName } from '../common-shapes.ts';
import { list, oneOf, optional, topicSettings } from '../shape.ts';
import { undoId } from './undo.ts';

export const alterTopic = define<'alterTopic', 'principal' | 'validateOnly' | 'assignments' | 'configText'>(
  'alterTopic',
  7,
  {
    name: topicName,
    partitions: optional(partitionCount),
    settings: topicSettings,
    byDefault: optional(list(oneOf(...TOPIC_SETTING_NAMES), TOPIC_SETTING_NAMES.length)),
    undo: optional(undoId),
  },
  { topic },
);
