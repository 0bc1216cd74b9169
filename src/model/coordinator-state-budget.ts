/**
 * Limits the heap used by a shard's groups or transactional ids. Clients create these just by naming them, and most are
 * used once and kept for a week. When the budget is full, new ones are refused and existing ones keep working.
 */

import type { Allowance } from './access.ts';
import type { Fault, FaultCode } from './faults.ts';
import { Usage } from './usage.ts';
export class CoordinatorStateBudget {
  readonly bytesMax: number;
  readonly #users = new Usage();
  #bytes = 0;

  constructor(bytesMax = Number.POSITIVE_INFINITY) {
    this.bytesMax = bytesMax;
  }

  get bytes(): number {
    return this.#bytes;
  }

  get full(): boolean {
    return this.#bytes >= this.bytesMax;
  }

  get freeBytes(): number {
    return this.bytesMax - this.#bytes;
  }

  /** Adjusts the usage; a negative value frees bytes. */
  note(bytes: number): void {
    this.#bytes += bytes;
  }

  /** Attributes bytes that are already noted to a user. */
  attribute(user: string | undefined, bytes: number): void {
    this.#users.add(user, bytes);
  }

  /** Returns a fault if the user has no room in its share for `added` bytes. */
  checkShare(allowance: Allowance | undefined, code: FaultCode, added = 1): Fault | null {
    return this.#users.check(allowance, added, { size: this.bytesMax, unit: 'bytes of coordinator memory', code });
  }
}
