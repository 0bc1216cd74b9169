/**
 * The catalog's state machine: topics, quotas, defaults and id counters. Topic and partition ids are never reused, so a
 * new topic cannot inherit a deleted topic's records. A topic that is kept for undo is in no lookup, count or usage,
 * unless that says so.
 */

import { assert, unreachable } from '../../base/assert.ts';
import { Usage } from '../../model/budgets/usage.ts';
import { FIRST_USER_PARTITION, id, type PartitionId, type ProducerId, type TopicId } from '../../model/ids.ts';
import type { Quotas } from '../../model/metadata/quotas.ts';
import { SharedMetadata } from '../../model/metadata/shared-metadata.ts';
import { remoteLogsOf, type Topic } from '../../model/topics/topic.ts';
import { type AlteredDefaults, DEFAULTS_SCOPES, fromStored, UNALTERED } from '../../model/topics/topic-defaults.ts';
import type { CatalogRecord } from './record.ts';
import { afterDefaults } from './shortened-topics.ts';

/** Topic and producer ids start at 1, so that protocols can use 0 for "none". */
const FIRST_TOPIC = 1;
const FIRST_PRODUCER = 1;

export class Catalog {
  readonly #topics = new Map<TopicId, Topic>();
  readonly #byName = new Map<string, Topic>();
  readonly #kept = new Map<TopicId, Topic>();
  readonly shared = new SharedMetadata();
  /** What the topics of each user take. */
  readonly usage = { topics: new Usage(), partitions: new Usage(), remoteLogs: new Usage() };
  #defaults = UNALTERED;
  #partitions = 0;
  #keptPartitions = 0;
  #nextTopic = FIRST_TOPIC;
  #nextPartition: number = FIRST_USER_PARTITION;
  #nextProducer = FIRST_PRODUCER;
  /** Unused producer ids in the block below {@link nextProducer}. Not persisted: a restart skips them. */
  #freeProducers = 0;

  topics(): IterableIterator<Topic> {
    return this.#topics.values();
  }

  topic(name: string): Topic | undefined {
    return this.#byName.get(name);
  }

  topicById(topic: TopicId): Topic | undefined {
    return this.#topics.get(topic);
  }

  /** In the order of their deletion. */
  keptTopics(): IterableIterator<Topic> {
    return this.#kept.values();
  }

  /** The live topics and those that are kept for undo. */
  *storedTopics(): Generator<Topic> {
    yield* this.#topics.values();
    yield* this.#kept.values();
  }

  storedTopic(topic: TopicId): Topic | undefined {
    return this.#topics.get(topic) ?? this.#kept.get(topic);
  }

