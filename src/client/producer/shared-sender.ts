/**
 * Sends the messages of unrelated callers through one producer. An interceptor or a schema rejects a whole batch for one
 * message, so the others are sent again, unless that would reorder them.
 */

import { toError } from '../errors.ts';
import type { OutgoingMessage, Sent } from '../message.ts';
import type { Producer } from './producer.ts';

export class SharedSender {
  readonly #producer: Producer;
  /** Messages are numbered as they go to the producer. */
  #lastSent = 0;
  readonly #sequences = new Map<string | symbol, { pending: number; lastStored: number }>();
  /** Has a topic while the messages of a rejected batch are sent one by one. New messages wait for that. */
  readonly #resending = new Map<string, Promise<unknown>>();

  constructor(producer: Producer) {
    this.#producer = producer;
  }

  /** @param order messages with the same value keep their order. By default, those are the ones with the same key. */
  async send(
    message: OutgoingMessage,
    options?: Parameters<Producer['send']>[1],
    order = message.key ? `${message.topic} ${message.key}` : Symbol(),
  ): Promise<Sent> {
    const { topic } = message;
    while (this.#resending.has(topic)) await this.#resending.get(topic);
    const number = ++this.#lastSent;
    const sequence = this.#sequences.get(order) ?? { pending: 0, lastStored: 0 };
    if (sequence.pending++ === 0) this.#sequences.set(order, sequence);
    try {
      const sent = await this.#producer.send(message, options);
      sequence.lastStored = Math.max(sequence.lastStored, number);
      return sent;
    } catch (error) {
      if (toError(error).code !== 'REJECTED_RECORD') throw error;
      return await this.#alone(topic, () =>
        sequence.lastStored > number ? Promise.reject(error) : this.#producer.send(message, options),
      );
    } finally {
      if (--sequence.pending === 0) this.#sequences.delete(order);
    }
  }

  #alone(topic: string, send: () => Promise<Sent>): Promise<Sent> {
    const sent = (this.#resending.get(topic) ?? Promise.allSettled([this.#producer.flush()])).then(send);
    const last: Promise<unknown> = Promise.allSettled([sent]).then(() => {
      if (this.#resending.get(topic) === last) this.#resending.delete(topic);
    });
    this.#resending.set(topic, last);
    return sent;
  }
}
