/**
 * The credit that consumers share at one coordinator: bytes within the connection's output window, and messages within
 * the channel's prefetch limit. Consumers that have run out of either wait in line, and freed credit goes to the first.
 */
import type { Credit } from '../../../src/core/delivery/consumer.ts';
import { OUTPUT_WINDOW_BYTES, type PrefetchCommand } from '../contract.ts';

/** Stands for a prefetch limit of 0. */
const NO_LIMIT = 2 ** 29;

class Line {
  readonly #waiting = new Set<Claim>();
  first: Claim | undefined;

  allows(claim: Claim): boolean {
    return this.first === undefined || this.first === claim;
  }

  /** A consumer that is already waiting keeps its place. */
  set(claim: Claim, waits: boolean): void {
    if (waits) {
      this.#waiting.add(claim);
      this.first ??= claim;
    } else if (this.first !== undefined && this.#waiting.delete(claim) && this.first === claim)
      [this.first] = this.#waiting;
  }
}

export class OutputWindow {
  readonly line = new Line();
  bytes = OUTPUT_WINDOW_BYTES;

  /** Call after adding bytes or changing the line. */
  offer(): void {
    if (this.bytes > 0) this.line.first?.wake();
  }
}

/**
 * If the limit spans coordinators, the messages are borrowed from the connection when there is something to deliver, and
 * what is not used at once is given up.
 */
export class ChannelCredit {
  readonly line = new Line();
  readonly #ask: () => void;
  #limit = NO_LIMIT;
  #borrows = false;
  #hasAsked = false;
  #loanEnded: (() => void) | null = null;
  unacked = 0;
  messages = NO_LIMIT;

  /** @param ask requests a call of {@link ChannelCredit.borrow}. */
  constructor(ask: () => void) {
    this.#ask = ask;
  }

  get isLimited(): boolean {
    return this.#limit !== NO_LIMIT;
  }

  get prefetch(): Pick<PrefetchCommand, 'count' | 'borrows'> {
    return { count: this.isLimited ? this.#limit : 0, borrows: this.#borrows };
  }

  setLimit({ count, borrows }: PrefetchCommand): void {
    this.#limit = count || NO_LIMIT;
    this.#borrows = borrows === true;
    this.#endLoan();
    this.offer();
  }

  settled(count: number): void {
    this.unacked -= count;
    if (this.#borrows) return;
    this.messages += count;
    this.offer();
  }

  borrow(count: number, done: () => void): void {
    this.#endLoan();
    this.#hasAsked = false;
    this.messages = this.#borrows ? count : this.messages;
    this.#loanEnded = done;
    if (!this.#borrows) this.#endLoan();
    this.offer();
  }

  /** Wakes the next consumer, or else gives up the loan and asks for the next one. */
  offer(): void {
    const { first } = this.line;
    if (first !== undefined && this.messages > 0) first.wake();
    else if (this.#borrows) {
      this.#endLoan();
      if (first === undefined || this.#hasAsked) return;
      this.#hasAsked = true;
      this.#ask();
    }
  }

  #endLoan(): void {
    this.messages = this.#borrows ? 0 : this.#limit - this.unacked;
    this.#loanEnded?.();
    this.#loanEnded = null;
  }
}

/** The part of the shared credit that one consumer may use now. */
export class Claim implements Credit {
  readonly wake: () => void;
  readonly #window: OutputWindow;
  readonly #channel: ChannelCredit | null;

  /** @param channel null for a consumer that does not acknowledge. */
  constructor(window: OutputWindow, channel: ChannelCredit | null, wake: () => void) {
    this.#window = window;
    this.#channel = channel;
    this.wake = wake;
  }

  get bytes(): number {
    return this.#window.line.allows(this) ? this.#window.bytes : 0;
  }

  set bytes(bytes: number) {
    this.#window.bytes = bytes;
  }

  /** The window's first consumer skips the channel's line, or each line could wait for the other. */
  get messages(): number {
    const channel = this.#channel;
    if (channel === null) return NO_LIMIT;
    return channel.line.allows(this) || this.#window.line.first === this ? channel.messages : 0;
  }

  set messages(messages: number) {
    if (this.#channel !== null) this.#channel.messages = messages;
  }

  /** Call after a delivery. It ends the consumer's turn. */
  served(count: number): void {
    const channel = this.#channel;
    if (channel !== null) channel.unacked += count;
    this.#window.line.set(this, false);
    channel?.line.set(this, false);
    this.#window.offer();
    if (channel?.line.first !== undefined) channel.offer();
  }

  /** The consumer has taken what it can. @param wantsMore it has messages to take, and credit of its own. */
  idle(wantsMore: boolean): void {
    const lacksBytes = wantsMore && this.bytes <= 0;
    this.#window.line.set(this, lacksBytes);
    this.#channel?.line.set(this, wantsMore && !lacksBytes);
    this.#window.offer();
    this.#channel?.offer();
  }
}
