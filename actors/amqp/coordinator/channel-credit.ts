/**
 * The credit that a channel's consumers share at one coordinator: messages within the channel's prefetch limit, and
 * bytes within the connection's output window. If the limit spans coordinators, the messages are borrowed from the
 * connection when there is something to deliver, and what is not used at once is given up.
 */
import type { Credit } from '../../../src/delivery/consumer.ts';
import type { PrefetchCommand } from '../contract.ts';

interface Borrower {
  wake(): void;
}

/** Stands for a prefetch limit of 0. */
const NO_LIMIT = 2 ** 29;

export class ChannelCredit implements Credit {
  readonly #window: Credit;
  readonly #ask: () => void;
  #limit = NO_LIMIT;
  #unacked = 0;
  #borrows = false;
  #hasAsked = false;
  /** The consumers that wait for a loan, longest first, and those that may still use the present one. */
  readonly #starved = new Set<Borrower>();
  #loan: { readonly users: Set<Borrower>; done(): void } | null = null;
  messages = NO_LIMIT;

  /** @param ask requests a call of {@link ChannelCredit.borrow}. */
  constructor(window: Credit, ask: () => void) {
    this.#window = window;
    this.#ask = ask;
  }

  get bytes(): number {
    return this.#window.bytes;
  }

  set bytes(bytes: number) {
    this.#window.bytes = bytes;
  }

  get isLimited(): boolean {
    return this.#limit !== NO_LIMIT;
  }

  setLimit({ count, borrows }: PrefetchCommand): void {
    this.#limit = count || NO_LIMIT;
    this.#borrows = borrows === true;
    this.#starved.clear();
    this.#endLoan();
  }

  served(consumer: Borrower, count: number): void {
    this.#unacked += count;
    if (this.#borrows) this.#starved.delete(consumer);
  }

  /** Returns true if the consumers had run out of credit and now have some. */
  settled(count: number): boolean {
    this.#unacked -= count;
    if (this.#borrows) return false;
    this.messages += count;
    return this.messages <= count;
  }

  borrow(count: number, done: () => void): void {
    this.#endLoan(false);
    this.#hasAsked = false;
    if (this.#starved.size === 0) {
      done();
      return;
    }
    this.messages = count;
    this.#loan = { users: new Set(this.#starved), done };
    for (const consumer of [...this.#starved]) consumer.wake();
  }

  /** The consumer has taken what it can. @param wantsMore it has messages to take, and credit of its own. */
  idle(consumer: Borrower, wantsMore: boolean): void {
    if (!this.#borrows) return;
    if (wantsMore && this.bytes > 0) this.#starved.add(consumer);
    else this.#starved.delete(consumer);
    this.#loan?.users.delete(consumer);
    if (!this.#loan?.users.size) this.#endLoan();
  }

  #endLoan(mayAsk = true): void {
    this.messages = this.#borrows ? 0 : this.#limit - this.#unacked;
    this.#loan?.done();
    this.#loan = null;
    if (!mayAsk || this.#hasAsked || this.#starved.size === 0) return;
    this.#hasAsked = true;
    this.#ask();
  }
}
