/** Chooses the partition of the MQTT topic to which the connections of one listener publish. */
import type { Context } from '../../runtime/actor.ts';
import { partitionOfShard } from '../../src/delivery/order.ts';
import { id, type PartitionIndex, type TopicId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { allNodesMerge } from '../../src/model/ordered-topics.ts';
import type { Topic } from '../../src/model/topic.ts';

export const FIRST_PARTITION: PartitionIndex = id(0);

export class Partitioner {
  readonly #metadata: ShardMetadata;
  readonly #place: Pick<Context, 'shard' | 'shards'>;
  /** The last choice, and the topic and version of the cluster state that it follows from. */
  #partition = FIRST_PARTITION;
  #topic: Topic | undefined;
  #version = 0;

  constructor(metadata: ShardMetadata, { shard, shards }: Pick<Context, 'shard' | 'shards'>) {
    this.#metadata = metadata;
    this.#place = { shard, shards };
  }

  partitionOf(topicId: TopicId): PartitionIndex {
    const metadata = this.#metadata;
    const topic = metadata.topic(topicId);
    const { version } = metadata.cluster.info;
    if (topic !== this.#topic || version !== this.#version) {
      this.#topic = topic;
      this.#version = version;
      this.#partition =
        topic !== undefined && allNodesMerge(metadata)
          ? partitionOfShard(topic, metadata, this.#place)
          : FIRST_PARTITION;
    }
    return this.#partition;
  }
}
