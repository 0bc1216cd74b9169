/**
 * How much memory the batches hold that wait for some at the partitions of a shard, each and all together. Frames take what
 * others let go of: if all of them might wait, there would be none left that a log could place them in.
 */
import { Shares } from '../../src/log/budgets.ts';

const ARENA_SHARE = 1 / 8;

/**
 * Limits the memory held by a shard's pending appends to 1/8 of its arena. A pending batch pins its request buffer.
 * Without a limit, these buffers could fill the arena and leave the log no memory to append them.
 */
export class PendingAppendBudget extends Shares {
  readonly #bytesMax: number;

  constructor(arenaBytes: number) {
    super();
    this.#bytesMax = arenaBytes * ARENA_SHARE;
  }

  get isFull(): boolean {
    return this.total >= this.#bytesMax;
  }
}
