/**
 * The producer: batches messages by size and linger time, and by default stores each exactly once, in order per
 * partition. `send` waits when the memory limit is reached. Every accepted message is either delivered or reported as
 * failed.
 */

import { type CompressionCodec, compressorFor } from '../../compression/compression.ts';
import type { FaultCode } from '../../model/faults.ts';
import type { TopicId } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { CODECS } from '../../records/batch.ts';
import type { Acks } from '../../requests/calls/produce.ts';
import { aborted, CallboardError, invalidOption, isTopicGone, toError, withTopicName } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { beginSend, type InterceptorOptions } from '../interceptors.ts';
import {
  checkMembers,
  checkMessage,
  messageBytes,
  type OutgoingMessage,
  refuseDeduplication,
  SEND_MISTAKES,
  type Sent,
} from '../message.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { advice, checkOptions, rulesOf, SIGNAL_OPTION } from '../option-check.ts';
import { notNegative, oneOf, positive } from '../options.ts';
import { withOwnTimestamp } from '../queue/content.ts';
import { ScheduleSender } from '../queue/schedule-sender.ts';
import type { Topics } from '../topics.ts';
import { forceOnAbort, Gate, onAbort } from '../wait.ts';
import { Accumulator, type Outgoing } from './accumulator.ts';
import { GroupDelivery, interceptedReceipt, type Receipt, SingleDelivery } from './delivery.ts';
import type { Batch, FlushGroup } from './partition-queue.ts';
import type { Partitioner } from './partitioner.ts';
import { messagesOf } from './resend.ts';
import { PartitionSelector, type Selector } from './selector.ts';
import { type JobHolders, Sender, type TransactionBinding } from './sender.ts';

/** The options of `client.producer()`. */
export interface ProducerOptions extends InterceptorOptions {
  /** The acknowledgement required; default `all`. With `none` the node does not respond and nothing is retried. */
  readonly acks?: Acks;
  /**
   * Prevents retries from duplicating or reordering messages; default true. Requires acks. If false, a batch with an
   * unknown outcome fails without a retry, and a retried batch may be overtaken by the next.
   */
  readonly idempotent?: boolean;
  /**
   * How long a batch waits for more messages, in ms. By default it waits only while earlier batches are unacknowledged,
   * and for at most 5 ms.
   */
  readonly lingerMs?: number;
  /**
   * Uncompressed size at which a batch closes, in bytes; default 256 KiB. Unless it is given, batches are smaller on a thin
   * link, and an idempotent producer merges waiting ones up to 1 MiB on a long fast link.
   */
  readonly batchBytes?: number;
  /** Memory limit for unacknowledged messages, in bytes; default 32 MiB. At the limit, `send` waits. */
  readonly memoryBytes?: number;
  /** Time allowed from `send` to acknowledgement, including retries, in ms; default 120,000. */
  readonly deliveryTimeoutMs?: number;
  /** Default `none`. */
  readonly compression?: CompressionCodec | 'none';
  /** Replaces the default partitioning by key hash. */
  readonly partitioner?: Partitioner;
  /** Chooses the partition of messages without a key; default `sticky`, which fills one batch at a time. */
  readonly selector?: Selector;
  /** Fail a new message at once, with DISCONNECTED or OVERLOADED, instead of waiting for a node or for memory. */
  readonly failFast?: boolean;
  /** Create missing topics if the node allows it; default true. */
  readonly createTopics?: boolean;
  /** Called for each batch or message that fails permanently, in addition to rejecting its promise. */
  readonly onError?: (error: CallboardError, lost: { readonly topic: string; readonly messages: number }) => void;
}

export interface SendOptions {
  /** Cancels the wait. A message already in a batch may still be stored. */
  readonly signal?: AbortSignal;
}

const SEND_OPTIONS = rulesOf<SendOptions>(
  { signal: 1 },
  {
    refused: { ...SEND_MISTAKES, ...advice('value key headers', 'it belongs in the message') },
    advised: {
      ...advice('partition timestamp', 'it belongs in the message'),
      ...advice('acks compression', 'it is an option of client.producer()'),
      ...advice('timeout timeoutMs', 'use signal, or the deliveryTimeoutMs of client.producer()'),
      ...advice('attempts backoff', "use the queue's settings deliveriesMax and backoff"),
    },
  },
);

const ONE_WAY_OPTIONS = { ...SEND_OPTIONS, names: new Set<string>() };

/** Interval between deadline checks for messages that are waiting for memory. */
const SWEEP_MS = 100;

