/**
 * How much the partitions of a shard have in their segments that no sidecar names yet, all together: it is held in memory
 * until one does. To name it costs an fsync or two that every other write of the disk waits for, so that it is done
 * rarely while there is memory. Names nothing itself.
 */
import { MIB } from '../model/limits.ts';
import type { TopicSettings } from '../model/topic.ts';
import { Shares } from './budgets.ts';

/** Everybody may have so much, however many they are. */
const BYTES_FREE = 8 * MIB;
/** More brings nothing, and would be read by a start after a crash. */
const BYTES_MAX = 32 * MIB;
/** Of an arena. Twice as much is 3 % faster with six partitions, and takes a node 60 MiB more. */
const SHARE = 1 / 8;
/** The same with `interval`: an fsync comes first, which every other write of the disk waits for. */
const UNSYNCED_BYTES_MAX = 64 * MIB;
const UNSYNCED_SHARE = 3 / 8;

/** Shares in bytes. */
export class UnindexedBudget extends Shares {
  readonly #arenaBytes: number;

  constructor(arenaBytes: number) {
    super();
    this.#arenaBytes = arenaBytes;
  }

  /** May a partition that has `bytes` go on without naming them? */
  admits(bytes: number, durability: TopicSettings['durability']): boolean {
    if (bytes < BYTES_FREE) return true;
    const [most, share] = durability === 'fsync' ? [BYTES_MAX, SHARE] : [UNSYNCED_BYTES_MAX, UNSYNCED_SHARE];
    return bytes < most && this.total < this.#arenaBytes * share;
  }
}
