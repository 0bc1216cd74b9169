/**
 * State machine of an incremental fetch session. It tracks a consumer's position in each partition and builds the
 * responses. Partitions with data are read round-robin; an idle partition costs one watch and no work per fetch. I/O is
 * requested through effects, and records are never copied.
 *
 * A remote store may hang, which must not hold up the partitions that do not need it (KIP-1018). A read therefore asks
 * for local records only. A partition whose records are in its tier says so at once, and gets a remote read, which has
 * its own queue and limit. A fetch waits only briefly for its remote reads, and then leaves them behind. Their records
 * go into whichever fetch is in progress when they arrive, or else are read again.
 */
import { assert } from '../base/assert.ts';
import type { Fault, FaultCode } from '../model/faults.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type TopicId } from '../model/ids.ts';
import { KIB } from '../model/limits.ts';
import type { AbortedRecords } from './calls/fetch.ts';
import type { ReplyOf, RequestOf } from './request.ts';
import type { PartitionInEpoch, TopicIdPartition } from './topic-id-partition.ts';

/** Maximum concurrent reads per session. Each may return a batch of any size, whatever its limit. */
const READS_MAX = 4;
/**
 * A partition whose next batch is known to be small gets a short read. Many of those run at once, so that a consumer at the
 * end of many partitions needs one exchange with each shard, instead of one for every four partitions.
 */
const SHORT_READ_BYTES = 32 * KIB;
const SHORT_READS_MAX = 128;
const REMOTE_READS_MAX = 4;
const NO_BYTES = new Uint8Array(0);
/** These also withhold the partition's records that the fetch has collected. Other faults follow those records. */
const OUTDATING: readonly FaultCode[] = ['FENCED_LEADER_EPOCH', 'NOT_LEADER', 'UNKNOWN_PARTITION'];

/** Per-partition session state. Also the handle that links an effect to its result. */
export class FetchPartition implements TopicIdPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly bytesMax: number;
  readonly leaderEpoch: number | undefined;
  /** Offset of the next read. */
  next: Offset;
  /**
   * `locating`: the partition id is being resolved. `ready`: may have records. `reading`: a read is in flight.
   * `watched`: caught up and waiting for an append. `gone`: removed from the session; late results are dropped.
   */
  state: 'locating' | 'ready' | 'reading' | 'watched' | 'gone' = 'locating';
  id: PartitionId | undefined;
  begin: Offset = id(0);
  end: Offset = id(0);
  stable: Offset = id(0);
  /** True after the first read, when `begin` and `end` become valid. */
  hasOffsets = false;
  /** A read has found a new `end` but no records, and no response has reported it yet. */
  hasNewEnd = false;
  /** Bytes returned in the fetch with the sequence number below. */
  bytesReturned = 0;
  lastFetch = 0;
  /** A read is in flight, even if the partition is `gone`. */
  isReading = false;
  /** Response bytes reserved for the read in flight. */
  reserved = 0;
  /** The next read, or the one in flight, is a short one. */
  isShort = false;
  /** The next read, or the one in flight, is a remote one. */
  isRemote = false;
  /** The partition's records did not fit in the previous response. */
  isDeferred = false;
  /** Why the partition was removed, if that also outdates its records. */
  outdated: Fault | null = null;
  /** Id of the watch registered with the partition. Managed by the caller that runs the effects. */
  watch: number | undefined;
  /** The latest read or watch went to this node's follower. Also managed by the caller. */
  atFollower = false;

  constructor(topicPartition: PartitionInEpoch, next: Offset, bytesMax: number) {
    this.topic = topicPartition.topic;
    this.partition = topicPartition.partition;
    this.leaderEpoch = topicPartition.leaderEpoch;
    this.next = next;
    this.bytesMax = bytesMax;
  }
}

/** A `Hold` pins the memory of records until the response is written or a `release` effect frees it. */
export type FetchEffect<Hold> =
  | { readonly type: 'locate'; readonly of: FetchPartition }
  | {
      readonly type: 'read';
      readonly of: FetchPartition;
      readonly offset: Offset;
      readonly bytesMax: number;
      readonly uncommitted: boolean;
      /** If the records are only in the tier, the caller reports that with `needsRemoteRead`. */
      readonly localOnly: boolean;
    }
  /** The fetch has started its first remote read. The caller reports the end of the wait with `leaveRemoteReads`. */
  | { readonly type: 'timeRemoteReads'; readonly token: number }
  | {
      readonly type: 'watch';
      readonly of: FetchPartition;
      readonly offset: Offset;
      readonly uncommitted: boolean;
      /** Set if the client must also learn when the high watermark passes this offset. */
      readonly end?: Offset;
    }
  | { readonly type: 'unwatch'; readonly of: FetchPartition }
  | { readonly type: 'release'; readonly hold: Hold }
  | {
      readonly type: 'answer';
      readonly token: number;
      readonly parts: ReplyOf<'fetch'>['parts'];
      readonly holds: readonly Hold[];
      /** Size of the records that were collected, including any that are withheld. */
      readonly heldBytes: number;
    };

