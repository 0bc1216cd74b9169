/** Encodes a topic partition as one number for cheap sets, and converts such sets to their wire and log forms. */
import { assert } from '../../base/assert.ts';
import type { TopicPartitions } from '../../model/groups/group.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';

declare const partitionBrand: unique symbol;
/** Topic id times {@link STRIDE}, plus the partition index. Sorts by topic, then by partition. */
export type PartitionKey = number & { readonly [partitionBrand]: 'PartitionKey' };

/** A power of two above any partition index. */
const STRIDE = 16_384;
assert(PARTITIONS_PER_TOPIC_MAX <= STRIDE, 'a partition index must fit below the topic id');

/** The log form: one `[topic id, ...partition indexes]` array per topic. */
export type PackedPartitions = readonly (readonly number[])[];

export const partitionKey = (topic: number, partition: number): PartitionKey =>
  (topic * STRIDE + partition) as PartitionKey;
export const topicOf = (key: PartitionKey): TopicId => Math.floor(key / STRIDE) as TopicId;
export const partitionOf = (key: PartitionKey): PartitionIndex => (key % STRIDE) as PartitionIndex;

export function toTopicPartitions(keys: Iterable<PartitionKey>): TopicPartitions[] {
  return packPartitions(keys).map(([topic, ...partitions]) => ({
    topic: topic as TopicId,
    partitions: partitions as PartitionIndex[],
  }));
}

/** Converts client input, ignoring partition indexes too large to exist. */
export function fromTopicPartitions(places: readonly TopicPartitions[]): Set<PartitionKey> {
  const keys = new Set<PartitionKey>();
  for (const { topic, partitions } of places) {
    for (const partition of partitions) if (partition < STRIDE) keys.add(partitionKey(topic, partition));
  }
  return keys;
}

export function isSubset<T>(part: ReadonlySet<T>, of: ReadonlySet<T>): boolean {
  if (part.size > of.size) return false;
  for (const value of part) if (!of.has(value)) return false;
  return true;
}

export function packPartitions(keys: Iterable<PartitionKey>): number[][] {
  const packed: number[][] = [];
  for (const key of [...keys].sort((a, b) => a - b)) {
    const last = packed.at(-1);
    if (last?.[0] === topicOf(key)) last.push(partitionOf(key));
    else packed.push([topicOf(key), partitionOf(key)]);
  }
  return packed;
}

export function unpackPartitions(packed: PackedPartitions): PartitionKey[] {
  return packed.flatMap(([topic = 0, ...partitions]) => partitions.map((partition) => partitionKey(topic, partition)));
}
