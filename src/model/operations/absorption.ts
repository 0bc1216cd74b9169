/** Where the records of a topic go when an undo gives its name back to the topic that had it before. */

import { partitionOfKey } from '../../records/key-hash.ts';
import { id, type PartitionId, type PartitionIndex, type ProducerId } from '../ids.ts';
import { isOrdered } from '../topics/ordered-topics.ts';
import type { Partitioner, Topic } from '../topics/topic.ts';

function crc32(bytes: Uint8Array): number {
  let remainder = ~0;
  for (const byte of bytes) {
    remainder ^= byte;
    for (let bit = 0; bit < 8; bit++) remainder = (remainder >>> 1) ^ (remainder & 1 ? 0xedb88320 : 0);
  }
  return ~remainder >>> 0;
}

const fnv1a = (bytes: Uint8Array): number =>
  bytes.reduce((hash, byte) => Math.imul(hash ^ byte, 0x01000193), 0x811c9dc5 | 0);

export const PARTITIONERS: Readonly<Record<Partitioner, (key: Uint8Array, partitions: number) => number>> = {
  murmur2: partitionOfKey,
  crc32: (key, partitions) => crc32(key) % partitions,
  fnv1a: (key, partitions) => Math.abs(fnv1a(key) % partitions),
};

/** In an ordered topic, only the first partition takes records without topic sequence numbers. */
export function absorbedPartition(
  { partitions: { length }, settings, absorbed }: Topic,
  partition: number,
  key: Uint8Array | null,
): PartitionIndex {
  if (isOrdered(settings)) return id(0);
  const partitioner = absorbed?.partitioner;
  return id(partitioner === undefined || key === null ? partition % length : PARTITIONERS[partitioner](key, length));
}

/** Between the ids that the catalog derives from the clock and those of broker-producer.ts. */
const FIRST_COPIER = 8e15;
const SEQUENCES = 2 ** 31;

/**
 * The copies of a partition's records have a producer of their own, whose epoch and last sequence are the offset of the
 * last record that was copied. So a target partition knows how far it is, on every replica and after any crash.
 */
export const copierOf = (source: PartitionId): ProducerId => id(FIRST_COPIER + source);

export const copierFields = (source: PartitionId, lastOffset: number, count: number) => ({
  producerId: copierOf(source),
  producerEpoch: id<never>(Math.floor(lastOffset / SEQUENCES)),
  baseSequence: (lastOffset - count + 1) % SEQUENCES,
});

/** -1 if nothing was copied. */
export const copiedTo = (state: { readonly epoch: number; readonly lastSequence: number } | undefined): number =>
  state === undefined ? -1 : state.epoch * SEQUENCES + state.lastSequence;