  get storedCounts(): { topics: number; partitions: number } {
    return { topics: this.#topics.size + this.#kept.size, partitions: this.#partitions + this.#keptPartitions };
  }

  get quotas(): Quotas {
    return this.shared.quotas;
  }

  get topicCount(): number {
    return this.#topics.size;
  }

  get partitionCount(): number {
    return this.#partitions;
  }

  /** Topic defaults overridden at run time. */
  get defaults(): AlteredDefaults {
    return this.#defaults;
  }

  get nextTopic(): number {
    return this.#nextTopic;
  }

  get nextPartition(): number {
    return this.#nextPartition;
  }

  get nextProducer(): number {
    return this.#nextProducer;
  }

  get freeProducers(): number {
    return this.#freeProducers;
  }

  /** Allocates a producer id from the current block. */
  takeProducer(): ProducerId {
    assert(this.#freeProducers > 0, 'no producer id is free');
    return id(this.#nextProducer - this.#freeProducers--);
  }

  apply(record: CatalogRecord): void {
    switch (record.type) {
      case 'topic':
        this.#put(fromStored(record.topic));
        break;
      case 'topicGone':
        this.#drop(record.id);
        break;
      case 'ids':
        this.#nextTopic = Math.max(this.#nextTopic, record.topic);
        this.#nextPartition = Math.max(this.#nextPartition, record.partition);
        break;
      case 'defaults':
        this.#defaults = {
          ...this.#defaults,
          [record.scope]: record.settings,
          configText: { ...this.#defaults.configText, [record.scope]: record.configText ?? {} },
        };
        // A kept topic stays as it was deleted, unless a shortened default is taken back.
        for (const topic of record.undone === undefined ? this.#topics.values() : [...this.storedTopics()])
          this.#put(afterDefaults(this, topic, record));
        break;
      case 'cluster':
      case 'documents':
      case 'quota':
        this.shared.apply(record);
        break;
      case 'producers':
        this.#nextProducer = record.next;
        break;
      default:
        unreachable(record);
    }
  }

  /** Makes a newly proposed block available. A replayed block never is, because its ids may be in use. */
  openProducers(count: number): void {
    this.#freeProducers = count;
  }

  /**
   * Skips the ids of orphaned partitions (sorted ascending) and of their topics. Not persisted: each start finds them
   * again.
   */
  skipOrphans(orphans: readonly PartitionId[]): void {
    const last = orphans.at(-1);
    if (last === undefined || last < this.#nextPartition) return;
    this.#nextPartition = last + 1;
    this.#nextTopic += orphans.length;
  }

  *snapshot(): Generator<CatalogRecord> {
    yield { type: 'ids', topic: this.#nextTopic, partition: this.#nextPartition };
    yield { type: 'producers', next: this.#nextProducer };
    yield* this.quotas.snapshot();
    for (const scope of DEFAULTS_SCOPES) {
      const { [scope]: settings, configText: { [scope]: configText = {} } = {} } = this.#defaults;
      yield { type: 'defaults', scope, settings, ...(Object.keys(configText).length > 0 && { configText }) };
    }
    for (const topic of this.storedTopics()) yield { type: 'topic', topic };
    yield* this.shared.cluster.snapshot();
    yield* this.shared.documents.snapshot();
  }

  #put(topic: Topic): void {
    this.#nextTopic = Math.max(this.#nextTopic, topic.id + 1);
    // A topic's partition ids are ascending.
    this.#nextPartition = Math.max(this.#nextPartition, (topic.partitions.at(-1) ?? -1) + 1);
    if (this.#kept.has(topic.id) || (topic.kept !== undefined && this.#topics.has(topic.id))) this.#drop(topic.id);
    if (topic.kept === undefined) this.#putLive(topic);
    else {
      this.#kept.set(topic.id, topic);
      this.#keptPartitions += topic.partitions.length;
    }
  }

  #putLive(topic: Topic): void {
    const before = this.#topics.get(topic.id);
    const isNewName = before?.name !== topic.name;
    assert(!before || !isNewName || before.mirror?.replaces !== undefined, `topic ${topic.id} has changed its name`);
    assert(!isNewName || !this.#byName.has(topic.name), `duplicate topic name ${topic.name}`);
    if (before !== undefined && isNewName) this.#byName.delete(before.name);
    if (before !== undefined) this.#charge(before, -1);
    this.#charge(topic, 1);
    this.#topics.set(topic.id, topic);
    this.#byName.set(topic.name, topic);
    this.#partitions += topic.partitions.length - (before?.partitions.length ?? 0);
  }

  #charge({ createdBy, partitions, settings }: Topic, sign: 1 | -1): void {
    this.usage.topics.add(createdBy, sign);
    this.usage.partitions.add(createdBy, sign * partitions.length);
    this.usage.remoteLogs.add(createdBy, sign * remoteLogsOf(settings, partitions.length));
  }

  #drop(topicId: TopicId): void {
    const topic = this.storedTopic(topicId);
    assert(topic !== undefined, `cannot delete unknown topic ${topicId}`);
    if (this.#kept.delete(topicId)) {
      this.#keptPartitions -= topic.partitions.length;
      return;
    }
    this.#charge(topic, -1);
    this.#topics.delete(topicId);
    this.#byName.delete(topic.name);
    this.#partitions -= topic.partitions.length;
  }
}
