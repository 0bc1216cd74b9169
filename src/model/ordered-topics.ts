/** The broker's own MQTT and AMQP topics: how many partitions they get, and when a cluster may have more than one. */
import { VHOST_TOPIC_MARK } from './amqp/mapping.ts';
import { supports } from './features.ts';
import type { SharedMetadata } from './metadata/shared-metadata.ts';
import { DEFAULT_TOPIC_MARK } from './mqtt/mapping.ts';
import type { Topic, TopicSettings } from './topic.ts';

/** Every shard writes to every partition, so more partitions than this make the batches too small. */
const DEFAULT_WIDTH_MAX = 16;

/** True for the topics in which the broker stores MQTT and AMQP messages by default. */
export const isOrdered = ({ mqttPrefix, amqpExchange }: TopicSettings): boolean =>
  mqttPrefix === DEFAULT_TOPIC_MARK || amqpExchange === VHOST_TOPIC_MARK;

export const needsMerging = ({ settings, partitions }: Topic): boolean => isOrdered(settings) && partitions.length > 1;

/** One partition for each shard of each node, assuming that all nodes have this many shards. */
export function defaultWidth(metadata: SharedMetadata, shards: number): number {
  const nodes = metadata.cluster.members.filter(({ state }) => state === 'active').length;
  return supports(metadata.cluster, 'wideTopics') ? Math.min(DEFAULT_WIDTH_MAX, Math.max(1, nodes) * shards) : 1;
}
