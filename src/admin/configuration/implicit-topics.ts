/** The topics that appear without being declared, so a file that lacks them does not mean to delete them. */

import { isDeepStrictEqual } from 'node:util';
import type { QueueDescription } from '../../client/index.ts';
import { mqttTopicOf } from '../../model/budgets/app.ts';
import { BATCH_BYTES_MAX } from '../../model/limits.ts';
import { isReadOnly } from '../../model/mirror/link.ts';
import { RETAINED_TOPIC_MARK } from '../../model/mqtt/mapping.ts';
import { resultsTopicOf } from '../../model/queues/job.ts';
import {
  deadLetterTopicOf,
  ROCKETMQ_DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX,
  retryTopicOf,
} from '../../model/queues/named-queue.ts';
import { outcomeTopicOf } from '../../model/topics/derived-topics.ts';
import { isOrdered } from '../../model/topics/ordered-topics.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { DEAD_LETTER } from '../../records/properties.ts';
import { amqpOptionsOf } from '../../settings/amqp.ts';
import { mqttOptionsOf } from '../../settings/mqtt.ts';
import { readApps } from '../apps/storage.ts';
import type { Cluster, Plan } from './plan.ts';

/** Only the name tells what these are for: a plugin's own topics, and the records that a reversal has set aside. */
const DERIVED_NAME = /^plugin\.[\w-]+\.(state|retry|inbox|control|log|repartition)(\.|$)|\.set-aside-\d+$/;

/** The broker creates these for MQTT and AMQP, and chooses their partitions and settings. */
export const isBrokers = ({ name, settings }: Topic, { app }: Cluster): boolean =>
  isOrdered(settings) ||
  settings.mqttPrefix === RETAINED_TOPIC_MARK ||
  (app !== undefined && name === mqttTopicOf(app));

const isBusinessId = ({ name, partitions, settings }: Topic): boolean =>
  name.startsWith('business.') && partitions.length === 1 && settings.retentionMs < 0;

/** A queue that has since been deleted or changed, a plugin or a connector may have written them. */
export async function holdsDeadLetters({ session }: Plan, topic: string): Promise<boolean> {
  for await (const { headers } of (await session.client()).find({ topic, since: 0 }))
    return headers.some(({ key }) => key === DEAD_LETTER.reason);
  return false;
}

/** Goes by what is planned so far. */
export function implicitTopics(plan: Plan): (topic: Topic) => boolean {
  const { queues, listedTopics } = plan;
  const { broker } = plan.api;
  const used = new Set([
    ...[...queues.values()].map(({ deadLetterTopic }) => deadLetterTopic),
    ...[...queues].flatMap(([name, { jobs }]) => (jobs ? [name, resultsTopicOf(name)] : [])),
    ...[...listedTopics.keys()].map((name) => `${name}.reply`),
    broker.settings['alerts.topic'],
    broker.settings['mqtt.eventsTopic'],
  ]);
  return (topic) =>
    used.has(topic.name) ||
    isBrokers(topic, plan) ||
    isReadOnly(topic.mirror) ||
    isBusinessId(topic) ||
    [deadLetterTopicOf(''), retryTopicOf('')].some((suffix) => topic.name.endsWith(suffix)) ||
    [ROCKETMQ_DEAD_LETTER_PREFIX, ROCKETMQ_RETRY_PREFIX].some((prefix) => topic.name.startsWith(prefix)) ||
    DERIVED_NAME.test(topic.name);
}

/** The size limits of the broker's MQTT and AMQP topics grow with the cluster, both by the same factor. */
function scaledLike(topic: Topic, preset: Partial<TopicSettings>): Partial<TopicSettings> {
  const { retentionBytes = -1, unconsumedBytesMax = -1 } = preset;
  const factor = topic.settings.retentionBytes / retentionBytes;
  return isOrdered(topic.settings)
    ? { ...preset, retentionBytes: retentionBytes * factor, unconsumedBytesMax: unconsumedBytesMax * factor }
    : preset;
}

/**
 * Finds the topics that are just as the broker would create them again, so that an export can leave them out. A topic
 * that a queue or a repeating message names must be in the file.
 * @returns a test, whose `own` are the settings that the topic would not get from the defaults.
 */
export async function untouchedTopics(
  { api: { broker } }: Cluster,
  queues: readonly QueueDescription[],
): Promise<(topic: Topic, own: Partial<TopicSettings>) => boolean> {
  const topics = new Map((await broker.call({ call: 'topics' })).topics.map((topic) => [topic.name, topic]));
  const { repeating = [] } = await broker.call({ call: 'countScheduled' });
  const mqtt = mqttOptionsOf(broker.settings, BATCH_BYTES_MAX).presets;
  const amqp = amqpOptionsOf(broker.settings, BATCH_BYTES_MAX, broker.host.version);
  const presets = new Map([
    ...mqtt,
    ...[...(await readApps(broker)).keys()].map(
      (app) => [mqttTopicOf(app), { ...mqtt[0]?.[1], mqttPrefix: app }] as const,
    ),
    ...[...topics.values()].flatMap(({ settings: { amqpVhost } }) => (amqpVhost ? [amqp.topicOf(amqpVhost)] : [])),
  ]);
  const outcomes = new Map<string, ReturnType<typeof outcomeTopicOf>>();
  for (const { name, settings, topics: sources } of queues) {
    const source = topics.get(sources[0] ?? '')?.settings;
    outcomes.set(
      settings.deadLetterTopic ?? '',
      outcomeTopicOf(source, settings.jobs ? 'failed jobs' : 'dead letters'),
    );
    if (settings.jobs) outcomes.set(resultsTopicOf(name), outcomeTopicOf(source, 'results'));
  }
  const consumed = new Set(queues.flatMap((queue) => queue.topics));
  return (topic, own) => {
    const preset = presets.get(topic.name);
    const created = preset ? { partitions: 1, settings: scaledLike(topic, preset) } : outcomes.get(topic.name);
    const isNamed = consumed.has(topic.name) || repeating.includes(topic.id);
    return !isNamed && isDeepStrictEqual(created, { partitions: topic.partitions.length, settings: own });
  };
}
