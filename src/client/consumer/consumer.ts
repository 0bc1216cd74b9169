/**
 * A consumer group member with at-least-once delivery, through `for await` or a handler. Only processed messages are
 * committed: in a loop a message is processed when the next is requested, and with a handler when its promise resolves.
 * Messages are delivered only from owned partitions.
 */

import { retryTopicOf } from '../../model/queues/named-queue.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { Feed } from '../fetch/feed.ts';
import type { PartitionStream } from '../fetch/partition-stream.ts';
import {
  abortMessage,
  BATCH_MESSAGES_DEFAULT,
  BATCH_OPTIONS,
  type BatchOptions,
  checkHandler,
  graceOf,
  handlerTimeout,
  maySplit,
  RUN_OPTIONS,
  RunningHandlers,
  signalOf,
  type WorkerCloseOptions,
  wasInterrupted,
} from '../handlers.ts';
import { wrapHandler } from '../interceptors.ts';
import type { Message, TopicPartition } from '../message.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { checkOptions, SIGNAL_OPTION } from '../option-check.ts';
import { notNegative, positive, requiredName } from '../options.ts';
import { checkPosition, type Position, type TimedPosition } from '../position.ts';
import { checkRetryPolicy, GroupRetry, type RetryPolicy } from '../queue/group-retry.ts';
import { topicNames } from '../queue/queue-admin.ts';
import { RETRY_OPTIONS, type RetryOptions } from '../queue/queue-message.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { ErrorSink } from '../reporter.ts';
import type { Topics } from '../topics.ts';
import { abortable, EventLoopYield, forceOnAbort, ignore, onAbort, pause } from '../wait.ts';
import { Assignment, type OwnedPartition, partitionOf, type StoredOffset } from './assignment.ts';
import { isInCallback, runCallback } from './callback-scope.ts';
import { Commits, type TransactionWriter } from './commits.ts';
import { Membership } from './membership.ts';
import { Origin } from './origin.ts';
import type { Progress } from './progress.ts';
import { feedOptions, type ReadOptions } from './reader.ts';
import { Throttle } from './throttle.ts';
import { type BatchHandler, type HandledMessage, type Handler, type RunOptions, runHandler } from './workers.ts';

/** The options of `client.consumer()`. */
export interface ConsumerOptions extends ReadOptions {
  /** Consumers with the same group share the partitions and the committed offsets. */
  readonly group: string;
  /** Topic names. A topic that does not exist yet is consumed once it is created. */
  readonly topics: readonly string[] | string;
  /**
   * Start position for partitions without a committed offset. The default is `end`, as in Kafka's clients. The start is
   * committed at once. A partition that is added to a topic which the group already reads starts at its beginning.
   */
  readonly from?: TimedPosition;
  /** Auto-commit interval in ms; default 1,000. With 0, only `commit` advances the group, and `run` for a message that it retries. */
  readonly autoCommitMs?: number;
  /**
   * Returns the next offset of a newly assigned partition from your own store, or undefined to start at `from`. The
   * group's committed offsets then only serve to report lag. If it throws, the consumer stops.
   */
  readonly storedOffset?: StoredOffset;
  /**
   * Also consumes `<group>.retry`, and enables `retry` and `reject`. A `run` handler that throws then retries its message
   * instead of stopping the consumer.
   */
  readonly retry?: RetryPolicy | boolean;
  /** Default `sticky`. */
  readonly assignor?: 'range' | 'roundrobin' | 'sticky';
  /** Static member id. A consumer that restarts with the same id regains its partitions without a rebalance. */
  readonly instance?: string;
  /** The member is removed from the group after this long without a heartbeat, in ms; default 45,000. */
  readonly sessionMs?: number;
  /** Time allowed for releasing revoked partitions, in ms; default 300,000. */
  readonly rebalanceMs?: number;
  /** Called before the first message of newly assigned partitions. It may call `seek`. All three may be async. */
  readonly onAssigned?: (partitions: readonly TopicPartition[]) => void;
  /** Called after in-flight messages finish and before the partitions are released. It may call `commit`. */
  readonly onRevoked?: (partitions: readonly TopicPartition[]) => void;
  /** Called when the session has expired and the partitions can no longer be committed. Defaults to `onRevoked`. */
  readonly onLost?: (partitions: readonly TopicPartition[]) => void;
}

