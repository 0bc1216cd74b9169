/** The coordinator's topic index, extended with partition ids and storage settings. */

import { type KnownTopic, Topics } from '../../src/core/group/groups.ts';
import type { Authorizer, Principal } from '../../src/model/access/access.ts';
import type { PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import { OFFSETS_TOPIC } from '../../src/model/topics/offsets-topic.ts';
import type { Topic } from '../../src/model/topics/topic.ts';

/** A group can consume it by name, but no pattern matches it. */
const OFFSETS: KnownTopic = {
  id: OFFSETS_TOPIC.id,
  name: OFFSETS_TOPIC.name,
  partitions: OFFSETS_TOPIC.partitions.length,
};

export class GroupTopics extends Topics {
  readonly #topics = new Map<TopicId, Topic>();
  readonly #authorizer: Authorizer | undefined;

  constructor(topics: Iterable<Topic>, authorizer?: Authorizer) {
    super();
    this.#authorizer = authorizer;
    for (const topic of topics) this.add(topic);
  }

  add(topic: Topic): void {
    this.#topics.set(topic.id, topic);
    this.put({ id: topic.id, name: topic.name, partitions: topic.partitions.length });
  }

  override drop(topic: TopicId): void {
    super.drop(topic);
    this.#topics.delete(topic);
  }

  override byId(topic: TopicId): KnownTopic | undefined {
    return topic === OFFSETS.id ? OFFSETS : super.byId(topic);
  }

  override byName(name: string): KnownTopic | undefined {
    return name === OFFSETS.name ? OFFSETS : super.byName(name);
  }

  override mayRead(principal: Principal, { name }: KnownTopic): boolean {
    return !this.#authorizer?.authorize(principal, 'read', { type: 'topic', name });
  }

  inMemory(topic: TopicId): boolean {
    return this.#topics.get(topic)?.settings.engine === 'memory';
  }

  /** True if a power failure can lose the topic's latest acknowledged records. */
  byInterval(topic: TopicId): boolean {
    return this.#topics.get(topic)?.settings.durability === 'interval' && !this.inMemory(topic);
  }

  partition(topic: TopicId, partition: PartitionIndex): PartitionId | undefined {
    return this.#topics.get(topic)?.partitions[partition];
  }
}