/** Faults that suggest that the cached topic metadata is stale. */
const CHANGED: ReadonlySet<CallboardError['code']> = new Set<FaultCode>([
  'UNKNOWN_TOPIC',
  'UNKNOWN_PARTITION',
  'BATCH_TOO_LARGE',
]);

/** Sends messages in batches, and retries them without creating duplicates. `client.producer()` creates one. */
export class Producer {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: ProducerOptions;
  readonly #memoryBytesMax: number;
  readonly #deliveryTimeoutMs: number;
  readonly #sender: Sender;
  readonly #selector: PartitionSelector | undefined;
  readonly #accumulator: Accumulator;
  readonly #blocked = new Fifo<Outgoing>();
  readonly #settled = new Gate();
  readonly #onClose: (producer: Producer) => void;
  readonly #transaction: TransactionBinding | undefined;
  /** The identity with which each topic was last written. Every transaction has a new one. */
  readonly #writers = new Map<TopicId, TransactionBinding['identity']>();
  /** Hears of lost messages that have no promise, if there is no `onError`. */
  readonly #reportOneWay: (error: CallboardError) => void;
  readonly #onError: ProducerOptions['onError'];
  readonly #stopWatchingCluster: () => void;
  readonly #force = new AbortController();
  #deduplicating: ScheduleSender | undefined;
  #sentOneWay = false;
  #rounds: FlushGroup[] = [];
  #round: FlushGroup = { left: 0, flushed: false };
  #usedBytes = 0;
  #closing: Promise<void> | null = null;
  #cancelSweep: (() => void) | null = null;

