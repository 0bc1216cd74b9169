/**
 * What one owner, such as a coordinator, has charged to a shard's budget. Existing state needs a little memory to keep
 * working: a member rejoins its group, a transaction adds a partition. So a charge may grow by a margin while the budget
 * is full. The margin counts from that moment, because a failover can overdraw the budget by any amount.
 */

import { KIB } from '../limits.ts';
import type { HeapBudget } from './heap-account.ts';

type Budget = Pick<HeapBudget, 'fits' | 'note'>;

export const MARGIN_BYTES = 256 * KIB;

export class HeapCharge {
  readonly #budget: Budget;
  readonly #marginBytes: number;
  #bytes = 0;
  /** Null while the budget has room. */
  #bytesMax: number | null = null;

  constructor(budget: Budget, marginBytes = MARGIN_BYTES) {
    this.#budget = budget;
    this.#marginBytes = marginBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** A negative value frees bytes. */
  add(bytes: number): void {
    this.#bytes += bytes;
    this.#budget.note(bytes);
    if (this.#bytesMax !== null && this.#budget.fits(this.#marginBytes)) this.#bytesMax = null;
  }

  set(bytes: number): void {
    this.add(bytes - this.#bytes);
  }

  /** Whether existing state may take this much more. */
  mayGrow(bytes: number): boolean {
    if (bytes <= 0 || this.#budget.fits(bytes)) return true;
    this.#bytesMax ??= this.#bytes + this.#marginBytes;
    return this.#bytes + bytes <= this.#bytesMax;
  }
}
