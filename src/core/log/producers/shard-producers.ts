/**
 * Keeps the producer state of a shard's partitions within its budget. Every client restart creates a producer that soon
 * writes to every partition, so a limit per partition would not protect the heap.
 */
import { HeapBudget } from '../../../model/budgets/heap-account.ts';
import type { PartitionId } from '../../../model/ids.ts';
import { KIB } from '../../../model/limits.ts';
import type { Producers } from './producers.ts';

/** Measured at 950 bytes with five batches. A partition's own charge covers its first producer. */
const PRODUCER_BYTES = KIB;
/** Finding the oldest visits all producers, so this fraction of the budget is freed at a time. */
const FREED_SHARE = 0.1;

export class ShardProducers {
  /** Counts the producers that a partition forgot for lack of memory. */
  forgotten = 0;
  /** For the partitions that have recovered. A replayed batch does not count as a use. */
  readonly clock = { now: 0 };
  readonly #budget: HeapBudget;
  readonly #partitions = new Map<PartitionId, { producers: Producers; bytes: number }>();
  /** What the last sweep could not free. */
  #keptBytes = 0;

  constructor(budget = new HeapBudget()) {
    this.#budget = budget;
  }

  /** Charges the partition's present state. Call between appends, because any partition may forget producers. */
  note(partition: PartitionId, producers: Producers): void {
    const noted = this.#partitions.get(partition);
    if (noted === undefined ? producers.size <= 1 : noted.producers === producers && noted.bytes === bytesOf(producers))
      return;
    this.#charge(partition, producers);
    this.shrink();
  }

  remove(partition: PartitionId): void {
    this.#budget.release(this.#partitions.get(partition)?.bytes ?? 0);
    this.#partitions.delete(partition);
  }

  /** Forgets the shard's least recently used producers if the budget is overdrawn. */
  shrink(): void {
    const { bytes, limit } = this.#budget;
    this.#keptBytes = Math.min(this.#keptBytes, bytes);
    if (bytes <= Math.max(limit, this.#keptBytes + FREED_SHARE * limit)) return;
    const uses = new Float64Array(bytes / PRODUCER_BYTES);
    let count = 0;
    for (const { producers } of this.#partitions.values())
      for (const [, usedAt] of producers.idle()) uses[count++] = usedAt;
    const sorted = uses.subarray(0, count).sort();
    const excess = Math.ceil((bytes - (1 - FREED_SHARE) * limit) / PRODUCER_BYTES);
    const upTo = sorted[Math.min(excess, sorted.length) - 1] ?? Number.NEGATIVE_INFINITY;
    for (const [partition, { producers }] of [...this.#partitions]) {
      this.forgotten += producers.forgetIdle(upTo);
      this.#charge(partition, producers);
    }
    this.#keptBytes = excess > count ? this.#budget.bytes : 0;
  }

  #charge(partition: PartitionId, producers: Producers): void {
    this.remove(partition);
    const bytes = bytesOf(producers);
    this.#budget.note(bytes);
    if (bytes > 0) this.#partitions.set(partition, { producers, bytes });
  }
}

const bytesOf = ({ size }: Producers): number => Math.max(0, size - 1) * PRODUCER_BYTES;
