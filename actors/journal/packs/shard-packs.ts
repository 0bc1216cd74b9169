/** What the journal and the partitions of a shard share about its packs. */
import type { Context, Lease } from '../../../runtime/actor.ts';
import { RING_BYTES_PER_LOG_MAX } from '../../../src/log/journal/log-ends.ts';
import type { PackLimits } from '../../../src/log/journal/pack-set.ts';
import { PACKED_BYTES_MAX } from '../../../src/log/partition/packing.ts';
import type { JournalFirst } from '../journal-first.ts';

/** A merge needs a partition's packed batches in memory twice for a moment, with their index entries. */
const MERGE_BYTES = 3 * PACKED_BYTES_MAX;
/** Before that, it needs a chunk for its batches in the ring. */
const TAKE_BACK_BYTES = 2 * RING_BYTES_PER_LOG_MAX;

type Leasing = Pick<Context<never>, 'lease' | 'shard'>;

export class ShardPacks {
  readonly limits: PackLimits;
  /** Whether the shard with that number has packs. */
  readonly exist: boolean[] = [];
  /** By shard, while its journal runs. */
  readonly journalFirst: (JournalFirst | undefined)[] = [];

  constructor(limits: PackLimits) {
    this.limits = limits;
  }

  /**
   * Leases memory only if room for so many merges remains. If new batches filled the arena, the merges that must free
   * it could not start.
   */
  leaseBeside(context: Leasing, length: number, merges = 1): Lease | null {
    return this.#lease(context, length, merges * MERGE_BYTES + TAKE_BACK_BYTES);
  }

  /** Leases the chunk with which a merge begins. */
  leaseToFlush(context: Leasing, length: number): Lease | null {
    return this.#lease(context, length, MERGE_BYTES);
  }

  #lease(context: Leasing, length: number, spareBytes: number): Lease | null {
    return context.lease(length, this.exist[context.shard] === true ? spareBytes : 0);
  }
}
