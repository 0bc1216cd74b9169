/**
 * Counts a coordinator's groups or transactional ids against the shares of the users who created them. It is not
 * stored, so the counts start again when the coordinator does, and a group then counts against its next user.
 */
import type { Allowance } from '../access/access.ts';
import type { Fault, FaultCode } from '../faults.ts';
import type { SharedBudgetName } from './budgets.ts';
import type { HeapBudget } from './heap-account.ts';
import { type Budget, Usage } from './usage.ts';

/** A request may end without creating anything, so only the latest are remembered. */
const ADMITTED_MAX = 1_000;

export class Creators {
  readonly #memory: HeapBudget;
  readonly #memoryName: SharedBudgetName;
  readonly #counts = new Usage();
  readonly #bytes = new Usage();
  readonly #admitted = new Map<string, Allowance>();
  readonly #created = new Map<string, { readonly allowance: Allowance; readonly bytes: number }>();

  constructor(memory: HeapBudget, memoryName: SharedBudgetName) {
    this.#memory = memory;
    this.#memoryName = memoryName;
  }

  /** Call before a request that may create the object. Returns a fault if the user has filled its share. */
  admit(name: string, allowance: Allowance | undefined, budget: Budget): Fault | null {
    if (allowance === undefined) return null;
    const exceeded =
      this.#counts.check(allowance, 1, budget) ??
      this.#memory.checkShare(allowance, this.#memoryName, 'INVALID_REQUEST');
    if (exceeded === null) this.expect(name, allowance);
    return exceeded;
  }

  /** Notes the creator of an object without checking its share. */
  expect(name: string, allowance: Allowance): void {
    if (this.#admitted.set(name, allowance).size > ADMITTED_MAX)
      this.#admitted.delete(this.#admitted.keys().next().value ?? '');
  }

  /** Counts an existing object against this user, unless its creator is known. */
  adopt(name: string, allowance: Allowance, bytes: number): void {
    if (this.#created.has(name)) return;
    this.#admitted.set(name, allowance);
    this.resized(name, bytes);
  }

  /** The creator of an object that exists or has just been admitted. */
  of(name: string): Allowance | undefined {
    return this.#created.get(name)?.allowance ?? this.#admitted.get(name);
  }

  /** Returns a fault if the creator's shares, of this coordinator's `budget` and of the shard's, have no room. */
  checkGrowth(name: string, bytes: number, budget: Budget & { readonly code: FaultCode }): Fault | null {
    const allowance = this.of(name);
    return (
      this.#bytes.check(allowance, bytes, budget) ??
      this.#memory.checkShare(allowance, this.#memoryName, budget.code, bytes)
    );
  }

  /** @param bytes the object's present size; null if it was deleted. */
  resized(name: string, bytes: number | null): void {
    const allowance = this.of(name);
    if (allowance === undefined) return;
    const { user } = allowance;
    const before = this.#created.get(name)?.bytes;
    this.#admitted.delete(name);
    this.#counts.add(user, Number(bytes !== null) - Number(before !== undefined));
    const growth = (bytes ?? 0) - (before ?? 0);
    this.#bytes.add(user, growth);
    this.#memory.attribute(user, growth);
    if (bytes === null) this.#created.delete(name);
    else this.#created.set(name, { allowance, bytes });
  }

  dispose(): void {
    for (const name of this.#created.keys()) this.resized(name, null);
  }
}