/** Offset of the next message to process in a partition. */
export interface CommitOffset extends TopicPartition {
  readonly offset: number;
  /** Free text stored with the offset, up to 4,096 characters. */
  readonly metadata?: string;
}

/**
 * Fraction of the rebalance timeout spent waiting for in-flight messages. The rest is for `onRevoked` and the commit.
 */
const REVOKE_SHARE = 0.75;

/** Timeout for the commit on revocation. After a longer outage the partitions are reassigned anyway. */
const LAST_COMMIT_MS_MAX = 10_000;

/** Shared and not enumerable, like the other helpers of a message. */
const SIGNAL: PropertyDescriptor = {
  configurable: true,
  get(this: Message) {
    return signalOf(this);
  },
  set(value) {
    Object.defineProperty(this, 'signal', { value, writable: true, enumerable: true });
  },
};

/**
 * A member of a consumer group, which receives each message at least once, through `for await` or a handler. Only
 * processed messages are committed. `client.consumer()` creates one. `Extra` holds the `data` of a typed topic.
 */
export class Consumer<Extra = unknown> {
  readonly #fetchConnection: ReconnectingConnection;
  readonly #groupConnection: ReconnectingConnection;
  readonly #options: ConsumerOptions;
  readonly #feed: Feed;
  readonly #membership: Membership;
  readonly #assignment: Assignment;
  readonly #commits: Commits;
  readonly #onClose: (consumer: Consumer) => void;
  readonly #eventLoop: EventLoopYield;
  readonly #throttle: Throttle;
  readonly #retry: GroupRetry | null;
  readonly #errors: ErrorSink;
  /** For messages that are given up. It has its own rate limit, so that the handler's errors do not hide them. */
  readonly #losses: ErrorSink;
  readonly #handlers: RunningHandlers;
  readonly #force = new AbortController();
  #started = false;
  #closedFromCallback = false;
  #failure: CallboardError | null = null;
  #closing: Promise<void> | null = null;
  #inFlight: { readonly progress: Progress; readonly offset: number } | null = null;
  #running: Promise<void> | null = null;

