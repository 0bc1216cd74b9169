/**
 * What a partition's log works with: the checksum, and memory for its chunks from the shard's arena, which frames, answers and
 * all other logs live on, too.
 */
import type { Context, Lease } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import type { Engine } from '../../src/model/topic.ts';
import type { StorageInit } from '../journal/contract.ts';

interface LogTools {
  readonly crc32c: Crc32c;
  lease(length: number): Lease | null;
}

export function logTools(
  context: Pick<Context<never>, 'lease'>,
  engine: Engine,
  { crc32c, journalFileBytes }: Pick<StorageInit, 'crc32c' | 'journalFileBytes'>,
): LogTools {
  if (engine !== 'memory') return { crc32c, lease: (length) => context.lease(length) };
  // An in-memory log frees memory only through retention, so it must leave one journal file's worth of the arena free.
  const lease = (length: number): Lease | null => {
    const spare = context.lease(journalFileBytes);
    const chunk = spare === null ? null : context.lease(length);
    spare?.release();
    return chunk;
  };
  return { crc32c, lease };
}
