/**
 * Reads each record of the MQTT topics once, beside its partition's leader, and hands a coordinator only the records that
 * its filters may match. It stores nothing and promises nothing: a coordinator reads whatever it gets no selection for
 * from the partition itself. Kind `distributor`, keyed by shard, started on demand.
 *
 * A slow coordinator's selection ends at a size limit, and the coordinator reads the following records from the partition.
 * A coordinator on this shard gets only the records' offsets, because it shares the cache of decoded records.
 *
 * Lives on: the shard of its partitions. View: the logs that it reads.
 */

import type { Actor, Address, Context, Down, Message } from '../../runtime/actor.ts';
import { indexIn, type RecordCache, type Span } from '../../src/core/delivery/record-cache.ts';
import { SelectionBuilder } from '../../src/core/delivery/selection.ts';
import { FilterSummary, LevelHashes } from '../../src/core/routing/filter-summary.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import type { StoredMessage, TopicSequence } from '../../src/model/message.ts';
import { names, type TopicName } from '../../src/protocols/mqtt/name-cache.ts';
import { isRetained } from '../../src/protocols/mqtt/records.ts';
import { BrokerClient } from '../delivery/broker-client.ts';
import { RecordReader, type Waiter } from '../delivery/record-reader.ts';
import { resume } from '../messaging/continuation.ts';
import { creditAfter } from '../messaging/credit.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import type { WithServices } from '../requests/request-context.ts';
import { SELECT_MS, type SelectRequest, type SelectResponse, type Skipped } from './contract.ts';

export interface DistributorInit extends WithServices {
  readonly recordCache: RecordCache;
}

/** A coordinator that has asked for selections. */
interface Subscriber {
  readonly address: Address;
  readonly summary: FilterSummary;
}

/** What a subscriber gets next from one log. */
interface Feed {
  readonly subscriber: Subscriber;
  readonly prefix: string;
  /** For the coordinator of the retained store, which also gets retained and nameless records. Null for the others. */
  skipped: Skipped | null;
  /** Null until the end of the log is known. */
  builder: SelectionBuilder | null;
  /** The bytes that were read when the builder began. */
  startBytes: number;
  readonly isLocal: boolean;
  request: SelectRequest | null;
  /** Of the request. A standing request advances both with each response. */
  offset: number;
  credit: number;
  /** Monotonic ms. */
  askedAt: number;
}

interface Stream extends Waiter {
  readonly log: PartitionId;
  /** A new leader may use offsets again, so a stream ends with its epoch. */
  readonly leaderEpoch: number;
  /** By the name of the subscriber. */
  readonly feeds: Map<string, Feed>;
  /** The next offset to read. Null until the end of the log is known. */
  next: number | null;
  topicSequence: TopicSequence | null;
  bytes: number;
}

/** A coordinator that wants none of the records still advances this often, so that it does not hold back retention. */
const PROGRESS_MS = 1_000;
const PROGRESS_BYTES = 8 * MIB;
/** For the selections that wait for their coordinators to ask. */
const BUFFERED_BYTES_MAX = 16 * MIB;
const RECORDS_PER_TURN = 5_000;
const NOT_LEADER = fault('NOT_LEADER', 'the distributor is not beside the leader of the partition');
const REPLACED = fault('UNAVAILABLE', 'the distributor has other filters than the request');

export function makeDistributor(context: Context, _key: string, init: DistributorInit): Actor {
  return new Distributor(context, init);
}

const noneSkipped = (): Skipped => ({ records: 0, nameChars: 0, payloadBytes: 0 });

class Distributor implements Actor {
  readonly callTypes = ['records'];
  readonly #client: BrokerClient;
  readonly #cache: RecordCache;
  readonly #reader: RecordReader;
  readonly #subscribers = new Map<string, Subscriber>();
  readonly #streams = new Map<PartitionId, Stream>();
  /** The streams that may have more to read or to answer. */
  readonly #due = new Set<Stream>();
  readonly #progress: FirstDeadline;
  readonly #expiry: FirstDeadline;
  /** The levels of the name that was hashed last. */
  readonly #hashes = new LevelHashes();
  #hashed: TopicName | null = null;
  #bufferedBytes = 0;