  /**
   * Use `client.consumer()` instead. The consumer opens and owns two connections, for fetches and for group requests.
   */
  constructor(
    newConnection: () => ReconnectingConnection,
    topics: Topics,
    options: ConsumerOptions,
    onClose: (consumer: Consumer) => void,
  ) {
    this.#options = options;
    this.#onClose = onClose;
    const given = topicNames(options.topics);
    const sessionMs = positive('sessionMs', options.sessionMs ?? 45_000);
    const rebalanceMs = positive('rebalanceMs', options.rebalanceMs ?? 300_000);
    const intervalMs = notNegative('autoCommitMs', options.autoCommitMs ?? 1_000);
    const { group, instance, assignor = 'sticky', from = 'end' } = options;
    requiredName('group', group);
    checkPosition(from, 'from');
    const policy = options.retry ? checkRetryPolicy(options.retry) : null;
    const retryTopic = policy === null ? undefined : retryTopicOf(group);
    const names = retryTopic === undefined ? given : [...given, retryTopic];
    const feed = feedOptions(options);
    this.#fetchConnection = newConnection();
    this.#groupConnection = newConnection();
    this.#eventLoop = new EventLoopYield(this.#fetchConnection.options.world.clock);
    this.#throttle = new Throttle(this.#fetchConnection.options.world.clock);
    // Heartbeats must not wait behind the upload of a failed message.
    this.#retry = policy && new GroupRetry(this.#fetchConnection, group, policy);
    this.#errors = this.#groupConnection.reporter.sink(`group ${group}`, options.onError);
    this.#losses = this.#groupConnection.reporter.sink(`group ${group}`, options.onError);
    this.#handlers = new RunningHandlers(this.#fetchConnection.options.world.clock);
    const onTransientError = this.#errors.transient;
    this.#fetchConnection.onRepeatedTimeout = onTransientError;
    this.#feed = new Feed(this.#fetchConnection, { ...feed, waitsForTopics: true }, onTransientError, (stream) =>
      this.#assignment.progressOf(stream)?.moved(stream.position),
    );
    this.#membership = new Membership(
      this.#groupConnection,
      { group, topics: names, instance, assignor, sessionMs, rebalanceMs, filter: feed.filter },
      {
        assigned: (places) => this.#assignment.assign(places),
        fenced: (error) => this.#fenced(error),
        limited: (limits) => {
          if (this.#throttle.update(limits)) this.#feed.arrived.open();
        },
        failed: (error) => this.#fail(error),
        transientError: onTransientError,
      },
    );
    this.#assignment = new Assignment(
      this.#groupConnection,
      topics,
      this.#feed,
      {
        group,
        topics: names,
        from,
        retryTopic,
        storedOffset: options.storedOffset,
        revokeMs: REVOKE_SHARE * rebalanceMs,
      },
      {
        holds: (places, settled) => this.#membership.holds(places, settled),
        assigned: async (started) => {
          // A restart before the first commit would find another end, and skip the messages in between.
          if (from !== 'begin' && options.storedOffset === undefined) await this.#commits.starts(started);
          await this.#invokeCallback(
            options.onAssigned,
            started.map(({ stream }) => partitionOf(stream)),
          );
        },
        revoked: (ownedPartitions) => this.#revoked(ownedPartitions),
        lost: (partitions) => {
          this.#interrupt(partitions);
          return this.#invokeCallback(options.onLost ?? options.onRevoked, partitions);
        },
        failed: (error) => this.#fail(error),
        transientError: onTransientError,
      },
    );
    this.#commits = new Commits(
      this.#groupConnection,
      this.#membership,
      { group, intervalMs },
      () => this.#assignment.all,
      onTransientError,
    );
    this.#groupConnection.onReplaced = (error) => this.#membership.rejoin(error);
  }

  /** Joins the group. Iteration and `run` call this automatically. */
  join(): void {
    this.#checkOpen();
    if (this.#started) return;
    this.#started = true;
    this.#membership.start();
    this.#commits.start();
  }

  /** Id of this member in its group. */
  get member(): string {
    return this.#membership.member;
  }

  /** Returns the currently owned partitions. */
  assignment(): readonly TopicPartition[] {
    return this.#assignment.all.map(({ stream }) => partitionOf(stream));
  }

  /** Returns the offset of the next message to deliver from an owned partition. */
  position(partition: TopicPartition): number {
    return this.#ownedPartition(partition).stream.position;
  }

  /**
   * Yields messages until `break`, `close` or an error. A message counts as processed when the next one is requested,
   * so call {@link markProcessed} for the last one if you `break`.
   */
  async *[Symbol.asyncIterator](): AsyncGenerator<ReceivedMessage & Extra, void, undefined> {
    this.join();
    this.#finishInFlight();
    for (;;) {
      if (this.#eventLoop.due) await this.#eventLoop.nextTurn();
      if (this.#closing !== null) return;
      if (this.#failure !== null) throw this.#failure;
      const { waitMs } = this.#throttle;
      const message = waitMs > 0 ? null : this.#feed.take();
      if (message === null) {
        await this.#feed.arrived.wait({
          clock: this.#fetchConnection.options.world.clock,
          ...(waitMs > 0 && { timeoutMs: waitMs }),
        });
        continue;
      }
      const progress = this.#markDelivered(message);
      if (progress === null) continue;
      this.#inFlight = { progress, offset: message.offset };
      yield message as ReceivedMessage & Extra;
      this.#finishInFlight();
    }
  }

  /**
   * Calls `handler` for each message until `close`, the signal or an error. If the handler throws, `run` rejects and
   * the message is redelivered later. Up to `concurrency` messages per partition are handled at once.
   */
  run(handler: Handler<Extra>, options: RunOptions = {}): Promise<void> {
    checkHandler('run()', handler);
    checkOptions(this.#groupConnection.reporter, 'run()', options, RUN_OPTIONS);
    const wrapped = wrapHandler(this.#options, handler as Handler);
    return this.#run((messages) => wrapped(messages[0] as HandledMessage), 1, options);
  }

  /** Like {@link run}, for consecutive messages of one partition. If the handler throws, all of them are redelivered. */
  runBatch(handler: BatchHandler<Extra>, options: BatchOptions = {}): Promise<void> {
    checkHandler('runBatch()', handler);
    checkOptions(this.#groupConnection.reporter, 'runBatch()', options, BATCH_OPTIONS);
    const messagesMax = positive('messagesMax', options.messagesMax ?? BATCH_MESSAGES_DEFAULT);
    return this.#run((messages) => (handler as BatchHandler)([...messages]), messagesMax, options);
  }

  #run(handler: BatchHandler, messagesMax: number, options: RunOptions): Promise<void> {
    const timeoutMs = handlerTimeout(options);
    this.join();
    if (this.#running !== null) throw invalidOption('the consumer is already running a handler');
    const { clock } = this.#fetchConnection.options.world;
    const source = {
      feed: this.#feed,
      clock,
      throttle: this.#throttle,
      handed: (message: Message) => this.#markDelivered(message),
      processed: (progress: Progress, offset: number) => this.#assignment.processed(progress, offset),
      again: (streams: Iterable<PartitionStream>) => this.#assignment.rewind(streams),
      failure: () => this.#failure,
      closed: () => this.#closing !== null,
    };
    const work = (messages: ReceivedMessage[]): Promise<void> => this.#handle(handler, messages, timeoutMs);
    const running = runHandler(source, work, messagesMax, options).finally(() => {
      this.#running = null;
    });
    this.#running = running;
    return running.finally(() => (this.#closedFromCallback ? this.#closing : undefined));
  }

  /**
   * Skips a message and receives a copy later, or dead-letters it at the delivery limit. Needs the `retry` option. Await
   * this before the message counts as processed.
   */
  async retry(message: Message, options: RetryOptions = {}): Promise<void> {
    checkOptions(this.#groupConnection.reporter, 'retry()', options, RETRY_OPTIONS);
    await this.#retries().retry(message, options);
  }

  /** Like {@link retry}, but dead-letters the message at once. */
  async reject(message: Message, error?: unknown): Promise<void> {
    await this.#retries().reject(message, error);
  }

  /** Marks a message as ready to commit. Use it before `break`, or when work completes out of order. */
  markProcessed(message: Message): void {
    const owned = this.#assignment.find(message.topic, message.partition);
    if (owned !== undefined && this.#mismatch(message, owned) === null)
      this.#assignment.processed(owned.progress, message.offset);
  }

  /** Commits up to and including a message, or the given offsets, or by default everything processed so far. */
  async commit(
    what?: Message | readonly CommitOffset[],
    options: { readonly signal?: AbortSignal } = {},
  ): Promise<void> {
    checkOptions(this.#groupConnection.reporter, 'commit()', options, SIGNAL_OPTION);
    if (what === undefined) await this.#commits.processed(this.#assignment.all, options);
    else if (isMessage(what)) {
      this.markProcessed(what);
      const entry = { holding: this.#sourceOf(what), offset: what.offset + 1, metadata: undefined };
      await this.#commits.commit([entry], options);
    } else {
      const entries = what.map(({ offset, metadata, ...topicPartition }) => ({
        holding: this.#ownedPartition(topicPartition),
        offset,
        metadata,
      }));
      await this.#commits.commit(entries, options);
    }
  }

  /** Use `transaction.consumed()` instead. Returns a function to call once the transaction has committed. */
  async stageOffsets(writer: TransactionWriter, messages: readonly Message[]): Promise<() => void> {
    if (this.#commits.automatic) throw invalidOption('a consumer that commits in transactions needs autoCommitMs: 0');
    const next = new Map<OwnedPartition, number>();
    for (const message of messages) {
      const { topic, partition, offset } = message;
      const owned = this.#sourceOf(message);
      // A member that lost and regained the partition may still hold a message that has been processed since.
      if (offset < owned.progress.committed)
        throw new CallboardError(
          'TRANSACTION_ABORTABLE',
          `${topic}/${partition} offset ${offset} is already committed`,
        );
      next.set(owned, Math.max(next.get(owned) ?? 0, offset + 1));
    }
    await this.#commits.stage(writer, next);
    return () => {
      for (const [{ progress }, offset] of next) progress.committed = offset;
    };
  }

  /** Suspends delivery from the partitions (default: all owned) until `resume`. The member stays in the group. */
  pause(partitions?: readonly TopicPartition[]): void {
    for (const { stream } of this.#select(partitions)) stream.paused = true;
  }

  /** Ends a {@link pause}. */
  resume(partitions?: readonly TopicPartition[]): void {
    for (const { stream } of this.#select(partitions)) stream.paused = false;
    this.#feed.fetcher.fetchNow();
    this.#feed.arrived.open();
  }

  /** Moves the read position of an owned partition. Seeking does not move the committed offset backwards. */
  async seek(partition: TopicPartition, to: Position, options: { readonly signal?: AbortSignal } = {}): Promise<void> {
    checkOptions(this.#groupConnection.reporter, 'seek()', options, SIGNAL_OPTION);
    await this.#feed.seek(this.#ownedPartition(partition).stream, to, options.signal);
  }

  /**
   * Aborts the signals of the messages in handlers after `graceMs`, waits for those handlers, commits processed messages,
   * leaves the group (temporarily, for a static member) and
   * disconnects. Aborting `signal` ends the wait. Inside a `run` handler it resolves early, and the
   * consumer closes after the handler returns and before `run` settles.
   */
  close(options: WorkerCloseOptions = {}): Promise<void> {
    const graceMs = graceOf(this.#groupConnection.reporter, options);
    this.#closing ??= this.#close(graceMs);
    forceOnAbort(options.signal, this.#force, this.#closing);
    return isInCallback(this) ? this.#closeFromCallback() : this.#closing;
  }

  /** A callback still running after one turn may be awaiting this promise, so it must not wait for the close to finish. */
  async #closeFromCallback(): Promise<void> {
    this.#closedFromCallback = true;
    await this.#eventLoop.nextTurn();
    if (!isInCallback(this)) await this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(graceMs: number): Promise<void> {
    this.#commits.stop();
    // Yield so that `#closing` is set before the loops waiting for messages wake up.
    await Promise.resolve();
    this.#feed.arrived.open();
    const { signal } = this.#force;
    const closed = new CallboardError('CLOSED', 'the consumer is closing');
    const interrupt = (): void => this.#handlers.interrupt(closed);
    const cancelGrace = graceMs > 0 ? this.#groupConnection.options.world.clock.after(graceMs, interrupt) : interrupt();
    onAbort(signal, () => this.#handlers.abandon(closed));
    try {
      await abortable(this.#running?.catch(ignore) ?? Promise.resolve(), signal).catch(ignore);
      await abortable(this.#assignment.close(), signal);
      await this.#membership.leave(this.#options.instance === undefined, signal);
    } catch (thrown) {
      this.#errors.transient(toError(thrown));
    } finally {
      cancelGrace?.();
      this.#membership.stop();
      this.#feed.close(new CallboardError('CLOSED', 'the consumer was closed'));
      this.#fetchConnection.close();
      this.#groupConnection.close();
      this.#onClose(this);
    }
  }

  #retries(): GroupRetry {
    if (this.#retry === null) throw invalidOption('the consumer was created without the retry option');
    return this.#retry;
  }

  #handle(handler: BatchHandler, messages: ReceivedMessage[], timeoutMs: number | undefined): Promise<void> {
    // A message that has failed before goes alone, so that it cannot use up the attempts of others.
    if (messages.length > 1 && this.#retry?.isRetry(messages[0] as Message))
      return this.#handleEach(handler, messages, timeoutMs);
    for (const message of messages) Object.defineProperty(message, 'signal', SIGNAL);
    const handled = this.#handlers.run(messages, timeoutMs, () =>
      runCallback(this, handler, messages as HandledMessage[]),
    );
    if (this.#retry === null) return handled;
    return handled.catch(async (error) => {
      if (wasInterrupted(messages, error)) throw error;
      if (maySplit(messages, error)) return this.#handleEach(handler, messages, timeoutMs);
      this.#errors.failed(toError(error));
      const kept = await Promise.all(messages.map((message) => this.#retries().retryOrKeep(message, error)));
      for (const [index, one] of kept.entries()) {
        const refusal =
          one === undefined || one instanceof CallboardError
            ? one
            : await this.#retryInPlace(handler, one.again, one.delayMs, timeoutMs).catch(() =>
                // The next owner of the partition could not read the message, so this is its last chance of a copy.
                this.#retries().retryOrKeep(messages[index] as Message, error, false),
              );
        if (refusal instanceof CallboardError) this.#losses.failed(refusal);
      }
      if (!this.#commits.automatic) await this.#commitCopied(messages);
    });
  }

  /** @throws if the consumer closes or loses the message's partition first. */
  async #retryInPlace(
    handler: BatchHandler,
    message: ReceivedMessage,
    delayMs: number,
    timeoutMs: number | undefined,
  ): Promise<void> {
    const wait = () => pause(this.#fetchConnection.options.world.clock, delayMs, signalOf(message));
    if (this.#closing === null) await this.#handlers.run([message], undefined, wait);
    await this.#handleEach(handler, [message], timeoutMs);
  }

  /**
   * The handler that would have committed these messages has failed, so every restart would copy them again. Earlier
   * messages that the program has not committed yet must stay uncommitted.
   */
  async #commitCopied(messages: readonly Message[]): Promise<void> {
    const { topic, partition, offset } = messages[0] as Message;
    const holding = this.#assignment.find(topic, partition);
    if (!holding?.progress.isFirstUncommitted(offset) || this.#mismatch(messages[0] as Message, holding)) return;
    await this.#commits
      .commit([{ holding, offset: (messages.at(-1) as Message).offset + 1, metadata: undefined }])
      .catch((thrown) => this.#errors.transient(toError(thrown)));
  }

  async #handleEach(handler: BatchHandler, messages: ReceivedMessage[], timeoutMs: number | undefined): Promise<void> {
    for (const message of messages) {
      if (this.#closing !== null) {
        abortMessage(message, new CallboardError('CLOSED', 'the consumer is closing'));
        signalOf(message).throwIfAborted();
      }
      await this.#handle(handler, [message], timeoutMs);
    }
  }

  /** Tells the handlers that are still running that another member will receive their messages. */
  #interrupt(partitions: readonly TopicPartition[]): void {
    this.#handlers.interrupt(
      new CallboardError('UNKNOWN_PARTITION', 'the consumer no longer owns the partition'),
      (message) =>
        partitions.some(({ topic, partition }) => topic === message.topic && partition === message.partition),
    );
  }

  #finishInFlight(): void {
    if (this.#inFlight !== null) this.#assignment.processed(this.#inFlight.progress, this.#inFlight.offset);
    this.#inFlight = null;
  }

  /** Records a message as in flight. Returns null if its partition is no longer owned. */
  #markDelivered(message: Message): Progress | null {
    const stream = this.#feed.fetcher.current;
    const progress = stream === null ? undefined : this.#assignment.progressOf(stream);
    progress?.delivered(message.offset);
    if (stream !== null) Origin.record(message, this.#groupConnection.cluster.generation, stream.topic);
    this.#throttle.charge(message);
    return progress ?? null;
  }

  async #revoked(ownedPartitions: readonly OwnedPartition[]): Promise<void> {
    const partitions = ownedPartitions.map(({ stream }) => partitionOf(stream));
    this.#interrupt(partitions);
    await this.#invokeCallback(this.#options.onRevoked, partitions);
    if (!this.#commits.automatic) return;
    try {
      await this.#commits.processed(ownedPartitions, { timeoutMs: LAST_COMMIT_MS_MAX, signal: this.#force.signal });
    } catch (thrown) {
      // The next owner will receive the uncommitted messages again, so none are lost.
      this.#errors.transient(toError(thrown));
    }
  }

  async #invokeCallback(
    callback: ((partitions: readonly TopicPartition[]) => void | Promise<void>) | undefined,
    partitions: readonly TopicPartition[],
  ): Promise<void> {
    if (partitions.length === 0) return;
    try {
      if (callback !== undefined) await runCallback(this, callback, partitions);
    } catch (thrown) {
      // A failing callback must not block the rebalance, because other members are waiting.
      this.#errors.transient(toError(thrown));
    }
  }

  #fenced(error: CallboardError): void {
    this.#assignment.fence();
    this.#errors.transient(error);
  }

  #fail(error: CallboardError): void {
    this.#failure ??= error;
    this.#feed.arrived.open();
  }

  #select(partitions: readonly TopicPartition[] | undefined): readonly OwnedPartition[] {
    return partitions?.map((partition) => this.#ownedPartition(partition)) ?? this.#assignment.all;
  }

  #ownedPartition({ topic, partition }: TopicPartition): OwnedPartition {
    const owned = this.#assignment.find(topic, partition);
    if (owned !== undefined) return owned;
    throw new CallboardError('UNKNOWN_PARTITION', `${topic}/${partition} is not assigned to this consumer`);
  }

  #mismatch(message: Message, owned: OwnedPartition | undefined): CallboardError | null {
    return Origin.mismatch(message, this.#groupConnection.cluster.generation, owned?.stream.topic);
  }

  /** The owned partition that the message was read from. */
  #sourceOf(message: Message): OwnedPartition {
    const owned = this.#assignment.find(message.topic, message.partition);
    const mismatch = this.#mismatch(message, owned);
    if (mismatch !== null) throw mismatch;
    return owned ?? this.#ownedPartition(message);
  }

  #checkOpen(): void {
    if (this.#closing !== null) throw new CallboardError('CLOSED', 'the consumer was closed');
  }
}

function isMessage(what: Message | readonly CommitOffset[]): what is Message {
  return !Array.isArray(what);
}
