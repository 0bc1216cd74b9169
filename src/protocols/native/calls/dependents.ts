/** The calls that list dependents, and that preview changes of topics. */

import { type Dependent, SUBJECT_KINDS } from '../../../model/dependents.ts';
import type { TopicId } from '../../../model/ids.ts';
import { CONSUMER_KINDS, type Effect, type Impact } from '../../../model/impact.ts';
import { TOPIC_SETTING_NAMES } from '../../../model/topic.ts';
import { PREVIEWED_TOPICS_MAX } from '../../../requests/dependents.ts';
import { define } from '../call.ts';
import { partitionCount, topicName } from '../common-shapes.ts';
import { anyString, flag, list, natural, oneOf, optional, struct, text, topicSettings } from '../shape.ts';
import { settingChanges } from './settings.ts';

const ENTRIES_MAX = 10_000;

const consumer = { kind: oneOf(...CONSUMER_KINDS), name: anyString, consumers: optional(natural()) };
const notes = list(anyString, ENTRIES_MAX);
export const impact = struct<Omit<Impact, 'undo'>>({
  deleted: natural(),
  effects: list(struct<Effect>({ ...consumer, dropped: natural(), repeated: natural() }), ENTRIES_MAX),
  notes,
});

export const dependentsCalls = {
  dependents: define(
    'dependents',
    19,
    {
      of: oneOf(...SUBJECT_KINDS),
      name: text(1, 1_000),
      mayBeAbsent: optional(flag),
      formerId: optional(natural<TopicId>()),
    },
    { dependents: list(struct<Dependent>({ ...consumer, unconsumed: natural() }), ENTRIES_MAX), notes },
  ),
  previewDeleteTopics: define(
    'previewDeleteTopics',
    20,
    { names: list(topicName, PREVIEWED_TOPICS_MAX), unchecked: optional(flag) },
    { impact },
  ),
  previewAlterTopic: define(
    'previewAlterTopic',
    21,
    {
      name: topicName,
      partitions: optional(partitionCount),
      settings: topicSettings,
      byDefault: optional(list(oneOf(...TOPIC_SETTING_NAMES), TOPIC_SETTING_NAMES.length)),
    },
    { impact },
  ),
  previewAlterSettings: define('previewAlterSettings', 22, { changes: settingChanges }, { impact }),
};
