/** Lists the offsets that markers take, or the empty batches that a mirror stores in their place. */

import { isMarker, MARKER_KEY } from '../../src/core/log/search/key-entries.ts';
import { id } from '../../src/model/ids.ts';
import { readBaseOffset } from '../../src/records/batch.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { Task } from '../messaging/task.ts';
import { findHits, type Hits } from './hits.ts';
import type { CachedIndex } from './index-cache.ts';
import type { HitSearch } from './probe.ts';

export function* findMarkers(
  search: HitSearch,
  { call, offset, countMax }: RequestOf<'findMessages'>,
): Task<ReplyOf<'findMessages'>> {
  const { replica, cache } = search;
  const wanted: Hits = { hash: MARKER_KEY, hits: [] };
  const bounds = yield* replica.bounds();
  yield* findHits(search, [wanted], bounds, bounds.stable);
  const index = cache.peek(replica.log, bounds);
  let next = Math.max(offset ?? 0, bounds.begin);
  const markers: number[] = [];
  let reads = 0;
  for (const last of wanted.hits) {
    const first = last < next ? null : yield* markerStart(search, index, last);
    if (first === null) continue;
    next = Math.max(next, first);
    while (next <= last && markers.length < countMax) markers.push(next++);
    if (markers.length === countMax || ++reads === countMax) return { call, messages: [], markers, next: id(next) };
  }
  return { call, messages: [], markers };
}

/** If the hit is a record, it returns the offset after that record's batch. Null if the log no longer has it. */
function* markerStart({ replica, cache }: HitSearch, index: CachedIndex | undefined, hit: number): Task<number | null> {
  const known = index?.markers.get(hit);
  if (known !== undefined) return known;
  const read = yield* replica.read(hit, 1);
  if (read === null) return null;
  const first = isMarker(read.bytes) ? readBaseOffset(read.bytes) : read.next;
  read.arenaRef?.release();
  if (index !== undefined) cache.keepMarker(index, first, hit);
  return first;
}
