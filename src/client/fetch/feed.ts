/** The message source shared by readers and consumers. Adds waiting, seeking and offset reset on top of the fetcher. */
import { id, type Offset } from '../../model/ids.ts';
import type { CallboardError } from '../errors.ts';
import { isTopicGone, toError } from '../errors.ts';
import { type InterceptorOptions, isSkipped } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { findOffsets, type Position, type TimedPosition } from '../position.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { Gate, ignore } from '../wait.ts';
import { Fetcher, type FetcherOptions } from './fetcher.ts';
import type { PartitionStream } from './partition-stream.ts';

export interface FeedOptions extends FetcherOptions, InterceptorOptions {
  /** Where to resume after OFFSET_OUT_OF_RANGE. `fail` throws the error to the caller instead. */
  readonly outOfRange: TimedPosition | 'fail';
  /** Retry if the topic is unknown. Group consumers set this, because the coordinator revokes deleted topics. */
  readonly waitsForTopics: boolean;
}

export class Feed {
  readonly fetcher: Fetcher;
  /** Notified when messages arrive or any other state that waiters check has changed. */
  readonly arrived = new Gate();
  readonly #connection: ReconnectingConnection;
  readonly #options: FeedOptions;
  readonly #onFailure: (error: CallboardError) => void;
  readonly #onMoved: (stream: PartitionStream) => void;
  readonly #stopListening: () => void;
  /** The node's start time from the last handshake, used to detect restarts. */
  #startedAt: number | undefined;
  #closed: CallboardError | null = null;

  /**
   * @param onFailure called for errors that are retried automatically.
   * @param onMoved called when a stream is repositioned, which invalidates progress tracked for it.
   */
  constructor(
    connection: ReconnectingConnection,
    options: FeedOptions,
    onFailure: (error: CallboardError) => void,
    onMoved: (stream: PartitionStream) => void = ignore,
  ) {
    this.#connection = connection;
    this.#options = options;
    this.#onFailure = onFailure;
    this.#onMoved = onMoved;
    // Register before the fetcher does, so that streams are repositioned before it fetches on a new connection.
    this.#stopListening = connection.onReady(() => this.#onHandshake());
    this.fetcher = new Fetcher(connection, options, {
      arrived: () => this.arrived.open(),
      faulted: (stream, error) => this.#faulted(stream, error),
    });
  }

  /** Repositions a stream and discards its prefetched data. */
  async seek(stream: PartitionStream, to: Position, signal?: AbortSignal): Promise<void> {
    const seek = stream.beginSeek();
    let offset: Offset | null = null;
    try {
      offset = (await findOffsets(this.#connection, [{ place: stream, at: to }], { signal }))[0] ?? null;
    } finally {
      stream.endSeek(seek, offset);
      if (offset !== null) this.#onMoved(stream);
      this.fetcher.fetchNow();
      this.arrived.open();
    }
  }

  /** Takes a buffered message that no interceptor skips. */
  take(wanted?: (stream: PartitionStream) => boolean): ReceivedMessage | null {
    for (;;) {
      const message = this.fetcher.take(wanted);
      if (message === null || !isSkipped(this.#options, message)) return message;
    }
  }

  /** Takes the next message, or returns null after `timeoutMs`. Waits indefinitely by default. */
  async next(options: {
    readonly timeoutMs?: number;
    readonly signal?: AbortSignal | undefined;
  }): Promise<ReceivedMessage | null> {
    const { clock } = this.#connection.options.world;
    const deadlineMs = clock.monotonicMs() + (options.timeoutMs ?? Number.POSITIVE_INFINITY);
    for (;;) {
      const message = this.take();
      if (message !== null) return message;
      // `close` only wakes existing waiters, so check before waiting.
      if (this.#closed !== null) throw this.#closed;
      const timeoutMs = deadlineMs - clock.monotonicMs();
      if (timeoutMs <= 0) return null;
      const bound = Number.isFinite(timeoutMs) ? { timeoutMs } : {};
      await this.arrived.wait({ clock, signal: options.signal, ...bound });
    }
  }

  close(error: CallboardError): void {
    this.#closed = error;
    this.#stopListening();
    this.fetcher.close();
    this.arrived.fail(error);
  }

  /**
   * Rewinds in-memory partitions after a node restart. Their offsets restart at 0, so the old position would skip
   * messages.
   */
  #onHandshake(): void {
    const before = this.#startedAt;
    this.#startedAt = this.#connection.greeting?.startedAt;
    if (before === undefined || before === this.#startedAt) return;
    for (const stream of this.fetcher.streams) {
      if (!stream.inMemory || stream.seeking) continue;
      stream.move(id<Offset>(0));
      this.#onMoved(stream);
    }
  }

  #faulted(stream: PartitionStream, error: CallboardError): 'moves' | 'stops' | 'waits' {
    // The topic is deleted, or too new for every shard to know it. Stopping would leave a new topic unread.
    if (this.#options.waitsForTopics && isTopicGone(error)) {
      this.#onFailure(error);
      return 'waits';
    }
    if (error.code !== 'OFFSET_OUT_OF_RANGE' || this.#options.outOfRange === 'fail') return 'stops';
    // Report the automatic reset, because it can skip or repeat messages.
    this.#onFailure(error);
    this.#restart(stream, this.#options.outOfRange);
    return 'moves';
  }

  #restart(stream: PartitionStream, to: TimedPosition): void {
    this.seek(stream, to).catch((thrown: unknown) => {
      const error = toError(thrown);
      stream.stop(error);
      this.#onFailure(error);
      this.arrived.open();
    });
  }
}
