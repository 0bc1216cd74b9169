/** How internal requests identify partitions and positions. */
import type { PartitionIndex, Timestamp, TopicId } from '../model/ids.ts';

export interface TopicIdPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** A symbolic position in a partition, to be resolved to an offset. */
export type OffsetAt = 'begin' | 'end' | { readonly timestamp: Timestamp };

export interface PartitionInEpoch extends TopicIdPartition {
  /** Set by Kafka clients. A replica serves the request only in this leader epoch (KIP-320). */
  readonly leaderEpoch?: number | undefined;
}
