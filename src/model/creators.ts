/**
 * Counts a coordinator's groups or transactional ids against the shares of the users who created them. It is not
 * stored, so the counts start again when the coordinator does.
 */
import type { Allowance } from './access.ts';
import type { CoordinatorStateBudget } from './coordinator-state-budget.ts';
import type { Fault } from './faults.ts';
import { type Budget, Usage } from './usage.ts';

/** A request may end without creating anything, so only the latest are remembered. */
const ADMITTED_MAX = 1_000;

export class Creators {
  readonly #memory: CoordinatorStateBudget;
  readonly #budget: Budget;
  readonly #counts = new Usage();
  readonly #admitted = new Map<string, string>();
  readonly #created = new Map<string, { readonly user: string; readonly bytes: number }>();

  constructor(memory: CoordinatorStateBudget, budget: Budget) {
    this.#memory = memory;
    this.#budget = budget;
  }

  /** Call before a request that may create the object. Returns a fault if the user has filled its share. */
  admit(name: string, allowance: Allowance | undefined): Fault | null {
    if (allowance === undefined) return null;
    const exceeded =
      this.#counts.check(allowance, 1, this.#budget) ?? this.#memory.checkShare(allowance, 'INVALID_REQUEST');
    if (exceeded === null && this.#admitted.set(name, allowance.user).size > ADMITTED_MAX)
      this.#admitted.delete(this.#admitted.keys().next().value ?? '');
    return exceeded;
  }

  /** @param bytes the object's present size; null if it was deleted. */
  resized(name: string, bytes: number | null): void {
    const user = this.#created.get(name)?.user ?? this.#admitted.get(name);
    if (user === undefined) return;
    const before = this.#created.get(name)?.bytes;
    this.#admitted.delete(name);
    this.#counts.add(user, Number(bytes !== null) - Number(before !== undefined));
    this.#memory.attribute(user, (bytes ?? 0) - (before ?? 0));
    if (bytes === null) this.#created.delete(name);
    else this.#created.set(name, { user, bytes });
  }

  dispose(): void {
    for (const name of this.#created.keys()) this.resized(name, null);
  }
}