export interface Records {
  readonly begin: Offset;
  readonly end: Offset;
  readonly stable: Offset;
  readonly aborted?: readonly AbortedRecords[];
  /** Offset after the last returned batch. */
  readonly next: Offset;
  readonly bytes: Uint8Array;
  /** The size before filtering. It counts against the limits, which thus bound the work of a fetch. */
  readonly scannedBytes?: number;
}

type Part = ReplyOf<'fetch'>['parts'][number];

/** The fetch in progress. */
interface Fetch<Hold> {
  readonly token: number;
  readonly bytesMin: number;
  readonly bytesMax: number;
  /** Which partitions without records to include in the response. */
  readonly ends: RequestOf<'fetch'>['ends'];
  readonly strictLimits: boolean;
  /** The maximum wait has elapsed. */
  expired: boolean;
  /** Start no more reads, and respond with the records collected so far. */
  cut: boolean;
  /** Whether the fetch has started a remote read, and whether it still waits for those. */
  remoteReads: 'none' | 'awaited' | 'left';
  /** Number of partitions moved to the front of the queue. They keep their order, for fairness. */
  deferred: number;
  bytes: number;
  heldBytes: number;
  readonly parts: Part[];
  readonly holds: Hold[];
  /** The partitions that have records or offsets in `parts`. */
  readonly reported: FetchPartition[];
}

export class FetchSession<Hold> {
  /** Pending effects, in order. The caller drains the array. */
  readonly effects: FetchEffect<Hold>[] = [];
  readonly #partitions = new Map<string, FetchPartition>();
  /**
   * Round-robin queue; removed partitions are skipped. Not a Set: under this churn V8 rehashes a Set constantly, and
   * each old-generation table keeps its successor alive.
   */
  readonly #ready: FetchPartition[] = [];
  /** The same for remote reads. */
  readonly #readyRemote: FetchPartition[] = [];
  /** The remote reads in flight that the fetch waits for. */
  readonly #awaitedRemote = new Set<FetchPartition>();
  /** Partitions that have more data, but must wait for the next response. */
  readonly #exhausted = new Set<FetchPartition>();
  /** Partitions first read since the previous response, and those with a new end. */
  #seen: FetchPartition[] = [];
  /** Partition errors that occurred between fetches. The next one reports them, unless it moves or drops the partition. */
  readonly #pendingErrors = new Map<string, Part>();
  readonly #recheck: (partition: FetchPartition) => Fault | null;
  #fetch: Fetch<Hold> | null = null;
  /** The next fetch. Queuing it expires the current one. */
  #queued: { readonly token: number; readonly request: RequestOf<'fetch'> } | null = null;
  /** Sequence number of the current fetch. */
  #number = 0;
  #reads = 0;
  #shortReads = 0;
  #remoteReads = 0;
  #reserved = 0;
  #locating = 0;
  /** The isolation level is read_uncommitted. */
  #uncommitted = false;
  /** The client asks for the offsets of partitions without records. */
  #reportsEnds = false;

  /** @param recheck returns the reason if a partition may no longer be read. Records can wait long for `bytesMin`. */
  constructor(recheck: (partition: FetchPartition) => Fault | null) {
    this.#recheck = recheck;
  }

  /** Number of partitions in the session. */
  get size(): number {
    return this.#partitions.size;
  }

  get partitions(): Iterable<FetchPartition> {
    return this.#partitions.values();
  }

