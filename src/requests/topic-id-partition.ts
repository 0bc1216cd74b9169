/** How internal requests identify partitions and positions. */
import type { PartitionIndex, Timestamp, TopicId } from '../model/ids.ts';

export interface TopicIdPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** A symbolic position in a partition, to be resolved to an offset. */
export type OffsetAt = 'begin' | 'end' | { readonly timestamp: Timestamp };
