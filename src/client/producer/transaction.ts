/** One open transaction: collects its sends and consumed messages, and remembers the first failure. */
import type { Consumer } from '../consumer/consumer.ts';
import { CallboardError } from '../errors.ts';
import type { Message, OutgoingMessage, Sent } from '../message.ts';
import type { Producer, SendOptions } from './producer.ts';

export interface Transaction {
  /** Need not be awaited: the commit waits for every send, and any failed send aborts the transaction. */
  send(message: OutgoingMessage): Promise<Sent>;
  sendBatch(messages: readonly OutgoingMessage[]): Promise<readonly Sent[]>;
  /** Commits the group's offsets past these messages with the transaction. The consumer needs `autoCommitMs: 0`. */
  consumed(consumer: Consumer, messages: Message | readonly Message[]): void;
}

export class OpenTransaction implements Transaction {
  readonly inputs = new Map<Consumer, Message[]>();
  readonly #producer: Producer;
  #failure: unknown;
  #hasSent = false;
  #ended = false;

  constructor(producer: Producer) {
    this.#producer = producer;
  }

  get isEmpty(): boolean {
    return !this.#hasSent && this.inputs.size === 0;
  }

  send(message: OutgoingMessage, options?: SendOptions): Promise<Sent> {
    this.#checkOpen();
    return this.#track(this.#producer.send(message, options));
  }

  sendBatch(messages: readonly OutgoingMessage[], options?: SendOptions): Promise<readonly Sent[]> {
    this.#checkOpen();
    return messages.length === 0 ? Promise.resolve([]) : this.#track(this.#producer.sendBatch(messages, options));
  }

  consumed(consumer: Consumer, messages: Message | readonly Message[]): void {
    this.#checkOpen();
    const inputs = this.inputs.get(consumer) ?? [];
    for (const message of [messages].flat()) inputs.push(message);
    if (inputs.length > 0) this.inputs.set(consumer, inputs);
  }

  /** Runs `work`, then waits until all of its messages are stored. */
  async run<T>(work: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    let result: T;
    try {
      result = await work(this);
    } finally {
      this.#ended = true;
    }
    await this.#producer.flush();
    if (this.#failure !== undefined) throw this.#failure;
    return result;
  }

  #track<T>(sending: Promise<T>): Promise<T> {
    this.#hasSent = true;
    sending.catch((error) => {
      this.#failure ??= error;
    });
    return sending;
  }

  #checkOpen(): void {
    if (this.#ended) throw new CallboardError('INVALID_TRANSACTION_STATE', 'the transaction has already ended');
  }
}
