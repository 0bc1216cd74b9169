/**
 * Prefetches partition streams through an incremental fetch session with each leader. Buffering is limited
 * overall and per partition, so a slowly consumed partition does not block the others. After a reconnect, a new session
 * resumes at each stream's fetch offset.
 */

import { KIB, MIB } from '../../model/limits.ts';
import type { Reply, ReplyOf, RequestOf } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { CallboardError, isTopicGone, withTopicName } from '../errors.ts';
import { Backoff } from '../network/backoff.ts';
import { LeaderConnections } from '../network/leader-connections.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import type { ReceivedMessage } from '../received-message.ts';
import { ignore } from '../wait.ts';
import type { PartitionStream } from './partition-stream.ts';

export interface FetcherOptions {
  /** Limit on fetched but undelivered data. */
  readonly prefetchBytes: number;
  /** How long the node may delay a fetch response while there is no data. */
  readonly fetchWaitMs: number;
  /** An SQL92 condition; empty for none. */
  readonly filter?: string;
  readonly rack?: string | undefined;
}

export interface FetcherEvents {
  /** Called when data arrives or a stream fails. */
  arrived(): void;
  /**
   * Handles a partition error. Returns `moves` if the stream is being repositioned, `stops` to fail it, or `waits` to
   * retry.
   */
  faulted(stream: PartitionStream, error: CallboardError): 'moves' | 'stops' | 'waits';
}

/** Per-partition size limit of a fetch response, except on a long link. */
const PART_BYTES_MAX = MIB;
/** Smallest response size limit to request, even if the prefetch budget is used up. */
const RESPONSE_BYTES_MIN = 64 * KIB;
/** Minimum prefetch budget per partition, regardless of the partition count. */
const SHARE_BYTES_MIN = 256 * KIB;

/** Fetch wait while some partitions are excluded because their buffers are full. */
const INCOMPLETE_WAIT_MS = 10;
/** Limit on abandoned sessions, because the node allows only a few sessions per connection. */
const ABANDONED_SESSIONS_MAX = 4;

export class Fetcher {
  readonly #options: FetcherOptions;
  readonly #events: FetcherEvents;

  readonly #streams = new Map<PartitionKey, PartitionStream>();
  readonly #leaders: LeaderConnections;
  readonly #sources = new Map<ReconnectingConnection, Source>();
  #closed = false;
  #order: PartitionStream[] = [];
  #turn = 0;
  #current: PartitionStream | null = null;

  constructor(connection: ReconnectingConnection, options: FetcherOptions, events: FetcherEvents) {
    this.#options = options;
    this.#events = events;
    this.#leaders = new LeaderConnections(connection, () => this.#reroute());
  }

  /** The stream that supplied the last message. */
  get current(): PartitionStream | null {
    return this.#current;
  }

  get streams(): readonly PartitionStream[] {
    return this.#order;
  }

  streamOf(topicPartition: TopicIdPartition): PartitionStream | undefined {
    return this.#streams.get(partitionKey(topicPartition));
  }

  add(streams: readonly PartitionStream[]): void {
    for (const stream of streams) this.#streams.set(partitionKey(stream), stream);
    this.#order = [...this.#streams.values()];
    for (const stream of streams) this.#assign(stream);
    this.fetchNow();
  }

