/** The connection memory that one holder has taken for requests, fetch sessions and buffers. It counts against the user's share. */
import type { Allowance } from '../access/access.ts';
import type { Fault } from '../faults.ts';
import type { HeapBudget } from './heap-account.ts';

export class RequestMemory {
  readonly #budget: HeapBudget;
  #bytes = 0;
  #user: string | undefined = undefined;
  /** Set if the latest bytes did not fit the user's share, as opposed to the budget. */
  #overShare: Fault | null = null;

  constructor(budget: HeapBudget) {
    this.#budget = budget;
  }

  /** Charges the bytes if they fit. Bytes that were taken before a login then count against the user too. */
  take(bytes: number, allowance: Allowance | undefined): boolean {
    this.#overShare = this.#budget.checkRequests(allowance, bytes);
    if (this.#overShare !== null || !this.#budget.take(bytes)) return false;
    if (allowance?.user !== this.#user) {
      this.#budget.attribute(this.#user, -this.#bytes);
      this.#user = allowance?.user;
      this.#budget.attribute(this.#user, this.#bytes);
    }
    this.#budget.attribute(this.#user, bytes);
    this.#bytes += bytes;
    return true;
  }

  release(bytes = this.#bytes): void {
    this.#bytes -= bytes;
    this.#budget.release(bytes);
    this.#budget.attribute(this.#user, -bytes);
  }

  /** Takes or releases the difference to the present charge. Returns false if a growth does not fit. */
  resize(bytes: number, allowance: Allowance | undefined): boolean {
    if (bytes < this.#bytes) this.release(this.#bytes - bytes);
    return bytes === this.#bytes || this.take(bytes - this.#bytes, allowance);
  }

  /**
   * The reason why the latest bytes did not fit.
   * @param subject what is refused, such as `20 more partitions in fetch sessions`.
   */
  refusal(subject: string): Fault {
    return this.#overShare ?? this.#budget.refusal('OVERLOADED', subject);
  }
}
