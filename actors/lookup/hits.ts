/** Finds the offsets at which a replica may have given hashes: in its key index, and by hashing what that does not cover. */

import { ANY_KEY } from '../../src/core/log/search/key-entries.ts';
import { forEachEntry } from '../../src/core/log/search/key-run.ts';
import { fault } from '../../src/model/faults.ts';
import { MIB } from '../../src/model/limits.ts';
import type { Task } from '../messaging/task.ts';
import type { LogBounds } from '../partition/contract.ts';
import type { CachedIndex } from './index-cache.ts';
import { TAIL_BYTES_MIN } from './indexing.ts';
import { type LocalReplica, LookupFailure } from './local-replica.ts';
import { type HitSearch, probe } from './probe.ts';

export interface Hits {
  readonly hash: number;
  /** Ascending. */
  hits: number[];
}

/** Fills in the hits below `end`. Returns false if some stand for whole batches, which have too many keys for the index. */
export function* findHits(search: HitSearch, wanted: readonly Hits[], bounds: LogBounds, end: number): Task<boolean> {
  const { begin } = bounds;
  if (begin >= end) return true;
  const index = yield* search.cache.open(search.replica, bounds, search.indexed);
  const unindexed: Hits = { hash: ANY_KEY, hits: [] };
  const all = [unindexed, ...wanted];
  const indexedTo = Math.max(begin, yield* probeIndex(search, index, all));
  if ((yield* hashTail(search, index, all, indexedTo, end)) >= TAIL_BYTES_MIN && search.indexed) search.onGap(begin);
  for (const one of wanted) {
    one.hits = withUnindexed(one.hits, unindexed.hits);
    while ((one.hits.at(-1) ?? -1) >= end) one.hits.pop();
  }
  return unindexed.hits.length === 0;
}

export const withUnindexed = (exact: number[], unindexed: readonly number[]): number[] =>
  unindexed.length === 0 ? exact : exact.concat(unindexed).sort((a, b) => a - b);

/** Returns the offset up to which the index has been searched. */
function* probeIndex(search: HitSearch, index: CachedIndex, wanted: readonly Hits[]): Task<number> {
  const hashes = wanted.map(({ hash }) => hash);
  let position = index.first;
  for (const cached of index.runs) {
    const found = yield* probe(search, index, cached, hashes);
    if (found === null) return position;
    for (const [at, one] of wanted.entries()) addHits(one, found[at] as number[]);
    position = cached.run.next;
  }
  for (const one of wanted) addHits(one, index.tail.offsetsOf(one.hash));
  return index.tail.next;
}

/** Returns the bytes read. A hit behind an open transaction cannot be read yet, and must not count as absent. */
function* hashTail(
  { replica, cache }: HitSearch,
  index: CachedIndex,
  wanted: readonly Hits[],
  from: number,
  end: number,
): Task<number> {
  if (from >= end) return 0;
  const byHash = new Map(wanted.map(({ hash }) => [hash, [] as number[]]));
  let bytes = 0;
  for (let position = from; position < end; ) {
    const stable = yield* replica.read(position, MIB);
    const read = stable ?? (yield* replica.read(position, MIB, true));
    if (read === null) position = yield* beginAfter(replica, position);
    else {
      bytes += read.bytes.length;
      const entries = yield* replica.keyEntries(read);
      if (stable !== null) cache.extendTail(index, position, entries);
      forEachEntry(entries.packed, (hash, offset) => {
        if (stable === null && byHash.has(hash))
          throw new LookupFailure(fault('UNAVAILABLE', 'the message is behind an open transaction'));
        byHash.get(hash)?.push(offset);
      });
      position = entries.next;
    }
  }
  for (const one of wanted) addHits(one, byHash.get(one.hash) as number[]);
  return bytes;
}

/** Call when a read has found nothing. Either retention has overtaken the search, or the replica has restarted. */
export function* beginAfter(replica: LocalReplica, offset: number): Task<number> {
  const begin = yield* replica.offsetAt('begin');
  if (begin > offset) return begin;
  throw new LookupFailure(fault('UNAVAILABLE', `the replica cannot read offset ${offset} now`));
}

function addHits(wanted: Hits, hits: readonly number[]): void {
  if (hits.length > 0) wanted.hits = wanted.hits.concat(hits);
}
