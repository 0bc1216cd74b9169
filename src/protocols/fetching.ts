/**
 * State machine of an incremental fetch session. It tracks a consumer's position in each partition and builds the
 * responses. Partitions with data are read round-robin; an idle partition costs one watch and no work per fetch. I/O is
 * requested through effects, and records are never copied.
 */
import { assert } from '../model/assert.ts';
import type { Fault } from '../model/faults.ts';
import { id, type Offset, type PartitionId, type PartitionIndex, type TopicId } from '../model/ids.ts';
import type { AbortedRecords, FetchReply, FetchRequest } from './request.ts';
import type { TopicIdPartition } from './topic-id-partition.ts';

/** Maximum concurrent reads per session. */
const READS_MAX = 4;
const NO_BYTES = new Uint8Array(0);

/** Per-partition session state. Also the handle that links an effect to its result. */
export class FetchPartition implements TopicIdPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly bytesMax: number;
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
  looked = false;
  /** Bytes returned in the fetch with the sequence number below. */
  given = 0;
  givenIn = 0;
  /** Response bytes reserved for the read in flight. */
  reserved = 0;
  /** The partition's records did not fit in the previous response. */
  isLate = false;
  /** Id of the watch registered with the partition. Managed by the caller that runs the effects. */
  watch: number | undefined;

  constructor(place: TopicIdPartition, next: Offset, bytesMax: number) {
    this.topic = place.topic;
    this.partition = place.partition;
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
    }
  | { readonly type: 'watch'; readonly of: FetchPartition; readonly offset: Offset; readonly uncommitted: boolean }
  | { readonly type: 'unwatch'; readonly of: FetchPartition }
  | { readonly type: 'release'; readonly hold: Hold }
  | {
      readonly type: 'answer';
      readonly token: number;
      readonly parts: FetchReply['parts'];
      readonly holds: readonly Hold[];
    };

export interface Records {
  readonly begin: Offset;
  readonly end: Offset;
  readonly stable: Offset;
  readonly aborted?: readonly AbortedRecords[];
  /** Offset after the last returned batch. */
  readonly next: Offset;
  readonly bytes: Uint8Array;
}

type Part = FetchReply['parts'][number];

/** The fetch in progress. */
interface Fetch<Hold> {
  readonly token: number;
  readonly bytesMin: number;
  readonly bytesMax: number;
  /** Which partitions without records to include in the response. */
  readonly ends: FetchRequest['ends'];
  readonly strictLimits: boolean;
  /** The maximum wait has elapsed. */
  expired: boolean;
  /** Start no more reads, and respond with the records collected so far. */
  cut: boolean;
  bytes: number;
  readonly parts: Part[];
  readonly holds: Hold[];
}

export class FetchSession<Hold> {
  /** Pending effects, in order. The caller drains the array. */
  readonly effects: FetchEffect<Hold>[] = [];
  readonly #followed = new Map<string, FetchPartition>();
  /**
   * Round-robin queue; removed partitions are skipped. Not a Set: under this churn V8 rehashes a Set constantly, and
   * each old-generation table keeps its successor alive.
   */
  readonly #ready: FetchPartition[] = [];
  /** Partitions that have more data but reached their byte limit for this response. */
  readonly #spent = new Set<FetchPartition>();
  /** Partitions first read since the previous response. */
  readonly #seen: FetchPartition[] = [];
  /** Partition errors that occurred between fetches, to report in the next response. */
  #untold: Part[] = [];
  #fetch: Fetch<Hold> | null = null;
  /** The next fetch. Queuing it expires the current one. */
  #queued: { readonly token: number; readonly request: FetchRequest } | null = null;
  /** Sequence number of the current fetch. */
  #number = 0;
  #reads = 0;
  #reserved = 0;
  #locating = 0;
  /** The isolation level is read_uncommitted. */
  #uncommitted = false;

  /** Number of partitions in the session. */
  get size(): number {
    return this.#followed.size;
  }

  /** Number of partitions, including those that the queued fetch will add. */
  get wanted(): number {
    return this.#followed.size + (this.#queued?.request.add.length ?? 0);
  }

  /**
   * Starts a fetch; its response carries `token`. A fetch that is still waiting completes at once with what it has.
   * Returns false if another fetch is already queued.
   */
  fetch(token: number, request: FetchRequest): boolean {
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
    this.#go();
  }

  located(of: FetchPartition, partition: PartitionId): void {
    if (of.state !== 'locating') return;
    this.#locating--;
    of.id = partition;
    of.state = 'ready';
    this.#ready.push(of);
    this.#go();
  }

  /** Called when a watched partition has new records. */
  ready(of: FetchPartition): void {
    if (of.state !== 'watched') return;
    of.state = 'ready';
    this.#ready.push(of);
    this.#go();
  }

