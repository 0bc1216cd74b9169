/** The broker's own MQTT and AMQP topics. They are created with one partition, and keep one order if they get more. */
import { VHOST_TOPIC_MARK } from '../amqp/mapping.ts';
import type { SharedMetadata } from '../metadata/shared-metadata.ts';
import { DEFAULT_TOPIC_MARK } from '../mqtt/mapping.ts';
import { QUEUE_PARTITIONS } from '../queues/queue.ts';
import type { TopicSettings } from './topic.ts';

/** True for the topics in which the broker stores MQTT and AMQP messages by default. */
export const isOrdered = ({ mqttPrefix, amqpExchange }: TopicSettings): boolean =>
  mqttPrefix === DEFAULT_TOPIC_MARK || amqpExchange === VHOST_TOPIC_MARK;

/** How many queue coordinators can work at once, assuming that all nodes have this many shards. */
export function parallelismOf({ cluster }: SharedMetadata, shards: number): number {
  const nodes = cluster.members.filter(({ state }) => state === 'active').length;
  return Math.min(QUEUE_PARTITIONS, Math.max(1, nodes) * shards);
}

/** The size limits of a new topic's only partition grow with the cluster, because all messages share it. */
export function withScaledLimits(
  preset: Partial<TopicSettings>,
  metadata: SharedMetadata,
  shards: number,
): Partial<TopicSettings> {
  const scaled = (bytes = -1): number => Math.max(-1, bytes * parallelismOf(metadata, shards));
  return {
    ...preset,
    retentionBytes: scaled(preset.retentionBytes),
    unconsumedBytesMax: scaled(preset.unconsumedBytesMax),
  };
}
