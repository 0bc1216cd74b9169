/**
 * A per-connection topic cache, kept current by the shard's metadata cache. Concurrent lookups of one topic id share a
 * request.
 */

import type { Address, Context } from '../../runtime/actor.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import { type Fault, fault, type Result } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type MetadataRequest, type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import { type PartitionRequest, partitionAddress } from '../partition/contract.ts';

/** The cache is cleared when it reaches this size. */
const TOPICS_KEPT_MAX = 10_000;
const LOOK_UP_MS_MAX = 30_000;
/** Partition addresses are cached too, because building one costs more than sending a request. */
const ADDRESSES_KEPT_MAX = 16_384;
type Addresses = Map<PartitionId, Address<PartitionRequest>>;
/** The connections of a shard share one address cache. */
const addressesByShard = new WeakMap<ShardMetadata, Addresses>();

type Resolved = Extract<MetadataResponse, { readonly type: 'resolved' }>;
type Listed = Extract<MetadataResponse, { readonly type: 'topics' }>;

export class Topics {
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  readonly #metadataCache: Address<MetadataRequest>;
  readonly #known = new Map<TopicId, Topic>();
  readonly #waiting = new Map<TopicId, ((topic: Result<Topic>) => void)[]>();
  readonly #addresses: Addresses;

  constructor(context: Context<never>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
    this.#metadataCache = metadataCacheAddress(metadata.node, context.shard);
    this.#addresses = addressesByShard.get(metadata) ?? new Map();
    addressesByShard.set(metadata, this.#addresses);
  }

  /** Returns the topic if it is cached. */
  known(topic: TopicId): Topic | undefined {
    return this.#known.get(topic);
  }

  /** Calls `then` once, synchronously on a cache hit. */
  lookUp(topic: TopicId, then: (topic: Result<Topic>) => void): void {
    const known = this.#known.get(topic);
    const waiting = this.#waiting.get(topic);
    if (known !== undefined) then({ ok: true, value: known });
    else if (waiting !== undefined) waiting.push(then);
    else this.#ask(topic, then);
  }

  /** Resolves a topic and partition index to a partition id; calls `then` like {@link Topics.lookUp}. */
  locate(topicPartition: TopicIdPartition, then: (partition: Result<PartitionId>) => void): void {
    this.lookUp(topicPartition.topic, (topic) => then(topic.ok ? partitionAt(topic.value, topicPartition) : topic));
  }

  #ask(topic: TopicId, then: (topic: Result<Topic>) => void): void {
    this.#waiting.set(topic, [then]);
    this.byName(topic, false, (found) => {
      const all = this.#waiting.get(topic) ?? [];
      this.#waiting.delete(topic);
      for (const one of all) one(found);
    });
  }

  /** Looks up a topic by name or id, bypassing the local cache. */
  byName(topic: string | TopicId, create: boolean, then: (topic: Result<Topic>) => void, allowance?: Allowance): void {
    this.#context.ask<MetadataRequest, Resolved>(
      this.#metadataCache,
      { type: 'resolve', topic, create, ...(allowance && { allowance }) },
      (response) => {
        if (response.type === 'resolved') this.#keep(response.topic);
        then(response.type === 'resolved' ? { ok: true, value: response.topic } : { ok: false, fault: response.fault });
      },
      this.#context.monotonic() + LOOK_UP_MS_MAX,
    );
  }

  /** @param ids by default all topics. */
  list(then: (topics: Result<readonly Topic[]>) => void, ids?: readonly TopicId[]): void {
    this.#context.ask<MetadataRequest, Listed>(
      this.#metadataCache,
      { type: 'list', ...(ids && { ids }) },
      (response) =>
        then(response.type === 'topics' ? { ok: true, value: response.topics } : { ok: false, fault: response.fault }),
      this.#context.monotonic() + LOOK_UP_MS_MAX,
    );
  }

  changed(topic: Topic): void {
    if (this.#known.has(topic.id)) this.#known.set(topic.id, topic);
  }

  gone(topic: TopicId): void {
    this.#known.delete(topic);
  }

  /** Called when the metadata cache terminates, because change notifications may have been lost. */
  forgetAll(): void {
    this.#known.clear();
  }

  /** The partition's leader, which may be on another node. */
  addressOf(partition: PartitionId): Address<PartitionRequest> {
    const known = this.#addresses.get(partition);
    if (known?.node === this.#metadata.leaderOf(partition)) return known;
    const address = leaderAddress(this.#metadata, partition, partitionAddress);
    if (this.#addresses.size >= ADDRESSES_KEPT_MAX) this.#addresses.clear();
    this.#addresses.set(partition, address);
    return address;
  }

  #keep(topic: Topic): void {
    if (this.#known.size >= TOPICS_KEPT_MAX) this.#known.clear();
    this.#known.set(topic.id, topic);
  }
}

/** Returns the partition id for an index, or UNKNOWN_PARTITION. */
export function partitionAt(topic: Topic, topicPartition: TopicIdPartition): Result<PartitionId> {
  const id = topic.partitions[topicPartition.partition];
  return id === undefined
    ? { ok: false, fault: noSuchPartition(topic, topicPartition.partition) }
    : { ok: true, value: id };
}

export const noSuchPartition = ({ name, partitions }: Topic, index: number): Fault =>
  fault('UNKNOWN_PARTITION', `topic ${name} has ${partitions.length} partitions; partition ${index} does not exist`);
