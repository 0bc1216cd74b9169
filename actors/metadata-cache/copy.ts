/**
 * The metadata cache's topic index, built from a paged snapshot and then from incremental updates. Only this shard's
 * partitions are indexed by partition id, because the others use their own shard's cache.
 */
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { FIRST_USER_PARTITION, id } from '../../src/model/ids.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { CatalogPush } from '../catalog/contract.ts';
import type { PartitionConfiguration } from '../partition/contract.ts';

export interface TopicChange {
  /** The new state, or the last state if the topic was deleted. */
  readonly topic: Topic;
  /** A topic that is kept for undo is gone twice: when it is deleted, and when it is released. */
  readonly gone: boolean;
}

export class MetadataCopy {
  /** Of all shards. */
  partitionCount = 0;
  readonly #shard: number;
  readonly #shards: number;
  /** The topics with `eraseWithinMs`. */
  readonly erased = new Map<TopicId, Topic>();
  readonly kept = new Map<TopicId, Topic>();
  /** By the topic that they have absorbed. */
  readonly #successors = new Map<TopicId, TopicId>();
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
    return this.#topics.size + this.kept.size;
  }

  topics(): readonly Topic[] {
    return [...this.#topics.values()];
  }

  find(topic: string | TopicId): Topic | undefined {
    return typeof topic === 'string' ? this.#byName.get(topic) : this.#topics.get(topic);
  }

  stored(topic: TopicId): Topic | undefined {
    return this.#topics.get(topic) ?? this.kept.get(topic);
  }

  successorOf(topic: TopicId): Topic | undefined {
    return this.stored(this.#successors.get(topic) as TopicId);
  }

  heirOf(partition: PartitionId): Topic | undefined {
    const all = [...this.#topics.values(), ...this.kept.values()];
    return (
      all.find(({ partitions }) => partitions.includes(partition)) ??
      all.find(({ absorbed }) => absorbed?.logs.includes(partition))
    );
  }

  topicOf(partition: PartitionId): Topic | undefined {
    const place = this.#partitions.get(partition);
    return place && this.stored(place.topic);
  }

  /** Returns undefined if this shard has no such partition. */
  configuration(partition: PartitionId): PartitionConfiguration | undefined {
    const place = this.#partitions.get(partition);
    const topic = place === undefined ? undefined : this.stored(place.topic);
    if (place === undefined || topic === undefined) return undefined;
    const { id: topicId, settings } = topic;
    return { type: 'configure', topic: topicId, partition: place.index, settings };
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
    const stored = new Set(topics.map((topic) => topic.id));
    const missing = [...this.#topics.keys(), ...this.kept.keys()].filter((topic) => !stored.has(topic));
    const changes = [...missing.flatMap((topic) => this.#drop(topic)), ...topics.flatMap((topic) => this.#put(topic))];
    // A name is given up before another topic takes it.
    return changes.sort((a, b) => Number(b.gone) - Number(a.gone));
  }

  #put(topic: Topic): TopicChange[] {
    const before = this.stored(topic.id);
    if (before?.version === topic.version) return [];
    const isKept = topic.kept !== undefined;
    if (before !== undefined && (before.name !== topic.name || before.kept !== topic.kept)) this.#unlist(before);
    this.partitionCount += topic.partitions.length - (before?.partitions.length ?? 0);
    (isKept ? this.kept : this.#topics).set(topic.id, topic);
    if (topic.settings.eraseWithinMs === undefined) this.erased.delete(topic.id);
    else this.erased.set(topic.id, topic);
    if (!isKept) this.#byName.set(topic.name, topic);
    if (topic.absorbed !== undefined) this.#successors.set(topic.absorbed.topic, topic.id);
    for (const [index, partition] of topic.partitions.entries()) {
      if (partition % this.#shards === this.#shard)
        this.#partitions.set(partition, { topic: topic.id, index: id(index) });
    }
    return [{ topic: isKept ? (before ?? topic) : topic, gone: isKept }];
  }

  #unlist({ id: topic, name }: Topic): void {
    this.#topics.delete(topic);
    this.kept.delete(topic);
    // The name may already belong to a newer topic.
    if (this.#byName.get(name)?.id === topic) this.#byName.delete(name);
  }

  #drop(topicId: TopicId): TopicChange[] {
    const topic = this.stored(topicId);
    if (topic === undefined) return [];
    this.#unlist(topic);
    if (topic.absorbed !== undefined) this.#successors.delete(topic.absorbed.topic);
    this.erased.delete(topicId);
    this.partitionCount -= topic.partitions.length;
    for (const partition of topic.partitions) this.#partitions.delete(partition);
    return [{ topic, gone: true }];
  }
}
