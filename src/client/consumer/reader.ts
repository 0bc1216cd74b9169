/**
 * Reads partitions without a consumer group. The caller chooses the start position and tracks its own offsets. A reader
 * of a whole topic also picks up partitions that are added later.
 */

import { id, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import { CLIENT_ID_CHARS_MAX, MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { CallboardError, invalidOption, isTopicGone, toError } from '../errors.ts';
import { Feed } from '../fetch/feed.ts';
import { filterExpression, type MessageFilter } from '../fetch/filter.ts';
import { PartitionStream } from '../fetch/partition-stream.ts';
import type { InterceptorOptions } from '../interceptors.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { checkOptions, pick, rulesOf, SIGNAL_OPTION } from '../option-check.ts';
import { notNegative, positive, requiredName } from '../options.ts';
import { checkPosition, findOffsets, type Position, type TimedPosition } from '../position.ts';
import { checkPartition } from '../producer/partitioner.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { ErrorSink } from '../reporter.ts';
import type { Topics } from '../topics.ts';
import { ignore, pause } from '../wait.ts';

/** The options that readers and group consumers share. */
export interface ReadOptions extends InterceptorOptions {
  /** The broker sends only matching messages. The others count as consumed, so a group's members need the same filter. */
  readonly filter?: MessageFilter | undefined;
  /** Limit on fetched but undelivered data, in bytes; default 8 MiB. */
  readonly prefetchBytes?: number;
  /** How long the node may delay a fetch response while there is no data, in ms; default 500. */
  readonly fetchWaitMs?: number;
  /** The client's `cluster.rack`. A partition is read from an in-sync replica in that rack, if it has one. */
  readonly rack?: string | undefined;
  /**
   * Where to resume if the position is out of range, for example after retention; default `begin`. `fail` throws
   * instead.
   */
  readonly outOfRange?: TimedPosition | 'fail';
  /** Called for errors that are retried automatically. */
  readonly onError?: (error: CallboardError) => void;
}

/** The options of `client.reader()`. */
export interface ReaderOptions extends ReadOptions {
  readonly topic: string;
  /** Defaults to all partitions, including those added later. */
  readonly partitions?: readonly number[];
  /**
   * Start position, for all partitions or per partition. Defaults to `begin`, also for partitions missing from the map.
   */
  readonly from?: Position | ReadonlyMap<number, Position>;
  /**
   * Wait for a missing topic instead of failing with UNKNOWN_TOPIC. `from: 'end'` then includes its first message.
   * A reader of all partitions also outlasts the topic's deletion, and reads the next topic of that name.
   */
  readonly wait?: boolean;
}

export interface PollOptions {
  /** Maximum number of messages to return; default 500. */
  readonly max?: number;
  /** How long to wait for the first message, in ms; default 1,000. */
  readonly waitMs?: number;
  readonly signal?: AbortSignal;
}

/** Interval at which a reader of a whole topic checks for new partitions. */
const DISCOVERY_INTERVAL_MS = 10_000;

const TOPIC_POLL_MS = 250;
const POLL_OPTIONS = rulesOf<PollOptions>(
  { max: 1, waitMs: 1, signal: 1 },
  { advised: { messagesMax: 'use max', timeoutMs: 'use waitMs' } },
);

/** `Extra` holds the `data` of a typed topic. */
export class Reader<Extra = unknown> {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #options: ReaderOptions;
  readonly #feed: Feed;
  readonly #onClose: (reader: Reader) => void;
  readonly #abort = new AbortController();
  readonly #errors: ErrorSink;
  #wasMissing = false;
  #topic: Topic | null = null;
  #opening: Promise<void> | null = null;
  /** Whether the reader goes on with the topic that takes the name of a deleted one. */
  readonly #followsName: boolean;
  /** Where it was in the deleted topics, which an undo may bring back. */
  readonly #formerPositions = new Map<TopicId, Map<number, number>>();
  #isDiscovering = false;
  #discoversPartitions: boolean;
  #cancelDiscovery: () => void = ignore;
  #closed = false;
  /** Set once the reader's positions belong to a cluster that has been replaced. */
  #failure: CallboardError | null = null;

  /** Use `client.reader()` instead. The reader opens and owns one connection. */
  constructor(
    newConnection: () => ReconnectingConnection,
    topics: Topics,
    options: ReaderOptions,
    onClose: (reader: Reader) => void,
  ) {
    const { from = 'begin' } = options;
    requiredName('topic', options.topic);
    for (const position of isMap(from) ? from.values() : [from]) checkPosition(position, 'from');
    const feed = feedOptions(options);
    const connection = newConnection();
    this.#connection = connection;
    this.#topics = topics;
    this.#options = options;
    this.#discoversPartitions = options.partitions === undefined;
    this.#followsName = options.wait === true && this.#discoversPartitions;
    this.#onClose = onClose;
    this.#errors = connection.reporter.sink(`reader of ${options.topic}`, options.onError);
    connection.onRepeatedTimeout = this.#errors.transient;
    this.#feed = new Feed(connection, { ...feed, waitsForTopics: this.#followsName }, (error) => {
      this.#errors.transient(error);
      if (this.#followsName && isTopicGone(error)) this.#discover();
    });
  }

  /** Resolves the topic and the start offsets. `poll` calls this automatically. */
  async open(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<void> {
    checkOptions(this.#connection.reporter, 'open()', options, SIGNAL_OPTION);
    if (this.#options.wait && this.#opening === null) await this.#awaitTopic(Infinity, options.signal);
    await this.#start(options.signal);
  }

  /** Returns false if the topic is still missing after `waitMs`. */
  async #awaitTopic(waitMs: number, signal: AbortSignal | undefined): Promise<boolean> {
    const { clock } = this.#connection.options.world;
    const deadlineMs = clock.monotonicMs() + waitMs;
    for (;;) {
      if (this.#closed) throw closedError();
      try {
        await this.#topics.refresh(this.#options.topic, { signal });
        return true;
      } catch (error) {
        if (toError(error).code !== 'UNKNOWN_TOPIC') throw error;
      }
      this.#wasMissing = true;
      const leftMs = deadlineMs - clock.monotonicMs();
      if (leftMs <= 0) return false;
      await pause(clock, Math.min(leftMs, TOPIC_POLL_MS), signal);
    }
  }

  async #start(signal: AbortSignal | undefined): Promise<void> {
    if (this.#closed) throw closedError();
    if (this.#failure !== null) throw this.#failure;
    this.#opening ??= this.#open(signal);
    try {
      await this.#opening;
    } catch (error) {
      this.#opening = null;
      throw error;
    }
  }

  /** Returns as soon as messages are available, or returns an empty array after `waitMs`. */
  async poll(options: PollOptions = {}): Promise<(ReceivedMessage & Extra)[]> {
    checkOptions(this.#connection.reporter, 'poll()', options, POLL_OPTIONS);
    const { waitMs = 1_000, signal } = options;
    if (this.#options.wait && this.#opening === null && !(await this.#awaitTopic(waitMs, signal))) return [];
    await this.#start(signal);
    const messages: ReceivedMessage[] = [];
    const max = options.max ?? 500;
    const first = await this.#feed.next({ timeoutMs: waitMs, signal });
    for (let message = first; message !== null; ) {
      messages.push(message);
      if (messages.length >= max) break;
      message = this.#takeMore();
    }
    return messages as (ReceivedMessage & Extra)[];
  }

  /** Yields messages until `break`, `close` or an error. */
  async *[Symbol.asyncIterator](): AsyncGenerator<ReceivedMessage & Extra, void, undefined> {
    while (!this.#closed) {
      // Take one message at a time, so that leaving the loop does not discard any.
      const message = this.#takeMore() ?? (await this.#pollOpen())[0];
      if (message !== undefined) yield message as ReceivedMessage & Extra;
    }
  }

  /** Replaces the set of partitions. Retained ones keep their position, and new ones start at `from`. */
  async assign(partitions: readonly number[], from: Position = 'begin', signal?: AbortSignal): Promise<void> {
    await this.open({ signal });
    // Do the step that can fail first, so that a failure leaves the reader unchanged.
    await this.#add(this.#unread(partitions), () => from, signal);
    this.#discoversPartitions = false;
    for (const stream of this.#feed.fetcher.streams)
      if (!partitions.includes(stream.partition)) this.#feed.fetcher.remove(stream);
  }

  /** Moves the read position of one partition, or by default of all. */
  async seek(to: Position, partition?: number, signal?: AbortSignal): Promise<void> {
    await this.open({ signal });
    const streams = partition === undefined ? this.#feed.fetcher.streams : [this.#stream(partition)];
    await Promise.all(streams.map((stream) => this.#feed.seek(stream, to, signal)));
  }

  /** Suspends delivery from the partitions (default: all) until `resume`. */
  pause(partitions?: readonly number[]): void {
    for (const stream of this.#select(partitions)) stream.paused = true;
  }

  /** Ends a {@link pause}. */
  resume(partitions?: readonly number[]): void {
    for (const stream of this.#select(partitions)) stream.paused = false;
    this.#feed.fetcher.fetchNow();
    this.#feed.arrived.open();
  }

  /** Returns the offset of the next message to deliver, by partition. */
  positions(): Map<number, number> {
    return new Map(this.#feed.fetcher.streams.map(({ partition, position }) => [partition, position]));
  }

  /** Fetches the current end offset of each partition. */
  async ends(options: { readonly signal?: AbortSignal } = {}): Promise<Map<number, number>> {
    checkOptions(this.#connection.reporter, 'ends()', options, SIGNAL_OPTION);
    await this.open(pick(options, SIGNAL_OPTION));
    const streams = this.#feed.fetcher.streams;
    const wanted = streams.map((place) => ({ place, at: 'end' as const }));
    const offsets = await findOffsets(this.#connection, wanted, options);
    return new Map(streams.map(({ partition }, index) => [partition, offsets[index] ?? 0]));
  }

  /** Stops reading and closes the connection. */
  async close(): Promise<void> {
    if (this.#closed) return;
    this.#closed = true;
    this.#abort.abort();
    this.#cancelDiscovery();
    this.#feed.close(closedError());
    this.#connection.close();
    this.#onClose(this);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** Polls for the iterator, which must finish without an error when the reader is closed. */
  async #pollOpen(): Promise<ReceivedMessage[]> {
    try {
      return await this.poll({ max: 1, signal: this.#abort.signal });
    } catch (error) {
      if (this.#closed) return [];
      throw error;
    }
  }

  /**
   * Takes a buffered message. A stream's error is left for the next poll, so that messages already collected are
   * returned.
   */
  #takeMore(): ReceivedMessage | null {
    return this.#feed.take((stream) => stream.peek() !== null);
  }

  async #open(signal: AbortSignal | undefined): Promise<void> {
    const given = this.#options.from ?? 'begin';
    const from = this.#wasMissing && (given === 'end' || given === 'latest') ? 'begin' : given;
    const start = (partition: number): Position => (isMap(from) ? (from.get(partition) ?? 'begin') : from);
    await this.#topics.using(this.#options.topic, { signal }, (topic) => {
      this.#topic = topic;
      return this.#add([...(this.#options.partitions ?? topic.partitions.keys())], start, signal);
    });
    if (this.#discoversPartitions) this.#scheduleDiscovery();
    this.#connection.onReplaced = (error) => {
      this.#failure = error;
      this.#discoversPartitions = false;
      this.#cancelDiscovery();
      this.#feed.close(error);
    };
  }

  async #add(
    partitions: readonly number[],
    from: (partition: number) => Position,
    signal?: AbortSignal,
  ): Promise<void> {
    // The partition may have been added since the metadata was cached.
    if (partitions.some((partition) => partition >= (this.#topic as Topic).partitions.length))
      this.#topic = await this.#topics.refresh(this.#options.topic, { signal });
    const topic = this.#topic as Topic;
    const wanted = partitions.map((partition) => ({
      place: {
        topic: topic.id,
        partition: id<PartitionIndex>(checkPartition(partition, topic.partitions.length, topic.name)),
      },
      at: from(partition),
    }));
    const offsets = await findOffsets(this.#connection, wanted, { signal });
    const inMemory = topic.settings.engine === 'memory';
    const streams = wanted.flatMap(({ place }, index) => {
      const offset = offsets[index];
      if (offset === undefined || this.#feed.fetcher.streamOf(place) !== undefined) return [];
      return [new PartitionStream(topic.name, place.topic, place.partition, offset, inMemory)];
    });
    this.#feed.fetcher.add(streams);
  }

  #scheduleDiscovery(): void {
    if (this.#closed || this.#failure !== null) return;
    this.#cancelDiscovery = this.#connection.options.world.clock.after(DISCOVERY_INTERVAL_MS, () => this.#discover());
  }

  #discover(): void {
    if (this.#isDiscovering) return;
    this.#isDiscovering = true;
    this.#cancelDiscovery();
    this.#discoverPartitions().catch((thrown: unknown) => this.#errors.transient(toError(thrown)));
  }

  /** Adds new partitions, from their beginning so that messages written before they were discovered are not missed. */
  async #discoverPartitions(): Promise<void> {
    try {
      const topic = await this.#topics.refresh(this.#options.topic);
      if (this.#closed || !this.#discoversPartitions) return;
      if (topic.id !== this.#topic?.id) {
        if (!this.#followsName) return;
        this.#formerPositions.set((this.#topic as Topic).id, this.positions());
        for (const stream of this.#feed.fetcher.streams) this.#feed.fetcher.remove(stream);
      }
      this.#topic = topic;
      // This includes partitions discovered earlier whose offset lookup failed.
      const added = this.#unread([...topic.partitions.keys()]);
      if (added.length > 0)
        await this.#add(added, (partition) => {
          const offset = this.#formerPositions.get(topic.id)?.get(partition);
          return offset === undefined ? 'begin' : { offset };
        });
    } finally {
      this.#isDiscovering = false;
      this.#scheduleDiscovery();
    }
  }

  #unread(partitions: readonly number[]): readonly number[] {
    const read = new Set<number>(this.#feed.fetcher.streams.map((stream) => stream.partition));
    return partitions.filter((partition) => !read.has(partition));
  }

  #select(partitions: readonly number[] | undefined): readonly PartitionStream[] {
    return partitions?.map((partition) => this.#stream(partition)) ?? this.#feed.fetcher.streams;
  }

  #stream(partition: number): PartitionStream {
    const stream = this.#feed.fetcher.streams.find((each) => each.partition === partition);
    if (stream === undefined)
      throw new CallboardError('UNKNOWN_PARTITION', `partition ${partition} is not assigned to this reader`);
    return stream;
  }
}

/** Validates the fetch options and fills in defaults. */
export function feedOptions(options: ReadOptions): InterceptorOptions & {
  filter: string;
  prefetchBytes: number;
  fetchWaitMs: number;
  rack: string | undefined;
  outOfRange: TimedPosition | 'fail';
} {
  if (options.outOfRange !== 'fail') checkPosition(options.outOfRange ?? 'begin', 'outOfRange');
  const { rack = '' } = options;
  if (requiredName('rack', rack).length > CLIENT_ID_CHARS_MAX)
    throw invalidOption(`rack has ${rack.length} characters; the limit is ${CLIENT_ID_CHARS_MAX}`);
  return {
    rack: rack || undefined,
    filter: filterExpression(options.filter),
    prefetchBytes: positive('prefetchBytes', options.prefetchBytes ?? 8 * MIB),
    fetchWaitMs: notNegative('fetchWaitMs', options.fetchWaitMs ?? 500),
    outOfRange: options.outOfRange ?? 'begin',
    interceptors: options.interceptors,
  };
}

function isMap(from: Position | ReadonlyMap<number, Position>): from is ReadonlyMap<number, Position> {
  return from instanceof Map;
}

const closedError = (): CallboardError => new CallboardError('CLOSED', 'the reader was closed');
