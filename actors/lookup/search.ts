/** Serves one `findMessages` request. The index only selects the records to read; what it does not cover is scanned. */

import { partitionPoint } from '../../src/base/collections.ts';
import { ANY_KEY } from '../../src/core/log/search/key-entries.ts';
import { MATCHED_BYTES_MAX, type Match } from '../../src/core/log/search/search-batches.ts';
import { id, type Offset, type Timestamp } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { hashKey } from '../../src/records/key-hash.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Task } from '../messaging/task.ts';
import type { LogBounds } from '../partition/contract.ts';
import { withUnindexed } from './hits.ts';
import type { CachedIndex } from './index-cache.ts';
import { TAIL_BYTES_MIN } from './indexing.ts';
import type { Read } from './local-replica.ts';
import { type HitSearch, probe } from './probe.ts';

/** A request returns its position after this many reads of the log. */
const READS_MAX = 32;
/** A scan begins with a read of this size, because a page of messages often needs no more. Its later reads grow. */
const FIRST_SCAN_BYTES = 32 * KIB;
const SCAN_GROWTH = 4;
/** Where this many hits lie within that many offsets, a scan is cheaper than a read for each. */
const [DENSE_HITS, DENSE_OFFSETS] = [4, 256];

const encoder = new TextEncoder();

export class PartitionSearch {
  readonly #search: HitSearch;
  readonly #ask: RequestOf<'findMessages'>;
  readonly #matches: Match[] = [];
  #bytes = 0;
  #reads = 0;
  #scanBytes = FIRST_SCAN_BYTES;
  /** Every match below this offset has been collected. */
  #position = 0;

  constructor(search: HitSearch, ask: RequestOf<'findMessages'>) {
    this.#search = search;
    this.#ask = ask;
  }

  *run(): Task<ReplyOf<'findMessages'>> {
    const { call, topic, partition, offset, since, messageId, key } = this.#ask;
    const { replica } = this.#search;
    const bounds = yield* replica.bounds();
    const { begin, stable: end } = bounds;
    this.#position = Math.max(begin, offset ?? 0);
    if (since && this.#position === begin) this.#position = yield* replica.offsetAt(id<Timestamp>(since));
    const term = messageId ?? key;
    if (term !== undefined && this.#position < end) yield* this.#followIndex(bounds, hashKey(encoder.encode(term)));
    while (this.#position < end && !this.#isFull) {
      const read = yield* this.#readNext();
      if (read !== null) yield* this.#examine(read);
    }
    const messages = this.#matches.map((match) => ({ topic, partition, ...match }));
    return { call, messages, ...(this.#position < end && { next: id<Offset>(this.#position) }) };
  }

  get #isFull(): boolean {
    return this.#matches.length >= this.#ask.countMax || this.#bytes >= MATCHED_BYTES_MAX || this.#reads >= READS_MAX;
  }

  *#followIndex(bounds: LogBounds, hash: number): Task<void> {
    const { replica, cache, indexed, onGap } = this.#search;
    const index = yield* cache.open(replica, bounds, indexed, this.#position);
    for (const cached of index.runs) {
      if (cached.run.next <= this.#position) continue;
      const [unindexed, exact = []] = (yield* probe(this.#search, index, cached, [ANY_KEY, hash])) ?? [];
      if (unindexed === undefined) return void onGap(bounds.begin);
      yield* this.#followHits(exact, unindexed, cached.run.next);
      if (this.#isFull) return;
    }
    const { readBytes } = replica;
    yield* this.#followTail(index, hash, bounds.stable);
    const isScanned = this.#position < bounds.stable && !this.#isFull;
    if (indexed && (isScanned || replica.readBytes - readBytes >= TAIL_BYTES_MIN)) onGap(bounds.begin);
  }

  /** Hashes the records that the tail lacks, for as long as it has room for them. */
  *#followTail(index: CachedIndex, hash: number, end: number): Task<void> {
    const { replica, cache } = this.#search;
    const { tail } = index;
    for (;;) {
      // Another search may extend the tail meanwhile.
      while (tail.next > this.#position && !this.#isFull)
        yield* this.#followHits(tail.offsetsOf(hash, this.#position), tail.offsetsOf(ANY_KEY), tail.next);
      const from = this.#position;
      const read = from === tail.next && from < end && !this.#isFull ? yield* this.#readNext() : null;
      if (read === null) return;
      cache.extendTail(index, from, yield* replica.keyEntries(read));
      if (tail.next === from) return;
    }
  }

  /** Examines the hits of a range of the log that ends at `next`. */
  *#followHits(exact: number[], unindexed: readonly number[], next: number): Task<void> {
    const hits = withUnindexed(exact, unindexed);
    const firstFrom = (offset: number): number => partitionPoint(hits.length, (at) => (hits[at] as number) < offset);
    while (!this.#isFull) {
      const hit = hits[firstFrom(this.#position)];
      if (hit === undefined) break;
      const isDense = (hits[firstFrom(hit) + DENSE_HITS] ?? Number.POSITIVE_INFINITY) < hit + DENSE_OFFSETS;
      const read = yield* this.#read(hit, isDense ? this.#nextScanBytes() : 1);
      if (read === null) return;
      const lastHit = hits[firstFrom(read.next) - 1] as number;
      if (unindexed.length === 0) this.#position = hit;
      yield* this.#examine(read, unindexed.length === 0 ? lastHit + 1 : undefined);
    }
    if (!this.#isFull) this.#position = Math.max(this.#position, next);
  }

  #nextScanBytes(): number {
    const bytes = this.#scanBytes;
    this.#scanBytes = Math.min(MIB, SCAN_GROWTH * bytes);
    return bytes;
  }

  #readNext(): Task<Read | null> {
    return this.#read(this.#position, this.#nextScanBytes());
  }

  *#read(offset: number, bytesMax: number): Task<Read | null> {
    const read = yield* this.#search.replica.read(offset, bytesMax);
    // Retention has overtaken the search. The next request starts at the new log start offset.
    this.#reads += read === null ? READS_MAX : 1;
    return read;
  }

  /** Searches a read from the present position on, and releases it. */
  *#examine(read: Read, to?: number): Task<void> {
    const { bytes, aborted = [] } = read;
    const countMax = this.#ask.countMax - this.#matches.length;
    try {
      const input = { bytes, aborted, query: this.#ask, from: this.#position, to, countMax };
      const found = yield* this.#search.replica.findRecords(input);
      this.#matches.push(...found.matches);
      this.#bytes += found.bytes;
      this.#position = found.next;
    } finally {
      read.arenaRef?.release();
    }
  }
}
