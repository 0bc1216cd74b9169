/**
 * Sends a connection's messages to the nearest coordinator, or to the primary while the load is light. Direct replies go
 * to the primary, which has their consumers. One batch is in flight, and later messages form the next.
 */

import { assert } from '../../src/base/assert.ts';
import { MIB } from '../../src/model/limits.ts';
import type { Reason } from '../../src/protocols/amqp/errors.ts';
import { EMPTY } from '../../src/protocols/amqp/wire.ts';
import { type Answer, isDirectReply, type Publish, type PublishStatus, type Route, STATUS } from './contract.ts';
import type { CoordinatorLink, LinkOwner } from './coordinator-link.ts';
import type { Coordinators } from './coordinators.ts';
import { SentCounts } from './sent-counts.ts';

export interface PublishingChannel {
  readonly open: boolean;
  published(entry: PendingPublish, status: PublishStatus): void;
  checked(entry: PendingPublish, result: Route | Reason): void;
  flushConfirms(): void;
}

export interface PendingPublish {
  readonly channel: PublishingChannel;
  message: Publish;
  readonly mandatory: boolean;
  /** 0 outside of confirm mode. */
  readonly sequence: number;
  readonly bytes: number;
  /** Its place among the connection's messages, which the publisher assigns. */
  number: number;
  /** Set if this entry only asks for a check of that one. */
  readonly checks?: PendingPublish;
}

interface Owner extends Pick<LinkOwner, 'after'> {
  blocked(isBlocked: boolean, reason: string | undefined): void;
}

export const BATCH_BYTES = MIB;
const BLOCKED_RETRY_MS = 250;

const messageOf = ({ message }: PendingPublish): Publish => message;
const withoutBody = (message: Publish): Publish => message.with(4, EMPTY) as unknown as Publish;

export class Publisher {
  readonly #owner: Owner;
  readonly #coordinators: Coordinators;
  /** Both are chosen for the first message. The partition never changes, so that its readers get the messages in order. */
  #link: CoordinatorLink | null = null;
  #partition: number | null = null;
  /** The primary sends publishers elsewhere under load, so they begin there. */
  #prefersPrimary = true;
  readonly #queued: PendingPublish[] = [];
  /** The first messages of the queue are in flight, or wait for another attempt. */
  #inFlight = 0;
  #added = 0;
  readonly #waiting: { readonly added: number; readonly run: () => void }[] = [];
  isBlocked = false;
  /** Memory of the messages that have no outcome yet. */
  bytes = 0;

  constructor(owner: Owner, coordinators: Coordinators) {
    this.#owner = owner;
    this.#coordinators = coordinators;
  }

  get idle(): boolean {
    return this.bytes === 0;
  }

  get full(): boolean {
    return this.bytes >= 2 * BATCH_BYTES;
  }

  add(entry: PendingPublish): void {
    entry.number = ++this.#added;
    this.#queued.push(entry);
    this.bytes += entry.bytes;
  }

  /** Has a transaction's message checked and routed, in order with the other messages. */
  check(entry: PendingPublish): void {
    const { message, bytes } = entry;
    this.add({ ...entry, message: withoutBody(message), bytes: bytes - message[4].length, checks: entry });
  }

  /** Counts the unconfirmed messages. Undefined if that is not possible, or if one of them may be returned. */
  pendingFor(queue: string): SentCounts | undefined {
    const counts = new SentCounts(queue);
    for (const { message, mandatory, checks } of this.#queued)
      if (mandatory || checks !== undefined || !counts.add(message)) return undefined;
    return counts;
  }

  /** Calls back from {@link runWaiting} once the messages so far have their outcomes. It must not be idle. */
  afterPending(run: () => void): void {
    this.#waiting.push({ added: this.#added, run });
  }

  runWaiting(): void {
    while (
      this.#waiting[0] !== undefined &&
      this.#waiting[0].added < (this.#queued[0]?.number ?? Number.POSITIVE_INFINITY)
    )
      this.#waiting.shift()?.run();
  }

  flush(): void {
    const queued = this.#queued;
    if (this.#inFlight > 0 || queued.length === 0) return;
    const { checks, message } = queued[0] as PendingPublish;
    const isCheck = checks !== undefined;
    this.#link ??= this.#coordinators.nearest();
    const isForPrimary = this.#prefersPrimary || isCheck || isDirectReply(message[1], message[2]);
    const link = isForPrimary ? this.#coordinators.primary : this.#link;
    if (!link.attached) return;
    let count = 0;
    for (let bytes = 0; count < queued.length && bytes < BATCH_BYTES; count++) {
      const entry = queued[count] as PendingPublish;
      if ((entry.checks !== undefined) !== isCheck) break;
      bytes += entry.bytes;
    }
    this.#inFlight = count;
    const batch = count === queued.length ? queued : queued.slice(0, count);
    const messages = batch.map(messageOf);
    this.#partition ??= this.#coordinators.nearestPartition();
    if (!isCheck) link.send({ op: 'publish', messages, partition: this.#partition }, this.#completed);
    else {
      const bodyBytes = batch.map((entry) => (entry.checks as PendingPublish).message[4].length);
      link.call({ op: 'check', messages, bodyBytes }, this.#checked);
    }
  }

  readonly #checked = ({ routes = [], error }: Answer): void => {
    for (const [index, { channel, checks, bytes }] of this.#queued.splice(0, this.#inFlight).entries()) {
      this.bytes -= bytes;
      if (channel.open) channel.checked(checks as PendingPublish, error ?? routes[index] ?? null);
    }
    this.#dropClosed();
    this.#resume();
  };

  #dropClosed(): void {
    for (const entry of this.#queued.splice(0)) {
      if (entry.channel.open) this.#queued.push(entry);
      else this.bytes -= entry.bytes;
    }
  }

  /** Reports the outcomes. Blocked messages stay at the front of the queue, and those of closed channels leave it. */
  readonly #completed = (answer: Answer | null): void => {
    const queued = this.#queued;
    const count = this.#inFlight;
    const statuses = answer?.statuses;
    assert(statuses === undefined || statuses.length === count, 'the statuses are not those of the batch');
    if (answer?.publishAt !== undefined) this.#prefersPrimary = answer.publishAt === 'primary';
    let isBlocked = false;
    for (let index = 0; index < count; index++) {
      const entry = queued[index] as PendingPublish;
      const status = statuses?.[index] ?? STATUS.nacked;
      if (status === STATUS.blocked) isBlocked = true;
      else if (entry.channel.open) entry.channel.published(entry, status);
    }
    let kept = 0;
    for (let index = 0; index < queued.length; index++) {
      const entry = queued[index] as PendingPublish;
      if (index < count) entry.channel.flushConfirms();
      if (entry.channel.open && (index >= count || statuses?.[index] === STATUS.blocked)) queued[kept++] = entry;
      else this.bytes -= entry.bytes;
    }
    while (queued.length > kept) queued.pop();
    if (isBlocked !== this.isBlocked) this.#owner.blocked(isBlocked, answer?.blockedReason);
    this.isBlocked = isBlocked;
    if (isBlocked) this.#owner.after(BLOCKED_RETRY_MS, this.#resume);
    else this.#resume();
  };

  readonly #resume = (): void => {
    this.#inFlight = 0;
  };
}
