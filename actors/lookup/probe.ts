/** Looks up hashes in one run of a key index. */

import type { Crc32c } from '../../src/base/crc.ts';
import { ANY_KEY } from '../../src/core/log/search/key-entries.ts';
import {
  type ByteRange,
  bucketRange,
  fileBytes,
  offsetsIn,
  runName,
  slotRange,
} from '../../src/core/log/search/key-run.ts';
import { KIB } from '../../src/model/limits.ts';
import type { Task } from '../messaging/task.ts';
import type { CachedIndex, CachedRun, IndexCache } from './index-cache.ts';
import type { LocalReplica } from './local-replica.ts';

export interface HitSearch {
  readonly replica: LocalReplica;
  readonly cache: IndexCache;
  readonly crc32c: Crc32c;
  readonly indexed: boolean;
  /** Called with the log start offset if the index is far from the end of the log. */
  onGap(begin: number): void;
}

/** Reading this much more of a file costs about as much as the two reads of one hash. */
const BYTES_PER_PROBE = 128 * KIB;

type Found = (number[] | null)[];

/** Returns the ascending offsets of each hash, or null if the run was just merged into another, or is damaged. */
export function* probe(
  search: HitSearch,
  index: CachedIndex,
  cached: CachedRun,
  hashes: readonly number[],
): Task<number[][] | null> {
  const found = cached.file
    ? probeBytes(search, cached, cached.file, hashes)
    : yield* probeFile(search, index, cached, hashes);
  if (found !== null && !found.includes(null)) return found as number[][];
  if (found !== null) yield* search.replica.removeFiles([runName(cached.run)]);
  search.cache.forget(index.log);
  return null;
}

function probeBytes({ crc32c }: HitSearch, cached: CachedRun, file: Uint8Array, hashes: readonly number[]): Found {
  const { entries } = cached.run;
  const part = ({ position, length }: ByteRange): Uint8Array => file.subarray(position, position + length);
  return hashes.map((hash) => {
    if (hash === ANY_KEY && cached.isExact) return [];
    const slot = part(slotRange(entries, hash));
    return noted(cached, hash, offsetsIn(slot, part(bucketRange(entries, slot)), hash, crc32c));
  });
}

/** Reads the whole file once its probes have cost as much as that, so a single lookup reads only its buckets. */
function* probeFile(
  search: HitSearch,
  index: CachedIndex,
  cached: CachedRun,
  hashes: readonly number[],
): Task<Found | null> {
  const { replica, cache, crc32c } = search;
  const { entries } = cached.run;
  const file = yield* replica.open(runName(cached.run));
  if (file === undefined) return null;
  const length = fileBytes(entries);
  const probesMin = length / BYTES_PER_PROBE;
  const probes = hashes.filter((hash) => hash !== ANY_KEY).length;
  cached.probes += probes;
  if (probes >= probesMin || (cached.probes >= probesMin && cache.makeRoom(index, length))) {
    const bytes = yield* replica.readRange(file, { position: 0, length });
    replica.close(file);
    cache.keepFile(index, cached, bytes);
    return probeBytes(search, cached, bytes, hashes);
  }
  const found: Found = [];
  for (const hash of hashes)
    if (hash === ANY_KEY && cached.isExact) found.push([]);
    else {
      const slot = yield* replica.readRange(file, slotRange(entries, hash));
      const bucket = yield* replica.readRange(file, bucketRange(entries, slot));
      found.push(noted(cached, hash, offsetsIn(slot, bucket, hash, crc32c)));
    }
  replica.close(file);
  return found;
}

function noted(cached: CachedRun, hash: number, offsets: number[] | null): number[] | null {
  if (hash === ANY_KEY) cached.isExact = offsets?.length === 0;
  return offsets;
}
