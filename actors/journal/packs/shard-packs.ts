/** What the journal and the partitions of a shard share about its packs. */
import type { ArenaRef, Context } from '../../../runtime/actor.ts';
import type { PackLimits } from '../../../src/core/log/journal/pack-set.ts';
import { PACKED_BYTES_MAX } from '../../../src/core/log/partition/packing.ts';

/** A merge needs a partition's packed batches in memory twice for a moment, with their index entries. */
const MERGE_BYTES = 3 * PACKED_BYTES_MAX;

export class ShardPacks {
  readonly limits: PackLimits;
  /** Whether the shard with that number has packs. */
  readonly exist: boolean[] = [];

  constructor(limits: PackLimits) {
    this.limits = limits;
  }

  /**
   * Allocates memory only if room for so many merges remains. If new batches filled the arena, the merges that must free
   * it could not start.
   */
  allocateBeside(context: Pick<Context<never>, 'allocate' | 'shard'>, length: number, merges = 1): ArenaRef | null {
    return context.allocate(length, this.exist[context.shard] === true ? merges * MERGE_BYTES : 0);
  }
}