  hasOtherTopicThan({ topic }: FetchPartition): boolean {
    for (const entry of this.#partitions.values()) if (entry.topic !== topic) return true;
    return false;
  }

  /** Number of partitions, including those that the queued fetch will add. */
  get wanted(): number {
    return this.#partitions.size + (this.#queued?.request.add.length ?? 0);
  }

  /**
   * Starts a fetch; its response carries `token`. A fetch that is still waiting completes at once with what it has.
   * Returns false if another fetch is already queued.
   */
  fetch(token: number, request: RequestOf<'fetch'>): boolean {
    if (this.#fetch === null) {
      this.#start(token, request);
      return true;
    }
    if (this.#queued !== null) return false;
    this.#queued = { token, request };
    this.expire(this.#fetch.token);
    return true;
  }

  /** Called when the fetch's maximum wait has elapsed. */
  expire(token: number): void {
    if (this.#fetch === null || this.#fetch.token !== token) return;
    this.#fetch.expired = true;
    this.#advance();
  }

  /** Called instead of `records` if the records are only in the tier, and to repeat a remote read. */
  needsRemoteRead(entry: FetchPartition): void {
    this.#finishRead(entry);
    if (entry.state !== 'gone') this.#queueRemote(entry);
    this.#advance();
  }

  #queueRemote(entry: FetchPartition): void {
    entry.state = 'ready';
    entry.isRemote = true;
    if (entry.isDeferred) this.#readyRemote.unshift(entry);
    else this.#readyRemote.push(entry);
  }

  /** Called when the fetch has waited long enough for the remote store. */
  leaveRemoteReads(token: number): void {
    if (this.#fetch === null || this.#fetch.token !== token) return;
    this.#fetch.remoteReads = 'left';
    for (const entry of this.#awaitedRemote) this.#unreserve(entry);
    this.#awaitedRemote.clear();
    this.#advance();
  }

  located(entry: FetchPartition, partition: PartitionId): void {
    if (entry.state !== 'locating') return;
    this.#locating--;
    entry.id = partition;
    entry.state = 'ready';
    this.#ready.push(entry);
    this.#advance();
  }

  /**
   * Called when a watched partition has new records. A fetch that has enough reads no partition again for them, and none
   * at all once it has expired. Otherwise, steady writes to many partitions would delay its response until it was full.
   * @param batchBytes the size of the first new batch, if it is known.
   */
  ready(entry: FetchPartition, batchBytes = Number.POSITIVE_INFINITY): void {
    if (entry.state !== 'watched') return;
    entry.state = 'ready';
    entry.isShort = batchBytes <= SHORT_READ_BYTES;
    const fetch = this.#fetch;
    const hasEnough = fetch !== null && fetch.bytes > 0 && fetch.bytes >= fetch.bytesMin;
    if (hasEnough && (fetch.expired || this.#hasReturned(entry))) this.#exhausted.add(entry);
    else this.#ready.push(entry);
    this.#advance();
  }

  #hasReturned(entry: FetchPartition): boolean {
    return entry.lastFetch === this.#number && entry.bytesReturned > 0;
  }

  /**
   * Handles a completed read. Only the first batch of a response may exceed the size limit, because some clients reject
   * larger responses. Records that do not fit are deferred to the start of the next response.
   * @returns whether the records were added to the response.
   */
  records(entry: FetchPartition, read: Records, hold: Hold | undefined): boolean {
    const { isRemote } = entry;
    this.#finishRead(entry);
    this.#beginTurn(entry);
    const hasNewEnd = this.#reportsEnds && entry.hasOffsets && read.bytes.length === 0 && read.end !== entry.end;
    if (!entry.hasOffsets || (hasNewEnd && !entry.hasNewEnd)) this.#seen.push(entry);
    entry.hasNewEnd ||= hasNewEnd;
    entry.begin = read.begin;
    entry.end = read.end;
    entry.stable = read.stable;
    entry.hasOffsets = true;
    const fetch = entry.state === 'gone' ? null : this.#fetch;
    const isLate = fetch !== null && fetch.bytes > 0 && !fits(fetch, entry, read.bytes.length);
    const isGiven = fetch !== null && !isLate && read.bytes.length > 0;
    if (isGiven) this.#addRecords(fetch, entry, read, hold);
    else if (hold !== undefined) this.effects.push({ type: 'release', hold });
    if (isLate && fetch.strictLimits && entry.bytesReturned > 0) {
      // The partition has had its turn. Others may still fill the response.
      entry.state = 'ready';
      this.#exhausted.add(entry);
    } else if (isLate) this.#defer(fetch, entry, isRemote);
    else if (entry.state !== 'gone' && fetch === null) this.#queueRemote(entry);
    else if (entry.state !== 'gone') this.#advancePast(entry, read);
    this.#advance();
    return isGiven;
  }

  #addRecords(fetch: Fetch<Hold>, entry: FetchPartition, read: Records, hold: Hold | undefined): void {
    const { begin, end, stable, aborted, next, bytes } = read;
    assert(next > entry.next, 'a non-empty read must advance the offset');
    const part = { topic: entry.topic, partition: entry.partition, begin, end, stable, bytes };
    fetch.parts.push(aborted === undefined ? part : { ...part, aborted });
    if (hold !== undefined) fetch.holds.push(hold);
    if (entry.bytesReturned === 0) fetch.reported.push(entry);
    fetch.heldBytes += bytes.length;
    fetch.bytes += read.scannedBytes ?? bytes.length;
    entry.bytesReturned += read.scannedBytes ?? bytes.length;
  }

  #defer(fetch: Fetch<Hold>, entry: FetchPartition, isRemote: boolean): void {
    fetch.cut = true;
    entry.isDeferred = true;
    entry.state = 'ready';
    if (isRemote) this.#queueRemote(entry);
    else this.#ready.splice(fetch.deferred++, 0, entry);
  }

  /**
   * Called when a read must wait for the client to drain earlier responses. If the fetch already has records, it
   * completes and the read is deferred. Otherwise returns false, and the caller keeps the read waiting.
   */
  deferRead(entry: FetchPartition): boolean {
    const fetch = entry.state === 'gone' ? null : this.#fetch;
    if (entry.state !== 'gone' && !fetch?.bytes) return false;
    const { isRemote } = entry;
    this.#finishRead(entry);
    if (fetch !== null) this.#defer(fetch, entry, isRemote);
    this.#advance();
    return true;
  }

  /** Removes the partition from the session and reports the error to the client. */
  failed(entry: FetchPartition, cause: Fault): void {
    if (entry.isReading) this.#finishRead(entry);
    if (entry.state !== 'gone') {
      if (OUTDATING.includes(cause.code)) entry.outdated = cause;
      if (this.#fetch === null) this.#pendingErrors.set(keyOf(entry), failedPart(entry, cause));
      else this.#fetch.parts.push(failedPart(entry, cause));
      this.#remove(entry);
    }
    this.#advance();
  }

  /** Fails the idle partitions that may no longer be read. No record might ever come to reveal it. */
  recheckWatched(): void {
    for (const entry of this.#partitions.values()) {
      const cause = entry.state === 'watched' ? this.#recheck(entry) : null;
      if (cause !== null) this.failed(entry, cause);
    }
  }

  /** Ends the watches that may never fire, so that the next fetch reads their partitions again. */
  rereadWatched(isStale: (partition: FetchPartition) => boolean): void {
    for (const entry of this.#partitions.values()) {
      if (entry.state !== 'watched' || !isStale(entry)) continue;
      this.effects.push({ type: 'unwatch', of: entry });
      entry.state = 'ready';
      this.#ready.push(entry);
    }
  }

  /** Completes pending fetches and removes all partitions. */
  close(): void {
    for (const entry of this.#partitions.values()) this.#leave(entry);
    this.#partitions.clear();
    this.#pendingErrors.clear();
    const queued = this.#queued;
    this.#queued = null;
    if (this.#fetch !== null) this.#respond(this.#fetch);
    if (queued !== null) this.effects.push({ type: 'answer', token: queued.token, parts: [], holds: [], heldBytes: 0 });
  }

  #start(token: number, request: RequestOf<'fetch'>): void {
    for (const topicPartition of request.drop) this.#drop(keyOf(topicPartition));
    this.#setIsolation(request.uncommitted ?? false);
    for (const added of request.add) this.#add(added);
    if (this.#exhausted.size > 0) {
      for (const entry of this.#exhausted) (entry.isRemote ? this.#readyRemote : this.#ready).push(entry);
      this.#exhausted.clear();
    }
    this.#number++;
    const { bytesMin, bytesMax, waitMs, ends, strictLimits = false } = request;
    this.#reportsEnds = ends !== undefined;
    const parts = [...this.#pendingErrors.values()];
    if (parts.length > 0) this.#pendingErrors.clear();
    this.#fetch = {
      token,
      bytesMin,
      bytesMax,
      ends,
      strictLimits,
      expired: waitMs === 0,
      cut: false,
      remoteReads: 'none',
      deferred: 0,
      bytes: 0,
      heldBytes: 0,
      parts,
      holds: [],
      reported: [],
    };
    this.#advance();
  }

  /** On a change of isolation level, watched partitions are read again, because the visible end offset differs. */
  #setIsolation(uncommitted: boolean): void {
    if (uncommitted === this.#uncommitted) return;
    this.#uncommitted = uncommitted;
    this.rereadWatched(() => true);
  }

  #drop(key: string): void {
    const old = this.#partitions.get(key);
    if (old !== undefined) this.#remove(old);
    this.#pendingErrors.delete(key);
  }

  #add(added: RequestOf<'fetch'>['add'][number]): void {
    const key = keyOf(added);
    this.#drop(key);
    const entry = new FetchPartition(added, added.offset, added.bytesMax);
    this.#partitions.set(key, entry);
    this.#locating++;
    this.effects.push({ type: 'locate', of: entry });
  }

  /** Starts reads while the response has space, and responds once it has enough data or cannot wait longer. */
  #advance(): void {
    const fetch = this.#fetch;
    if (fetch === null) return;
    // The queues take turns in going first, so that neither can fill every response.
    const isRemoteFirst = this.#number % 2 === 0;
    if (isRemoteFirst) this.#startReads(fetch, this.#readyRemote);
    this.#startReads(fetch, this.#ready);
    if (!isRemoteFirst) this.#startReads(fetch, this.#readyRemote);
    if (this.#reads + this.#shortReads + this.#awaitedRemote.size > 0 || this.#locating > 0) return;
    const full = fetch.bytes >= Math.min(fetch.bytesMin, fetch.bytesMax) || this.#exhausted.size > 0;
    if (full || fetch.cut || fetch.expired || fetch.parts.some((part) => part.fault !== undefined))
      this.#respond(fetch);
  }

  #startReads(fetch: Fetch<Hold>, queue: FetchPartition[]): void {
    for (let entry = queue[0]; entry !== undefined; entry = queue[0]) {
      const space = fetch.bytesMax - fetch.bytes - this.#reserved;
      if (fetch.cut || this.#isBusyFor(entry) || space <= 0 || isResponseFull(fetch, entry.bytesMax)) break;
      queue.shift();
      if (entry.state === 'gone') continue;
      this.#beginTurn(entry);
      if (isPartitionFull(entry, fetch)) this.#exhausted.add(entry);
      else this.#read(fetch, entry, Math.min(entry.bytesMax - entry.bytesReturned, space), space);
    }
  }

  #isBusyFor({ isRemote, isShort }: FetchPartition): boolean {
    if (isRemote) return this.#remoteReads === REMOTE_READS_MAX;
    return isShort ? this.#shortReads === SHORT_READS_MAX : this.#reads === READS_MAX;
  }

  /** Resets the count of returned bytes, if it is that of an earlier fetch. */
  #beginTurn(entry: FetchPartition): void {
    if (entry.lastFetch === this.#number) return;
    entry.lastFetch = this.#number;
    entry.bytesReturned = 0;
  }

  /** A deferred partition reserves all remaining space, so that no other partition can displace it again. */
  #read(fetch: Fetch<Hold>, entry: FetchPartition, allowed: number, space: number): void {
    const bytesMax = entry.isShort ? Math.min(allowed, SHORT_READ_BYTES) : allowed;
    entry.state = 'reading';
    entry.isReading = true;
    entry.reserved = entry.isDeferred ? space : bytesMax;
    entry.isDeferred = false;
    this.#reserved += entry.reserved;
    if (entry.isRemote) this.#startRemoteRead(fetch, entry);
    else if (entry.isShort) this.#shortReads++;
    else this.#reads++;
    // Native clients also open a session for a single read, and expect its records or its error.
    const isSingleRead = this.#number === 1 && this.#partitions.size === 1 && !fetch.strictLimits;
    const localOnly = !entry.isRemote && !isSingleRead;
    const uncommitted = this.#uncommitted;
    this.effects.push({ type: 'read', of: entry, offset: entry.next, bytesMax, uncommitted, localOnly });
  }

  #startRemoteRead(fetch: Fetch<Hold>, entry: FetchPartition): void {
    this.#remoteReads++;
    if (fetch.remoteReads === 'none') {
      fetch.remoteReads = 'awaited';
      this.effects.push({ type: 'timeRemoteReads', token: fetch.token });
    }
    if (fetch.remoteReads === 'awaited') this.#awaitedRemote.add(entry);
    else this.#unreserve(entry);
  }

  #finishRead(entry: FetchPartition): void {
    assert(entry.isReading, 'a read completed twice');
    if (entry.isRemote) {
      this.#remoteReads--;
      this.#awaitedRemote.delete(entry);
    } else if (entry.isShort) this.#shortReads--;
    else this.#reads--;
    entry.isReading = false;
    entry.isRemote = false;
    entry.isShort = false;
    this.#unreserve(entry);
  }

  #unreserve(entry: FetchPartition): void {
    this.#reserved -= entry.reserved;
    entry.reserved = 0;
  }

