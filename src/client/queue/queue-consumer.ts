/** A worker of a queue. Workers share partitions message by message, and each message is settled on its own. */
import { QUEUE_BATCH_MAX } from '../../model/named-queue.ts';
import { isInCallback, runCallback } from '../consumer/callback-scope.ts';
import { CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { type InterceptorOptions, isSkipped, wrapHandler } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { notNegative, positive } from '../options.ts';
import type { Clock } from '../ports.ts';
import { abortable, EventLoopYield, Gate, ignore, pause } from '../wait.ts';
import { type DeclareQueueOptions, topicNames } from './queue-admin.ts';
import type { QueueMessage } from './queue-message.ts';
import { QueueSource } from './source.ts';

export interface QueueOptions extends DeclareQueueOptions, InterceptorOptions {
  /** The queue's name. It is created on first use. */
  readonly queue: string;
  /** Messages leased per request, up to 5,000; default 10. Use 1 for long tasks, and hundreds for throughput. */
  readonly prefetch?: number;
  /** Called for transient errors, failed settlements and errors of a `run` handler. */
  readonly onError?: (error: CallboardError) => void;
}

export interface ReceiveOptions {
  /** Defaults to `prefetch`. */
  readonly messagesMax?: number;
  /** How long to wait for the first message, in ms; by default until the consumer closes. */
  readonly waitMs?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface QueueRunOptions {
  /** Handlers that run at once; default 1. */
  readonly concurrency?: number;
  /** Aborting makes `run` resolve once the running handlers finish. */
  readonly signal?: AbortSignal;
}

export type QueueHandler = (message: QueueMessage) => void | Promise<void>;

const POLL_MS = 2_000;
const RETRY_MS = 200;
/** After this time, closing leaves the remaining messages to their lease timeouts. */
const CLOSE_MS_MAX = 10_000;

export class QueueConsumer {
  readonly #connection: ReconnectingConnection;
  readonly #clock: Clock;
  readonly #source: QueueSource;
  readonly #prefetch: number;
  readonly #options: InterceptorOptions;
  readonly #onError: (error: CallboardError) => void;
  readonly #onClose: (consumer: QueueConsumer) => void;
  readonly #buffer = new Fifo<QueueMessage>();
  /** Prefetched messages and those in a handler. Their leases are renewed. */
  readonly #held = new Set<QueueMessage>();
  readonly #workers = new Set<Promise<unknown>>();
  readonly #polled = new Gate();
  #polling: Promise<void> | null = null;
  #cancelRenewal: (() => void) | null = null;
  #closing: Promise<void> | null = null;

  /** Use `client.queue()` instead. The consumer opens and owns one connection. */
  constructor(
    newConnection: () => ReconnectingConnection,
    options: QueueOptions,
    onClose: (consumer: QueueConsumer) => void,
  ) {
    topicNames(options.topics);
    this.#prefetch = batchSize('prefetch', options.prefetch ?? 10);
    this.#onError = options.onError ?? ignore;
    this.#onClose = onClose;
    this.#options = options;
    this.#connection = newConnection();
    this.#clock = this.#connection.options.world.clock;
    this.#source = new QueueSource(this.#connection, options.queue, options, this.#onError);
  }

  /**
   * Leases some messages, or returns none after `waitMs`. Settle or extend each before its lease ends.
   * @example for (const message of await queue.receive({ waitMs: 1_000 })) await message.ack();
   */
  async receive({ messagesMax = this.#prefetch, waitMs, signal }: ReceiveOptions = {}): Promise<QueueMessage[]> {
    this.#checkOpen();
    batchSize('messagesMax', messagesMax);
    const deadline = waitMs === undefined ? Infinity : this.#clock.monotonicMs() + notNegative('waitMs', waitMs);
    do await this.#fill(messagesMax, deadline - this.#clock.monotonicMs(), signal);
    while (this.#buffer.size === 0 && this.#closing === null && this.#clock.monotonicMs() < deadline);
    const count = this.#closing === null ? Math.min(messagesMax, this.#buffer.size) : 0;
    return Array.from({ length: count }, () => this.#take());
  }

  /** Yields messages until `break` or `close`. Settle or extend each before its lease ends. */
  async *[Symbol.asyncIterator](): AsyncGenerator<QueueMessage, void, undefined> {
    this.#checkOpen();
    const eventLoop = new EventLoopYield(this.#clock);
    while (this.#closing === null) {
      if (eventLoop.due) await eventLoop.nextTurn();
      else if (this.#buffer.size > 0) yield this.#take();
      else await this.#fill(this.#prefetch, POLL_MS, undefined);
    }
  }

  /**
   * Calls `handler` for each message until `close` or the signal, and renews the lease meanwhile. Unless the handler
   * settles the message, it is acked when the handler returns and nacked when it throws.
   */
  async run(handler: QueueHandler, { concurrency = 1, signal }: QueueRunOptions = {}): Promise<void> {
    this.#checkOpen();
    const workers = Promise.allSettled(
      Array.from({ length: batchSize('concurrency', concurrency) }, () =>
        this.#work(wrapHandler(this.#options, handler), signal),
      ),
    );
    this.#workers.add(workers);
    const failure = (await workers).find((worker) => worker.status === 'rejected');
    this.#workers.delete(workers);
    await (this.#closing ?? this.#source.settler.flush());
    if (failure !== undefined && signal?.aborted !== true) throw failure.reason;
  }

  /**
   * Waits for running handlers and pending settlements, and returns unsettled messages to the queue. Aborting `signal`
   * stops waiting for the node. Inside a handler it resolves early, and the consumer closes before `run` settles.
   */
  close(options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    this.#closing ??= this.#close(options.signal);
    return isInCallback(this) ? Promise.resolve() : this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(signal: AbortSignal | undefined): Promise<void> {
    this.#polled.open();
    await Promise.all(this.#workers);
    this.#cancelRenewal?.();
    const cancelTimeout = this.#clock.after(CLOSE_MS_MAX, () => this.#connection.close());
    await abortable(this.#release(), signal).catch(ignore);
    cancelTimeout();
    this.#connection.close();
    this.#onClose(this);
  }

  async #release(): Promise<void> {
    await this.#source.settler.flush();
    const buffered = this.#buffer.size;
    await this.#source.release();
    await this.#polling;
    if (this.#buffer.size > buffered) await this.#source.release();
  }

  async #work(handler: QueueHandler, signal: AbortSignal | undefined): Promise<void> {
    const eventLoop = new EventLoopYield(this.#clock);
    await eventLoop.nextTurn();
    while (this.#closing === null && signal?.aborted !== true) {
      if (eventLoop.due) await eventLoop.nextTurn();
      else if (this.#buffer.size === 0) await this.#fill(this.#prefetch, POLL_MS, signal);
      else await this.#handle(handler, this.#buffer.shift() as QueueMessage);
    }
  }

  async #handle(handler: QueueHandler, message: QueueMessage): Promise<void> {
    try {
      await runCallback(this, handler, message);
      if (!message.settled) void message.ack();
    } catch (error) {
      if (!message.settled) void message.nack({ error });
      this.#onError(toError(error));
    } finally {
      this.#held.delete(message);
    }
  }

  #take(): QueueMessage {
    const message = this.#buffer.shift() as QueueMessage;
    this.#held.delete(message);
    return message;
  }

  /** Waits for one poll if the buffer is empty. Concurrent callers share it, and an abort leaves it running. */
  async #fill(messagesMax: number, waitMs: number, signal: AbortSignal | undefined): Promise<void> {
    if (this.#buffer.size > 0) return;
    this.#polling ??= this.#poll(messagesMax, Math.ceil(Math.max(0, Math.min(waitMs, POLL_MS))));
    await this.#polled.wait({ clock: this.#clock, signal });
  }

  async #poll(messagesMax: number, waitMs: number): Promise<void> {
    try {
      await this.#source.prepare();
      for (const message of this.#closing === null ? await this.#source.receive(messagesMax, waitMs) : []) {
        if (isSkipped(this.#options, message)) {
          void message.ack();
          continue;
        }
        this.#buffer.push(message);
        this.#held.add(message);
      }
      if (this.#closing === null) this.#renewLater();
    } catch (thrown) {
      const error = toError(thrown);
      if (error.retryable) {
        this.#onError(error);
        await pause(this.#clock, RETRY_MS);
      } else this.#polled.fail(error);
    } finally {
      this.#polling = null;
      this.#polled.open();
    }
  }

  #renewLater(): void {
    if (this.#held.size === 0) return;
    this.#cancelRenewal ??= this.#clock.after(this.#source.leaseMs / 3, () => {
      this.#cancelRenewal = null;
      for (const message of this.#held)
        if (!message.settled) message.extend().catch((error) => this.#lost(message, error));
      this.#renewLater();
    });
  }

  /** A prefetched message whose lease has ended may be with another worker by now. */
  #lost(message: QueueMessage, error: CallboardError): void {
    if (error.retryable) return;
    this.#held.delete(message);
    this.#buffer.remove(new Set([message]));
  }

  #checkOpen(): void {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the queue consumer was closed');
  }
}

function batchSize(name: string, value: number): number {
  if (Number.isInteger(positive(name, value)) && value <= QUEUE_BATCH_MAX) return value;
  throw new CallboardError(
    'INVALID_OPTION',
    `${name} must be a whole number from 1 to ${QUEUE_BATCH_MAX}, not ${value}`,
  );
}