  remove(stream: PartitionStream): void {
    if (this.#streams.get(partitionKey(stream)) !== stream) return;
    this.#streams.delete(partitionKey(stream));
    for (const source of this.#sources.values()) source.streams.delete(partitionKey(stream));
    this.#order = [...this.#streams.values()];
    this.maybeFetch();
  }

  /**
   * Takes the next buffered message, rotating through the partitions, or returns null.
   * @throws CallboardError once for each failed stream.
   */
  take(wanted: (stream: PartitionStream) => boolean = every): ReceivedMessage | null {
    for (let left = this.#order.length; left > 0; left--) {
      if (this.#turn >= this.#order.length) this.#turn = 0;
      const stream = this.#order[this.#turn] as PartitionStream;
      const before = stream.bufferedBytes;
      const message = isActive(stream) && wanted(stream) ? stream.take() : null;
      if (stream.bufferedBytes !== before) this.maybeFetch();
      this.#current = stream;
      // Stay on this partition while it has buffered messages, which is cheaper than rotating on each message.
      if (message !== null) return message;
      this.#turn += 1;
    }
    this.maybeFetch();
    return null;
  }

  /**
   * Fetches immediately after streams are added, moved or resumed. A session with an outstanding long poll is
   * abandoned.
   */
  fetchNow(): void {
    for (const source of this.#sources.values()) source.abandonFetch();
    this.maybeFetch();
  }

  /** Sends a fetch on each connection that has none outstanding and a stream that needs data. */
  maybeFetch(): void {
    for (const source of this.#sources.values()) {
      if (source.requesting || this.#closed || source.cancelPause !== null || !source.connection.isReady) continue;
      const request = this.#request(source);
      if (request === null) continue;
      source.requesting = true;
      const { session } = source;
      source.connection.submit(request, {
        done: (reply) => this.#onResponse(source, session, reply),
        lost: () => this.#lost(source, session),
      });
    }
  }

  close(): void {
    this.#closed = true;
    for (const source of this.#sources.values()) source.cancelPause?.();
    this.#leaders.close();
  }

  /** Gives the stream to its replica's connection. A response on its previous connection is then ignored. */
  #assign(stream: PartitionStream): void {
    const key = partitionKey(stream);
    const connection = this.#leaders.connectionFor(stream, this.#options.rack);
    const source = this.#sources.get(connection) ?? new Source(connection);
    if (source.streams.get(key) === stream) return;
    for (const other of this.#sources.values()) other.streams.delete(key);
    this.#sources.set(connection, source);
    source.streams.set(key, stream);
    source.abandonFetch();
    stream.moved = true;
  }

  #reroute(): void {
    if (this.#closed) return;
    for (const stream of this.#order) this.#assign(stream);
    for (const [connection, source] of this.#sources) {
      if (!connection.closed) continue;
      source.cancelPause?.();
      this.#sources.delete(connection);
    }
    this.maybeFetch();
  }

  /** Builds the next incremental fetch, or returns null if no stream needs data. */
  #request({ connection, session, streams, lastBytes }: Source): RequestOf<'fetch'> | null {
    if (streams.size === 0) return null;
    let buffered = 0;
    for (const stream of this.#order) buffered += stream.bufferedBytes;
    const { prefetchBytes, fetchWaitMs, filter, rack } = this.#options;
    const share = Math.max(SHARE_BYTES_MIN, prefetchBytes / Math.max(this.#order.length, 1));
    const { delayMs, receiveBytes } = connection.link;
    // Each fetch of a backlog costs a long link a round trip, so it waits until there is room for much, and is filled up.
    const isBulk = delayMs > 0 && lastBytes >= PART_BYTES_MAX / 2;
    const refillBytes = isBulk ? prefetchBytes / 4 : prefetchBytes;
    const wanted = new Map<PartitionKey, PartitionStream>();
    let isComplete = true;
    for (const [key, stream] of streams) {
      if (!isActive(stream) || stream.fault !== null) continue;
      // An empty stream may always fetch, so that stalled partitions holding the budget cannot starve it.
      const mayFetch = stream.bufferedBytes === 0 || (buffered < refillBytes && stream.bufferedBytes < share);
      if (mayFetch) wanted.set(key, stream);
      else isComplete = false;
    }
    if (wanted.size === 0) return null;
    const limits = connection.greeting?.limits ?? { fetchBytes: PART_BYTES_MAX, waitMs: 0 };
    const room = Math.floor(((prefetchBytes - buffered) * streams.size) / this.#order.length);
    const bytesMax = Math.min(Math.max(room, RESPONSE_BYTES_MIN), receiveBytes, limits.fetchBytes);
    const partBytes = Math.max(PART_BYTES_MAX, delayMs > 0 ? Math.min(Math.floor(share), limits.fetchBytes) : 0);
    return {
      call: 'fetch',
      session: session.number,
      ...(filter && session.number === 0 && { filter }),
      ...(rack && session.number === 0 && { rack }),
      ...session.change(wanted, partBytes),
      bytesMin: isBulk ? bytesMax : 1,
      bytesMax,
      // Wait only briefly if partitions were excluded, so that they are fetched soon after they drain.
      waitMs: isBulk ? 0 : Math.min(isComplete ? fetchWaitMs : INCOMPLETE_WAIT_MS, fetchWaitMs, limits.waitMs),
    };
  }

  #onResponse(source: Source, session: FetchSession, reply: Reply): void {
    if (session !== source.session) {
      this.#leave(source, reply);
      return;
    }
    source.requesting = false;
    if (this.#closed) return;
    if (reply.call !== 'fetch') {
      source.session = new FetchSession();
      this.#pause(source);
      return;
    }
    source.backoff.reset();
    session.number = reply.session;
    source.lastBytes = reply.parts.reduce((sum, { bytes }) => sum + bytes.length, 0);
    let mustBackOff = false;
    for (const part of reply.parts) mustBackOff = this.#read(source, session, part) || mustBackOff;
    if (mustBackOff) this.#pause(source);
    else this.maybeFetch();
    if (reply.parts.length > 0) this.#events.arrived();
  }

  /** Closes an abandoned session and discards its response. The current session fetches the same data. */
  #leave(source: Source, reply: Reply): void {
    source.abandonedSessions -= 1;
    if (reply.call !== 'fetch' || this.#closed) return;
    const nothing = { add: [], drop: [], bytesMin: 0, bytesMax: 1, waitMs: 0 } as const;
    source.connection.submit(
      { call: 'fetch', session: reply.session, ...nothing, close: true },
      { done: ignore, lost: ignore },
    );
  }

  /** Applies one partition of a response. Returns true if the partition should be retried after a backoff. */
  #read(source: Source, session: FetchSession, part: ReplyOf<'fetch'>['parts'][number]): boolean {
    const stream = session.streamOf(part);
    // The stream was removed or repositioned while the fetch was in flight.
    if (stream === undefined || stream.moved || source.streams.get(partitionKey(part)) !== stream) return false;
    if (part.fault === undefined) {
      stream.add(part.bytes, part.aborted);
      return false;
    }
    const cause = CallboardError.from(part.fault);
    const error = isTopicGone(cause) ? withTopicName(cause, stream.topicName) : cause;
    // The node may have dropped the partition from the session, so add it again.
    stream.moved = true;
    if (error.retryable) return true;
    const outcome = this.#events.faulted(stream, error);
    if (outcome === 'stops') stream.fault = error;
    return outcome === 'waits';
  }

  #lost(source: Source, session: FetchSession): void {
    if (session === source.session) source.resetSession();
    else source.abandonedSessions -= 1;
  }

  #pause(source: Source): void {
    source.cancelPause = source.connection.options.world.clock.after(source.backoff.nextMs(), () => {
      source.cancelPause = null;
      this.maybeFetch();
    });
  }
}

/** The streams that are fetched on one connection. */
class Source {
  readonly connection: ReconnectingConnection;
  readonly backoff: Backoff;
  readonly streams = new Map<PartitionKey, PartitionStream>();
  session = new FetchSession();
  /** Sessions abandoned with a fetch outstanding. Each is closed when its response arrives. */
  abandonedSessions = 0;
  /** The size of the last response's records. */
  lastBytes = 0;
  requesting = false;
  cancelPause: (() => void) | null = null;

  constructor(connection: ReconnectingConnection) {
    this.connection = connection;
    this.backoff = new Backoff(connection.options.world.random, connection.options.backoff);
  }

  resetSession(): void {
    this.requesting = false;
    this.session = new FetchSession();
  }

  abandonFetch(): void {
    if (!this.requesting || this.abandonedSessions >= ABANDONED_SESSIONS_MAX) return;
    // A response that is already arriving would be downloaded twice.
    const { frameAtMs, transferAtMs } = this.connection.link;
    if (transferAtMs > frameAtMs) return;
    this.abandonedSessions += 1;
    this.resetSession();
  }
}

const isActive = (stream: PartitionStream): boolean => !stream.paused && !stream.seeking;
const every = (): boolean => true;

type PartitionKey = number;
/** Packs a topic id and a partition index, which is below 2^14, into one map key. */
const partitionKey = (topicPartition: TopicIdPartition): PartitionKey =>
  topicPartition.topic * 16_384 + topicPartition.partition;

/** Mirrors the node's fetch session, so that each request lists only the partitions that changed. */
class FetchSession {
  /** The session id assigned by the node, or 0 before the first response. */
  number = 0;
  #streams: ReadonlyMap<PartitionKey, PartitionStream> = new Map();

  /** Returns the additions and removals that make the session match `wanted`. Repositioned streams are added again. */
  change(
    wanted: ReadonlyMap<PartitionKey, PartitionStream>,
    bytesMax: number,
  ): Pick<RequestOf<'fetch'>, 'add' | 'drop'> {
    const add: RequestOf<'fetch'>['add'][number][] = [];
    const drop: TopicIdPartition[] = [];
    for (const [key, stream] of wanted) {
      const { topic, partition, fetchOffset, moved } = stream;
      stream.moved = false;
      if (moved || this.#streams.get(key) !== stream) add.push({ topic, partition, offset: fetchOffset, bytesMax });
    }
    for (const [key, { topic, partition }] of this.#streams) if (!wanted.has(key)) drop.push({ topic, partition });
    this.#streams = wanted;
    return { add, drop };
  }

  /** Finds the stream for a partition in a fetch response. */
  streamOf(topicPartition: TopicIdPartition): PartitionStream | undefined {
    return this.#streams.get(partitionKey(topicPartition));
  }
}