  #advancePast(entry: FetchPartition, { end, stable, next, bytes }: Records): void {
    entry.next = next;
    if (bytes.length > 0 && next < (this.#uncommitted ? end : stable)) {
      entry.state = 'ready';
      this.#ready.push(entry);
    } else {
      entry.state = 'watched';
      const watch = { type: 'watch', of: entry, offset: next, uncommitted: this.#uncommitted } as const;
      this.effects.push(this.#reportsEnds && !this.#uncommitted ? { ...watch, end } : watch);
    }
  }

  #respond(fetch: Fetch<Hold>): void {
    this.#fetch = null;
    const { token, holds, heldBytes } = fetch;
    if (fetch.ends !== undefined)
      this.#reportOffsets(fetch, fetch.ends === 'all' ? this.#partitions.values() : this.#seen);
    // A new end that came after the partition's records in this response waits for the next one.
    if (this.#seen.length > 0) this.#seen = this.#seen.filter((entry) => entry.hasNewEnd && entry.state !== 'gone');
    const parts = this.#validParts(fetch);
    this.effects.push({ type: 'answer', token, parts, holds, heldBytes });
    const queued = this.#queued;
    this.#queued = null;
    if (queued !== null) this.#start(queued.token, queued.request);
  }

  /** Replaces the parts of each partition that may no longer be read with the reason. */
  #validParts({ parts, reported }: Fetch<Hold>): Part[] {
    let refused: Map<string, Part> | undefined;
    for (const entry of reported) {
      const cause = this.#recheck(entry) ?? entry.outdated;
      if (cause === null) continue;
      refused ??= new Map();
      refused.set(keyOf(entry), failedPart(entry, cause));
      this.#remove(entry);
    }
    return refused === undefined ? parts : [...parts.filter((part) => !refused.has(keyOf(part))), ...refused.values()];
  }

  #reportOffsets({ parts, reported }: Fetch<Hold>, some: Iterable<FetchPartition>): void {
    for (const entry of some) {
      const { topic, partition, begin, end, stable } = entry;
      if (!entry.hasOffsets || this.#hasReturned(entry) || entry.state === 'gone') continue;
      parts.push({ topic, partition, begin, end, stable, bytes: NO_BYTES });
      reported.push(entry);
      entry.hasNewEnd = false;
    }
  }

  #remove(entry: FetchPartition): void {
    this.#leave(entry);
    this.#partitions.delete(keyOf(entry));
  }

