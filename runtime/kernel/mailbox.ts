/**
 * An actor's two message queues (lanes). The request lane has a fixed limit. The reply lane has priority and is bounded
 * by the actor's own outstanding requests. Both are circular arrays, so there is no allocation per message.
 */
import { assert } from '../../src/base/assert.ts';
import type { Address, Message } from '../actor.ts';

const SLOTS_FIRST = 4;
/** A queue larger than this frees its array when it empties, to keep idle actors small. */
const SLOTS_KEPT = 256;

/** A queue in a circular array, whose capacity is a power of two. */
export class Fifo<T> {
  #items: (T | undefined)[] = [];
  #head = 0;
  #length = 0;

  get length(): number {
    return this.#length;
  }

  push(item: T): void {
    if (this.#length === this.#items.length) this.#grow();
    this.#items[(this.#head + this.#length) & (this.#items.length - 1)] = item;
    this.#length += 1;
  }

  first(): T | undefined {
    return this.#length === 0 ? undefined : this.#items[this.#head];
  }

  shift(): T | undefined {
    if (this.#length === 0) return undefined;
    const item = this.#items[this.#head];
    this.#items[this.#head] = undefined;
    this.#head = (this.#head + 1) & (this.#items.length - 1);
    this.#length -= 1;
    if (this.#length === 0 && this.#items.length > SLOTS_KEPT) this.#items = [];
    return item;
  }

  #grow(): void {
    const items: (T | undefined)[] = new Array(Math.max(SLOTS_FIRST, this.#items.length * 2)).fill(undefined);
    for (let i = 0; i < this.#length; i++) items[i] = this.#items[(this.#head + i) & (this.#items.length - 1)];
    this.#items = items;
    this.#head = 0;
  }
}

/** Entries alternate: a message, then its sender. */
type Lane = Fifo<Message | Address>;

export class Mailbox {
  readonly #requestsMax: number;
  /**
   * A message that finds the mailbox empty waits here. Most do, and with thousands of actors, each lane that they pass
   * costs three cache misses.
   */
  #first: Message | undefined;
  #firstSender: Address | undefined;
  #isFirstReply = false;
  #requests: Lane | null = null;
  #replies: Lane | null = null;
  /** These include `#first`. */
  #requestCount = 0;
  #replyCount = 0;
  /** Set by {@link take}. */
  message: Message | undefined;
  sender: Address | undefined;
  isReply = false;

  constructor(requestsMax: number) {
    assert(requestsMax > 0, 'mailbox capacity must be at least 1');
    this.#requestsMax = requestsMax;
  }

  get length(): number {
    return this.#requestCount + this.#replyCount;
  }

  get hasRequests(): boolean {
    return this.#requestCount > 0;
  }

  get full(): boolean {
    return this.#requestCount >= this.#requestsMax;
  }

  /** True if the request lane is at most half full, so blocked senders may retry. */
  get halfEmpty(): boolean {
    return 2 * this.#requestCount <= this.#requestsMax;
  }

  pushRequest(message: Message, sender: Address): void {
    assert(!this.full, 'the mailbox is full');
    if (this.length === 0) this.#setFirst(message, sender, false);
    else this.#requests = added(this.#requests, message, sender);
    this.#requestCount++;
  }

  pushReply(message: Message, sender: Address): void {
    if (this.length === 0) this.#setFirst(message, sender, true);
    else this.#replies = added(this.#replies, message, sender);
    this.#replyCount++;
  }

  #setFirst(message: Message | undefined, sender: Address | undefined, isReply: boolean): void {
    this.#first = message;
    this.#firstSender = sender;
    this.#isFirstReply = isReply;
  }

  /** Moves the next message into `message` and `sender`. @returns false when there is none. */
  take(): boolean {
    const isReply = this.#replyCount > 0;
    if (this.length === 0 || (this.#first !== undefined && this.#isFirstReply === isReply)) {
      this.message = this.#first;
      this.sender = this.#firstSender;
      this.#setFirst(undefined, undefined, false);
    } else {
      const lane = (isReply ? this.#replies : this.#requests) as Lane;
      this.message = lane.shift() as Message;
      this.sender = lane.shift() as Address;
    }
    if (this.message === undefined) return false;
    this.isReply = isReply;
    if (isReply) this.#replyCount--;
    else this.#requestCount--;
    return true;
  }
}

function added(known: Lane | null, message: Message, sender: Address): Lane {
  const lane = known ?? new Fifo();
  lane.push(message);
  lane.push(sender);
  return lane;
}
