/**
 * The shard entry point of src/shard.ts with a replaceable disk. Small journal files force frequent reuse, and journal
 * writes overlap whenever possible. Replacing the disk works only for a single shard in the test's thread.
 */
import type { NodeInit } from '../../actors/node.ts';
import type { Disk } from '../../runtime/ports.ts';
import type { Compose } from '../../runtime/threads/shard-host.ts';
import { MIB } from '../../src/model/limits.ts';
import { compose as composeShard } from '../../src/shard.ts';

/** Mutable because the node imports this module by URL and cannot pass it arguments from the test. */
export const plugged = { disk: (disk: Disk): Disk => disk };

export const compose: Compose = (init, where) => {
  const composed = composeShard(init, where);
  const small: NodeInit = { ...(composed.init as NodeInit), journalFileBytes: 2 * MIB, journalBesideBytesMin: 1 };
  return { ...composed, init: small, disk: plugged.disk };
};