  #leave(entry: FetchPartition): void {
    if (entry.state === 'watched') this.effects.push({ type: 'unwatch', of: entry });
    if (entry.state === 'locating') this.#locating--;
    this.#exhausted.delete(entry);
    entry.state = 'gone';
  }
}

/**
 * Batches are returned whole, so another read would often overshoot the limit and be wasted. Half of the partition's
 * limit therefore counts as enough, unless the fetch is still below its minimum size.
 */
function isPartitionFull(
  { bytesReturned: given, bytesMax }: FetchPartition,
  fetch: Pick<Fetch<unknown>, 'bytes' | 'bytesMin'>,
): boolean {
  return given >= bytesMax || (2 * given > bytesMax && fetch.bytes >= fetch.bytesMin);
}

/**
 * True if the response is over half full and the next partition's records might not fit, which would waste the read.
 */
const isResponseFull = ({ bytes, bytesMin, bytesMax }: Fetch<unknown>, more: number): boolean =>
  bytes + more > bytesMax && 2 * bytes > bytesMax && bytes >= bytesMin;

function fits(fetch: Fetch<unknown>, partition: FetchPartition, bytes: number): boolean {
  if (fetch.strictLimits && partition.bytesReturned + bytes > partition.bytesMax) return false;
  return fetch.bytes + bytes <= fetch.bytesMax;
}

function failedPart({ topic, partition, begin, end, stable }: FetchPartition, fault: Fault): Part {
  return { topic, partition, fault, begin, end, stable, bytes: NO_BYTES };
}

function keyOf(topicPartition: TopicIdPartition): string {
  return `${topicPartition.topic}/${topicPartition.partition}`;
}
