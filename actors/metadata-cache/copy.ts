/**
 * The metadata cache's topic index, built from a paged snapshot and then from incremental updates. Only this shard's
 * partitions are indexed by partition id, because the others use their own shard's cache.
 */
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { FIRST_USER_PARTITION, id } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topic.ts';
import type { CatalogPush } from '../catalog/contract.ts';
import type { PartitionConfiguration } from '../partition/contract.ts';

export interface TopicChange {
  /** The new state, or the last state if the topic was deleted. */
  readonly topic: Topic;
  readonly gone: boolean;
}

export class MetadataCopy {
  /** Of all shards. */
  partitionCount = 0;
  readonly #shard: number;
  readonly #shards: number;
  /** The topics with `eraseWithinMs`. */
  readonly erased = new Map<TopicId, Topic>();
  readonly #topics = new Map<TopicId, Topic>();
  readonly #byName = new Map<string, Topic>();
  readonly #partitions = new Map<PartitionId, { readonly topic: TopicId; readonly index: PartitionIndex }>();
  /** Topics of a partly received snapshot. */
  #partialSnapshot: Topic[] = [];
  #loaded = false;
  #nextPartition = 0;

  constructor(shard: number, shards: number) {
    this.#shard = shard;
    this.#shards = shards;
  }

  /** True once the first snapshot is complete. */
  get loaded(): boolean {
    return this.#loaded;
  }

  get size(): number {
    return this.#topics.size;
  }

  topics(): readonly Topic[] {
    return [...this.#topics.values()];
  }

  find(topic: string | TopicId): Topic | undefined {
    return typeof topic === 'string' ? this.#byName.get(topic) : this.#topics.get(topic);
  }

  topicOf(partition: PartitionId): Topic | undefined {
    const place = this.#partitions.get(partition);
    return place && this.#topics.get(place.topic);
  }

  /** Returns undefined if this shard has no such partition. */
  configuration(partition: PartitionId): PartitionConfiguration | undefined {
    const place = this.#partitions.get(partition);
    const topic = place === undefined ? undefined : this.#topics.get(place.topic);
    if (place === undefined || topic === undefined) return undefined;
    const { id: topicId, name: topicName, settings } = topic;
    return { type: 'configure', topic: topicId, topicName, partition: place.index, settings };
  }

  /** True if the catalog may have allocated this id since its last update. */
  mayBeUnpublished(partition: PartitionId): boolean {
    return partition >= Math.max(this.#nextPartition, FIRST_USER_PARTITION);
  }

  /** @returns the topics that changed. */
  apply(push: CatalogPush): TopicChange[] {
    if (push.type === 'shared') return [];
    if (push.type !== 'copy') {
      this.#nextPartition = push.nextPartition;
      return push.type === 'change' ? this.#put(push.topic) : this.#drop(push.topic);
    }
    if (push.first) this.#partialSnapshot = [];
    for (const topic of push.topics) this.#partialSnapshot.push(topic);
    if (!push.last) return [];
    this.#nextPartition = push.nextPartition;
    this.#loaded = true;
    return this.#replace(this.#partialSnapshot.splice(0));
  }

  #replace(topics: readonly Topic[]): TopicChange[] {
    const kept = new Set(topics.map((topic) => topic.id));
    const gone = [...this.#topics.keys()].filter((topic) => !kept.has(topic)).flatMap((topic) => this.#drop(topic));
    return [...gone, ...topics.flatMap((topic) => this.#put(topic))];
  }

  #put(topic: Topic): TopicChange[] {
    const before = this.#topics.get(topic.id);
    if (before?.version === topic.version) return [];
    // A mirror's replacement loses its hidden name.
    if (before !== undefined && before.name !== topic.name) this.#byName.delete(before.name);
    this.partitionCount += topic.partitions.length - (before?.partitions.length ?? 0);
    this.#topics.set(topic.id, topic);
    if (topic.settings.eraseWithinMs === undefined) this.erased.delete(topic.id);
    else this.erased.set(topic.id, topic);
    this.#byName.set(topic.name, topic);
    for (const [index, partition] of topic.partitions.entries()) {
      if (partition % this.#shards === this.#shard)
        this.#partitions.set(partition, { topic: topic.id, index: id(index) });
    }
    return [{ topic, gone: false }];
  }

  #drop(topicId: TopicId): TopicChange[] {
    const topic = this.#topics.get(topicId);
    if (topic === undefined) return [];
    this.#topics.delete(topicId);
    this.erased.delete(topicId);
    this.partitionCount -= topic.partitions.length;
    // The name may already belong to a newer topic.
    if (this.#byName.get(topic.name)?.id === topicId) this.#byName.delete(topic.name);
    for (const partition of topic.partitions) this.#partitions.delete(partition);
    return [{ topic, gone: true }];
  }
}
