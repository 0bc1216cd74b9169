/** The page of topic and queue settings. */

import { QUEUE_SETTING_ABOUT } from '../../../src/model/manual/setting-descriptions.ts';
import { showBackoff } from '../../../src/model/queues/backoff.ts';
import { deadLetterTopicOf, NATIVE_BACKOFF } from '../../../src/model/queues/named-queue.ts';
import { QUEUE_DEFAULTS, type QueueSettings } from '../../../src/model/queues/queue.ts';
import { allowedQueueValues } from '../../../src/model/queues/queue-settings.ts';
import { TOPIC_DEFAULTS, TOPIC_SETTINGS, type TopicSettings } from '../../../src/model/topics/topic.ts';
import { KAFKA_NAMES } from '../../../src/model/topics/topic-setting-text.ts';
import { showQuantity, unitsHelp, unitsOf } from '../../../src/model/units.ts';
import { code, fillTemplate, shortValues, table, withValues } from './markdown.ts';

function topicRow(name: keyof TopicSettings): string[] {
  const value = TOPIC_DEFAULTS[name];
  const { about, allowed } = TOPIC_SETTINGS[name];
  const text = withValues(about, shortValues(allowed + unitsHelp(unitsOf(name))));
  const kafkaName = [...KAFKA_NAMES].find(([, own]) => own === name)?.[0];
  return [
    code(name),
    value === undefined ? 'unset' : showQuantity(name, value),
    kafkaName === undefined ? text : `${text} Kafka: ${code(kafkaName)}.`,
  ];
}

/** The defaults of a queue that a native client or the CLI creates. */
export const NATIVE_DEFAULTS = {
  ...QUEUE_DEFAULTS,
  backoff: showBackoff(NATIVE_BACKOFF),
  deadLetterTopic: deadLetterTopicOf('NAME'),
};

function queueRow(name: keyof QueueSettings): string[] {
  const allowed = allowedQueueValues(name) + unitsHelp(unitsOf(name));
  const about = QUEUE_SETTING_ABOUT[name];
  const text = name === 'backoff' ? about : withValues(about, shortValues(allowed));
  return [code(name), showQuantity(name, NATIVE_DEFAULTS[name]), text];
}

/** A placeholder is `topic` or `queue`, followed by the names of the settings in one table. */
export const topicSettingsPage = (): string =>
  fillTemplate('topic-settings.md', (placeholder) => {
    const [kind, ...names] = placeholder.split(' ');
    const titles = ['Setting', 'Default', 'Description'];
    return kind === 'topic'
      ? table(titles, (names as (keyof TopicSettings)[]).map(topicRow))
      : table(titles, (names as (keyof QueueSettings)[]).map(queueRow));
  });