  /** Use `client.producer()` instead. */
  constructor(
    connection: ReconnectingConnection,
    topics: Topics,
    options: ProducerOptions,
    onClose: (producer: Producer) => void,
    transaction?: TransactionBinding,
    jobHolders?: JobHolders,
  ) {
    const acks = oneOf('acks', options.acks ?? 'all', ['all', 'leader', 'none']);
    const compression = oneOf('compression', options.compression ?? 'none', CODECS);
    const idempotent = options.idempotent ?? acks !== 'none';
    if (idempotent && acks === 'none') throw invalidOption('idempotent needs acks other than none');
    this.#connection = connection;
    this.#topics = topics;
    this.#options = options;
    this.#onClose = onClose;
    this.#onError = options.onError && connection.reporter.guard('onError of a producer', options.onError);
    this.#transaction = transaction;
    this.#reportOneWay = connection.reporter.sink('a message of sendOneWay() may be lost', undefined).failed;
    this.#memoryBytesMax = positive('memoryBytes', options.memoryBytes ?? 32 * MIB);
    this.#deliveryTimeoutMs = positive('deliveryTimeoutMs', options.deliveryTimeoutMs ?? 120_000);
    const { requestTimeoutMs, world, routes } = connection.options;
    const selector = options.selector ?? 'sticky';
    this.#selector = selector === 'sticky' ? undefined : new PartitionSelector(selector, world, routes);
    const batchBytes = positive('batchBytes', options.batchBytes ?? 256 * KIB);
    const adapts = options.batchBytes === undefined;
    const encoding = compression === 'none' ? {} : { compression: compressorOf(compression) };
    this.#sender = new Sender(
      connection,
      { acks, idempotent, requestTimeoutMs, transaction, encoding, merges: adapts, jobHolders },
      {
        stored: (batch, baseOffset) => this.#stored(batch, baseOffset),
        failed: (batch, error) => this.#failed(batch, error),
        trimmed: (batch, receipts, error) => this.#trimmed(batch, receipts, error),
        idle: () => this.#accumulator.sendSoon(),
      },
    );
    this.#accumulator = new Accumulator(
      world,
      topics,
      {
        idempotent,
        lingerMs: notNegative('lingerMs', options.lingerMs ?? 5),
        skipsLinger: () => (options.lingerMs === undefined ? this.#sender.idle : options.lingerMs === 0),
        batchBytes: (queue) => (adapts ? Math.min(batchBytes, this.#sender.sendBytes(queue)) : batchBytes),
        deliveryTimeoutMs: this.#deliveryTimeoutMs,
        createTopics: options.createTopics ?? true,
        partitioner: options.partitioner,
        selector: this.#selector,
        compression: encoding.compression,
      },
      {
        closed: (batch) => {
          this.#selector?.latencies?.queued(batch);
          this.#sender.add(batch);
        },
        send: () => this.#sender.pump(),
        refused: (outgoing, error) => this.#refused(outgoing, error),
      },
    );
    this.#stopWatchingCluster = connection.cluster.onReplaced((error) => {
      this.#accumulator.reset();
      this.#sender.reset(error);
    });
  }

  /** True while the memory limit would make `send` wait. */
  get full(): boolean {
    return this.#blocked.size > 0 || this.#usedBytes >= this.#memoryBytesMax;
  }

  /** Returns a topic's partitions and settings. Like `send`, it creates a missing topic unless `createTopics` is false. */
  async topic(name: string, options: SendOptions = {}): Promise<Topic> {
    checkOptions(this.#connection.reporter, 'producer.topic()', options, SIGNAL_OPTION);
    return this.#topics.resolve(name, {
      create: this.#options.createTopics ?? true,
      timeoutMs: this.#deliveryTimeoutMs,
      signal: options.signal,
    });
  }

  /**
   * Sends a message and resolves when it is acknowledged. Waits first if the producer is full.
   * @throws CallboardError if the message is invalid, the node refuses it, or `deliveryTimeoutMs` passes.
   * @example const { offset } = await producer.send({ topic: 'orders', key: 'customer-7', value: JSON.stringify(order) });
   */
  send(message: OutgoingMessage, options?: SendOptions): Promise<Sent> {
    const delivery = new SingleDelivery();
    const refusal = options === undefined ? null : this.#checkSendOptions('send()', options);
    if (refusal !== null) {
      delivery.failed(refusal);
      return delivery.promise;
    }
    const outgoing = this.#offer(message, delivery);
    if (outgoing !== null && options?.signal !== undefined) this.#watch([outgoing], delivery, options.signal);
    return delivery.promise;
  }

  /**
   * Resolves with results in input order once all messages are stored. Rejects on the first failure; others may still
   * be stored.
   */
  sendBatch(messages: readonly OutgoingMessage[], options: SendOptions = {}): Promise<readonly Sent[]> {
    if (!Array.isArray(messages))
      return Promise.reject(invalidOption('sendBatch() takes an array such as [{ topic, value }]'));
    const delivery = new GroupDelivery(messages.length);
    const { signal } = options;
    const refusal = this.#checkSendOptions('sendBatch()', options);
    if (refusal !== null) {
      delivery.failed(refusal);
      return delivery.promise;
    }
    const offered = messages.map((message, slot) => this.#offer(message, delivery.member(slot)));
    if (signal !== undefined) this.#watch(offered, delivery, signal);
    return delivery.promise;
  }

  /**
   * Sends without a promise; failures are reported only to `onError`, or else as warnings.
   * @returns false if the producer is full and did not accept the message. Await {@link writable} and try again.
   * @throws CallboardError if the message is invalid or the producer is closed.
   */
  sendOneWay(message: OutgoingMessage): boolean;
  sendOneWay(message: OutgoingMessage, options?: unknown): boolean {
    if (options !== undefined) checkOptions(this.#connection.reporter, 'sendOneWay()', options, ONE_WAY_OPTIONS);
    this.#checkAccepts(message);
    if (this.full) return false;
    this.#sentOneWay = true;
    this.#take(this.#outgoing(message, null));
    return true;
  }

  /** Resolves when the producer can accept another message. */
  async writable(options: SendOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'writable()', options, SIGNAL_OPTION);
    while (this.full && this.#closing === null) await this.#wait(options.signal);
  }

  /** Sends open batches immediately, and resolves when every earlier message is acknowledged or has failed. */
  async flush(options: SendOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'flush()', options, SIGNAL_OPTION);
    const rounds = [...this.#rounds, this.#round].filter((round) => round.left > 0);
    this.#rounds = rounds;
    this.#round = { left: 0, flushed: false };
    for (const round of rounds) round.flushed = true;
    this.#accumulator.closeAll();
    while (rounds.some((round) => round.left > 0)) {
      await this.#wait(options.signal);
      this.#sendFlushed();
    }
  }

  /** Stops accepting messages, flushes and closes. Aborting `signal` fails the remaining messages. */
  close(options: SendOptions = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'close()', options, SIGNAL_OPTION);
    this.#closing ??= this.#close();
    forceOnAbort(options.signal, this.#force, this.#closing);
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    // Yield so that `#closing` is set, and new messages are rejected, before the flush starts.
    await Promise.resolve();
    try {
      await this.flush({ signal: this.#force.signal });
    } finally {
      const error = closedError();
      this.#cancelSweep?.();
      for (let next = this.#blocked.shift(); next !== undefined; next = this.#blocked.shift())
        this.#abandon(next, error);
      this.#accumulator.fail(error);
      this.#accumulator.closeAll();
      this.#sender.close(error);
      this.#stopWatchingCluster();
      this.#onClose(this);
    }
  }

  #checkSendOptions(where: string, options: SendOptions): CallboardError | null {
    try {
      checkOptions(this.#connection.reporter, where, options, SEND_OPTIONS);
      return options?.signal?.aborted ? aborted(options.signal) : null;
    } catch (thrown) {
      return toError(thrown);
    }
  }

  /** Validates and queues a message. On rejection, fails the receipt and returns null. */
  #offer(message: OutgoingMessage, receipt: Receipt): Outgoing | null {
    let outgoing: Outgoing;
    try {
      this.#checkAccepts(message);
      if (this.#options.failFast && this.full)
        throw new CallboardError('OVERLOADED', `the producer has reached memoryBytes (${this.#memoryBytesMax})`);
      outgoing = this.#outgoing(message, receipt);
    } catch (thrown) {
      receipt.failed(toError(thrown));
      return null;
    }
    if (this.full) {
      this.#blocked.push(outgoing);
      this.#round.left += 1;
      this.#sweepLater();
    } else this.#take(outgoing);
    return outgoing;
  }

  #checkAccepts(message: OutgoingMessage): void {
    if (this.#closing !== null) throw closedError();
    // An interceptor may turn unknown members into known ones, so those are checked afterwards.
    const error =
      checkMessage(message) ?? (this.#options.interceptors ? null : checkMembers(message, this.#connection.reporter));
    if (error !== null) throw error;
    if (this.#options.failFast && !this.#sender.connected)
      throw new CallboardError('DISCONNECTED', 'no node is connected', { cause: this.#connection.failure });
  }

  #outgoing(original: OutgoingMessage, own: Receipt | null): Outgoing {
    const send =
      this.#options.interceptors && beginSend(this.#options.interceptors, original, this.#connection.reporter);
    const message = send?.message ?? original;
    const receipt = send ? interceptedReceipt(own, send) : own;
    const deadlineMs = this.#nowMs() + this.#deliveryTimeoutMs;
    return { message, receipt, bytes: messageBytes(message), round: this.#round, deadlineMs };
  }

  #take(outgoing: Outgoing): void {
    outgoing.round.left += 1;
    this.#usedBytes += outgoing.bytes;
    if (outgoing.message.deduplication === undefined) this.#accumulator.add(outgoing);
    else void this.#sendDeduplicated(outgoing);
  }

  /** The topic's scheduler keeps the ids, so these messages go through it instead of straight to their partition. */
  async #sendDeduplicated(outgoing: Outgoing): Promise<void> {
    const { message, receipt, bytes, round } = outgoing;
    const { createTopics, partitioner } = this.#options;
    const limits = { timeoutMs: this.#deliveryTimeoutMs, signal: this.#force.signal };
    this.#deduplicating ??= new ScheduleSender(this.#connection, this.#topics, {
      createTopics,
      partitioner,
      selector: this.#selector,
      ...limits,
    });
    try {
      if (this.#transaction) refuseDeduplication(message, 'a message in a transaction');
      const { topic, partition, offset, deliverAt, duplicate } = await this.#deduplicating.append(
        withOwnTimestamp(message),
        {
          delayMs: 0,
        },
      );
      receipt?.placed(0, message.timestamp ?? deliverAt);
      receipt?.delivered(topic, partition, offset, duplicate);
      this.#release(bytes, round, 1);
    } catch (thrown) {
      this.#refused(outgoing, toError(thrown));
    }
  }

  #lost(error: CallboardError, topic: string, messages: number): void {
    if (this.#onError !== undefined) this.#onError(error, { topic, messages });
    else if (this.#sentOneWay) this.#reportOneWay(error);
  }

  #stored(batch: Batch, baseOffset: number): void {
    this.#selector?.latencies?.settled(batch);
    const { topic, topicName, partition } = batch.queue;
    if (this.#transaction) this.#writers.set(topic, this.#transaction.identity);
    for (const receipt of batch.receipts) receipt?.delivered(topicName, partition, baseOffset);
    this.#release(batch.memoryBytes, batch.round, batch.count);
  }

  #failed(batch: Batch, cause: CallboardError): void {
    this.#selector?.latencies?.settled(batch);
    const topic = batch.queue.topicName;
    const isGone = isTopicGone(cause);
    // A transaction that has stored a part of its messages in the deleted topic must not commit the rest.
    const isPartial =
      this.#transaction !== undefined && this.#writers.get(batch.queue.topic) === this.#transaction.identity;
    const again = isGone && !isPartial ? messagesOf(batch) : null;
    if (again !== null) {
      this.#usedBytes += again.reduce((sum, { bytes }) => sum + bytes, -batch.memoryBytes);
      this.#accumulator.resend(topic, again);
      return;
    }
    const error = isGone ? withTopicName(cause, topic) : cause;
    for (const receipt of batch.receipts) receipt?.failed(error);
    if (CHANGED.has(error.code)) this.#accumulator.forget(topic);
    this.#lost(error, topic, batch.count);
    this.#release(batch.memoryBytes, batch.round, batch.count);
  }

  #trimmed({ queue, round }: Batch, receipts: Batch['receipts'], error: CallboardError): void {
    for (const receipt of receipts) receipt?.failed(error);
    this.#lost(error, queue.topicName, receipts.length);
    this.#release(0, round, receipts.length);
  }

  #refused(outgoing: Outgoing, error: CallboardError): void {
    this.#usedBytes -= outgoing.bytes;
    this.#abandon(outgoing, error);
    this.#admit();
  }

  /** Fails a message that is not charged against the memory limit. */
  #abandon(outgoing: Outgoing, error: CallboardError): void {
    outgoing.receipt?.failed(error);
    this.#lost(error, outgoing.message.topic, 1);
    outgoing.round.left -= 1;
    this.#settled.open();
  }

  #release(bytes: number, round: FlushGroup, count: number): void {
    this.#usedBytes -= bytes;
    round.left -= count;
    this.#admit();
    if (this.#settled.waiting > 0) this.#settled.open();
  }

  /** Admits blocked messages in order while memory is available. */
  #admit(): void {
    while (this.#blocked.size > 0 && this.#usedBytes < this.#memoryBytesMax) {
      const next = this.#blocked.shift() as Outgoing;
      next.round.left -= 1;
      this.#take(next);
    }
  }

  /**
   * Sends messages admitted during a flush. Holds them back while more of that flush is blocked and the sender is busy,
   * to avoid tiny batches.
   */
  #sendFlushed(): void {
    if (this.#blocked.peek()?.round.flushed !== true || this.#sender.idle) this.#accumulator.closeFlushed();
  }

  /**
   * On abort, fails the delivery and removes its blocked messages. All belong to one flush; null entries were rejected.
   */
  #watch(offered: readonly (Outgoing | null)[], delivery: SingleDelivery | GroupDelivery, signal: AbortSignal): void {
    watchSignal(signal, delivery.promise, () => {
      const error = aborted(signal);
      delivery.failed(error);
      const taken = offered.filter((outgoing) => outgoing !== null);
      if (this.#options.interceptors) for (const { receipt } of taken) receipt?.failed(error);
      const removed = this.#blocked.remove(new Set(taken));
      if (taken[0] === undefined || removed === 0) return;
      taken[0].round.left -= removed;
      this.#settled.open();
    });
  }

  #sweepLater(): void {
    this.#cancelSweep ??= this.#connection.options.world.clock.after(SWEEP_MS, () => {
      this.#cancelSweep = null;
      const now = this.#nowMs();
      for (let next = this.#blocked.peek(); next !== undefined && next.deadlineMs <= now; next = this.#blocked.peek()) {
        this.#blocked.shift();
        this.#abandon(
          next,
          new CallboardError('TIMED_OUT', 'no producer memory became available within deliveryTimeoutMs'),
        );
      }
      if (this.#blocked.size > 0) this.#sweepLater();
    });
  }

  #wait(signal: AbortSignal | undefined): Promise<void> {
    return this.#settled.wait({ clock: this.#connection.options.world.clock, signal });
  }

  #nowMs(): number {
    return this.#connection.options.world.clock.monotonicMs();
  }
}

function watchSignal(signal: AbortSignal, work: Promise<unknown>, fired: () => void): void {
  const leave = onAbort(signal, fired);
  work.then(leave, leave);
}

function compressorOf(codec: CompressionCodec): { codec: CompressionCodec; compress(bytes: Uint8Array): Uint8Array } {
  const compressor = compressorFor(codec);
  if (compressor.ok) return { codec, compress: compressor.value };
  throw new CallboardError('UNSUPPORTED_HERE', compressor.fault.message);
}

const closedError = (): CallboardError => new CallboardError('CLOSED', 'the producer was closed');
