/**
 * The shard entry point of src/node/shard.ts with a replaceable disk. Small journal files force frequent reuse, packs and
 * merges, and journal writes overlap whenever possible. Replacing the disk works only for a single shard in the test's thread.
 */
import { ShardPacks } from '../../../actors/journal/packs/shard-packs.ts';
import type { NodeInit } from '../../../actors/node.ts';
import type { Disk } from '../../../runtime/ports.ts';
import type { Compose } from '../../../runtime/threads/shard-host.ts';
import { PACK_LIMITS } from '../../../src/core/log/journal/pack-set.ts';
import { MIB } from '../../../src/model/limits.ts';
import { compose as composeShard } from '../../../src/node/shard.ts';

/** Mutable because the node imports this module by URL and cannot pass it arguments from the test. */
export const plugged = { disk: (disk: Disk): Disk => disk };

export const compose: Compose = (init, where) => {
  const composed = composeShard(init, where);
  const packs = new ShardPacks({ ...PACK_LIMITS, partitionsMin: 1, countMax: 3 });
  const small: NodeInit = {
    ...(composed.init as NodeInit),
    packs,
    journalFileBytes: MIB / 2,
    journalBesideBytesMin: 1,
  };
  return { ...composed, init: small, disk: plugged.disk };
};
