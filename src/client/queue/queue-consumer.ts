/** A worker of a queue. Workers share partitions message by message, and each message is settled on its own. */

import { JOB_ATTEMPTS_MAX } from '../../model/queues/job.ts';
import { QUEUE_BATCH_MAX, type QueueDefinition, retryTopicOf } from '../../model/queues/named-queue.ts';
import { isIntegerIn } from '../../model/queues/queue-settings.ts';
import { isInCallback, runCallback } from '../consumer/callback-scope.ts';
import { aborted, CallboardError, invalidOption, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import {
  abortMessage,
  abortReasonOf,
  BATCH_MESSAGES_DEFAULT,
  BATCH_OPTIONS,
  type BatchOptions,
  checkHandler,
  graceOf,
  type HandlerOptions,
  handlerTimeout,
  maySplit,
  RUN_OPTIONS,
  RunningHandlers,
  type WorkerCloseOptions,
  wasInterrupted,
} from '../handlers.ts';
import { type InterceptorOptions, isSkipped, wrapHandler } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { checkOptions, type OptionRules, rulesOf } from '../option-check.ts';
import { notNegative, positive, requiredName } from '../options.ts';
import type { Clock } from '../ports.ts';
import type { ErrorSink } from '../reporter.ts';
import { abortable, EventLoopYield, forceOnAbort, Gate, ignore, onAbort, pause } from '../wait.ts';
import { LeaseSize } from './lease-size.ts';
import { type DeclareQueueOptions, topicNames } from './queue-admin.ts';
import { announce, isAnnounced, type QueueMessage, requestedLeaseEnd } from './queue-message.ts';
import { QueueSource } from './source.ts';

/** The options of `client.queue()`. */
export interface QueueOptions extends DeclareQueueOptions, InterceptorOptions {
  /** The queue's name. It is created on first use. */
  readonly queue: string;
  /**
   * Messages leased per request, up to 5,000; use hundreds for throughput. By default `run` leases only what it will
   * start soon, and `receive` and `for await` lease 10.
   */
  readonly prefetch?: number;
  /** Called for transient errors, failed settlements and errors of a `run` handler. Replaces the warnings. */
  readonly onError?: (error: CallboardError) => void;
}

export interface ReceiveOptions {
  /** Defaults to `prefetch`. */
  readonly messagesMax?: number;
  /** How long to wait for the first message, in ms; by default until the consumer closes. */
  readonly waitMs?: number;
  readonly signal?: AbortSignal | undefined;
}

export interface QueueRunOptions extends HandlerOptions {
  /** How often a message's worker may die, or lose its lease, without that counting as a delivery; default 0. */
  readonly stallsMax?: number;
}

/** What a worker of jobs adds to one of a plain queue. */
export interface WorkerHooks {
  readonly declare: () => Promise<QueueDefinition>;
  readonly names: readonly string[] | undefined;
  /** Overrides the option of `run`. */
  timeoutOf(message: QueueMessage): number | undefined;
  /** Tells the queue that a job's handler begins. With `isFollowed`, further jobs may begin in this turn. */
  begin(message: QueueMessage, stallsMax: number, isFollowed: boolean): void;
  /** Adds to a handler's error which job it is about. */
  explain(error: CallboardError, message: QueueMessage): void;
  whyLost(error: CallboardError, message: QueueMessage): CallboardError;
  received(messages: readonly QueueMessage[], connection: ReconnectingConnection): void;
}

/** Returning acknowledges the message, and throwing retries it. */
export type QueueHandler<Extra = unknown> = (message: QueueMessage & Extra) => void | Promise<void>;
export type QueueBatchHandler<Extra = unknown> = (messages: (QueueMessage & Extra)[]) => void | Promise<void>;

/** One call of `run` or `runBatch`. */
interface Run {
  readonly handler: QueueBatchHandler;
  readonly concurrency: number;
  readonly messagesMax: number;
  readonly timeoutMs: number | undefined;
  readonly stallsMax: number;
  /** Aborts with the caller's signal, or when one of the run's loops fails. */
  readonly signal: AbortSignal;
  readonly leaseSize: LeaseSize;
  busy: number;
}

const RECEIVE_OPTIONS = rulesOf<ReceiveOptions>(
  { messagesMax: 1, waitMs: 1, signal: 1 },
  { advised: { max: 'use messagesMax', timeoutMs: 'use waitMs' } },
);
const withStallsMax = (rules: OptionRules): OptionRules => ({
  ...rules,
  names: new Set([...rules.names, 'stallsMax']),
});
export const QUEUE_RUN_OPTIONS = withStallsMax(RUN_OPTIONS);
const QUEUE_BATCH_OPTIONS = withStallsMax(BATCH_OPTIONS);
const PREFETCH_DEFAULT = 10;
const POLL_MS = 2_000;
/** For a node that ends a poll when the queue's partitions or settings change. */
const LONG_POLL_MS = 25_000;
/** A plain queue hears at once of the first deliveries that will start within this time, unless they are also the last. */
const ANNOUNCED_AHEAD_MS = 2;
const RETRY_MS = 200;
/** A leased message that has not started by then returns to the queue, also if the application has stopped reading. */
const BUFFERED_MS_MAX = 500;
/** After this time, closing leaves the remaining messages to their lease timeouts. */
const CLOSE_MS_MAX = 10_000;
/** A poll that has taken longer is waiting for messages, and not bringing any. */
const RESPONSE_MS = 100;
const FORCED_CLOSE_MS = 200;

/** `Extra` holds the `data` of a typed topic. */
export class QueueConsumer<Extra = unknown> {
  readonly #connection: ReconnectingConnection;
  readonly #clock: Clock;
  readonly #source: QueueSource;
  readonly #prefetch: number;
  readonly #options: QueueOptions;
  readonly #errors: ErrorSink;
  readonly #handlers: RunningHandlers;
  readonly #hooks: WorkerHooks | undefined;
  readonly #force = new AbortController();
  readonly #onClose: (consumer: QueueConsumer) => void;
  readonly #buffer = new Fifo<QueueMessage>();
  /** Prefetched messages and those in a handler. Their leases are renewed. */
  readonly #held = new Set<QueueMessage>();
  /** The latest time at which a renewed lease can end. */
  readonly #expiries = new WeakMap<QueueMessage, number>();
  /** The running messages whose leases could not be renewed in time. The broker may have been down. */
  readonly #cutOff = new WeakSet<QueueMessage>();
  readonly #workers = new Set<Promise<unknown>>();
  readonly #polled = new Gate();
  /** The calls of `run` and `receive`, and the iterators, that still take messages. */
  #takers = 0;
  #runs = 0;
  #isLoggingInAgain = false;
  #polling: Promise<void> | null = null;
  #polledAtMs = 0;
  #cancelRenewal: (() => void) | null = null;
  #cancelReturn = ignore;
  #closing: Promise<void> | null = null;
  /** The grace period of `close` is over. */
  #isInterrupting = false;

  /** Use `client.queue()` instead. The consumer opens and owns one connection. */
  constructor(
    newConnection: () => ReconnectingConnection,
    options: QueueOptions,
    onClose: (consumer: QueueConsumer) => void,
    hooks?: WorkerHooks,
  ) {
    topicNames(options.topics);
    requiredName('queue', options.queue);
    this.#prefetch = batchSize('prefetch', options.prefetch ?? PREFETCH_DEFAULT);
    this.#onClose = onClose;
    this.#options = options;
    this.#connection = newConnection();
    this.#clock = this.#connection.options.world.clock;
    this.#errors = this.#connection.reporter.sink(`queue ${options.queue}`, options.onError);
    this.#handlers = new RunningHandlers(this.#clock);
    this.#source = new QueueSource(this.#connection, options.queue, options, this.#errors.transient, hooks);
    this.#source.settler.persists = () => this.#runs > 0 && !this.#isInterrupting;
    this.#hooks = hooks;
    this.#connection.onRepeatedTimeout = this.#errors.transient;
    this.#connection.onReplaced = (error) => {
      this.#source.reset();
      while (this.#buffer.size > 0) this.#take();
      for (const message of this.#held) abortMessage(message, error);
      this.#held.clear();
    };
  }

  /**
   * Leases some messages, or returns none after `waitMs`. Settle or extend each before its lease ends.
   * @example for (const message of await queue.receive({ waitMs: 1_000 })) await message.ack();
   */
  async receive(options: ReceiveOptions = {}): Promise<(QueueMessage & Extra)[]> {
    checkOptions(this.#connection.reporter, 'receive()', options, RECEIVE_OPTIONS);
    const { messagesMax = this.#prefetch, waitMs, signal } = options;
    this.#checkOpen();
    batchSize('messagesMax', messagesMax);
    const deadline = waitMs === undefined ? Infinity : this.#clock.monotonicMs() + notNegative('waitMs', waitMs);
    if (signal?.aborted) throw aborted(signal);
    this.#addTaker();
    try {
      do await this.#fill(messagesMax, deadline - this.#clock.monotonicMs(), signal);
      while (this.#buffer.size === 0 && this.#closing === null && this.#clock.monotonicMs() < deadline);
      const count = this.#closing === null ? Math.min(messagesMax, this.#buffer.size) : 0;
      const messages = Array.from({ length: count }, () => this.#take());
      this.#announce(messages, 0, 0);
      return messages;
    } finally {
      this.#removeTaker();
    }
  }

  /** Yields messages until `break` or `close`. Settle or extend each before its lease ends. */
  async *[Symbol.asyncIterator](): AsyncGenerator<QueueMessage & Extra, void, undefined> {
    this.#checkOpen();
    const eventLoop = new EventLoopYield(this.#clock);
    const pace = new LeaseSize();
    this.#addTaker();
    try {
      while (this.#closing === null) {
        if (eventLoop.due) await eventLoop.nextTurn();
        else if (this.#buffer.size === 0) await this.#fill(this.#prefetch, Infinity, undefined);
        else {
          const message = this.#take();
          const startedMs = this.#clock.monotonicMs();
          this.#announce([message], 0, pace.startedWithin(ANNOUNCED_AHEAD_MS, 1));
          yield message;
          pace.handled(this.#clock.monotonicMs() - startedMs);
        }
      }
    } finally {
      this.#removeTaker();
    }
  }

  /**
   * Calls `handler` for each message until `close` or the signal, and renews the lease meanwhile. Unless the handler
   * settles the message, it is acked when the handler returns and nacked when it throws.
   */
  async run(handler: QueueHandler<Extra>, options: QueueRunOptions = {}): Promise<void> {
    checkHandler('run()', handler);
    checkOptions(this.#connection.reporter, 'run()', options, QUEUE_RUN_OPTIONS);
    const wrapped = wrapHandler(this.#options, handler as QueueHandler);
    await this.#run((messages) => wrapped(messages[0] as QueueMessage), 1, options);
  }

  /** Like {@link run}, for several messages at a time. If the handler throws, it gets the unsettled ones again, one by one. */
  async runBatch(handler: QueueBatchHandler<Extra>, options: BatchOptions & QueueRunOptions = {}): Promise<void> {
    checkHandler('runBatch()', handler);
    checkOptions(this.#connection.reporter, 'runBatch()', options, QUEUE_BATCH_OPTIONS);
    const messagesMax = batchSize('messagesMax', options.messagesMax ?? BATCH_MESSAGES_DEFAULT);
    await this.#run((messages) => (handler as QueueBatchHandler)([...messages]), messagesMax, options);
  }

  /**
   * Aborts the signals of the messages in handlers after `graceMs`, waits for those handlers and for pending settlements, and returns
   * unsettled messages to the queue. Aborting `signal` ends the wait. Inside a handler it resolves early, and the
   * consumer closes before `run` settles.
   */
  close(options: WorkerCloseOptions = {}): Promise<void> {
    const graceMs = graceOf(this.#connection.reporter, options);
    this.#closing ??= this.#close(graceMs);
    forceOnAbort(options.signal, this.#force, this.#closing);
    return isInCallback(this) ? Promise.resolve() : this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(graceMs: number): Promise<void> {
    // Yield so that `#closing` is set before any listener of a signal runs.
    await Promise.resolve();
    const { signal } = this.#force;
    const closed = new CallboardError('CLOSED', 'the queue consumer is closing');
    this.#polled.open();
    const interrupt = (): void => {
      this.#isInterrupting = true;
      this.#handlers.interrupt(closed);
    };
    const cancelGrace = graceMs > 0 ? this.#clock.after(graceMs, interrupt) : interrupt();
    const leave = onAbort(signal, () => this.#handlers.abandon(closed));
    this.#returnBuffered();
    await Promise.all(this.#workers);
    leave();
    cancelGrace?.();
    this.#isInterrupting = true;
    this.#cancelRenewal?.();
    this.#cancelReturn();
    const closeIfStalled = (): void => {
      const leftMs = this.#connection.link.transferAtMs + CLOSE_MS_MAX - this.#clock.monotonicMs();
      if (leftMs >= 1) cancelTimeout = this.#clock.after(leftMs, closeIfStalled);
      else this.#connection.close();
    };
    let cancelTimeout = this.#clock.after(CLOSE_MS_MAX, closeIfStalled);
    const released = this.#release();
    // Even after an abort, a moment's wait spares the messages the rest of their leases.
    await abortable(released, signal).catch(() => this.#within(FORCED_CLOSE_MS, released));
    cancelTimeout();
    this.#connection.close();
    this.#onClose(this);
  }

  /** Messages that no handler has seen go back without counting as a delivery, unlike those that the source releases. */
  async #release(): Promise<void> {
    const polledMs = this.#clock.monotonicMs() - this.#polledAtMs;
    if (this.#polling !== null && polledMs < RESPONSE_MS) await this.#within(RESPONSE_MS - polledMs, this.#polling);
    this.#returnBuffered();
    await this.#source.settler.flush();
    // A poll that was still on its way to a part of the queue begins to wait after the first release.
    do {
      await this.#source.release();
      if (this.#polling !== null) await this.#within(RETRY_MS, this.#polling);
    } while (this.#polling !== null);
    this.#returnBuffered();
    await this.#source.settler.flush();
  }

  #addTaker(): void {
    if (this.#takers++ === 0) this.#cancelReturn();
  }

  #removeTaker(): void {
    if (--this.#takers === 0) this.#returnLater();
  }

  #returnBuffered(): void {
    while (this.#buffer.size > 0) void this.#take().release();
  }

  #within(ms: number, work: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const cancel = this.#clock.after(ms, resolve);
      void work.catch(ignore).then(cancel).then(resolve);
    });
  }

  async #run(handler: QueueBatchHandler, messagesMax: number, options: QueueRunOptions): Promise<void> {
    this.#checkOpen();
    const { signal, stallsMax = 0 } = options;
    checkStallsMax(stallsMax);
    const concurrency = batchSize('concurrency', options.concurrency ?? 1);
    const timeoutMs = handlerTimeout(options);
    const stop = new AbortController();
    const run: Run = {
      handler,
      concurrency,
      messagesMax,
      timeoutMs,
      stallsMax,
      signal: stop.signal,
      leaseSize: new LeaseSize(),
      busy: 0,
    };
    this.#addTaker();
    onAbort(stop.signal, () => {
      if (--this.#takers === 0) this.#returnBuffered();
    });
    const leave = onAbort(signal, () => stop.abort());
    let failure: unknown;
    const fail = (error: unknown): void => {
      failure ??= error;
      stop.abort();
    };
    const workers = Promise.all(Array.from({ length: concurrency }, () => this.#work(run).catch(fail)));
    this.#workers.add(workers);
    this.#runs++;
    await workers;
    this.#runs--;
    leave();
    this.#workers.delete(workers);
    await (this.#closing ?? this.#source.settler.flush());
    if (failure !== undefined && signal?.aborted !== true) throw failure;
  }

  async #work(run: Run): Promise<void> {
    const eventLoop = new EventLoopYield(this.#clock);
    await eventLoop.nextTurn();
    while (this.#closing === null && !run.signal.aborted) {
      if (eventLoop.due) await eventLoop.nextTurn();
      else if (this.#buffer.size === 0) await this.#lease(run);
      else {
        run.busy++;
        const messages = this.#nextBatch(run.messagesMax);
        this.#leaseEarly(run);
        await this.#handle(run, messages);
        run.busy--;
      }
    }
  }

  /** A message that has failed before goes alone, so that it cannot use up the attempts of others. */
  #nextBatch(messagesMax: number): QueueMessage[] {
    const messages = [this.#buffer.shift() as QueueMessage];
    if ((messages[0] as QueueMessage).deliveryCount === 1)
      while (messages.length < messagesMax && this.#buffer.peek()?.deliveryCount === 1)
        messages.push(this.#buffer.shift() as QueueMessage);
    return messages;
  }

  #lease({ concurrency, busy, messagesMax, leaseSize, signal }: Run): Promise<void> {
    if (this.#options.prefetch !== undefined)
      return this.#fill(Math.max(this.#prefetch, messagesMax), Infinity, signal);
    const ahead = messagesMax === 1 ? leaseSize.ahead(concurrency, this.#connection.link.delayMs) : 0;
    const count = Math.min(QUEUE_BATCH_MAX, (concurrency - busy) * messagesMax + ahead);
    // Leasing ahead pays off only with a backlog, so such a request does not wait.
    return this.#fill(count, ahead > 0 ? 0 : Infinity, signal, leaseSize);
  }

  /** On a long link, the next messages travel while the handlers are busy. */
  #leaseEarly({ concurrency, messagesMax, leaseSize }: Run): void {
    const { delayMs } = this.#connection.link;
    if (delayMs === 0 || this.#polling !== null || messagesMax > 1 || this.#options.prefetch !== undefined) return;
    const count = leaseSize.ahead(concurrency, delayMs) - this.#buffer.size;
    if (count > 0 && count >= this.#buffer.size) this.#polling = this.#poll(count, 0, leaseSize);
  }

  async #handle(run: Run, messages: QueueMessage[]): Promise<void> {
    const startedMs = this.#clock.monotonicMs();
    const hooks = this.#hooks;
    const first = messages[0] as QueueMessage;
    try {
      await this.#handlers.run(messages, hooks?.timeoutOf(first) ?? run.timeoutMs, () => {
        if (hooks !== undefined) hooks.begin(first, run.stallsMax, this.#buffer.size > 0);
        else this.#announce(messages, run.stallsMax, run.leaseSize.startedWithin(ANNOUNCED_AHEAD_MS, run.concurrency));
        return runCallback(this, run.handler, messages);
      });
      for (const message of messages) if (!message.settled) void message.ack();
    } catch (error) {
      const open = (): QueueMessage[] => messages.filter((message) => !message.settled && this.#held.has(message));
      if (this.#closing !== null && wasInterrupted(messages, error)) {
        // A handler that `close` has given up on may hang again, so its delivery counts.
        if (!this.#force.signal.aborted) for (const message of open()) void message.release();
      } else if (this.#cutOff.has(first) && wasInterrupted(messages, error)) {
        for (const message of open()) void message.release();
        this.#errors.transient(abortReasonOf(first) as CallboardError);
      } else if (maySplit(messages, error)) {
        for (const message of open())
          if (this.#closing === null) await this.#handle(run, [message]);
          else void message.release();
      } else {
        const [nacked] = open().map((message) => message.nack({ error }));
        const report = (): void => this.#errors.failed(this.#explained(toError(error), first));
        // Only the response tells whether a job will be retried.
        if (hooks !== undefined && nacked !== undefined) nacked.then(report, report);
        else report();
      }
    } finally {
      run.leaseSize.handled(this.#clock.monotonicMs() - startedMs);
      for (const message of messages) this.#held.delete(message);
    }
  }

  /** @param ahead how many of the buffered messages may be announced too, which saves a write for each. */
  #announce(messages: readonly QueueMessage[], stallsMax: number, ahead: number): void {
    if (messages.every(isAnnounced)) return;
    const all = messages.filter((message) => !isAnnounced(message));
    for (const message of ahead > 0 ? this.#buffer : []) {
      if (all.length > ahead || message.deliveryCount > 1 || message.deliveriesMax === 1) break;
      if (!isAnnounced(message)) all.push(message);
    }
    announce(all, stallsMax);
  }

  #explained(error: CallboardError, message: QueueMessage): CallboardError {
    const { topic, partition, offset, deliveryCount, deliveriesMax } = message;
    const isFinal = deliveriesMax >= 0 && deliveryCount >= deliveriesMax;
    if (!Object.isExtensible(error)) return error;
    if (this.#hooks !== undefined) this.#hooks.explain(error, message);
    else Object.assign(error, { delivery: { topic, partition, offset, deliveryCount, isFinal } });
    return error;
  }

  #take(): QueueMessage & Extra {
    const message = this.#buffer.shift() as QueueMessage;
    this.#held.delete(message);
    return message as QueueMessage & Extra;
  }

  /** Waits for one poll if the buffer is empty. Concurrent callers share it, and an abort leaves it running. */
  async #fill(
    messagesMax: number,
    waitMs: number,
    signal: AbortSignal | undefined,
    leaseSize?: LeaseSize,
  ): Promise<void> {
    if (this.#buffer.size > 0) return;
    // An earlier caller may have begun a poll that outlasts this one's wait.
    const cancel =
      this.#polling !== null && waitMs < Infinity
        ? this.#clock.after(Math.max(POLL_MS, waitMs), () => this.#polled.open())
        : ignore;
    this.#polling ??= this.#poll(messagesMax, waitMs, leaseSize);
    await this.#polled.wait({ clock: this.#clock, signal }).finally(cancel);
  }

  async #poll(messagesMax: number, waitMs: number, leaseSize: LeaseSize | undefined): Promise<void> {
    try {
      this.#polledAtMs = this.#clock.monotonicMs();
      await this.#source.prepare();
      const pollMs = Math.ceil(Math.max(0, Math.min(waitMs, this.#source.mayPollLong ? LONG_POLL_MS : POLL_MS)));
      const received = this.#closing === null ? await this.#source.receive(messagesMax, pollMs) : [];
      if (received.length > 0) this.#hooks?.received(received, this.#connection);
      this.#isLoggingInAgain = false;
      leaseSize?.received(received.length, messagesMax);
      for (const message of received) {
        if (isSkipped(this.#options, message)) {
          void message.ack();
          continue;
        }
        this.#buffer.push(message);
        this.#held.add(message);
      }
      if (this.#closing === null) this.#renewLater();
      else this.#returnBuffered();
      if (this.#takers === 0 || leaseSize !== undefined) this.#returnLater();
    } catch (thrown) {
      const error = toError(thrown);
      if (this.#maySucceedAfter(error)) {
        this.#errors.transient(error);
        await pause(this.#clock, RETRY_MS);
      } else if (error.code === 'TOPIC_DENIED' && error.message.includes('topic with id')) {
        const hint = `A worker needs read on all topics of its queue, including ${retryTopicOf(this.#options.queue)}.`;
        this.#polled.fail(new CallboardError(error.code, error.message, { hint }));
      } else this.#polled.fail(error);
    } finally {
      this.#polling = null;
      this.#polled.open();
    }
  }

  /** The node closes a connection whose login has ended, and the next one logs in again. */
  #maySucceedAfter({ retryable, code }: CallboardError): boolean {
    const wasLoggingIn = this.#isLoggingInAgain;
    this.#isLoggingInAgain = code === 'AUTHENTICATION_REQUIRED';
    if (this.#isLoggingInAgain) return !wasLoggingIn;
    return retryable || (code === 'UNKNOWN_TOPIC' && this.#source.hasStarted);
  }

  /** Messages that were leased ahead go back to the queue if a slow job holds them up, or no call takes them. */
  #returnLater(): void {
    this.#cancelReturn();
    if (this.#closing !== null || this.#buffer.size <= Math.min(this.#takers, 1)) return;
    const ms = BUFFERED_MS_MAX + 3 * this.#connection.link.delayMs;
    this.#cancelReturn = this.#clock.after(ms, () => this.#returnBuffered());
  }

  #renewLater(): void {
    if (this.#held.size === 0) return;
    this.#cancelRenewal ??= this.#clock.after(this.#source.leaseMs / 3, () => {
      this.#cancelRenewal = null;
      for (const message of this.#held) if (!message.settled) this.#renew(message);
      this.#renewLater();
    });
  }

  #renew(message: QueueMessage): void {
    const sentMs = this.#clock.monotonicMs();
    // A renewal must not shorten a lease that the handler has extended.
    const leaseMs = Math.max(this.#source.leaseMs, Math.floor(requestedLeaseEnd(message) - sentMs));
    // A worker that is cut off gets no refusal, but its lease ends all the same.
    const expiresMs = this.#expiries.get(message) ?? sentMs + leaseMs;
    // During a transfer the lease keeper renews it, and only the responses are late.
    const keptMs = this.#connection.link.transferAtMs + this.#source.leaseMs;
    if (sentMs >= Math.max(expiresMs, keptMs, requestedLeaseEnd(message))) {
      const error = new CallboardError('STALE_LEASE', `the lease could not be renewed within ${leaseMs} ms`);
      if (this.#buffer.remove(new Set([message])) > 0) {
        this.#lost(message, error);
        void message.release();
        return;
      }
      // If the broker was down, the lease goes on when it returns.
      this.#cutOff.add(message);
      abortMessage(message, error);
    }
    this.#expiries.set(message, expiresMs);
    message.extend(leaseMs > this.#source.leaseMs ? leaseMs : undefined).then(
      () => this.#expiries.set(message, this.#clock.monotonicMs() + leaseMs),
      (error) => this.#lost(message, error),
    );
  }

  /** A prefetched message whose lease has ended may be with another worker by now. */
  #lost(message: QueueMessage, error: CallboardError): void {
    if (error.retryable || message.settled) return;
    abortMessage(message, this.#hooks?.whyLost(error, message) ?? error);
    this.#held.delete(message);
    this.#buffer.remove(new Set([message]));
  }

  #checkOpen(): void {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the queue consumer was closed');
  }
}

export function checkStallsMax(stallsMax: number): void {
  if (!isIntegerIn(stallsMax, 0, JOB_ATTEMPTS_MAX))
    throw invalidOption(`stallsMax must be a whole number from 0 to ${JOB_ATTEMPTS_MAX}, not ${stallsMax}`);
}

function batchSize(name: string, value: number): number {
  if (Number.isInteger(positive(name, value)) && value <= QUEUE_BATCH_MAX) return value;
  throw invalidOption(`${name} must be a whole number from 1 to ${QUEUE_BATCH_MAX}, not ${value}`);
}
