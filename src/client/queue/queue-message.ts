/** A message leased from a queue, with the methods that settle it. */

import type { Delivery, QueueRef, Settlement } from '../../model/queues/queue.ts';
import type { JobPlace } from '../../requests/calls/queue-messages.ts';
import { CallboardError } from '../errors.ts';
import { signalOf } from '../handlers.ts';
import { checkOptions, rulesOf } from '../option-check.ts';
import { type Duration, duration, positive } from '../options.ts';
import { ReceivedMessage } from '../received-message.ts';
import { ignore } from '../wait.ts';
import { errorText, messageOf } from './content.ts';
import type { Decision, Settler } from './settler.ts';

export interface RetryOptions {
  /** Overrides the backoff, in ms. */
  readonly delayMs?: Duration;
  /** Recorded if the message becomes a dead letter. */
  readonly error?: unknown;
}

export const RETRY_OPTIONS = rulesOf<RetryOptions>(
  { delayMs: 1, error: 1 },
  { advised: { requeue: 'nack() delivers the message again, and reject() dead-letters it' } },
);

const STARTED_RANGES_MAX = 500;
const ACK: Decision = { action: 'ack' };
const RELEASE: Decision = { action: 'release' };

/** The monotonic time until which the program has asked to keep a message. */
const requestedEnds = new WeakMap<QueueMessage, number>();

export const requestedLeaseEnd = (message: QueueMessage): number => requestedEnds.get(message) ?? -Infinity;

export interface Amendment {
  /** Returns the decision to send in place of the one that was made. `error` is what a failure was given. */
  amend(decision: Decision, error: unknown): Decision;
  sent(decision: Decision, committed: Promise<void>): void;
}

let internals: {
  setAmendment(message: QueueMessage, amendment: Amendment): void;
  placeOf(message: QueueMessage): JobPlace;
  announce(messages: readonly QueueMessage[], stallsMax: number): void;
  isAnnounced(message: QueueMessage): boolean;
  isNew(message: QueueMessage): boolean;
};

/** Lets a job add its report to the settlements of its message, also to those that the worker makes. */
export const amendSettlements = (message: QueueMessage, amendment: Amendment): void =>
  internals.setAmendment(message, amendment);
export const placeOf = (message: QueueMessage): JobPlace => internals.placeOf(message);
/** Tells the queue that handlers begin. From then on, these deliveries count unless they are released. */
export const announce = (messages: readonly QueueMessage[], stallsMax: number): void =>
  internals.announce(messages, stallsMax);
export const isAnnounced = (message: QueueMessage): boolean => internals.isAnnounced(message);
/** True if the broker has said that this is the message's very first lease. */
export const isNew = (message: QueueMessage): boolean => internals.isNew(message);

/** Each method resolves once its effect is committed, and rejects with STALE_LEASE if the lease has ended. */
export class QueueMessage extends ReceivedMessage {
  /** 1 for the first delivery. */
  readonly deliveryCount: number;
  /** A fencing token: it rises with each delivery of this message, and with each message of an ordered key. */
  readonly leaseId: number;
  readonly #delivery: Delivery;
  readonly #queue: QueueRef;
  readonly #settler: Settler;
  readonly #isNew: boolean;
  #outcome: { readonly action: Decision['action']; readonly committed: Promise<void> } | null = null;
  #extended = false;
  #amendment: Amendment | undefined;
  /** Set once a handler has begun. */
  #stallsMax: number | undefined;

