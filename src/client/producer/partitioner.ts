/**
 * Partition selection. Keys are hashed as in Kafka's DefaultPartitioner, so both clients agree. Messages without a key
 * stick to one partition until its batch closes.
 */
import { CallboardError } from '../errors.ts';
import type { Random } from '../ports.ts';

/** A custom partitioner. Returns an index from 0 to `partitions - 1`. */
export type Partitioner = (
  key: Uint8Array | null,
  partitions: number,
  message: { readonly topic: string; readonly value: Uint8Array | null },
) => number;

export { murmur2, partitionOfKey } from '../../records/key-hash.ts';

/** Tracks the current partition for messages without a key. */
export class Sticky {
  #at: number;

  constructor(random: Random) {
    this.#at = Math.floor(random.next() * 0x7fff_ffff);
  }

  of(partitions: number): number {
    return this.#at % partitions;
  }

  /** Advances to the next partition if the batch that just closed belongs to the current one. */
  turn(partition: number, partitions: number): void {
    if (this.of(partitions) === partition) this.#at = (this.of(partitions) + 1) % partitions;
  }
}

/** Validates a partition chosen by the caller or by a custom partitioner. */
export function checkPartition(partition: number, partitions: number, topic: string): number {
  if (Number.isInteger(partition) && partition >= 0 && partition < partitions) return partition;
  throw new CallboardError(
    'UNKNOWN_PARTITION',
    `topic ${topic} has partitions 0 to ${partitions - 1}, not ${partition}`,
  );
}
