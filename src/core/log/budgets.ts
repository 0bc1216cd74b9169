/** Limits on memory that the partitions of a shard share. */
import { MIB } from '../../model/limits.ts';
import type { TopicSettings } from '../../model/topics/topic.ts';

/** Tracks each partition's use of a resource and the shard's total. Subclasses add the limit. */
export class SharedUsage {
  readonly #usage = new Map<object, number>();
  #total = 0;

  /** Sets a holder's current usage. Zero removes the holder. */
  note(holder: object, amount: number): void {
    this.#total += amount - (this.#usage.get(holder) ?? 0);
    if (amount === 0) this.#usage.delete(holder);
    else this.#usage.set(holder, amount);
  }

  get total(): number {
    return this.#total;
  }
}

/** Unindexed bytes that a partition may always have. */
const BYTES_FREE = 8 * MIB;
/** A higher limit gains no throughput and lengthens crash recovery. */
const BYTES_MAX = 32 * MIB;
/** Fraction of the arena. Doubling it is 3 % faster with six partitions but costs 60 MiB. */
const SHARE = 1 / 8;
/** Limits for `interval` topics are higher, because indexing them needs an extra segment fsync. */
const UNSYNCED_BYTES_MAX = 64 * MIB;
const UNSYNCED_SHARE = 3 / 8;

/**
 * Limits the bytes that a shard has written to segments but not yet indexed, which stay in memory. Indexing costs one
 * or two fsyncs that delay all other writes, so it is deferred while memory allows.
 */
export class UnindexedBudget extends SharedUsage {
  readonly #arenaBytes: number;

  constructor(arenaBytes: number) {
    super();
    this.#arenaBytes = arenaBytes;
  }

  /** Whether a partition with this many unindexed bytes may keep deferring. */
  admits(bytes: number, durability: TopicSettings['durability']): boolean {
    if (bytes < BYTES_FREE) return true;
    const [most, share] = durability === 'fsync' ? [BYTES_MAX, SHARE] : [UNSYNCED_BYTES_MAX, UNSYNCED_SHARE];
    return bytes < most && this.total < this.#arenaBytes * share;
  }
}
