/**
 * How much memory the batches hold that wait for some at the partitions of a shard, each and all together. Frames take what
 * others let go of: if all of them might wait, there would be none left that a log could place them in.
 */
import { Shares } from '../../src/log/budgets.ts';

/** Of an arena. */
const SHARE = 1 / 8;

/** Shares in bytes. */
export class PendingAppendBudget extends Shares {
  readonly #bytesMax: number;

  constructor(arenaBytes: number) {
    super();
    this.#bytesMax = arenaBytes * SHARE;
  }

  get isFull(): boolean {
    return this.total >= this.#bytesMax;
  }
}
