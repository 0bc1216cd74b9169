/**
 * A push connection's requests to its shard's batcher. Many clients send one message at a time, so these bypass the
 * request layer and allocate no closure or timer.
 */

import type { Address, Context, Down } from '../../runtime/actor.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import { type BatcherRequest, type BatcherResponse, batcherAddress, type PublishGuard } from '../batcher/contract.ts';
import { INTERCEPT_MS_MAX } from '../plugins/contract.ts';
import { RESPONSE_MS_MAX } from '../requests/request-context.ts';
import type { ProtocolMeter } from '../requests/traffic.ts';

export interface PublishReceiver extends PublishGuard {
  /** Called once, in a later turn, with an outcome for each message. Requests may complete out of order. */
  published(outcomes: readonly PublishOutcome[]): void;
}

/** The batcher's mailbox has room again. */
export type BatcherWritable = { readonly type: 'batcherWritable' };

interface Pending {
  readonly request: BatcherRequest;
  readonly receiver: PublishReceiver;
  /** Monotonic ms. */
  readonly startedAt: number;
  next: Pending | null;
}

const WRITABLE: BatcherWritable = { type: 'batcherWritable' };

/** A request has an origin only if it may have to wait for an interceptor. */
const deadlineOf = ({ startedAt, request }: Pending): number =>
  startedAt + RESPONSE_MS_MAX + (request.origin === undefined ? 0 : INTERCEPT_MS_MAX);

export class PushPublishes {
  readonly #context: Context;
  readonly #meter: ProtocolMeter | undefined;
  readonly #batcher: Address<BatcherRequest>;
  /** A list, oldest first. The requests from `#unsent` on wait for room in the batcher's mailbox. */
  #first: Pending | null = null;
  #last: Pending | null = null;
  #unsent: Pending | null = null;
  /** Counts downwards, because the positive numbers are those of `context.ask`. */
  #number = 0;

  constructor(context: Context, meter: ProtocolMeter | undefined) {
    this.#context = context;
    this.#meter = meter;
    this.#batcher = context.bind(batcherAddress(context.node, context.shard));
  }

  /** When {@link PushPublishes.tick} is next due, in monotonic ms. */
  get nextDeadline(): number {
    return this.#first === null ? Number.POSITIVE_INFINITY : deadlineOf(this.#first);
  }

  start(messages: readonly NewMessage[], receiver: PublishReceiver, now: number, origin?: RecordOrigin): void {
    const request: BatcherRequest = { type: 'publish', request: --this.#number, messages, origin, guard: receiver };
    const pending: Pending = { request, receiver, startedAt: now, next: null };
    if (this.#last === null) this.#first = pending;
    else this.#last.next = pending;
    this.#last = pending;
    if (this.#unsent !== null) return;
    this.#unsent = pending;
    this.send();
  }

  /** Sends the waiting requests in order, as far as the batcher's mailbox has room. */
  send(): void {
    this.#context.watch(this.#batcher);
    while (this.#unsent !== null && this.#context.call(this.#batcher, this.#unsent.request) === 'sent')
      this.#unsent = this.#unsent.next;
    if (this.#unsent !== null) this.#context.whenWritable(this.#batcher, WRITABLE);
  }

  /** The request may have failed already. */
  answered({ request, outcomes }: BatcherResponse): void {
    let previous: Pending | null = null;
    for (let pending = this.#first; pending !== null; previous = pending, pending = pending.next) {
      if (pending.request.request !== request) continue;
      this.#complete(pending, previous, outcomes);
      return;
    }
  }

  down({ address, reason }: Down): void {
    if (address.name === this.#batcher.name)
      this.#failUpTo(Number.POSITIVE_INFINITY, fault('UNAVAILABLE', `${address.name}: ${reason}`));
  }

  tick(now: number): void {
    if (now >= this.nextDeadline)
      this.#failUpTo(now, fault('TIMED_OUT', `${this.#batcher.name} did not respond in time`));
  }

  /** Fails the requests that are due by that time, but none that their receivers start meanwhile. */
  #failUpTo(time: number, why: Fault): void {
    const newest = this.#number;
    for (let first = this.#first; first !== null; first = this.#first) {
      if (deadlineOf(first) > time || first.request.request < newest) return;
      const outcomes = first.request.messages.map(() => ({ fault: why }));
      this.#meter?.failed(why);
      this.#complete(first, null, outcomes);
    }
  }

  #complete(pending: Pending, previous: Pending | null, outcomes: readonly PublishOutcome[]): void {
    if (previous === null) this.#first = pending.next;
    else previous.next = pending.next;
    if (pending === this.#last) this.#last = previous;
    if (pending === this.#unsent) this.#unsent = pending.next;
    // A finished entry in the old generation would keep all its successors from being collected young.
    pending.next = null;
    this.#meter?.completed('produce', null, this.#context.monotonic() - pending.startedAt);
    pending.receiver.published(outcomes);
  }
}
