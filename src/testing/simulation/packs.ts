/** Makes a simulated node write and merge packs all the time, although it has few partitions and little load. */
import { ShardPacks } from '../../../actors/journal/packs/shard-packs.ts';
import type { NodeInit } from '../../../actors/node.ts';
import { KIB } from '../../model/limits.ts';

/** Just enough for the largest batch that is journaled. */
const JOURNAL_FILE_BYTES = 272 * KIB;

/** Every other seed uses packs, unless the caller has chosen. */
export const usesPacks = (seed: number, chosen: boolean | undefined): boolean => chosen ?? seed % 2 === 0;

export function withPacks(init: NodeInit, seed: number): NodeInit {
  const packs = new ShardPacks({ partitionsMin: 1, countMax: 2 + (seed % 7), ageMsMax: 20_000 });
  return Object.assign(init, { packs, journalFileBytes: JOURNAL_FILE_BYTES });
}