  static {
    internals = {
      setAmendment(message, amendment) {
        message.#amendment = amendment;
      },
      placeOf(message) {
        const { topic, partition, offset } = message.#delivery;
        return { topic, partition, offset };
      },
      isAnnounced: (message) => message.#stallsMax !== undefined,
      isNew: (message) => message.#isNew,
      announce(messages, stallsMax) {
        let ranges: (Omit<Settlement, 'last'> & { last: number })[] = [];
        for (const [index, message] of messages.entries()) {
          const { position, leaseId } = message.#delivery;
          const previous = ranges.at(-1);
          message.#stallsMax = stallsMax;
          if (previous?.last === position - 1 && previous.leaseId === leaseId) previous.last = position;
          else ranges.push({ first: position, last: position, leaseId, action: 'start', stallsMax });
          const next = messages[index + 1];
          if (next !== undefined && next.#queue === message.#queue && ranges.length < STARTED_RANGES_MAX) continue;
          message.#settler.announce(message.#queue, ranges);
          ranges = [];
        }
      },
    };
  }

  constructor(topic: string, delivery: Delivery, queue: QueueRef, settler: Settler, isNew = false) {
    super(messageOf(topic, delivery));
    this.#isNew = isNew;
    this.deliveryCount = delivery.deliveryCount;
    this.leaseId = delivery.leaseId;
    this.#delivery = delivery;
    this.#queue = queue;
    this.#settler = settler;
  }

  /** True once `ack`, `nack`, `reject` or `release` was called. */
  get settled(): boolean {
    return this.#outcome !== null;
  }

  /** The queue's `deliveriesMax`. The delivery with this count is the last one, and -1 stands for no limit. */
  get deliveriesMax(): number {
    return this.#settler.deliveriesMax;
  }

  /** Aborts when the handler times out, the worker loses the lease, or the `graceMs` of `close` has passed. */
  get signal(): AbortSignal {
    return signalOf(this);
  }

  /** Finishes the message. */
  ack(): Promise<void> {
    // An extended lease can outlive its neighbours, so its ack must not be merged with theirs.
    return this.#settle(this.#extended ? { ...ACK } : ACK);
  }

  /** Delivers the message again after the queue's backoff, or dead-letters it at the delivery limit. */
  nack(options: RetryOptions = {}): Promise<void> {
    checkOptions(this.#settler.reporter, 'nack()', options, RETRY_OPTIONS);
    const { delayMs, error } = options;
    return this.#settle(
      {
        action: 'nack',
        ...(delayMs !== undefined && { delayMs: duration('delayMs', delayMs) }),
        ...reasonOf(error),
      },
      error,
    );
  }

  /** Dead-letters the message without further attempts. */
  reject(error?: unknown): Promise<void> {
    return this.#settle({ action: 'reject', ...reasonOf(error) }, error);
  }

  /** Returns the message to the queue at once, without counting the delivery. */
  release(): Promise<void> {
    return this.#settle(RELEASE);
  }

  /** Restarts the lease, by default with the queue's `leaseMs`. */
  extend(leaseMs?: Duration): Promise<void> {
    const lease = leaseMs === undefined ? {} : { delayMs: positive('leaseMs', duration('leaseMs', leaseMs)) };
    // The announcement is not repeated if it is lost, as in a failover.
    const begun = this.#stallsMax !== undefined && { stallsMax: this.#stallsMax };
    this.#extended = true;
    const before = requestedLeaseEnd(this);
    const extended = this.#send({ action: 'extend', ...lease, ...begun });
    requestedEnds.set(this, this.#settler.clock.monotonicMs() + (lease.delayMs ?? 0));
    extended.catch(() => requestedEnds.set(this, before));
    return extended;
  }

  #send(decision: Decision, error?: unknown): Promise<void> {
    const final = this.#amendment?.amend(decision, error) ?? decision;
    const committed = this.#settler.settle(this.#queue, this.#delivery, final);
    this.#amendment?.sent(final, committed);
    return committed;
  }

  #settle(decision: Decision, error?: unknown): Promise<void> {
    this.#outcome ??= { action: decision.action, committed: this.#send(decision, error) };
    const { action, committed } = this.#outcome;
    if (action === decision.action) return committed;
    const refused = Promise.reject(new CallboardError('STALE_LEASE', `the message was already settled with ${action}`));
    // Like the others, this promise may be ignored. A handler that has timed out often does so.
    refused.catch(ignore);
    return refused;
  }
}

const reasonOf = (error: unknown): Pick<Decision, 'reason'> =>
  error === undefined ? {} : { reason: errorText(error) };
