/** Chooses how many shards a simulated node has at each start. */
import type { SeededRandom } from '../../../runtime/simulated/random.ts';

export type ChooseShards = (random: SeededRandom) => number;

/** Small counts are more frequent, because every shard adds to the time that a seed takes. */
const SHARD_COUNTS = [1, 1, 1, 1, 1, 2, 2, 2, 2, 3, 3, 4, 5, 6, 7, 8];

/** Draws 1 to 8 shards from the seed, unless the caller has fixed the count. */
export const seededShards =
  (fixed?: number): ChooseShards =>
  (random) =>
    fixed ?? (SHARD_COUNTS[random.below(SHARD_COUNTS.length)] as number);
