/**
 * What readers and consumers have in common: streams, kept filled, from which one message after the other is taken; what
 * happens where an offset is gone. Decides neither which partitions nor what counts as processed.
 */
import { id, type Offset } from '../../model/ids.ts';
import type { CallboardError } from '../errors.ts';
import { toError } from '../errors.ts';
import type { Message } from '../message.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { findOffsets, type Position, type TimedPosition } from '../position.ts';
import { Gate, ignore } from '../wait.ts';
import { Fetcher, type FetcherOptions } from './fetcher.ts';
import type { PartitionStream } from './partition-stream.ts';

export interface FeedOptions extends FetcherOptions {
  /** Where to go on when the offset asked for is no longer, or not yet, in the partition; `fail` tells the reader. */
  readonly outOfRange: TimedPosition | 'fail';
  /** A topic that is gone ends nothing: somebody else will say what to read instead. */
  readonly waitsForTopics: boolean;
}

export class Feed {
  readonly fetcher: Fetcher;
  /** Opens when it is worth looking again. */
  readonly arrived = new Gate();
  readonly #link: ReconnectingConnection;
  readonly #options: FeedOptions;
  readonly #onFailure: (error: CallboardError) => void;
  readonly #onMoved: (stream: PartitionStream) => void;
  readonly #stopListening: () => void;
  /** The node's start, as it said last. */
  #startedAt: number | undefined;
  #closed: CallboardError | null = null;

  /**
   * `onFailure`: something went wrong that is tried again by itself. `onMoved`: a stream goes on elsewhere, and what was
   * handed out of it says nothing of what comes.
   */
  constructor(
    link: ReconnectingConnection,
    options: FeedOptions,
    onFailure: (error: CallboardError) => void,
    onMoved: (stream: PartitionStream) => void = ignore,
  ) {
    this.#link = link;
    this.#options = options;
    this.#onFailure = onFailure;
    this.#onMoved = onMoved;
    // Before the fetcher hears of a connection: that asks at once, from where the streams stand.
    this.#stopListening = link.onReady(() => this.#greeted());
    this.fetcher = new Fetcher(link, options, {
      arrived: () => this.arrived.open(),
      faulted: (stream, error) => this.#faulted(stream, error),
    });
  }

  /** Moves a stream; what came ahead is dropped at once. */
  async seek(stream: PartitionStream, to: Position, signal?: AbortSignal): Promise<void> {
    const seek = stream.depart();
    let offset: Offset | null = null;
    try {
      offset = (await findOffsets(this.#link, [{ place: stream, at: to }], { signal }))[0] ?? null;
    } finally {
      stream.arrive(seek, offset);
      if (offset !== null) this.#onMoved(stream);
      this.fetcher.hurry();
      this.arrived.open();
    }
  }

  /** Takes the next message, waiting for one up to `timeoutMs` (default: without end); null after that. */
  async next(options: {
    readonly timeoutMs?: number;
    readonly signal?: AbortSignal | undefined;
  }): Promise<Message | null> {
    const { clock } = this.#link.options.world;
    const deadlineMs = clock.monotonicMs() + (options.timeoutMs ?? Number.POSITIVE_INFINITY);
    for (;;) {
      const message = this.fetcher.take();
      if (message !== null) return message;
      // Nobody opens the gate for who comes to it only now.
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

  /** What is in memory began anew with the node: going on at the old offset would pass over what came since. */
  #greeted(): void {
    const before = this.#startedAt;
    this.#startedAt = this.#link.greeting?.startedAt;
    if (before === undefined || before === this.#startedAt) return;
    for (const stream of this.fetcher.streams) {
      if (!stream.inMemory || stream.seeking) continue;
      stream.move(id<Offset>(0));
      this.#onMoved(stream);
    }
  }

  #faulted(stream: PartitionStream, error: CallboardError): 'moves' | 'stops' | 'waits' {
    // Gone, or so new that not all of the node has heard of it: whoever would stop here would never read that.
    if (this.#options.waitsForTopics && (error.code === 'UNKNOWN_TOPIC' || error.code === 'UNKNOWN_PARTITION')) {
      this.#onFailure(error);
      return 'waits';
    }
    if (error.code !== 'OFFSET_OUT_OF_RANGE' || this.#options.outOfRange === 'fail') return 'stops';
    // told, though it heals by itself: messages may be passed over here, or come once more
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
