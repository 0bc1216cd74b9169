/** Limits each user to a share of the budgets that all users draw on. */
import type { Allowance, Principal } from './access.ts';
import { type Fault, type FaultCode, fault } from './faults.ts';

/** Stands for a user of whom only the name is known, to look up its allowance. */
export const accountOf = (user: string): Principal => ({ user, address: '', account: true });

const SHARE_HINT = 'Use less of this budget, or ask an administrator to raise auth.userShare.';

/** How much of one budget each user has taken. */
export class Usage {
  readonly #byUser = new Map<string, number>();

  of(user: string): number {
    return this.#byUser.get(user) ?? 0;
  }

  /** A negative amount frees the budget. Objects without a user are not counted. */
  add(user: string | undefined, amount: number): void {
    if (user === undefined) return;
    const total = this.of(user) + amount;
    if (total === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, total);
  }

  entries(): [user: string, amount: number][] {
    return [...this.#byUser];
  }

  /** Returns a fault if `added` would take the user beyond its share. The caller checks the budget as a whole. */
  check(allowance: Allowance | undefined, added: number, budget: Budget): Fault | null {
    if (allowance === undefined || allowance.share >= 1 || added <= 0) return null;
    const { user, share } = allowance;
    const limit = Math.ceil(share * budget.size);
    if (this.of(user) + added <= limit) return null;
    const { unit, code, remedy = 'delete some' } = budget;
    const asked = added > 1 ? `, has ${this.of(user)} and asked for ${added} more` : ` and has ${this.of(user)}`;
    const exceeded = fault(
      code ?? 'INVALID_REQUEST',
      `user ${user} may have ${limit} ${unit}${asked}; ${remedy}, or raise auth.userShare`,
    );
    return { ...exceeded, hint: SHARE_HINT, overShare: true };
  }
}

export interface Budget {
  readonly size: number;
  /** A plural noun, such as `topics`. */
  readonly unit: string;
  readonly code?: FaultCode;
  /** What the user can do, by default `delete some`. */
  readonly remedy?: string;
}
