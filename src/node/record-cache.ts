import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { cacheId } from '../../runtime/disk/cache-id.ts';
import type { DataFolder } from '../../runtime/disk/data-directory.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER } from '../core/log/format/paths.ts';

/** The id of the page cache that holds a node's unsynced records, or null if it is unknown. Either subfolder may be a volume. */
export function recordCacheId({ path }: DataFolder): string | null {
  const folders = [JOURNAL_FOLDER, PARTITIONS_FOLDER].map((name) => join(path, name));
  for (const folder of folders) mkdirSync(folder, { recursive: true, mode: 0o750 });
  return cacheId(folders);
}
