/** How many partitions the broker's own MQTT and AMQP topics get, and when a cluster may have more than one. */
import type { SharedMetadata } from '../model/metadata/shared-metadata.ts';
import type { Topic } from '../model/topic.ts';
import { isOrdered } from './order.ts';

/** From this feature level on, queue coordinators merge the partitions of an ordered topic. */
export const MERGING_LEVEL = 2;
/** Readers ask each idle partition for its end, so more partitions than this cost more than they gain. */
const DEFAULT_WIDTH_MAX = 16;

export const allNodesMerge = ({ cluster }: SharedMetadata): boolean => cluster.featureLevel >= MERGING_LEVEL;

export const needsMerging = ({ settings, partitions }: Topic): boolean => isOrdered(settings) && partitions.length > 1;

/** One partition for each shard of each node, assuming that all nodes have this many shards. */
export function defaultWidth(metadata: SharedMetadata, shards: number): number {
  const nodes = metadata.cluster.members.filter(({ state }) => state === 'active').length;
  return allNodesMerge(metadata) ? Math.min(DEFAULT_WIDTH_MAX, Math.max(1, nodes) * shards) : 1;
}
