/** The topics that appear without being declared, so a file that lacks them does not mean to delete them. */

import { appNameOf } from '../../model/budgets/app.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { RETAINED_TOPIC_MARK } from '../../model/mqtt/mapping.ts';
import { resultsTopicOf } from '../../model/queues/job.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../model/queues/named-queue.ts';
import { isOrdered } from '../../model/topics/ordered-topics.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { DEAD_LETTER } from '../../records/properties.ts';
import type { Plan } from './plan.ts';

/** Only the name tells what these are for: a plugin's own topics, and the records that a reversal has set aside. */
const DERIVED_NAME = /^plugin\.[\w-]+\.(state|retry|inbox|control|log|repartition)(\.|$)|\.set-aside-\d+$/;

/** The broker creates these for MQTT and AMQP, and chooses their partitions and settings. */
export const isBrokers = (settings: TopicSettings): boolean =>
  isOrdered(settings) || settings.mqttPrefix === RETAINED_TOPIC_MARK;

const isBusinessId = ({ name, partitions, settings }: Topic): boolean =>
  name.startsWith('business.') && partitions.length === 1 && settings.retentionMs < 0;

/** A queue that has since been deleted or changed, a plugin or a connector may have written them. */
export async function holdsDeadLetters({ session }: Plan, topic: string): Promise<boolean> {
  for await (const { headers } of (await session.client()).find({ topic, since: 0 }))
    return headers.some(({ key }) => key === DEAD_LETTER.reason);
  return false;
}

/** Goes by what is planned so far. */
export function implicitTopics({ api: { broker }, queues, listedTopics, apps }: Plan): (topic: Topic) => boolean {
  const used = new Set([
    ...[...queues.values()].map(({ deadLetterTopic }) => deadLetterTopic),
    ...[...queues].flatMap(([name, { jobs }]) => (jobs ? [name, resultsTopicOf(name)] : [])),
    ...[...listedTopics.keys()].map((name) => `${name}.reply`),
    broker.settings['alerts.topic'],
    broker.settings['mqtt.eventsTopic'],
  ]);
  return (topic) =>
    used.has(topic.name) ||
    apps.remaining.has(appNameOf(topic.name)) ||
    isBrokers(topic.settings) ||
    isReadOnly(topic.mirror) ||
    isBusinessId(topic) ||
    [deadLetterTopicOf(''), retryTopicOf('')].some((suffix) => topic.name.endsWith(suffix)) ||
    [ROCKETMQ_DEAD_LETTER_PREFIX, ROCKETMQ_RETRY_PREFIX].some((prefix) => topic.name.startsWith(prefix)) ||
    DERIVED_NAME.test(topic.name);
}