  /**
   * Handles a completed read. Only the first batch of a response may exceed the size limit, because some clients reject
   * larger responses. Records that do not fit are deferred to the start of the next response.
   * @returns whether the records were added to the response.
   */
  records(of: FetchPartition, read: Records, hold: Hold | undefined): boolean {
    this.#readEnds(of);
    of.begin = read.begin;
    of.end = read.end;
    of.stable = read.stable;
    if (!of.looked) this.#seen.push(of);
    of.looked = true;
    const fetch = of.state === 'gone' ? null : this.#fetch;
    const isLate = fetch !== null && fetch.bytes > 0 && !fits(fetch, of, read.bytes.length);
    const isGiven = fetch !== null && !isLate && read.bytes.length > 0;
    if (isGiven) this.#give(fetch, of, read, hold);
    else if (hold !== undefined) this.effects.push({ type: 'release', hold });
    if (isLate && fetch.strictLimits && of.given > 0) {
      // The partition has had its turn. Others may still fill the response.
      of.state = 'ready';
      this.#spent.add(of);
    } else if (isLate) this.#putOff(fetch, of);
    else if (of.state !== 'gone') this.#goOnBehind(of, read);
    this.#go();
    return isGiven;
  }

  #give(fetch: Fetch<Hold>, of: FetchPartition, read: Records, hold: Hold | undefined): void {
    const { begin, end, stable, aborted, next, bytes } = read;
    assert(next > of.next, 'a non-empty read must advance the offset');
    const part = { topic: of.topic, partition: of.partition, begin, end, stable, bytes };
    fetch.parts.push(aborted === undefined ? part : { ...part, aborted });
    if (hold !== undefined) fetch.holds.push(hold);
    fetch.bytes += bytes.length;
    of.given += bytes.length;
  }

  #putOff(fetch: Fetch<Hold>, of: FetchPartition): void {
    fetch.cut = true;
    of.isLate = true;
    of.state = 'ready';
    this.#ready.unshift(of);
  }

  /**
   * Called when a read must wait for the client to drain earlier responses. If the fetch already has records, it
   * completes and the read is deferred. Otherwise returns false, and the caller keeps the read waiting.
   */
  crowded(of: FetchPartition): boolean {
    if (of.state !== 'gone') {
      if (this.#fetch === null || this.#fetch.bytes === 0) return false;
      this.#putOff(this.#fetch, of);
    }
    this.#readEnds(of);
    this.#go();
    return true;
  }

  /** Removes the partition from the session and reports the error to the client. */
  failed(of: FetchPartition, why: Fault): void {
    if (of.state === 'reading' || of.reserved > 0) this.#readEnds(of);
    if (of.state !== 'gone') {
      const part = {
        topic: of.topic,
        partition: of.partition,
        fault: why,
        begin: of.begin,
        end: of.end,
        stable: of.stable,
        bytes: NO_BYTES,
      };
      if (this.#fetch === null) this.#untold.push(part);
      else this.#fetch.parts.push(part);
      this.#remove(of);
    }
    this.#go();
  }

  /** Completes pending fetches and removes all partitions. */
  close(): void {
    for (const of of this.#followed.values()) this.#leave(of);
    this.#followed.clear();
    this.#untold = [];
    const queued = this.#queued;
    this.#queued = null;
    if (this.#fetch !== null) this.#answer(this.#fetch);
    if (queued !== null) this.effects.push({ type: 'answer', token: queued.token, parts: [], holds: [] });
  }

  #start(token: number, request: FetchRequest): void {
    for (const place of request.drop) {
      const old = this.#followed.get(keyOf(place));
      if (old !== undefined) this.#remove(old);
    }
    this.#see(request.uncommitted ?? false);
    for (const added of request.add) this.#follow(added);
    if (this.#spent.size > 0) {
      for (const of of this.#spent) this.#ready.push(of);
      this.#spent.clear();
    }
    this.#number++;
    const { bytesMin, bytesMax, waitMs, ends, strictLimits = false } = request;
    const parts = this.#untold;
    this.#untold = [];
    this.#fetch = {
      token,
      bytesMin,
      bytesMax,
      ends,
      strictLimits,
      expired: waitMs === 0,
      cut: false,
      bytes: 0,
      parts,
      holds: [],
    };
    this.#go();
  }

  /** On a change of isolation level, watched partitions are read again, because the visible end offset differs. */
  #see(uncommitted: boolean): void {
    if (uncommitted === this.#uncommitted) return;
    this.#uncommitted = uncommitted;
    for (const of of this.#followed.values()) {
      if (of.state !== 'watched') continue;
      this.effects.push({ type: 'unwatch', of });
      of.state = 'ready';
      this.#ready.push(of);
    }
  }

  #follow(added: FetchRequest['add'][number]): void {
    const key = keyOf(added);
    const old = this.#followed.get(key);
    if (old !== undefined) this.#remove(old);
    const of = new FetchPartition(added, added.offset, added.bytesMax);
    this.#followed.set(key, of);
    this.#locating++;
    this.effects.push({ type: 'locate', of });
  }

  /** Starts reads while the response has space, and responds once it has enough data or cannot wait longer. */
  #go(): void {
    const fetch = this.#fetch;
    if (fetch === null) return;
    for (let of = this.#ready[0]; of !== undefined; of = this.#ready[0]) {
      const room = fetch.bytesMax - fetch.bytes - this.#reserved;
      if (fetch.cut || this.#reads === READS_MAX || room <= 0 || hasEnough(fetch, of.bytesMax)) break;
      this.#ready.shift();
      if (of.state === 'gone') continue;
      if (of.givenIn !== this.#number) {
        of.givenIn = this.#number;
        of.given = 0;
      }
      if (hasGivenEnough(of, fetch)) this.#spent.add(of);
      else this.#read(of, Math.min(of.bytesMax - of.given, room), room);
    }
    if (this.#reads > 0 || this.#locating > 0) return;
    const full = fetch.bytes >= Math.min(fetch.bytesMin, fetch.bytesMax) || this.#spent.size > 0;
    if (full || fetch.cut || fetch.expired || fetch.parts.some((part) => part.fault !== undefined)) this.#answer(fetch);
  }

  /** A deferred partition reserves all remaining space, so that no other partition can displace it again. */
  #read(of: FetchPartition, bytesMax: number, room: number): void {
    of.state = 'reading';
    of.reserved = of.isLate ? room : bytesMax;
    of.isLate = false;
    this.#reads++;
    this.#reserved += of.reserved;
    this.effects.push({ type: 'read', of, offset: of.next, bytesMax, uncommitted: this.#uncommitted });
  }

  #readEnds(of: FetchPartition): void {
    this.#reads--;
    this.#reserved -= of.reserved;
    of.reserved = 0;
    assert(this.#reads >= 0 && this.#reserved >= 0, 'a read completed twice');
  }

  #goOnBehind(of: FetchPartition, { end, stable, next, bytes }: Records): void {
    of.next = next;
    if (bytes.length > 0 && next < (this.#uncommitted ? end : stable)) {
      of.state = 'ready';
      this.#ready.push(of);
    } else {
      of.state = 'watched';
      this.effects.push({ type: 'watch', of, offset: next, uncommitted: this.#uncommitted });
    }
  }

  #answer(fetch: Fetch<Hold>): void {
    this.#fetch = null;
    const { token, parts, holds } = fetch;
    if (fetch.ends !== undefined) this.#tellEnds(parts, fetch.ends === 'all' ? this.#followed.values() : this.#seen);
    this.#seen.length = 0;
    this.effects.push({ type: 'answer', token, parts, holds });
    const queued = this.#queued;
    this.#queued = null;
    if (queued !== null) this.#start(queued.token, queued.request);
  }

  #tellEnds(parts: Part[], some: Iterable<FetchPartition>): void {
    for (const of of some) {
      const { topic, partition, begin, end, stable } = of;
      const gave = of.givenIn === this.#number && of.given > 0;
      if (of.looked && !gave && of.state !== 'gone')
        parts.push({ topic, partition, begin, end, stable, bytes: NO_BYTES });
    }
  }

  #remove(of: FetchPartition): void {
    this.#leave(of);
    this.#followed.delete(keyOf(of));
  }

  #leave(of: FetchPartition): void {
    if (of.state === 'watched') this.effects.push({ type: 'unwatch', of });
    if (of.state === 'locating') this.#locating--;
    this.#spent.delete(of);
    of.state = 'gone';
  }
}

/**
 * Batches are returned whole, so another read would often overshoot the limit and be wasted. Half of the partition's
 * limit therefore counts as enough, unless the fetch is still below its minimum size.
 */
function hasGivenEnough(
  { given, bytesMax }: FetchPartition,
  fetch: Pick<Fetch<unknown>, 'bytes' | 'bytesMin'>,
): boolean {
  return given >= bytesMax || (2 * given > bytesMax && fetch.bytes >= fetch.bytesMin);
}

/**
 * True if the response is over half full and the next partition's records might not fit, which would waste the read.
 */
const hasEnough = ({ bytes, bytesMin, bytesMax }: Fetch<unknown>, more: number): boolean =>
  bytes + more > bytesMax && 2 * bytes > bytesMax && bytes >= bytesMin;

function fits(fetch: Fetch<unknown>, partition: FetchPartition, bytes: number): boolean {
  if (fetch.strictLimits && partition.given + bytes > partition.bytesMax) return false;
  return fetch.bytes + bytes <= fetch.bytesMax;
}

function keyOf(place: TopicIdPartition): string {
  return `${place.topic}/${place.partition}`;
}
