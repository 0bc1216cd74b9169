/** All transactional ids of one coordinator. State changes by `apply` alone. */

import { Creators } from '../../model/budgets/creators.ts';
import { HeapBudget } from '../../model/budgets/heap-account.ts';
import { HeapCharge } from '../../model/budgets/heap-charge.ts';
import { TRANSACTIONS_PER_COORDINATOR_MAX } from '../../model/limits.ts';
import type { TransactionRecord } from './record.ts';
import { Transaction } from './transaction.ts';

/** Heap size of an idle transactional id with the record of its creator, excluding its name. */
const TRANSACTION_BYTES = 352;

export const bytesOf = ({ id }: Pick<Transaction, 'id'>): number => TRANSACTION_BYTES + 2 * id.length;

export class Transactions {
  readonly creators: Creators;
  readonly #transactions = new Map<string, Transaction>();
  readonly #ongoing = new Set<Transaction>();
  readonly #ending = new Set<Transaction>();
  readonly budget: HeapBudget;
  readonly charge: HeapCharge;

  constructor(budget = new HeapBudget()) {
    this.budget = budget;
    this.charge = new HeapCharge(budget);
    this.creators = new Creators(budget, 'transactionMemory');
  }

  /** Returns all memory to the shared budget. Call when discarding this object. */
  dispose(): void {
    this.charge.set(0);
    this.#transactions.clear();
    this.creators.dispose();
  }

  get size(): number {
    return this.#transactions.size;
  }

  /** A new transactional id must replace others. */
  get full(): boolean {
    return this.budget.full || this.#transactions.size >= TRANSACTIONS_PER_COORDINATOR_MAX;
  }

  get(id: string): Transaction | undefined {
    return this.#transactions.get(id);
  }

  all(): IterableIterator<Transaction> {
    return this.#transactions.values();
  }

  /** The least recently used id that has no transaction, among those that `user` has created if it is given. */
  longestIdle(user: string | undefined, except: readonly Transaction[]): Transaction | undefined {
    let oldest: Transaction | undefined;
    for (const one of this.#transactions.values()) {
      if ((oldest !== undefined && one.usedAt >= oldest.usedAt) || !one.isIdle) continue;
      if (!except.includes(one) && (user === undefined || this.creators.of(one.id)?.user === user)) oldest = one;
    }
    return oldest;
  }

  get ongoing(): ReadonlySet<Transaction> {
    return this.#ongoing;
  }

  get ending(): ReadonlySet<Transaction> {
    return this.#ending;
  }

  apply(record: TransactionRecord): void {
    const known = this.#transactions.get(record.transaction);
    const transaction = known ?? new Transaction(record.transaction);
    const { openBytes } = transaction;
    transaction.apply(record);
    this.charge.add(transaction.openBytes - openBytes);
    if (record.type === 'expired') {
      if (this.#transactions.delete(transaction.id)) this.charge.add(-bytesOf(transaction));
    } else if (known === undefined) {
      this.#transactions.set(transaction.id, transaction);
      this.charge.add(bytesOf(transaction));
    }
    if (known === undefined || record.type === 'expired')
      this.creators.resized(transaction.id, record.type === 'expired' ? null : bytesOf(transaction));
    put(this.#ongoing, transaction, transaction.state === 'ongoing');
    put(this.#ending, transaction, transaction.ending);
  }

  *snapshot(): Generator<TransactionRecord> {
    for (const transaction of this.#transactions.values()) yield* transaction.snapshot();
  }
}

function put<T>(set: Set<T>, value: T, isIn: boolean): void {
  if (isIn) set.add(value);
  else set.delete(value);
}
