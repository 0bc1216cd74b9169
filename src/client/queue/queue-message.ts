/** A message leased from a queue, with the methods that settle it. */
import type { Delivery, QueueRef } from '../../model/queue.ts';
import { CallboardError } from '../errors.ts';
import { notNegative, positive } from '../options.ts';
import { ReceivedMessage } from '../received-message.ts';
import { errorText, messageOf } from './content.ts';
import type { Decision, Settler } from './settler.ts';

export interface RetryOptions {
  /** Overrides the backoff, in ms. */
  readonly delayMs?: number;
  /** Recorded if the message becomes a dead letter. */
  readonly error?: unknown;
}

const ACK: Decision = { action: 'ack' };

/** Each method resolves once its effect is committed, and rejects with STALE_LEASE if the lease has ended. */
export class QueueMessage extends ReceivedMessage {
  /** 1 for the first delivery. */
  readonly deliveryCount: number;
  /** A fencing token: it rises with each delivery of this message, and with each message of an ordered key. */
  readonly leaseId: number;
  readonly #delivery: Delivery;
  readonly #queue: QueueRef;
  readonly #settler: Settler;
  #outcome: { readonly action: Decision['action']; readonly committed: Promise<void> } | null = null;
  #extended = false;

  constructor(topic: string, delivery: Delivery, queue: QueueRef, settler: Settler) {
    super(messageOf(topic, delivery));
    this.deliveryCount = delivery.deliveryCount;
    this.leaseId = delivery.leaseId;
    this.#delivery = delivery;
    this.#queue = queue;
    this.#settler = settler;
  }

  /** True once `ack`, `nack` or `reject` was called. */
  get settled(): boolean {
    return this.#outcome !== null;
  }

  /** Finishes the message. */
  ack(): Promise<void> {
    // An extended lease can outlive its neighbours, so its ack must not be merged with theirs.
    return this.#settle(this.#extended ? { ...ACK } : ACK);
  }

  /** Delivers the message again after the queue's backoff, or dead-letters it at the delivery limit. */
  nack({ delayMs, error }: RetryOptions = {}): Promise<void> {
    return this.#settle({
      action: 'nack',
      ...(delayMs !== undefined && { delayMs: Math.ceil(notNegative('delayMs', delayMs)) }),
      ...reasonOf(error),
    });
  }

  /** Dead-letters the message without further attempts. */
  reject(error?: unknown): Promise<void> {
    return this.#settle({ action: 'reject', ...reasonOf(error) });
  }

  /** Restarts the lease, by default with the queue's `leaseMs`. */
  extend(leaseMs?: number): Promise<void> {
    const duration = leaseMs === undefined ? {} : { delayMs: Math.ceil(positive('leaseMs', leaseMs)) };
    this.#extended = true;
    return this.#settler.settle(this.#queue, this.#delivery, { action: 'extend', ...duration });
  }

  #settle(decision: Decision): Promise<void> {
    this.#outcome ??= {
      action: decision.action,
      committed: this.#settler.settle(this.#queue, this.#delivery, decision),
    };
    const { action, committed } = this.#outcome;
    return action === decision.action
      ? committed
      : Promise.reject(new CallboardError('STALE_LEASE', `the message was already settled with ${action}`));
  }
}

const reasonOf = (error: unknown): Pick<Decision, 'reason'> =>
  error === undefined ? {} : { reason: errorText(error) };