  constructor(context: Context, init: DistributorInit) {
    this.#client = new BrokerClient(context, init);
    this.#cache = init.recordCache;
    this.#reader = new RecordReader(this.#client, init.recordCache);
    this.#progress = new FirstDeadline(context, () => {
      for (const stream of this.#streams.values()) this.#answerAll(stream, true);
    });
    this.#expiry = new FirstDeadline(context, () => this.#expire());
    this.#client.topics.start(() => {
      for (const stream of this.#streams.values()) stream.wake();
    });
  }

  receive(message: Message, from: Address): void {
    if (message.type === 'select') this.#select(message as SelectRequest, from);
    else if (message.type === 'sharedReadEnded') this.#reader.wakeJoined();
    else this.#client.receive(message);
    if (message.type === 'down') this.#down((message as Down).address, true);
  }

  takeCall(message: Message): boolean {
    this.#client.receive(message);
    this.afterTurn();
    return false;
  }

  afterTurn(): void {
    let left = this.#client.topics.loaded ? RECORDS_PER_TURN : 0;
    for (const stream of this.#due) {
      if (left <= 0) break;
      this.#due.delete(stream);
      if (this.#streams.get(stream.log) === stream) left -= this.#serve(stream, left);
    }
    if (this.#due.size > 0 && this.#client.topics.loaded)
      this.#client.context.reply(
        this.#client.context.self,
        resume(() => {}),
      );
    this.#client.afterTurn();
  }

  inspect(): unknown {
    return { logs: this.#streams.size, coordinators: this.#subscribers.size, bufferedBytes: this.#bufferedBytes };
  }

  stopped(): void {
    this.#reader.close();
  }

  // ---- requests

  #select(request: SelectRequest, from: Address): void {
    const subscriber = this.#update(request, from);
    const stream = subscriber && this.#streamFor(request);
    if (subscriber === null || stream === null) {
      this.#refuse(from, request, subscriber ? NOT_LEADER : REPLACED);
      return;
    }
    const known = stream.feeds.get(from.name);
    const feed = known?.prefix === request.prefix ? known : this.#openFeed(stream, subscriber, request);
    feed.request = request;
    feed.offset = request.offset;
    feed.credit = request.credit ?? 0;
    feed.askedAt = this.#client.context.monotonic();
    this.#expiry.within(SELECT_MS);
    if (stream.next !== null) this.#answer(stream, feed, false);
  }

  /** Returns null if the subscriber's filters are not those of the request. */
  #update({ version, update }: SelectRequest, from: Address): Subscriber | null {
    let subscriber = this.#subscribers.get(from.name);
    if (subscriber?.address.incarnation !== from.incarnation) {
      if (subscriber !== undefined) this.#down(subscriber.address, false);
      subscriber = { address: from, summary: new FilterSummary(0, -1) };
      this.#subscribers.set(from.name, subscriber);
      this.#client.context.watch(from);
    }
    if (update !== undefined && subscriber.summary.version < version) {
      // What was selected so far may lack records that the new filters match.
      for (const stream of this.#streams.values()) this.#closeFeed(stream, from.name, REPLACED);
      subscriber.summary.apply(version, update);
    }
    return subscriber.summary.version === version ? subscriber : null;
  }

  #down({ name, incarnation }: Address, hasEnded: boolean): void {
    if (this.#subscribers.get(name)?.address.incarnation !== incarnation) return;
    this.#subscribers.delete(name);
    for (const stream of this.#streams.values()) this.#closeFeed(stream, name, hasEnded ? null : REPLACED);
  }

  #openFeed(stream: Stream, subscriber: Subscriber, { prefix, storesRetained, isLocal = false }: SelectRequest): Feed {
    const skipped = storesRetained ? noneSkipped() : null;
    const feed: Feed = {
      subscriber,
      prefix,
      skipped,
      builder: null,
      startBytes: 0,
      isLocal,
      request: null,
      offset: 0,
      credit: 0,
      askedAt: 0,
    };
    this.#closeFeed(stream, subscriber.address.name, REPLACED);
    stream.feeds.set(subscriber.address.name, feed);
    this.#restart(stream, feed);
    return feed;
  }

  /** @param reason is sent for a pending request. */
  #closeFeed({ feeds }: Stream, name: string, reason: Fault | null): void {
    const feed = feeds.get(name);
    if (feed?.request && reason !== null) this.#refuse(feed.subscriber.address, feed.request, reason);
    this.#bufferedBytes -= feed?.builder?.bytes ?? 0;
    feeds.delete(name);
  }

  /** Begins the feed's next selection with the next record that is read. */
  #restart({ next, bytes }: Stream, feed: Feed): void {
    this.#bufferedBytes -= feed.builder?.bytes ?? 0;
    feed.builder = next === null ? null : new SelectionBuilder(next, feed.isLocal);
    feed.startBytes = bytes;
    feed.skipped &&= noneSkipped();
  }

  #answerAll(stream: Stream, isOverdue: boolean): void {
    if (stream.next !== null) for (const feed of stream.feeds.values()) this.#answer(stream, feed, isOverdue);
  }

  #answer(stream: Stream, feed: Feed, isOverdue: boolean): void {
    const { request, offset } = feed;
    const builder = feed.builder as SelectionBuilder;
    const next = stream.next as number;
    if (request === null || next < offset) return;
    const hasAdvanced = next > offset;
    const isDue =
      builder.hasNews || builder.first > offset || isOverdue || stream.bytes - feed.startBytes >= PROGRESS_BYTES;
    if (next >= (request.until ?? Number.POSITIVE_INFINITY) || (hasAdvanced && isDue))
      this.#send(stream, feed, request);
    else if (hasAdvanced) this.#progress.within(PROGRESS_MS);
  }

  /** A coordinator that has to read some records itself asks again when it has caught up. */
  #send(stream: Stream, feed: Feed, { request }: SelectRequest): void {
    const builder = feed.builder as SelectionBuilder;
    const resumesAt = stream.next as number;
    const { first, next, bytes, runs } = builder.upTo(resumesAt);
    feed.credit = first > feed.offset || next < resumesAt ? 0 : creditAfter(feed.credit, builder.bytes);
    feed.offset = resumesAt;
    const continues = feed.credit > 0;
    this.#client.context.reply<SelectResponse>(feed.subscriber.address, {
      type: 'selected',
      request,
      first,
      next,
      bytes,
      runs,
      resumesAt,
      continues,
      ticket: stream.topicSequence ?? undefined,
      skipped: feed.skipped ?? undefined,
    });
    if (!continues) feed.request = null;
    this.#restart(stream, feed);
  }

  #refuse(to: Address, { request }: SelectRequest, reason: Fault): void {
    this.#client.context.reply(to, { type: 'refused', request, fault: reason });
  }

  /** A coordinator repeats its request after SELECT_MS, so one that has been silent for longer no longer needs the log. */
  #expire(): void {
    const silentSince = this.#client.context.monotonic() - 2 * SELECT_MS;
    for (const stream of this.#streams.values()) {
      for (const [name, { askedAt }] of stream.feeds) if (askedAt < silentSince) this.#closeFeed(stream, name, null);
      if (stream.feeds.size === 0) this.#end(stream, NOT_LEADER);
    }
    if (this.#streams.size > 0) this.#expiry.within(SELECT_MS);
  }

  // ---- reading

  /** The leader epoch of a log that this node leads. */
  #ledEpochOf(log: PartitionId): number | null {
    const { metadata } = this.#client;
    if (!metadata.clustered) return 0;
    return metadata.leaderOf(log) === metadata.node ? (metadata.cluster.placementOf(log)?.epoch ?? null) : null;
  }

  /** A stream starts at the end of its log, so that a coordinator with a backlog does not hold up the others. */
  #streamFor({ log, leaderEpoch }: SelectRequest): Stream | null {
    if (this.#ledEpochOf(log) !== leaderEpoch) return null;
    const known = this.#streams.get(log);
    if (known?.leaderEpoch === leaderEpoch) return known;
    if (known !== undefined) this.#end(known, NOT_LEADER);
    const wake = (): void => void this.#due.add(stream);
    const stream: Stream = {
      log,
      leaderEpoch,
      feeds: new Map(),
      next: null,
      topicSequence: null,
      bytes: 0,
      wake,
      recordsWanted: Number.POSITIVE_INFINITY,
    };
    this.#streams.set(log, stream);
    this.#client.find(log, 'end', (response) => {
      if (this.#streams.get(log) !== stream) return;
      if (response.type === 'refused') return this.#end(stream, response.fault);
      this.#reader.forget(log);
      this.#skipTo(stream, response.offset);
      stream.wake();
    });
    return stream;
  }

  #skipTo(stream: Stream, offset: number): void {
    stream.next = offset;
    for (const feed of stream.feeds.values()) this.#restart(stream, feed);
  }

  #end(stream: Stream, reason: Fault): void {
    for (const name of stream.feeds.keys()) this.#closeFeed(stream, name, reason);
    this.#streams.delete(stream.log);
  }

  /** Returns the number of records that it has read. */
  #serve(stream: Stream, recordsMax: number): number {
    const { log } = stream;
    const isLed = this.#ledEpochOf(log) === stream.leaderEpoch && this.#client.topics.ownerOf(log) !== undefined;
    if (!isLed) this.#end(stream, NOT_LEADER);
    if (!isLed || stream.next === null) return 0;
    let records = 0;
    while (records < recordsMax) {
      const found = this.#reader.lookup(log, stream.next, stream);
      if (typeof found === 'string') break;
      if (!('next' in found)) records += this.#distribute(stream, this.#cache.spanAt(log, stream.next) as Span);
      // Each coordinator finds the loss itself, and counts it.
      else if (found.lost) this.#skipTo(stream, found.next);
      else stream.next = found.next;
    }
    if (records >= recordsMax) stream.wake();
    this.#answerAll(stream, false);
    return records;
  }

  #distribute(stream: Stream, span: Span): number {
    const { messages } = span;
    const start = indexIn(span, stream.next as number);
    const feeds = [...stream.feeds.values()];
    let wanting: Feed[] = [];
    let counting: Feed | undefined;
    let index = start;
    for (let last: StoredMessage | undefined; index < messages.length; index++) {
      const message = messages[index] as StoredMessage;
      if (message.logOffset >= span.next) break;
      if (message.key !== last?.key || message.headers !== last.headers) {
        wanting = this.#wanting(feeds, message);
        counting = feeds.find((feed) => feed.skipped !== null && !wanting.includes(feed));
      }
      last = message;
      for (const { builder } of wanting) this.#add(builder as SelectionBuilder, message);
      if (counting?.builder?.isClosed === false) countSkipped(counting, message);
    }
    span.isPassed = true;
    stream.next = span.next;
    stream.topicSequence = span.topicSequence ?? stream.topicSequence;
    stream.bytes += span.memoryBytes;
    this.#client.context.count('queue_records_matched', index - start);
    return index - start;
  }

  #wanting(feeds: readonly Feed[], { key, headers }: StoredMessage): Feed[] {
    let prefix: string | undefined;
    let name: TopicName | null = null;
    return feeds.filter((feed) => {
      if (feed.prefix !== prefix) name = names.get(feed.prefix, key);
      prefix = feed.prefix;
      if (feed.skipped !== null && (name === null || isRetained(headers))) return true;
      if (name === null) return false;
      if (name !== this.#hashed) this.#hashes.set(name.levels);
      this.#hashed = name;
      return feed.subscriber.summary.mayMatch(this.#hashes);
    });
  }

  #add(builder: SelectionBuilder, message: StoredMessage): void {
    const before = builder.bytes;
    builder.add(message, this.#bufferedBytes < BUFFERED_BYTES_MAX);
    this.#bufferedBytes += builder.bytes - before;
  }
}

function countSkipped({ skipped, prefix }: Feed, { key, value }: StoredMessage): void {
  const counts = skipped as Skipped;
  counts.records++;
  counts.nameChars += names.get(prefix, key)?.text.length ?? 0;
  counts.payloadBytes += value?.length ?? 0;
}
