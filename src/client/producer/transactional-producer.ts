/**
 * Runs transactions one after another under one transactional id. Each has its own producer epoch (KIP-890), so a delayed
 * request can never become part of a later transaction.
 */

import { id } from '../../model/ids.ts';
import { isInCallback, runCallback } from '../consumer/callback-scope.ts';
import { CallboardError, invalidOption } from '../errors.ts';
import { clusterReplaced } from '../network/cluster-identity.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { checkOptions, SIGNAL_OPTION } from '../option-check.ts';
import { positive } from '../options.ts';
import type { Topics } from '../topics.ts';
import { abortable, forceOnAbort, ignore } from '../wait.ts';
import { Producer, type ProducerOptions, type SendOptions } from './producer.ts';
import type { TransactionBinding } from './sender.ts';
import { OpenTransaction, type Transaction } from './transaction.ts';

/** The options of `client.transactionalProducer()`. */
export interface TransactionalProducerOptions extends Omit<ProducerOptions, 'acks' | 'idempotent'> {
  /** Keep it across restarts: a new producer with the same id fences the old one and aborts its open transaction. */
  readonly transactionalId: string;
  /** The node aborts a transaction that stays open for longer than this, in ms; default 60,000. */
  readonly transactionTimeoutMs?: number;
}

const NO_IDENTITY = { producer: -1, epoch: -1 };

/** Writes messages and commits consumed offsets atomically. `client.transactionalProducer()` creates one. */
export class TransactionalProducer {
  readonly #connection: ReconnectingConnection;
  readonly #binding: TransactionBinding;
  readonly #timeoutMs: number;
  readonly #newProducer: () => Producer;
  readonly #onClose: (producer: TransactionalProducer) => void;
  readonly #force = new AbortController();
  #producer: Producer;
  #identity = NO_IDENTITY;
  /** The generation of the cluster that issued the identity. */
  #generation = 0;
  /** Settles when all transactions requested so far have ended. */
  #last: Promise<unknown> = Promise.resolve();
  #closing: Promise<void> | null = null;

  /** Use `client.transactionalProducer()` instead. */
  constructor(
    connection: ReconnectingConnection,
    topics: Topics,
    options: TransactionalProducerOptions,
    onClose: (producer: TransactionalProducer) => void,
  ) {
    const { transactionalId, transactionTimeoutMs = 60_000 } = options;
    if (typeof transactionalId !== 'string' || transactionalId === '')
      throw invalidOption(`transactionalId must be a non-empty string, not ${JSON.stringify(transactionalId)}`);
    this.#connection = connection;
    this.#binding = { id: transactionalId, identity: null };
    this.#timeoutMs = Math.ceil(positive('transactionTimeoutMs', transactionTimeoutMs));
    const settings = { deliveryTimeoutMs: this.#timeoutMs, ...options, acks: 'all', idempotent: true } as const;
    this.#newProducer = () => new Producer(connection, topics, settings, ignore, this.#binding);
    this.#producer = this.#newProducer();
    this.#onClose = onClose;
  }

  /**
   * Fences earlier producers with this id. The first transaction does so too, but call this before consuming, because
   * consumers wait for the offsets of a transaction that a crashed predecessor left open.
   */
  open(): Promise<void> {
    return this.transaction(ignore);
  }

  /**
   * Commits when `work` returns, and aborts if it throws or a send fails. Concurrent calls take turns.
   * @throws CallboardError OUTCOME_UNKNOWN if the commit was not confirmed. After any other error nothing was committed.
   * @example await producer.transaction((tx) => tx.sendBatch([{ topic: 'debits', value }, { topic: 'credits', value }]));
   */
  async transaction<T>(work: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the producer was closed');
    if (isInCallback(this)) throw new CallboardError('INVALID_TRANSACTION_STATE', 'transactions cannot be nested');
    const result = this.#last.then(() => this.#run(work));
    this.#last = result.catch(ignore);
    return result;
  }

  /** Waits for the requested transactions, unless `signal` is aborted or the caller is inside one of them. */
  close(options: SendOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'close()', options, SIGNAL_OPTION);
    this.#closing ??= abortable(this.#last, this.#force.signal)
      .catch(ignore)
      .then(() => this.#discardSends())
      .then(() => this.#onClose(this));
    forceOnAbort(options.signal, this.#force, this.#closing);
    return isInCallback(this) ? Promise.resolve() : this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #run<T>(work: (transaction: Transaction) => T | Promise<T>): Promise<T> {
    if (this.#binding.identity === null || this.#isReplaced) await this.#newEpoch();
    const transaction = new OpenTransaction(this.#producer);
    try {
      let result: T | undefined;
      const runWork = async (): Promise<void> => {
        result = await transaction.run(work);
      };
      await runCallback(this, runWork, undefined);
      if (!transaction.isEmpty) await this.#commit(transaction);
      return result as T;
    } catch (error) {
      await this.#abort();
      throw error;
    }
  }

  async #commit({ inputs }: OpenTransaction): Promise<void> {
    if (this.#isReplaced) throw clusterReplaced();
    const writer = { transaction: this.#binding.id, ...this.#identity };
    const confirmations = [];
    for (const [consumer, messages] of inputs) confirmations.push(await consumer.stageOffsets(writer, messages));
    const request = { call: 'endTransaction', ...writer, commit: true, protocol: 2 } as const;
    const next = await this.#connection.call(request).catch((cause: CallboardError) => {
      // Only this fault proves an abort. Even PRODUCER_FENCED may answer the retry of a commit that succeeded.
      if (cause.code === 'INVALID_TRANSACTION_STATE') throw cause;
      throw new CallboardError('OUTCOME_UNKNOWN', `the commit was not confirmed: ${cause.message}`, { cause });
    });
    this.#adopt(next);
    for (const confirm of confirmations) confirm();
  }

  async #abort(): Promise<void> {
    this.#binding.identity = null;
    await this.#discardSends();
    this.#producer = this.#newProducer();
    // If this fails, the next transaction or the node's timeout completes the abort.
    await this.#newEpoch().catch(ignore);
  }

  #discardSends(): Promise<void> {
    return this.#producer.close({ signal: AbortSignal.abort() }).catch(ignore);
  }

  /** Aborts any open transaction. Passing the current identity keeps a fenced producer from taking its id back (KIP-360). */
  async #newEpoch(): Promise<void> {
    this.#adopt(
      await this.#connection.call({
        call: 'openProducer',
        transaction: this.#binding.id,
        timeoutMs: this.#timeoutMs,
        before: this.#isReplaced ? NO_IDENTITY : this.#identity,
      }),
    );
  }

  get #isReplaced(): boolean {
    return this.#generation !== this.#connection.cluster.generation;
  }

  #adopt({ producer, epoch }: { readonly producer: number; readonly epoch: number }): void {
    this.#identity = { producer, epoch };
    this.#generation = this.#connection.cluster.generation;
    this.#binding.identity = { producerId: id(producer), epoch: id(epoch) };
  }
}
