/**
 * Per-connection cache of topic ids by name, which saves a lookup per request. An entry is evicted on UNKNOWN_TOPIC,
 * because the topic may have been deleted and recreated with a new id.
 */

import { type Fault, failed, fault, ok, type Result } from '../../model/faults.ts';
import type { Epoch, PartitionId, TopicId } from '../../model/ids.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import { checkName, type Topic } from '../../model/topics/topic.ts';
import { LEADER_EPOCH } from './broker-constants.ts';
import { type ErrorCode, errorOf, errors } from './faults.ts';
import { type HandlerSteps, zip } from './handler-steps.ts';
import { lookUpIds, lookUpReadable } from './look-up.ts';
import { TopicIds } from './topic-ids.ts';

/** The cache is cleared when it reaches this size. */
const NAMES_MAX = 10_000;

/** A topic reference in a request: a name in older versions, a UUID in newer ones. */
export interface TopicRef {
  readonly name: string;
  /** The UUID in hex; ignored in versions that use names. */
  readonly id: string;
}

/** A topic, and the leader epoch of its partitions. */
export interface TopicWithEpoch {
  readonly id: TopicId;
  readonly epoch: Epoch;
  /** Set in a cluster, where each partition has its own epoch; see {@link TopicNames.epochAt}. */
  readonly partitions?: readonly PartitionId[];
}

export class TopicNames {
  readonly ids: TopicIds;
  readonly #memoryEpoch: Epoch;
  readonly #metadata: ShardMetadata | undefined;
  readonly #known = new Map<string, TopicId>();
  /** Never stale, because a topic's storage engine cannot change. */
  readonly #epochs = new Map<TopicId, Epoch>();

  constructor(cluster: string, memoryEpoch: Epoch, metadata?: ShardMetadata) {
    this.#metadata = metadata;
    this.ids = new TopicIds(cluster);
    this.#memoryEpoch = memoryEpoch;
  }

  epochOf({ settings }: Pick<Topic, 'settings'>): Epoch {
    return settings.engine === 'memory' ? this.#memoryEpoch : LEADER_EPOCH;
  }

  /** The current leader epoch of a partition; undefined if the cluster has no such partition. */
  epochAt({ epoch, partitions }: TopicWithEpoch, index: number): Epoch | undefined {
    if (index < 0) return undefined;
    return partitions === undefined
      ? epoch
      : this.#metadata?.cluster.placementOf(partitions[index] as PartitionId)?.epoch;
  }

