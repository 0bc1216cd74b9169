/** Lists the offsets that markers take, or the empty batches that a mirror stores in their place. */

import { isMarker, MARKER_KEY } from '../../src/core/log/search/key-entries.ts';
import { readBaseOffset } from '../../src/model/batch.ts';
import { id } from '../../src/model/ids.ts';
import type { FindMessagesReply, FindMessagesRequest } from '../../src/requests/lookup.ts';
import type { Task } from '../messaging/task.ts';
import { findHits, type HitSearch, type Hits } from './hits.ts';

export function* findMarkers(
  search: HitSearch,
  { call, offset, countMax }: FindMessagesRequest,
): Task<FindMessagesReply> {
  const { replica } = search;
  const wanted: Hits = { hash: MARKER_KEY, hits: [] };
  const bounds = yield* replica.bounds();
  yield* findHits(search, [wanted], bounds, bounds.stable);
  let next = Math.max(offset ?? 0, bounds.begin);
  const markers: number[] = [];
  let reads = 0;
  for (const last of wanted.hits) {
    const read = last < next ? null : yield* replica.read(last, 1);
    if (read === null) continue;
    next = isMarker(read.bytes) ? Math.max(next, readBaseOffset(read.bytes)) : read.next;
    read.lease?.release();
    while (next <= last && markers.length < countMax) markers.push(next++);
    if (markers.length === countMax || ++reads === countMax) return { call, messages: [], markers, next: id(next) };
  }
  return { call, messages: [], markers };
}
