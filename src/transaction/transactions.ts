/** All transactional ids of one coordinator. State changes by `apply` alone. */

import { CoordinatorStateBudget } from '../model/coordinator-state-budget.ts';
import { TRANSACTIONS_PER_COORDINATOR_MAX } from '../model/limits.ts';
import type { TransactionRecord } from './record.ts';
import { Transaction } from './transaction.ts';

/** Heap size of an idle transactional id, excluding its name (measured: 200 bytes). */
const TRANSACTION_BYTES = 208;

const bytesOf = ({ id }: Transaction): number => TRANSACTION_BYTES + 2 * id.length;

export class Transactions {
  readonly #transactions = new Map<string, Transaction>();
  readonly #ongoing = new Set<Transaction>();
  readonly #ending = new Set<Transaction>();
  readonly #room: CoordinatorStateBudget;

  constructor(room = new CoordinatorStateBudget()) {
    this.#room = room;
  }

  /** Returns all memory to the shared budget. Call when discarding this object. */
  leave(): void {
    for (const one of this.#transactions.values()) this.#room.note(-bytesOf(one));
    this.#transactions.clear();
  }

  get size(): number {
    return this.#transactions.size;
  }

  /** No more transactional ids may be created. */
  get full(): boolean {
    return this.#room.full || this.#transactions.size >= TRANSACTIONS_PER_COORDINATOR_MAX;
  }

  get(id: string): Transaction | undefined {
    return this.#transactions.get(id);
  }

  all(): IterableIterator<Transaction> {
    return this.#transactions.values();
  }

  get ongoing(): ReadonlySet<Transaction> {
    return this.#ongoing;
  }

  get ending(): ReadonlySet<Transaction> {
    return this.#ending;
  }

  apply(record: TransactionRecord): void {
    const known = this.#transactions.get(record.transaction);
    const one = known ?? new Transaction(record.transaction);
    one.apply(record);
    if (record.type === 'expired') {
      if (this.#transactions.delete(one.id)) this.#room.note(-bytesOf(one));
    } else if (known === undefined) {
      this.#transactions.set(one.id, one);
      this.#room.note(bytesOf(one));
    }
    put(this.#ongoing, one, one.state === 'ongoing');
    put(this.#ending, one, one.ending);
  }

  *snapshot(): Generator<TransactionRecord> {
    for (const one of this.#transactions.values()) yield* one.snapshot();
  }
}

function put<T>(set: Set<T>, value: T, isIn: boolean): void {
  if (isIn) set.add(value);
  else set.delete(value);
}
