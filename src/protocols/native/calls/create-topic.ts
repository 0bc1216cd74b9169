/** createTopic: creates a topic, and responds once every shard can use it. */
import { define } from '../call.ts';
import { partitionCount, topic, topicName } from '../common-shapes.ts';
import { optional, topicSettings } from '../shape.ts';

export const createTopic = define<'createTopic', 'principal' | 'validateOnly' | 'assignments' | 'configText'>(
  'createTopic',
  6,
  { name: topicName, partitions: optional(partitionCount), settings: topicSettings },
  { topic },
);
