/** The heap that each shard's state took when a data folder was last in use. src/node/memory-guard.ts notes it. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MIB } from '../model/limits.ts';

export const STATE_SIZE_FILE = 'state-size.json';

/** In MiB. The file is only advice, so a missing or damaged one says nothing. */
export function readStateSizes(folder: string): readonly number[] {
  try {
    const { shardMib } = JSON.parse(readFileSync(join(folder, STATE_SIZE_FILE), 'utf8')) as { shardMib: number[] };
    return shardMib.every((mib) => Number.isInteger(mib) && mib >= 0 && mib < MIB) ? shardMib : [];
  } catch {
    return [];
  }
}
