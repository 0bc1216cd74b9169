/**
 * Reads committed records into the shard's cache, and waits at the end of a log. There the partition sends the records of
 * each commit without being asked again, and the shard's readers share that watch. Failed reads are repeated on demand.
 *
 * A read in the middle of a log decodes only the records that its waiters want. It reads ahead once they have shown that
 * they go through the log in order, or when many of them wait for the same stretch.
 *
 * Each notice names the offset at which it begins. If that is not the offset that the reader expects, a notice has been
 * lost, and the reader ends the request and reads the missing records. A partition also ends a standing request when it
 * loses its leadership, or when the new records do not fit into one notice.
 *
 * The result of a read that decodes only some records is an excerpt. It has no stored batches, so a share group, which
 * passes those on, reads its records again.
 *
 * A read first asks for local records only. Reads of the remote store have a limit of their own, because they may hang.
 */
import type { Message } from '../../runtime/actor.ts';
import { needsSequencer } from '../../src/core/delivery/order.ts';
import type { CachedRecords, Decoded, Gap, Lookup, RecordCache, Span } from '../../src/core/delivery/record-cache.ts';
import {
  type BatchBodies,
  decodeExcerpt,
  decodeSpan,
  hasCompressedBatch,
  type LogRead,
  spanOfEncoded,
} from '../../src/core/delivery/record-decoding.ts';
import { supports } from '../../src/model/features.ts';
import { FIRST_USER_PARTITION, id, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { hasBatch, type RecordLocation, type StoredMessage, type TopicSequence } from '../../src/model/message.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { isOrdered } from '../../src/model/topics/ordered-topics.ts';
import { REMOTE_WAIT_MS } from '../../src/model/topics/remote.ts';
import { copyOf } from '../../src/records/payload.ts';
import { resume } from '../messaging/continuation.ts';
import { CREDIT_BYTES } from '../messaging/credit.ts';
import { type BrokerClient, type PartitionReply, RETRY_MS } from './broker-client.ts';
import { EndQuery, Load, type Participant, SharedReads, type Waiter } from './shared-reads.ts';

export type { Waiter };

/** From another reader of the shard. The actor must call {@link RecordReader.wakeJoined}. */
const SHARED_READ_ENDED: Message = { type: 'sharedReadEnded' };

const READ_BYTES = 256 * KIB;
/** The cache must have room for a read of each partition of an ordered topic, and decoding multiplies its size. */
const CACHE_BYTES_PER_READ_BYTE = 16;
/** Per log, so that an unavailable partition does not hold up the others. */
const READS_MAX = 2;
/** For more records than this, one copy of the whole read is cheaper than an excerpt. */
const EXCERPT_RECORDS_MAX = 128;
/** Each read that continues another decodes this many times as much. */
const READ_AHEAD_GROWTH = 8;
/** A reader that wants several records still goes in order if it skips up to this many. */
const SKIPPED_MAX = 100;
/** A read is decoded whole if this many others are queued for the offsets just behind it. */
const CROWD_LOADS = 8;
const CROWD_OFFSETS = 2_048;
/** Bounds the search for such a crowd. */
const CROWD_SAMPLE = 256;
const WATCH_MS = 30_000;
/** Bridges the pause before a failed remote read is repeated. */
const STORE_FAILURE_MS = 10 * RETRY_MS;
const GAP_BYTES = 2 * KIB;
const NONE_ABORTED: LogRead['aborted'] = [];

/** The reads of one log. */
type Reads = { active: number; readonly queued: Load[] };

/** What is needed of a `records` reply after its arena reference is released. */
type Reply = { readonly stable: number; readonly topicSequence?: TopicSequence | undefined };

/** The first offset that an undo could give back to a queue. A coordinator of 0.6.0 would not know what to keep for that. */
export const keptFromOf = ({ cluster }: ShardMetadata, start: { begin: number; keptFrom?: number }): number =>
  supports(cluster, 'safeDefaults') ? (start.keptFrom ?? start.begin) : start.begin;

export class RecordReader implements Participant {
  /** Returns false, and wakes the waiter later, while a log must not be read. */
  mayRead: (log: PartitionId, waiter: Waiter) => boolean = () => true;
  /** True while the actor would rather ask for new records than be woken by each commit. */
  mayLag: () => boolean = () => false;
  readonly #client: BrokerClient;
  readonly #shardCache: RecordCache;
  readonly #cache: CachedRecords;
  /** Spread into each read. */
  readonly #isolation: { readonly uncommitted: true } | undefined;
  #uncommitted: RecordReader | undefined;
  readonly #shared: SharedReads;
  readonly #localReads = new Map<PartitionId, Reads>();
  readonly #remoteReads = new Map<PartitionId, Reads>();
  /** Waiters whose requests another reader has completed. */
  #joined: Waiter[] = [];
  /** The end of a log, as it was after the waiter first found a record missing. It is infinite until the response. */
  readonly #checkedEnds = new WeakMap<Waiter, { readonly log: PartitionId; end: number }>();
  #isClosed = false;

  constructor(client: BrokerClient, cache: RecordCache, uncommitted = false) {
    this.#client = client;
    this.#shardCache = cache;
    this.#cache = uncommitted ? cache.uncommitted : cache;
    this.#isolation = uncommitted ? { uncommitted } : undefined;
    this.#shared = SharedReads.of(this.#cache);
    // A cached gap would make queues skip the records that an undo has brought back.
    client.topics.onStartMoved = (log) => cache.forget(log);
  }

  /** A reader that also returns the records of open and aborted transactions. This one wakes and closes it. */
  get uncommitted(): RecordReader {
    if (this.#uncommitted === undefined) {
      this.#uncommitted = new RecordReader(this.#client, this.#shardCache, true);
      this.#uncommitted.mayRead = (log, waiter) => this.mayRead(log, waiter);
    }
    return this.#uncommitted;
  }

  /** @param needsBatch the message must come with its stored batch. */
  lookup(log: PartitionId, offset: number, waiter: Waiter, needsBatch = false): Lookup {
    if (log >= FIRST_USER_PARTITION && this.#client.topics.ownerOf(log) === undefined)
      return { next: offset + 1, lost: true };
    if (!this.mayRead(log, waiter)) return 'loading';
    const cached = this.#cache.get(log, offset);
    if (cached !== undefined) {
      if ('next' in cached || hasBatch(cached)) return cached;
      const span = this.#cache.spanAt(log, offset) as Span;
      // An excerpt for a smaller request would cut a consumer's response short.
      const isTooShort = span.excerptCount !== undefined && span.excerptCount < (waiter.recordsWanted ?? 1);
      if (!needsBatch && !isTooShort) return cached;
      this.#shardCache.hide(span);
    }
    const pending = this.#shared.loadAt(log, offset);
    const load = pending ?? this.#open(log, offset);
    load.needsBatches ||= needsBatch;
    load.recordsWanted = Math.max(load.recordsWanted, waiter.recordsWanted ?? 1);
    if (pending === undefined) this.#read(load);
    load.join(waiter, this);
    return load.state;
  }

  /** Whether a record that is being loaded waits for a remote store that fails. Its waiters are woken when that begins. */
  isStalled(log: PartitionId, offset: number): boolean {
    return this.#shared.loadAt(log, offset)?.isStalled === true;
  }

  /**
   * For a record whose location the caller has from elsewhere, such as a queue's index. The shard's wait at the end of
   * the log may not have returned it yet, so only the partition can say that it is missing.
   * @param waiter serves one operation, such as that of {@link until}.
   */
  lookupCommitted(log: PartitionId, offset: number, waiter: Waiter): StoredMessage | Gap | 'loading' {
    const found = this.lookup(log, offset, waiter);
    if (found !== 'end') return found;
    const checked = this.#checkedEnds.get(waiter);
    if (checked?.log === log) return offset < checked.end ? 'loading' : { next: offset + 1, lost: true };
    const check = { log, end: Number.POSITIVE_INFINITY };
    this.#checkedEnds.set(waiter, check);
    this.#client.find(log, 'end', (response) => {
      if (response.type === 'found') check.end = response.offset;
      else this.#checkedEnds.delete(waiter);
      this.#client.after(response.type === 'found' ? 0 : RETRY_MS, () => waiter.wake());
    });
    return 'loading';
  }

  /** Calls back with null if the record does not exist; synchronously if it is cached. */
  read(location: RecordLocation, then: (message: StoredMessage | null) => void): void {
    this.readAll([location], ([message]) => then(message ?? null));
  }

  readAll(locations: readonly RecordLocation[], then: (messages: (StoredMessage | null)[]) => void): void {
    const messages: (StoredMessage | null)[] = [];
    this.until((waiter) => {
      for (const { log, logOffset } of locations.slice(messages.length)) {
        const found = this.lookupCommitted(log, logOffset, waiter);
        if (found === 'loading') return false;
        messages.push('next' in found ? null : found);
      }
      then(messages);
      return true;
    }, locations.length);
  }

  /** Looks up an offset, and calls back once it may be compared with the caller's own offsets. */
  find(...[log, at, then]: Parameters<BrokerClient['find']>): void {
    this.#client.find(log, at, (response) =>
      this.until((waiter) => {
        if (response.type === 'found' && !this.mayRead(log, waiter)) return false;
        then(response);
        return true;
      }),
    );
  }

  /** Runs `attempt` now, and again after each of its lookups has loaded, until it returns true. */
  until(attempt: (waiter: Waiter) => boolean, recordsWanted = 1): void {
    let pending: typeof attempt | null = attempt;
    const waiter = {
      recordsWanted,
      wake: (): void => {
        if (pending?.(waiter)) pending = null;
      },
    };
    waiter.wake();
  }

  /** Discards what the shard knows about a log that has lost records. */
  forget(log: PartitionId): void {
    this.#shardCache.forget(log);
    this.#shared.ends.delete(log);
  }

  // ---- ordered topics

  /** If the log is partition 0 of an ordered topic, the number of partitions that it has reported. Otherwise 1. */
  widthOf(log: PartitionId): number {
    const width = this.#shared.widths.get(log);
    const topic = width === undefined ? undefined : this.#client.topics.ownerOf(log)?.topic;
    return topic !== undefined && isOrdered(topic.settings) ? (width as number) : 1;
  }

  /** A high watermark that was requested after the span with this `readAt` was read. After null, the waiter is woken. */
  endSince(log: PartitionId, readAt: number, waiter: Waiter): number | null {
    const end = this.#shared.ends.get(log);
    if (end !== undefined && end.askedAt >= readAt) return end.offset;
    this.#queryEnd(log).join(waiter, this);
    return null;
  }

  /** Whether a request for the log's high watermark is pending. */
  isQueried(log: PartitionId): boolean {
    return this.#shared.endQueries.has(log);
  }

  /** Whether a partition of an ordered topic has been unavailable for too long to wait for it. */
  isAbsent(log: PartitionId): boolean {
    return this.#shared.endQueries.get(log)?.isOverdue ?? false;
  }

  #queryEnd(log: PartitionId): EndQuery {
    const { endQueries, ends } = this.#shared;
    const pending = endQueries.get(log);
    if (pending !== undefined) return pending;
    const query = new EndQuery(this);
    const askedAt = this.#cache.reads;
    endQueries.set(log, query);
    this.#client.confirm(log, {
      answered: (found) => {
        endQueries.delete(log);
        if (found !== null) ends.set(log, { offset: found.offset, askedAt });
        this.noteWidth(log, found?.ticket);
        query.wakeAll();
      },
      absent: () => {
        query.isOverdue = true;
        query.wakeAll();
      },
    });
    return query;
  }

  noteWidth(log: PartitionId, topicSequence: TopicSequence | undefined): void {
    const width = topicSequence?.ends.length ?? 1;
    if (width > 1 && width > (this.#shared.widths.get(log) ?? 1)) this.#shared.widths.set(log, width);
  }

  /** The number of partitions that are read together with this one. */
  #mergedWith(log: PartitionId): number {
    const topic = this.#client.topics.ownerOf(log)?.topic;
    return topic !== undefined && isOrdered(topic.settings) ? topic.partitions.length : 1;
  }

  // ---- sharing

  wakeLater(waiter: Waiter): void {
    const { context } = this.#client;
    if (!this.#isClosed && this.#joined.push(waiter) === 1) context.reply(context.self, SHARED_READ_ENDED);
  }

  wakeJoined(): void {
    const waiters = this.#joined;
    this.#joined = [];
    for (const waiter of waiters) waiter.wake();
    this.#uncommitted?.wakeJoined();
  }

  /** Call when the actor has stopped. */
  close(): void {
    this.#isClosed = true;
    this.#shared.abandon(this);
    this.#uncommitted?.close();
  }

  // ---- loads

  #open(log: PartitionId, offset: number, state: Load['state'] = 'loading'): Load {
    const load = new Load(this, log, offset);
    load.state = state;
    this.#shared.add(load);
    return load;
  }

  #readBytes(log: PartitionId): number {
    const width = this.#mergedWith(log);
    return width === 1
      ? READ_BYTES
      : Math.min(READ_BYTES, Math.ceil(this.#cache.bytesMax / (CACHE_BYTES_PER_READ_BYTE * width)));
  }

  /** How many records the readers of the log will probably need from this offset on. */
  #readAhead({ log, offset, recordsWanted }: Load, queued: readonly Load[]): number {
    const isNear = (other: Load): boolean => other.offset > offset && other.offset - offset < CROWD_OFFSETS;
    if (queued.length >= CROWD_LOADS && queued.slice(0, CROWD_SAMPLE).filter(isNear).length >= CROWD_LOADS)
      return Number.POSITIVE_INFINITY;
    const before = this.#cache.spanBefore(log, offset);
    const isInOrder = before !== undefined && offset - before.next <= (recordsWanted > 1 ? SKIPPED_MAX : 0);
    return isInOrder ? READ_AHEAD_GROWTH * Math.max(1, before.messages.length) : 1;
  }

  #read(load: Load): void {
    const { log, offset } = load;
    const readsByLog = load.isRemote ? this.#remoteReads : this.#localReads;
    const reads = readsByLog.get(log) ?? { active: 0, queued: [] };
    readsByLog.set(log, reads);
    if (reads.active >= READS_MAX) {
      reads.queued.push(load);
      return;
    }
    reads.active++;
    load.recordsWanted = Math.max(load.recordsWanted, this.#readAhead(load, reads.queued));
    // A partition returns at least one batch.
    const bytesMax = load.recordsWanted === 1 ? 1 : this.#readBytes(log);
    this.#client.partition<'records'>(
      log,
      { type: 'read', offset: id(offset), bytesMax, localOnly: !load.isRemote, ...this.#isolation },
      (response) => {
        this.#received(load, response);
        reads.active--;
        while (reads.active < READS_MAX && reads.queued.length > 0) {
          const next = reads.queued.shift() as Load;
          if (this.#cache.get(log, next.offset) === undefined) this.#read(next);
          else this.#finish(next);
        }
        if (reads.active === 0) readsByLog.delete(log);
      },
    );
  }

  #readRemote(load: Load): void {
    load.isRemote = true;
    const isFailing = this.#client.context.monotonic() < this.#shared.storeFailsUntil;
    this.#client.after(isFailing ? 0 : REMOTE_WAIT_MS, () => {
      if (this.#shared.loadAt(load.log, load.offset) === load) this.#stall(load, isFailing ? 0 : STORE_FAILURE_MS);
    });
    this.#read(load);
  }

  /** @param failureMs for how long further remote reads need not wait to count as stalled. */
  #stall(load: Load, failureMs: number): void {
    if (failureMs > 0) this.#shared.storeFailsUntil = this.#client.context.monotonic() + failureMs;
    load.isStalled = true;
    load.wakeAll();
  }

  #received(load: Load, response: PartitionReply<'records'>): void {
    if (response.type === 'refused') {
      const { code } = response.fault;
      if ('isInTier' in response) this.#readRemote(load);
      else if (code === 'OFFSET_OUT_OF_RANGE' || code === 'DATA_DAMAGED') this.#skipLost(load);
      else this.#retry(load);
      return;
    }
    const { log, offset: first } = load;
    this.noteWidth(log, response.ticket);
    if (this.#cache.spanAt(log, first) !== undefined) this.#finish(load);
    else if (response.bytes.length > 0) {
      const owner = this.#client.topics.ownerOf(log);
      const stable = this.#isolation ? response.end : response.stable;
      this.#decode(
        load,
        { stable, topicSequence: response.ticket },
        {
          log,
          first,
          bytes: response.bytes,
          topic: owner?.topic.id ?? id(0),
          partition: owner?.index ?? id(0),
          aborted: response.aborted ?? NONE_ABORTED,
          appendRuns: response.appendRuns,
          isSequenced: owner !== undefined && needsSequencer(owner.topic, owner.index),
        },
      );
    } else if (response.next > first) this.#gap(load, response.next, false);
    else this.#watch(load);
    response.arenaRef?.release();
  }

  /** The read's bytes are valid only during this call. */
  #decode(load: Load, reply: Reply, read: LogRead): void {
    const known = spanOfEncoded(read, this.#shared.takeEncoded(load.log), load.needsBatches);
    if (known !== undefined) this.#store(load, reply, known);
    else if (hasCompressedBatch(read.bytes)) this.#decompress(load, reply, { ...read, bytes: copyOf(read.bytes) });
    else if (load.needsBatches || load.recordsWanted > EXCERPT_RECORDS_MAX)
      this.#storeDecoded(load, reply, decodeSpan({ ...read, bytes: copyOf(read.bytes) }));
    else this.#storeDecoded(load, reply, decodeExcerpt(read, load.recordsWanted));
  }

  #decompress(load: Load, reply: Reply, read: LogRead): void {
    this.#client.context.run('decompressBatches', read.bytes, (error, bodies) =>
      resume(() =>
        error === null ? this.#storeDecoded(load, reply, decodeSpan(read, bodies as BatchBodies)) : this.#retry(load),
      ),
    );
  }

  #storeDecoded(load: Load, reply: Reply, decoded: Decoded): void {
    this.#client.context.count('queue_records_decoded', decoded.messages.length);
    this.#store(load, reply, decoded);
  }

  /**
   * A read that reached the end of the log is followed by a wait, which saves the empty read that would find the end.
   * An owner that has stopped following the log leaves that to the others.
   */
  #store(load: Load, { stable: end, topicSequence }: Reply, decoded: Decoded): void {
    const { log, next } = decoded;
    this.#cache.add(decoded, next >= end, topicSequence);
    if (next >= end && load.isAwaitedByOwner && this.#isUnread(log, next)) this.#watch(this.#open(log, next));
    this.#finish(load);
  }

  /** Each notice of a standing watch completes one load, and the watch goes on with the load behind it. */
  #watch(first: Load): void {
    const { log } = first;
    const { context } = this.#client;
    const leader = this.#client.leaderOf(log);
    const watch = { bytesMax: this.#readBytes(log), credit: this.mayLag() ? 0 : CREDIT_BYTES, ...this.#isolation };
    const stop = (request: number): void => {
      context.forget(request);
      context.tell(leader, { type: 'unwatch', request });
    };
    let awaited = first;
    this.#client.ask(
      leader,
      { type: 'watch' as const, offset: id<Offset>(first.offset), ...watch },
      (response: PartitionReply<'records' | 'ready'>) => {
        const load = awaited;
        load.state = 'loading';
        load.recordsWanted = Number.POSITIVE_INFINITY;
        if (response.type === 'ready') return this.#finish(load);
        const hasGap = response.type === 'records' && (response.offset ?? load.offset) !== load.offset;
        if (hasGap || (response.type === 'refused' && response.fault.code === 'TIMED_OUT')) {
          if (hasGap) response.arenaRef?.release();
          stop(response.request);
          return this.#finish(load);
        }
        if (response.type === 'records' && response.continues) {
          if (this.#isUnread(log, response.next)) awaited = this.#open(log, response.next, 'end');
          else stop(response.request);
        }
        this.#received(load, response);
      },
      WATCH_MS,
    );
    this.#reachedEnd(first);
  }

  #isUnread(log: PartitionId, offset: number): boolean {
    return this.#shared.loadAt(log, offset) === undefined && this.#cache.spanAt(log, offset) === undefined;
  }

  #reachedEnd(load: Load): void {
    load.state = 'end';
    load.wakeAll();
  }

  #skipLost(load: Load): void {
    const { log, offset } = load;
    this.#client.partition<'described'>(log, { type: 'describe' }, (response) => {
      if (response.type === 'refused') return this.#retry(load);
      const damaged = response.damaged.find(([first, last]) => first <= offset && offset <= last);
      const keptFrom = keptFromOf(this.#client.metadata, response);
      if (offset < keptFrom) return this.#gap(load, keptFrom, true);
      if (offset < response.begin) return this.#gap(load, response.begin, true, true);
      if (damaged !== undefined) {
        this.#client.context.log.error({ partition: log, offsets: damaged }, 'queues skip damaged records');
        return this.#gap(load, damaged[1] + 1, true);
      }
      if (offset > response.appended) this.#reachedEnd(load);
      this.#retry(load);
    });
  }

  #gap(load: Load, next: number, lost: boolean, isKept = false): void {
    this.#cache.add({ log: load.log, first: load.offset, next, lost, isKept, messages: [], memoryBytes: GAP_BYTES });
    this.#finish(load);
  }

  #retry(load: Load): void {
    load.state = 'loading';
    if (load.isRemote) this.#stall(load, STORE_FAILURE_MS);
    // Starts the time after which the other partitions stop waiting for this one.
    if (this.#mergedWith(load.log) > 1) this.#queryEnd(load.log);
    this.#client.after(RETRY_MS, () => this.#finish(load));
  }

  #finish(load: Load): void {
    this.#shared.remove(load);
    load.wakeAll();
  }
}
