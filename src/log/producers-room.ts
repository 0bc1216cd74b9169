import { KIB, PRODUCERS_PER_PARTITION_MAX } from '../model/limits.ts';
import { Shares } from './budgets.ts';

/** Heap per tracked producer; measured at 900 bytes. */
const PRODUCER_BYTES = KIB;
/** Producers that a partition may always track, so that active ones are not evicted. */
const EACH_LEAST = 100;

/**
 * Limits the producers tracked by all partitions of a shard. Every client restart creates a producer that soon writes
 * to every partition, so a per-partition limit alone would not protect the heap.
 */
export class ProducerBudget extends Shares {
  readonly #most: number;

  /** @param heapBytes heap available for the shard's producer state. */
  constructor(heapBytes: number) {
    super();
    this.#most = heapBytes / PRODUCER_BYTES;
  }

  /** The current limit per partition. */
  get each(): number {
    if (this.total <= this.#most) return PRODUCERS_PER_PARTITION_MAX;
    const share = Math.floor(this.#most / this.holders);
    return Math.min(PRODUCERS_PER_PARTITION_MAX, Math.max(EACH_LEAST, share));
  }
}
