/**
 * How many producers the partitions of a shard remember together. Each client that begins anew is another one, and has soon
 * written to all partitions of a topic: what is enough for one partition would fill the heap with many. Forgets nobody itself.
 */
import { KIB, PRODUCERS_PER_PARTITION_MAX } from '../model/limits.ts';
import { Shares } from './budgets.ts';

/** Of one producer with all that is kept of it. Measured: 900. */
const PRODUCER_BYTES = KIB;
/** Every partition may remember so many, however many partitions there are: those that write now. */
const EACH_LEAST = 100;

/** Shares in producers. */
export class ProducerBudget extends Shares {
  readonly #most: number;

  /** @param heapBytes what all of them may take. */
  constructor(heapBytes: number) {
    super();
    this.#most = heapBytes / PRODUCER_BYTES;
  }

  /** So many may a partition remember as things are. */
  get each(): number {
    if (this.total <= this.#most) return PRODUCERS_PER_PARTITION_MAX;
    const share = Math.floor(this.#most / this.holders);
    return Math.min(PRODUCERS_PER_PARTITION_MAX, Math.max(EACH_LEAST, share));
  }
}