  remember(topic: Pick<Topic, 'name' | 'id' | 'settings'>): void {
    if (this.#known.size >= NAMES_MAX) this.#known.clear();
    if (this.#epochs.size >= NAMES_MAX) this.#epochs.clear();
    this.#known.set(topic.name, topic.id);
    this.#epochs.set(topic.id, this.epochOf(topic));
  }

  forget(name: string): void {
    this.#known.delete(name);
  }

  /**
   * Resolves topic references to internal ids, in order. The last argument bypasses the cache, for requests in which
   * the stale id of a recreated topic would go unnoticed.
   */
  *locate(topics: readonly TopicRef[], byId: boolean, refresh = false): HandlerSteps<readonly Result<TopicId>[]> {
    if (byId) return topics.map(({ id }) => this.#fromUuid(id));
    if (refresh) for (const { name } of topics) this.forget(name);
    const known = topics.map(({ name }) => this.#known.get(name));
    if (!known.includes(undefined)) return known.map((topic) => ({ ok: true, value: topic as TopicId }));
    const unknown = [...new Set(topics.flatMap(({ name }, index) => (known[index] === undefined ? name : [])))];
    const found = new Map(zip(unknown, yield* lookUpReadable(unknown, false)));
    for (const topic of found.values()) if (topic.ok) this.remember(topic.value);
    return topics.map(({ name }, index) => {
      const topic = found.get(name);
      if (topic === undefined) return ok(known[index] as TopicId);
      return topic.ok ? ok(topic.value.id) : topic;
    });
  }

  /** Like `locate`, but also returns leader epochs. Costs an extra lookup for topics that are not cached. */
  *locateWithEpoch(topics: readonly TopicRef[], byId: boolean): HandlerSteps<readonly Result<TopicWithEpoch>[]> {
    if (this.#metadata !== undefined) return yield* this.#locatePartitions(topics, byId);
    const found = yield* this.locate(topics, byId);
    const epochs = new Map<TopicId, Result<Epoch>>();
    const unknown = new Set<TopicId>();
    for (const topic of found) {
      if (!topic.ok) continue;
      const epoch = this.#epochs.get(topic.value);
      if (epoch === undefined) unknown.add(topic.value);
      else epochs.set(topic.value, ok(epoch));
    }
    const requested = [...unknown];
    const answered = requested.length === 0 ? [] : yield* lookUpIds(requested);
    answered.forEach((topic, index) => {
      if (topic.ok) this.remember(topic.value);
      epochs.set(requested[index] as TopicId, topic.ok ? ok(this.epochOf(topic.value)) : topic);
    });
    return found.map((topic) => {
      if (!topic.ok) return topic;
      const epoch = epochs.get(topic.value) ?? failed('INTERNAL', 'topic lookup returned no result');
      return epoch.ok ? ok({ id: topic.value, epoch: epoch.value }) : epoch;
    });
  }

  /** Bypasses the cache, because a topic may have gained partitions. */
  *#locatePartitions(topics: readonly TopicRef[], byId: boolean): HandlerSteps<readonly Result<TopicWithEpoch>[]> {
    const keys = topics.map(({ id, name }) => (byId ? id : name));
    const distinct = [...new Set(keys)];
    const found = byId ? yield* this.byUuid(distinct) : yield* lookUpReadable(distinct, false);
    const byKey = new Map(distinct.map((key, index) => [key, found[index]]));
    return keys.map((key) => {
      const topic = byKey.get(key) ?? failed('INTERNAL', 'topic lookup returned no result');
      return topic.ok ? ok({ id: topic.value.id, epoch: LEADER_EPOCH, partitions: topic.value.partitions }) : topic;
    });
  }

  /** Looks up topics by UUID, in order, bypassing the cache. */
  *byUuid(all: readonly string[]): HandlerSteps<readonly Result<Topic>[]> {
    const numbers = all.map((uuid) => this.#fromUuid(uuid));
    const found = yield* lookUpIds(numbers.flatMap((number) => (number.ok ? [number.value] : [])));
    let next = 0;
    return numbers.map((number) =>
      number.ok ? (found[next++] ?? failed('INTERNAL', 'topic lookup returned no result')) : number,
    );
  }

  #fromUuid(uuid: string): Result<TopicId> {
    const topic = this.ids.topicOf(uuid);
    return topic === undefined ? failed('UNKNOWN_TOPIC', 'unknown topic id') : { ok: true, value: topic };
  }

  /** Maps a topic's fault to an error code, and evicts the name if the topic no longer exists. */
  errorOf(cause: Fault, { name }: TopicRef, byId: boolean): ErrorCode {
    if (cause.isProtected) return errors.POLICY_VIOLATION;
    if (cause.code !== 'UNKNOWN_TOPIC') return errorOf(cause.code);
    if (byId) return errors.UNKNOWN_TOPIC_ID;
    this.forget(name);
    return errors.UNKNOWN_TOPIC_OR_PARTITION;
  }
}

/** For APIs that distinguish an invalid topic name from an unknown topic. */
export function errorOfNamed({ code }: Pick<Fault, 'code'>, name: string): ErrorCode {
  const isNone = code === 'UNKNOWN_TOPIC' && !checkName('topic', name).ok;
  return isNone ? errors.INVALID_TOPIC_EXCEPTION : errorOf(code);
}

export const invalid = (message: string): Fault => fault('INVALID_REQUEST', message);
